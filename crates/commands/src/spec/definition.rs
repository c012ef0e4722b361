//! The arguments of `RedisModule_CreateCommand`.

use crate::spec::Flags;

/// The longest name of a module or of a command.
pub(crate) const NAME_BYTES_MAX: usize = 64;

/// What a module's command may do with data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The flag `readonly`: a write fails the command.
    ReadOnly,
    /// The flag `write`: the command always runs in a log entry.
    Write,
    /// Neither flag: as a script does, the command runs as a read until it writes.
    Any,
}

/// A command as its module declares it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandDefinition {
    /// The name of the module.
    pub module: String,
    /// The name in upper case.
    pub name: String,
    /// What the command may do with data.
    pub access: Access,
    /// Unset by the flag `no-cluster`.
    pub is_for_clusters: bool,
    /// The other flags.
    pub(crate) flags: Flags,
    /// The first key, the last key and the step, as in [`crate::Keys::Range`].
    pub(crate) keys: Option<(u16, i16, u16)>,
    /// What [`Self::parse`] was given.
    pub(crate) words: [Vec<u8>; 5],
}

/// What the row of a loaded command has besides the usual fields.
pub struct LoadedCommand {
    /// The module's declaration.
    pub definition: CommandDefinition,
    /// The number of the command's name, in the order of registration.
    pub(crate) number: usize,
}

impl CommandDefinition {
    /// Parses a name, the flags, the first key, the last key and the step.
    ///
    /// # Errors
    /// What is wrong with them, as a clause.
    pub fn parse(module: &str, words: [&[u8]; 5]) -> Result<Self, String> {
        const FLAGS_BYTES_MAX: usize = 512;
        let [name, flags, positions @ ..] = words;
        let name = parse_loaded_name(name)?.to_ascii_uppercase();
        let keys = match positions.map(|word| i16::try_from(keyspace::parse_integer(word)?).ok()) {
            [Some(0), Some(_), Some(_)] => None,
            [Some(first @ 1..), Some(last), Some(step @ 1..)] if last < 0 || last >= first => {
                Some((first.unsigned_abs(), last, step.unsigned_abs()))
            }
            _ => return Err(format!("the command {name} has invalid key positions")),
        };
        if flags.len() > FLAGS_BYTES_MAX {
            return Err(format!("the flags of the command {name} are too long"));
        }
        let (module, words) = (module.to_owned(), words.map(<[u8]>::to_vec));
        let mut command =
            Self { module, name, access: Access::Any, is_for_clusters: true, flags: Flags::default(), keys, words };
        String::from_utf8_lossy(flags).split_ascii_whitespace().try_for_each(|flag| command.add_flag(flag))?;
        Ok(command)
    }

    fn add_flag(&mut self, flag: &str) -> Result<(), String> {
        let mut add = |flag| self.flags = self.flags.with(flag);
        match flag.to_ascii_lowercase().as_str() {
            "write" => self.access = Access::Write,
            "readonly" if self.access != Access::Write => self.access = Access::ReadOnly,
            "no-cluster" => self.is_for_clusters = false,
            "admin" => add(Flags::ADMIN),
            "deny-oom" => add(Flags::DENYOOM),
            "deny-script" => add(Flags::NOSCRIPT),
            "fast" => add(Flags::FAST),
            "no-slowlog" => add(Flags::SKIP_SLOWLOG),
            "no-monitor" => add(Flags::SKIP_MONITOR),
            "no-mandatory-keys" => add(Flags::NO_MANDATORY_KEYS),
            "pubsub" => add(Flags::PUBSUB),
            "readonly" | "random" | "may-replicate" | "allow-loading" | "allow-stale" | "allow-busy" => (),
            _ => {
                return Err(format!("the command {} has the flag '{flag:.40}', which Cairn does not offer", self.name));
            }
        }
        Ok(())
    }
}

/// Accepts the name of a module or of its command if the name can stand in ACL rules and in INFO.
///
/// # Errors
/// What is wrong with the name, as a clause.
pub fn parse_loaded_name(name: &[u8]) -> Result<String, String> {
    let is_allowed = |byte: &u8| byte.is_ascii_graphic() && !b"|@,:=()'\"\\".contains(byte);
    let text = name[..name.len().min(NAME_BYTES_MAX)].escape_ascii().to_string();
    match (1..=NAME_BYTES_MAX).contains(&name.len()) && name.iter().all(is_allowed) {
        true => Ok(text),
        false => Err(format!("the name '{text}' is empty or too long, or has spaces or special characters")),
    }
}
