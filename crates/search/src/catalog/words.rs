//! Named lists of words: the dictionaries of FT.SPELLCHECK, and the synonyms of an index.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use resp::write_command;

use crate::analysis::lowercase;

/// The most words in one of the commands that create a list.
const WORDS_PER_COMMAND: usize = 10_000;
/// What a word counts towards the limit of the catalog, besides its bytes.
const WORD_OVERHEAD_BYTES: usize = 8;

pub(crate) type WordSet = BTreeSet<Vec<u8>>;

/// Sets of words by their names. No set is empty.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct WordLists(BTreeMap<Vec<u8>, Arc<WordSet>>);

impl WordLists {
    pub(crate) fn get(&self, name: &[u8]) -> Option<&WordSet> {
        self.0.get(name).map(|words| &**words)
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], &WordSet)> {
        self.0.iter().map(|(name, words)| (&name[..], &**words))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn add(&mut self, name: &[u8], words: impl IntoIterator<Item = impl AsRef<[u8]>>) {
        let mut words = words.into_iter().map(|word| word.as_ref().to_vec()).peekable();
        if words.peek().is_some() {
            Arc::make_mut(self.0.entry(name.to_vec()).or_default()).extend(words);
        }
    }

    pub(super) fn remove(&mut self, name: &[u8], words: impl IntoIterator<Item = impl AsRef<[u8]>>) {
        let Some(set) = self.0.get_mut(name).map(Arc::make_mut) else { return };
        words.into_iter().for_each(|word| _ = set.remove(word.as_ref()));
        if set.is_empty() {
            self.0.remove(name);
        }
    }

    /// The words that the same list of `other` lacks.
    pub(super) fn without(&self, other: &Self) -> Self {
        let mut rest = self.clone();
        other.iter().for_each(|(name, words)| rest.remove(name, words));
        rest
    }

    pub(super) fn bytes(&self) -> usize {
        let all = self.0.iter().flat_map(|(name, words)| words.iter().chain([name]));
        all.map(|word| word.len() + WORD_OVERHEAD_BYTES).sum()
    }

    /// Commands with all words, as RESP arrays. A list's name stands between the words `before` and `after`.
    pub(super) fn commands(&self, before: &[&[u8]], after: &[&[u8]]) -> Vec<Vec<u8>> {
        let mut commands = Vec::new();
        for (name, words) in self.iter() {
            for chunk in Vec::from_iter(words.iter().map(Vec::as_slice)).chunks(WORDS_PER_COMMAND) {
                write_command(commands.push_mut(Vec::new()), [before, &[name], after, chunk].concat());
            }
        }
        commands
    }
}

/// The synonyms of an index. A query looks them up, so a change needs no new index.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Synonyms {
    pub(super) groups: WordLists,
    /// The names of each word's groups.
    pub(crate) groups_of: WordLists,
}

impl Synonyms {
    pub(super) fn add<'a>(&mut self, group: &[u8], words: impl Iterator<Item = &'a [u8]>) {
        let words = Vec::from_iter(words.map(lowercase));
        words.iter().for_each(|word| self.groups_of.add(word, [group]));
        self.groups.add(group, words);
    }

    /// The words that share a group with this one, which is among them.
    pub(crate) fn of(&self, word: &[u8]) -> impl Iterator<Item = &[u8]> {
        let groups = self.groups_of.get(word).into_iter().flatten();
        groups.filter_map(|group| self.groups.get(group)).flatten().map(Vec::as_slice)
    }
}
