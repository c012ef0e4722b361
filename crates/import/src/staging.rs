//! A large value takes several commands. The target builds it under a temporary staging key, which the last command
//! renames. So a failed import never leaves a partial value under its real name.
//!
//! A staging key has no TTL: the target would evict it first under a `volatile-*` policy, and the user would need
//! further permissions. After `kill -9`, the next copy removes the key (`remote/leftovers.rs`).

use resp::Arguments;
use slot::Slot;

use crate::batch::Batch;
use crate::key_command::{Effect, KeyName, effect};

/// The text between a staging key's hash tag and the real key name.
const STAGED: &[u8] = b"}cairn-import:";
/// The pattern that matches every staging key.
pub(crate) const STAGED_PATTERN: &[u8] = b"*}cairn-import:*";

/// Redirects the commands of large values to staging keys.
pub(crate) struct Stager {
    replaces: bool,
    /// The key that is being assembled.
    open: Option<KeyName>,
}

impl Stager {
    pub(crate) fn new(replaces: bool) -> Self {
        Self { replaces, open: None }
    }

    /// Rewrites the next commands. `is_large` gets each key with the command that creates it.
    pub(crate) fn stage(&mut self, batch: &Batch, is_large: impl Fn(&KeyName, Arguments<'_>) -> bool) -> Batch {
        let mut staged = Batch::default();
        for command in batch.iter() {
            command.with_arguments(|arguments| {
                let mut words: Vec<&[u8]> = arguments.iter().collect();
                if let Effect::Creates(key) = effect(arguments) {
                    staged.append(&mut self.finish());
                    self.open = Some((command.database, key.to_vec())).filter(|name| is_large(name, arguments));
                    // Add REPLACE, because an earlier import may have left the staging key behind.
                    if self.open.is_some() && !self.replaces && words[0] == b"RESTORE" {
                        words.push(b"REPLACE");
                    }
                }
                let staging_key =
                    self.open.as_ref().filter(|(_, key)| key == words[1]).map(|(_, key)| staging_key(key));
                words[1] = staging_key.as_deref().unwrap_or(words[1]);
                staged.push(command.database, command.offset, words);
            });
        }
        staged
    }

    /// Returns the commands that give the last value its real name.
    pub(crate) fn finish(&mut self) -> Batch {
        let mut batch = Batch::default();
        if let Some((database, key)) = self.open.take() {
            let staged = staging_key(&key);
            batch.push(database, 0, [if self.replaces { &b"RENAME"[..] } else { b"RENAMENX" }, &staged, &key]);
            batch.push(database, 0, [b"DEL", &staged[..]]);
        }
        batch
    }
}

/// Builds the temporary name under which a large value is assembled. It hashes to the same slot as `key`.
fn staging_key(key: &[u8]) -> Vec<u8> {
    [b"{", Slot::of_key(key).tag().as_bytes(), STAGED, key].concat()
}

/// Whether this is a staging key, under which a large value is assembled.
pub(crate) fn is_staged(key: &[u8]) -> bool {
    let name = key.iter().position(|byte| *byte == b'}').and_then(|end| key[end..].strip_prefix(STAGED));
    name.is_some_and(|name| staging_key(name) == key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_users_key_with_a_similar_name_is_no_staging_key() {
        assert!(is_staged(&staging_key(b"{a}list")));
        assert!(!is_staged(b"{a}cairn-import:mine"));
    }
}
