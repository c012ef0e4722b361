//! A module that has loaded, and runs commands on any thread.

use commands::{Access, ModuleManifest, StoredModule};
use parking_lot::Mutex;
use resp::Reply;

use crate::declarations::Declarations;
use crate::instance::{Image, Instance};
use crate::limits::{ARGUMENTS_BYTES_MAX, LOAD_FUEL_MAX};
use crate::program::Program;
use crate::run::{Host, LogLevel, Run, Stop};

/// How many instances a module keeps for later commands.
const IDLE_MAX: usize = 16;

/// What a module is loaded from.
#[derive(Clone, Debug, Default)]
pub struct ModuleFile {
    /// The name of the file.
    pub path: Vec<u8>,
    /// The WebAssembly.
    pub code: Vec<u8>,
    /// The arguments of `RedisModule_OnLoad`.
    pub arguments: Vec<Vec<u8>>,
}

/// A module after `RedisModule_OnLoad`.
pub struct Module {
    stored: StoredModule,
    load_log: Vec<(LogLevel, Vec<u8>)>,
    program: Program,
    image: Image,
    #[expect(clippy::vec_box, reason = "an instance is large, and each command moves one out and back")]
    idle: Mutex<Vec<Box<Instance>>>,
}

impl Module {
    /// Compiles a module, and runs its `RedisModule_OnLoad`, which sees the time `now_ms`.
    ///
    /// # Errors
    /// Why the module does not load, as a clause.
    pub fn load(ModuleFile { path, code, arguments }: ModuleFile, now_ms: u64) -> Result<Self, String> {
        if arguments.iter().chain([&path]).map(|word| word.len() + 1).sum::<usize>() > ARGUMENTS_BYTES_MAX {
            return Err(format!("its arguments are longer than {}kb", ARGUMENTS_BYTES_MAX >> 10));
        }
        let program = Program::compile(&code)?;
        let mut declared = Declarations { now_ms, ..Declarations::default() };
        let image = match Instance::new(&program)?.load(&arguments, &mut { LOAD_FUEL_MAX }, &mut declared) {
            Ok(Some(_)) if declared.manifest.name.is_empty() => {
                return Err("it does not call RedisModule_Init".to_owned());
            }
            Ok(Some(image)) => image,
            Ok(None) => {
                let last =
                    declared.log.last().map(|(_, line)| format!(", after logging: {}", String::from_utf8_lossy(line)));
                return Err(format!("RedisModule_OnLoad has returned an error{}", last.unwrap_or_default()));
            }
            Err(Stop::Halted) => return Err(declared.refusal.unwrap_or_default()),
            Err(Stop::Failed(cause)) => return Err(format!("RedisModule_OnLoad has failed: {cause}")),
        };
        let stored = StoredModule {
            manifest: ModuleManifest { path, arguments, ..declared.manifest },
            loaded_at_ms: now_ms,
            code,
        };
        Ok(Self { stored, load_log: declared.log, program, image, idle: Mutex::default() })
    }

    /// Loads a module as it was loaded before.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub fn restore(StoredModule { manifest, loaded_at_ms, code }: StoredModule) -> Result<Self, String> {
        Self::load(ModuleFile { path: manifest.path, code, arguments: manifest.arguments }, loaded_at_ms)
    }

    /// The name from `RedisModule_Init`.
    pub fn name(&self) -> &str {
        &self.manifest().name
    }

    /// What the module has declared.
    pub fn manifest(&self) -> &ModuleManifest {
        &self.stored.manifest
    }

    /// What is stored of the module.
    pub fn stored(&self) -> &StoredModule {
        &self.stored
    }

    /// The lines that `RedisModule_OnLoad` has logged.
    pub fn load_log(&self) -> &[(LogLevel, Vec<u8>)] {
        &self.load_log
    }

    /// Runs the command with this index in the manifest, and writes its reply.
    ///
    /// # Errors
    /// If the command has not reached its end. Then it has written no reply.
    pub fn run(&self, index: usize, run: &mut Run<'_>, host: &mut dyn Host, reply: &mut Reply) -> Result<(), Stop> {
        let access = match self.manifest().commands[index].access {
            Access::Any => 0,
            Access::Write => 1,
            Access::ReadOnly => 2,
        };
        let parameters = [i32::try_from(index).expect("commands are few"), access, run.database.into()];
        let idle = self.idle.lock().pop();
        let mut instance =
            idle.unwrap_or_else(|| Box::new(Instance::new(&self.program).expect("the first instance was made alike")));
        instance.reset(&self.image);
        let outcome = instance.run((run.arguments.iter(), parameters), run.fuel, host, reply);
        if instance.is_reusable(&self.image) {
            let mut idle = self.idle.lock();
            if idle.len() < IDLE_MAX {
                idle.push(instance);
            }
        }
        outcome
    }
}
