//! Replays an append-only file on an in-memory keyspace, to get the resulting keys.

use std::collections::BTreeMap;

use commands::{Context, Handler};
use keyspace::{Frozen, Keyspace, Settings};
use resp::{ArgumentRanges, Arguments, Protocol, Reply};

use crate::batch::{Batch, Command};

/// An in-memory keyspace that runs the commands of an append-only file.
pub struct Replay {
    keyspace: Keyspace,
    /// The code of each library of functions, by name.
    libraries: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Default for Replay {
    fn default() -> Self {
        Self { keyspace: Keyspace::new(Settings::new([0; 2])), libraries: BTreeMap::new() }
    }
}

impl Replay {
    /// Names the types of loaded modules that RESTORE accepts.
    pub(crate) fn set_loaded_types(&mut self, names: Vec<String>) {
        self.keyspace.set_loaded_types(names);
    }

    /// Runs a command. No key is treated as expired while it runs.
    ///
    /// # Errors
    /// If the command fails, or needs a server.
    pub fn run(&mut self, command: Command<'_>, now_ms: u64) -> Result<(), String> {
        let mut ranges = ArgumentRanges::default();
        let arguments = resp::parse_stored(command.raw, &mut ranges).map_err(|why| why.to_string())?;
        if arguments.name().eq_ignore_ascii_case(b"function") {
            return self.change_libraries(arguments);
        }
        let spec = commands::resolve(arguments).map_err(|why| why.to_string())?;
        if !matches!(spec.handler, Handler::Write(_) | Handler::Read(_)) {
            return Err(format!(
                "{} cannot be run here: have the server rewrite its log (BGREWRITEAOF), or load it there",
                shown(arguments)
            ));
        }
        let mut context = Context::of_read(usize::from(command.database), 0, now_ms, command.offset);
        context.is_replayed = true;
        let mut reply = Reply::new(Protocol::Resp2);
        commands::run_write(spec, &mut self.keyspace, arguments, &context, &mut reply);
        drop(self.keyspace.take_effects());
        match reply.as_bytes().strip_prefix(b"-") {
            Some(line) => Err(format!("{}: {}", shown(arguments), String::from_utf8_lossy(line).trim_end())),
            None => Ok(()),
        }
    }

    /// Applies a FUNCTION command. The code is not checked here; the server that receives it does that.
    fn change_libraries(&mut self, arguments: Arguments<'_>) -> Result<(), String> {
        let word = |position| arguments.get(position).unwrap_or_default();
        match word(1).to_ascii_uppercase().as_slice() {
            b"LOAD" => self.add_library(word(arguments.len() - 1)),
            b"DELETE" => drop(self.libraries.remove(word(2))),
            b"FLUSH" => self.libraries.clear(),
            b"RESTORE" => {
                let codes =
                    rdb::restore_libraries(word(2)).map_err(|_| "the payload of FUNCTION RESTORE is damaged")?;
                if word(3).eq_ignore_ascii_case(b"flush") {
                    self.libraries.clear();
                }
                codes.iter().for_each(|code| self.add_library(code));
            }
            _ => (),
        }
        Ok(())
    }

    fn add_library(&mut self, code: &[u8]) {
        self.libraries.insert(name_of(code).to_vec(), code.to_vec());
    }

    /// Ends the replay. Returns the keyspace, and the commands that load the function libraries.
    pub fn finish(self) -> (Frozen, Batch) {
        let mut functions = Batch::default();
        for code in self.libraries.values() {
            functions.push(0, 0, [&b"FUNCTION"[..], b"LOAD", b"REPLACE", code]);
        }
        (self.keyspace.freeze(), functions)
    }
}

/// Extracts a function library's name from the first line of its code: `#!lua name=NAME`.
pub(crate) fn name_of(code: &[u8]) -> &[u8] {
    let first = code.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let mut words = first.split(u8::is_ascii_whitespace);
    words
        .find_map(|word| word.split_at_checked(5).filter(|(key, _)| key.eq_ignore_ascii_case(b"name=")))
        .map_or(code, |found| found.1)
}

fn shown(arguments: Arguments<'_>) -> String {
    String::from_utf8_lossy(arguments.name()).to_ascii_uppercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_libraries_that_are_left_are_loaded() {
        let (a, b, newer) = ("#!lua name=a\nreturn 1", "#!lua  NAME=b\r\nreturn 2", "#!lua name=a\nreturn 3");
        let mut replay = Replay::default();
        let mut batch = Batch::default();
        for words in [
            &["FUNCTION", "LOAD", b][..],
            &["FUNCTION", "FLUSH"],
            &["FUNCTION", "LOAD", a],
            &["function", "load", "replace", newer],
            &["FUNCTION", "LOAD", b],
            &["FUNCTION", "DELETE", "b"],
        ] {
            batch.push(0, 0, words);
        }
        batch.iter().for_each(|command| replay.run(command, 1).unwrap());
        let mut expected = Batch::default();
        expected.push(0, 0, ["FUNCTION", "LOAD", "REPLACE", newer]);
        let (_, functions) = replay.finish();
        assert!(functions.iter().eq(expected.iter()));
    }
}
