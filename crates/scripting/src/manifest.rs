//! The manifest of a library: what its code has registered. A node that has the manifest need not run that code.
//!
//! ```text
//! one RESP array for each library:
//!   name | pinned dialect: empty, 1 or 2 | has variables: 0 or 1 | function ...
//! function:
//!   name | flags, separated by commas | empty, or `=` and the description
//! ```

use std::collections::BTreeMap;

use resp::{ArgumentRanges, Arguments};

use crate::header::{ScriptFlags, library_name};
use crate::libraries::{Function, Libraries, Library};
use crate::run::Dialect;

const DIALECTS: [(&str, Option<Dialect>); 3] = [("", None), ("1", Some(Dialect::V1)), ("2", Some(Dialect::V2))];

/// Libraries without their code, by name.
#[derive(Default)]
pub struct Manifests(BTreeMap<String, Library>);

impl Manifests {
    /// Encodes the manifests of these libraries.
    pub fn encode(libraries: &Libraries) -> Vec<u8> {
        let mut out = Vec::new();
        for library in libraries.iter() {
            let pinned = DIALECTS.iter().find(|(_, dialect)| *dialect == library.only_dialect);
            let (pinned, _) = pinned.expect("no library is pinned to V3");
            let mut words =
                vec![library.name.clone(), (*pinned).to_owned(), u8::from(library.has_variables).to_string()];
            for Function { name, description, flags } in &library.functions {
                let description = description.as_ref().map_or_else(String::new, |text| format!("={text}"));
                words.extend([name.clone(), Vec::from_iter(flags.names()).join(","), description]);
            }
            resp::write_command(&mut out, words);
        }
        out
    }

    /// The inverse of [`Self::encode`]; `None` if the bytes are malformed.
    pub fn decode(mut encoded: &[u8]) -> Option<Self> {
        let mut all = BTreeMap::new();
        let mut ranges = ArgumentRanges::default();
        while !encoded.is_empty() {
            let words = resp::parse_stored(encoded, &mut ranges).ok()?;
            let library = decode_library(words)?;
            encoded = &encoded[words.raw().len()..];
            all.insert(library.name.clone(), library);
        }
        Some(Self(all))
    }

    /// The library with this code, if it has a manifest.
    pub fn library(&self, code: &[u8]) -> Option<Library> {
        Some(Library { code: code.to_vec(), ..self.0.get(&library_name(code).ok()?)?.clone() })
    }
}

fn decode_library(words: Arguments<'_>) -> Option<Library> {
    let text = |at: usize| str::from_utf8(words.get(at)?).ok();
    let function = |at: usize| {
        let mut flags = ScriptFlags::default();
        text(at + 1)?.split_terminator(',').all(|name| flags.set(name.as_bytes())).then_some(())?;
        Some(Function {
            name: text(at)?.to_owned(),
            flags,
            description: text(at + 2)?.strip_prefix('=').map(str::to_owned),
        })
    };
    Some(Library {
        name: text(0)?.to_owned(),
        code: Vec::new(),
        only_dialect: DIALECTS.iter().find(|(name, _)| text(1) == Some(name))?.1,
        has_variables: text(2)? == "1",
        functions: (3..words.len()).step_by(3).map(function).collect::<Option<_>>()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Engine;

    #[test]
    fn a_manifest_gives_the_library_that_its_code_gives() {
        let codes = [
            "#!lua name=plain\nredis.register_function('a', function() end) redis.register_function{function_name = 'b', \
             callback = function() end, flags = {'no-writes', 'allow-oom'}, description = ''}",
            "#!lua name=luau\nlocal n = 0 redis.register_function('c', function() n += 1 end)",
        ];
        let loaded = codes.map(|code| Engine::new(1 << 30).restore_library(code.as_bytes()).unwrap());
        let encoded =
            Manifests::encode(&Libraries::default().restored(loaded.to_vec(), crate::RestorePolicy::Append).unwrap());
        let manifests = Manifests::decode(&encoded).unwrap();
        assert_eq!(codes.map(|code| manifests.library(code.as_bytes())), loaded.map(Some));
        assert!(Manifests::decode(&encoded[..encoded.len() - 1]).is_none());
    }
}
