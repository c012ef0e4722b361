//! The host of `RedisModule_OnLoad`. A module declares its name, commands and types as calls:
//!
//! ```text
//! DECLARE-MODULE name version
//! DECLARE-COMMAND name flags first-key last-key step
//! DECLARE-TYPE name encoding-version
//! ```

use commands::{CommandDefinition, ModuleManifest, parse_loaded_name};
use resp::{Arguments, Reply};

use crate::limits::{COMMANDS_MAX, TYPES_MAX};
use crate::run::{Halted, Host, LogLevel};

/// What a module has declared.
#[derive(Default)]
pub(crate) struct Declarations {
    pub(crate) manifest: ModuleManifest,
    pub(crate) log: Vec<(LogLevel, Vec<u8>)>,
    /// Why a declaration or a call was refused, which ends the load.
    pub(crate) refusal: Option<String>,
    /// The time of the load.
    pub(crate) now_ms: u64,
}

impl Declarations {
    fn declare(&mut self, call: Arguments<'_>) -> Result<(), String> {
        let word = |position| call.get(position).unwrap_or_default();
        let number = |position| keyspace::parse_integer(word(position)).ok_or("a number is invalid");
        let ModuleManifest { name, version, commands, types, .. } = &mut self.manifest;
        match call.name() {
            b"DECLARE-MODULE" if name.is_empty() => (*name, *version) = (parse_loaded_name(word(1))?, number(2)?),
            b"DECLARE-MODULE" => return Err("it calls RedisModule_Init twice".to_owned()),
            _ if name.is_empty() => return Err("it does not call RedisModule_Init first".to_owned()),
            b"DECLARE-COMMAND" => add_command(commands, CommandDefinition::parse(name, [1, 2, 3, 4, 5].map(word))?)?,
            b"DECLARE-TYPE" => add_type(types, word(1), number(2)?)?,
            _ => return Err("RedisModule_OnLoad cannot use keys or call commands".to_owned()),
        }
        Ok(())
    }
}

fn add_command(commands: &mut Vec<CommandDefinition>, command: CommandDefinition) -> Result<(), String> {
    if commands.iter().any(|known| known.name == command.name) {
        return Err(format!("it creates the command {} twice", command.name));
    }
    commands.push(command);
    if commands.len() > COMMANDS_MAX { Err(format!("it has more than {COMMANDS_MAX} commands")) } else { Ok(()) }
}

fn add_type(types: &mut Vec<String>, name: &[u8], version: i64) -> Result<(), String> {
    if !keyspace::is_type_name(name) || !(0..1024).contains(&version) {
        return Err("a data type needs a name of nine letters, digits, - or _, and an encver below 1024".to_owned());
    }
    let name = String::from_utf8_lossy(name).into_owned();
    if types.contains(&name) {
        return Err(format!("it creates the data type {name} twice"));
    }
    types.push(name);
    if types.len() > TYPES_MAX { Err(format!("it has more than {TYPES_MAX} data types")) } else { Ok(()) }
}

impl Host for Declarations {
    fn call(&mut self, command: Arguments<'_>, reply: &mut Reply) -> Result<(), Halted> {
        if command.name() == b"TIME" {
            commands::write_time(self.now_ms.saturating_mul(1000), reply);
            return Ok(());
        }
        self.refusal = self.declare(command).err();
        reply.ok();
        self.refusal.as_ref().map_or(Ok(()), |_| Err(Halted))
    }

    fn poll(&mut self) -> Result<(), Halted> {
        Ok(())
    }

    fn seed(&mut self) -> u64 {
        self.now_ms
    }

    fn log(&mut self, level: LogLevel, message: &[u8]) {
        self.log.push((level, message.to_vec()));
    }
}
