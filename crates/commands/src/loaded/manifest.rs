//! What a module declares, and what is stored of it: in the log, in snapshots, in RDB files and in backups.
//!
//! ```text
//! stored module:   manifest | time of the load, in ms since 1970 | WebAssembly            each line is a RESP array
//! manifest:        name | version | path | arguments | types | commands
//! commands:        name | flags | first key | last key | step | name ...
//! ```

use resp::{Protocol, Reply, Value};

use crate::spec::definition::{CommandDefinition, parse_loaded_name};

/// A module without its code.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ModuleManifest {
    /// The name from `RedisModule_Init`.
    pub name: String,
    /// The version from `RedisModule_Init`.
    pub version: i64,
    /// The name of the file, for MODULE LIST.
    pub path: Vec<u8>,
    /// The arguments of `RedisModule_OnLoad`.
    pub arguments: Vec<Vec<u8>>,
    /// The names of the module's data types.
    pub types: Vec<String>,
    /// The commands, in the order of their creation.
    pub commands: Vec<CommandDefinition>,
}

/// A module with everything that the result of its `RedisModule_OnLoad` depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredModule {
    /// What the module declares.
    pub manifest: ModuleManifest,
    /// The time that `RedisModule_OnLoad` sees, on every node. It is also the seed of its random numbers.
    pub loaded_at_ms: u64,
    /// The WebAssembly.
    pub code: Vec<u8>,
}

impl ModuleManifest {
    pub(super) fn encode(&self) -> Vec<u8> {
        let commands = pack(self.commands.iter().flat_map(|command| &command.words));
        let version = self.version.to_string();
        pack([
            self.name.as_bytes(),
            version.as_bytes(),
            &self.path,
            &pack(&self.arguments),
            &pack(&self.types),
            &commands,
        ])
    }

    pub(super) fn decode(encoded: &[u8]) -> Option<Self> {
        let [name, version, path, arguments, types, commands] = unpack(encoded)?.try_into().ok()?;
        let (name, commands) = (parse_loaded_name(&name).ok()?, unpack(&commands)?);
        let (commands, []) = commands.as_chunks() else { return None };
        let command = |words: &[Vec<u8>; 5]| CommandDefinition::parse(&name, words.each_ref().map(Vec::as_slice)).ok();
        Some(Self {
            commands: commands.iter().map(command).collect::<Option<_>>()?,
            name,
            version: keyspace::parse_integer(&version)?,
            path,
            arguments: unpack(&arguments)?,
            types: unpack(&types)?.into_iter().map(|name| String::from_utf8(name).ok()).collect::<Option<_>>()?,
        })
    }
}

impl StoredModule {
    /// Encodes the module.
    pub fn encode(&self) -> Vec<u8> {
        pack([&self.manifest.encode(), self.loaded_at_ms.to_string().as_bytes(), &self.code])
    }

    /// Reads what [`Self::encode`] wrote.
    pub fn decode(encoded: &[u8]) -> Option<Self> {
        let [manifest, time, code] = unpack(encoded)?.try_into().ok()?;
        let loaded_at_ms = str::from_utf8(&time).ok()?.parse().ok()?;
        Some(Self { manifest: ModuleManifest::decode(&manifest)?, loaded_at_ms, code })
    }

    /// The words of the command that loads this module into a server.
    pub fn upload_command(&self) -> Vec<&[u8]> {
        let head = [&b"MODULE"[..], b"UPLOAD", &self.manifest.path, &self.code];
        head.into_iter().chain(self.manifest.arguments.iter().map(Vec::as_slice)).collect()
    }

    /// Whether both have the same code and arguments.
    pub fn is_same_program(&self, other: &Self) -> bool {
        self.code == other.code && self.manifest.arguments == other.manifest.arguments
    }
}

pub(super) fn pack(words: impl IntoIterator<Item: AsRef<[u8]>>) -> Vec<u8> {
    let (words, mut out) = (Vec::from_iter(words), Reply::new(Protocol::Resp2));
    out.array(words.len());
    words.iter().for_each(|word| out.bulk(word));
    out.into_bytes()
}

pub(super) fn unpack(encoded: &[u8]) -> Option<Vec<Vec<u8>>> {
    let (Value::Array(words), _) = resp::parse_reply(encoded).ok()?? else { return None };
    words.into_iter().map(|word| if let Value::Bulk(bytes) = word { Some(bytes) } else { None }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_module_survives_encoding_and_truncation_is_detected() {
        let command =
            CommandDefinition::parse("m", ["m.set", "write fast", "1", "-1", "2"].map(str::as_bytes)).unwrap();
        let (types, commands) = (vec!["stockspan".to_owned()], vec![command]);
        let manifest =
            ModuleManifest { name: "m".to_owned(), version: -3, types, commands, ..ModuleManifest::default() };
        let module = StoredModule { manifest, loaded_at_ms: 7, code: b"\0asm".to_vec() };
        let bytes = module.encode();
        assert_eq!(StoredModule::decode(&bytes), Some(module));
        assert!((0..bytes.len()).all(|end| StoredModule::decode(&bytes[..end]).is_none()));
    }
}
