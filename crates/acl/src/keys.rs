//! Which keys a selector allows, and whether for reading, writing or both.

use std::fmt;

use commands::{KeySpecFlags, Spec};
use resp::Arguments;

use crate::error::Fault;
use crate::pattern::Pattern;

/// The keys that a selector allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Keys {
    /// All keys, for reading and writing.
    All,
    /// The keys that match one of these patterns. The patterns are in the order of their rules.
    Matching(Vec<KeyPattern>),
}

/// A pattern, and what is allowed with the keys that match it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyPattern {
    access: Access,
    pattern: Pattern,
}

/// Read access, write access, or both. A command that only checks whether a key exists needs neither, but it still
/// needs a matching pattern.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Access(u8);

impl Access {
    const NEITHER: Self = Self(0);
    pub(crate) const READ: Self = Self(1);
    pub(crate) const WRITE: Self = Self(2);
    const BOTH: Self = Self(3);

    const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Derives the access that a command needs from its key-spec flags.
    fn for_use(key_use: KeySpecFlags) -> Self {
        let is_read = key_use.contains(KeySpecFlags::ACCESS);
        let is_written = [KeySpecFlags::INSERT, KeySpecFlags::DELETE, KeySpecFlags::UPDATE]
            .into_iter()
            .any(|change| key_use.contains(change));
        let read = if is_read { Self::READ } else { Self::NEITHER };
        if is_written { read.with(Self::WRITE) } else { read }
    }

    /// The prefix of a key rule with this access.
    const fn mark(self) -> &'static [u8] {
        match self {
            Self::READ => b"%R~",
            Self::WRITE => b"%W~",
            _ => b"~",
        }
    }
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(self.mark()))
    }
}

impl Keys {
    /// Applies `~pattern`, `%R~pattern`, `%W~pattern` or `%RW~pattern`.
    pub(crate) fn add(&mut self, rule: &[u8]) -> Result<(), Fault> {
        let Self::Matching(patterns) = self else { return Err(Fault::KeysAfterAll) };
        let (access, text) = split(rule).ok_or(Fault::Syntax)?;
        let access = match patterns.iter_mut().find(|known| known.pattern.text() == text) {
            Some(known) => {
                known.access = known.access.with(access);
                known.access
            }
            None => {
                patterns.push(KeyPattern { access, pattern: Pattern::new(text)? });
                access
            }
        };
        // Read and write access to `*` is written as `~*` in the user's ACL line, and no pattern may follow `~*`.
        if access == Access::BOTH && text == b"*" {
            *self = Self::All;
        }
        Ok(())
    }

    /// The key rules as ACL GETUSER shows them.
    pub(crate) fn shown(&self) -> Vec<u8> {
        match self {
            Self::All => b"~*".to_vec(),
            Self::Matching(patterns) => {
                let rule = |known: &KeyPattern| [known.access.mark(), known.pattern.text()].concat();
                patterns.iter().map(rule).collect::<Vec<_>>().join(&b' ')
            }
        }
    }

    /// Whether this access to a key is allowed.
    fn allows(&self, access: Access, key: &[u8]) -> bool {
        let Self::Matching(patterns) = self else { return true };
        patterns.iter().any(|known| known.access.contains(access) && known.pattern.matches(key))
    }

    /// Whether this access to every key is allowed.
    pub(crate) fn allows_all(&self, access: Access) -> bool {
        let Self::Matching(patterns) = self else { return true };
        patterns.iter().any(|known| known.access.contains(access) && known.pattern.text() == b"*")
    }

    /// Whether some key may be written.
    pub(crate) fn allows_writes(&self) -> bool {
        let Self::Matching(patterns) = self else { return true };
        patterns.iter().any(|known| known.access.contains(Access::WRITE))
    }

    /// The patterns of the keys that have this access.
    pub(crate) fn patterns(&self, access: Access) -> Vec<&[u8]> {
        let Self::Matching(patterns) = self else { return vec![b"*"] };
        patterns.iter().filter(|known| known.access.contains(access)).map(|known| known.pattern.text()).collect()
    }

    /// Returns the argument position of the first key that the call may not access. Call it only for commands with real
    /// keys, not sharded channels.
    pub(crate) fn refused(&self, spec: &Spec, arguments: Arguments<'_>) -> Option<usize> {
        if *self == Self::All {
            return None;
        }
        // If the keys cannot be located, the arguments are invalid and the command fails anyway.
        let places = spec.keys(arguments)?;
        let may_use = |index: usize, position: usize| {
            let access = Access::for_use(spec.key_use(index, arguments));
            arguments.get(position).is_none_or(|key| self.allows(access, key))
        };
        places.enumerate().find(|&(index, position)| !may_use(index, position)).map(|(_, position)| position)
    }
}

/// Splits a rule into the access that it allows and its pattern.
fn split(rule: &[u8]) -> Option<(Access, &[u8])> {
    if let [b'~', pattern @ ..] = rule {
        return Some((Access::BOTH, pattern));
    }
    let tilde = rule.iter().position(|&byte| byte == b'~')?;
    let access = match rule[..tilde].to_ascii_uppercase().as_slice() {
        b"%R" => Access::READ,
        b"%W" => Access::WRITE,
        b"%RW" | b"%WR" => Access::BOTH,
        _ => return None,
    };
    Some((access, &rule[tilde + 1..]))
}
