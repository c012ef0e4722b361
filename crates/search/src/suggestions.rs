//! A dictionary of suggestions for auto-completion. It is the value of a key, and belongs to no index.
//!
//! ```text
//! RDB      count | for each suggestion: text \0 | score | payload \0 (from version 1) | documents (in version 2)
//! ```

pub(crate) mod commands;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use keyspace::{Field, ModuleData, ModuleType, ModuleValue, OrderedMap};
use module_api::{Fields, Outcome};

use crate::analysis::lowercase;

/// Every Redis loads version 1. Version 2 adds a number that suggestions do not use.
pub(crate) static TYPE: ModuleType = ModuleType::new("trietype0", 1, &[0, 1, 2], load);

/// The memory of a shared text besides its bytes.
const TEXT_OVERHEAD_BYTES: usize = 16;

/// A text in lower case, and as it was given.
type Key = (Arc<str>, Arc<[u8]>);

#[derive(Clone, Default)]
pub(crate) struct Suggestions {
    all: OrderedMap<Key, Entry>,
    text_bytes: usize,
}

#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) score: f32,
    pub(crate) payload: Option<Arc<[u8]>>,
}

/// A suggestion that begins with a prefix, or nearly.
pub(crate) struct Completion<'a> {
    pub(crate) text: &'a [u8],
    pub(crate) folded: &'a str,
    pub(crate) entry: &'a Entry,
    /// The fewest edits that turn the prefix into a beginning of the text.
    pub(crate) distance: usize,
}

impl Suggestions {
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn get(&self, text: &[u8]) -> Option<&Entry> {
        self.all.get(&key_of(text))
    }

    pub(crate) fn insert(&mut self, text: &[u8], entry: Entry) {
        let key = key_of(text);
        self.text_bytes += bytes_of(&key, &entry);
        let replaced = self.all.insert(key.clone(), entry);
        self.text_bytes -= replaced.map_or(0, |old| bytes_of(&key, &old));
    }

    pub(crate) fn remove(&mut self, text: &[u8]) {
        let key = key_of(text);
        self.text_bytes -= self.all.remove(&key).map_or(0, |old| bytes_of(&key, &old));
    }

    /// Visits the suggestions that begin within `distance_max` edits of a prefix in lower case. Calls `spend` for each
    /// suggestion that it examines.
    pub(crate) fn complete<'a>(
        &'a self,
        prefix: &str,
        distance_max: usize,
        mut spend: impl FnMut() -> Outcome,
        mut visit: impl FnMut(Completion<'a>),
    ) -> Outcome {
        let letters: Vec<char> = prefix.chars().collect();
        let rank_of = |folded: &str| self.all.rank(&(folded.into(), Arc::default())).0;
        let mut rank = if distance_max == 0 { rank_of(prefix) } else { 0 };
        'seek: while rank < self.len() {
            for ((folded, text), entry) in self.all.range(rank..self.len()) {
                spend()?;
                rank += 1;
                let found = match distance_max {
                    0 if folded.starts_with(prefix) => Ok(0),
                    0 => return Ok(()),
                    _ => prefix_distance(&letters, folded, distance_max),
                };
                match found {
                    Ok(distance) => visit(Completion { text, folded, entry, distance }),
                    Err(Some(hopeless)) => {
                        rank = rank.max(rank_of(&format!("{hopeless}{}", char::MAX)));
                        continue 'seek;
                    }
                    Err(None) => (),
                }
            }
        }
        Ok(())
    }
}

/// The least Levenshtein distance between `prefix` and a beginning of `text`, if it is at most `distance_max`. The error
/// has a beginning of the text with which no other text matches either, if there is one.
fn prefix_distance<'t>(prefix: &[char], text: &'t str, distance_max: usize) -> Result<usize, Option<&'t str>> {
    let mut row: Vec<usize> = (0..=prefix.len()).collect();
    let (mut least, mut hopeless) = (prefix.len(), None);
    for (at, letter) in text.char_indices() {
        let mut diagonal = row[0];
        row[0] += 1;
        for (column, wanted) in prefix.iter().enumerate() {
            let cost = (diagonal + usize::from(*wanted != letter)).min(row[column] + 1).min(row[column + 1] + 1);
            diagonal = std::mem::replace(&mut row[column + 1], cost);
        }
        least = least.min(row[prefix.len()]);
        if row.iter().all(|cost| *cost > distance_max) {
            hopeless = Some(&text[..at + letter.len_utf8()]);
            break;
        }
    }
    if least <= distance_max { Ok(least) } else { Err(hopeless) }
}

pub(crate) fn fold(text: &[u8]) -> String {
    String::from_utf8_lossy(&lowercase(text)).into_owned()
}

fn key_of(text: &[u8]) -> Key {
    let folded = Arc::<str>::from(fold(text));
    let given = if folded.as_bytes() == text { Arc::clone(&folded).into() } else { text.into() };
    (folded, given)
}

fn bytes_of((folded, given): &Key, entry: &Entry) -> usize {
    let texts = [Some(folded.as_bytes()), Some(&**given).filter(|given| *given != folded.as_bytes())];
    texts.into_iter().chain([entry.payload.as_deref()]).flatten().map(|text| text.len() + TEXT_OVERHEAD_BYTES).sum()
}

impl ModuleData for Suggestions {
    fn module_type() -> &'static ModuleType {
        &TYPE
    }

    fn allocated_bytes(&self) -> usize {
        self.all.allocated_bytes() + self.text_bytes
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        let terminated = |text: &[u8]| Field::Bytes([text, b"\0"].concat().into());
        // The order of the map depends on the version of Unicode, and a digest must not.
        let mut all: Vec<_> = self.all.iter().map(|((_, text), entry)| (text, entry)).collect();
        all.sort_by_key(|(text, _)| *text);
        write(Field::Integer(all.len() as u64));
        for (text, entry) in all {
            write(terminated(text));
            write(Field::Double(entry.score.into()));
            write(terminated(entry.payload.as_deref().unwrap_or_default()));
        }
    }
}

fn load(version: u16, fields: &[Field<'_>]) -> Result<ModuleValue, &'static str> {
    Fields::load(fields, "an invalid dictionary of suggestions", |fields| {
        let mut suggestions = Suggestions::default();
        for _ in 0..fields.integer()? {
            let text = fields.bytes()?.split_last()?.1;
            let score = fields.double()? as f32;
            let payload = if version >= 1 { fields.bytes()?.split_last()?.1 } else { &[] };
            if version >= 2 {
                fields.integer()?;
            }
            suggestions.insert(text, Entry { score, payload: (!payload.is_empty()).then(|| payload.into()) });
        }
        Some(suggestions)
    })
}
