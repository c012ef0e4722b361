//! One copy of a module's memory, and the loop that runs its code.

use std::ops::Range;

use resp::{ArgumentRanges, Reply};
use wasmi::{Func, Global, Memory, ResumableCall, Store, TrapCode, Val};

use crate::imports::{BAD_POINTER, HostState, OUT_OF_FUEL, Request};
use crate::limits::{FUEL_PER_POLL, IMAGE_BYTES_MAX, MEMORY_BYTES_MAX};
use crate::program::Program;
use crate::run::{Host, Stop};

const PAGE_BYTES: usize = 65536;
/// The addresses that a null pointer reaches. They are the far end of the stack.
const NULL_BYTES: usize = 256;
/// An instance with larger buffers is not used again.
const RETAINED_BYTES_MAX: usize = 1 << 20;

const OUT_OF_MEMORY: &str = "it needs more memory than a module may use";
/// The replicas that have the memory run the command to its end, so this one must not go on.
const OUT_OF_SYSTEM_MEMORY: &str = "the machine has no memory for a module's command";

/// The memory and the globals after `RedisModule_OnLoad`.
pub(crate) struct Image {
    memory_bytes: usize,
    /// The memory is zero outside of this range.
    used: Range<usize>,
    bytes: Vec<u8>,
    globals: Vec<Val>,
}

/// A module's code with a memory of its own.
pub(crate) struct Instance {
    store: Store<HostState>,
    instance: wasmi::Instance,
    memory: Memory,
    mutable_globals: Vec<Global>,
    /// The export `cairn_run`.
    run: Func,
    ranges: ArgumentRanges,
}

impl Instance {
    pub(crate) fn new(program: &Program) -> Result<Self, String> {
        let mut store = Store::new(program.module.engine(), HostState::default());
        store.limiter(|state| &mut state.limiter);
        let instance = program.linker.instantiate_and_start(&mut store, &program.module);
        let instance = instance.map_err(|error| format!("it cannot be instantiated: {error}"))?;
        let (memory, run) = (instance.get_memory(&store, "memory"), instance.get_func(&store, "cairn_run"));
        let (memory, run) = memory.zip(run).ok_or("its exports have the wrong types")?;
        store.data_mut().memory = Some(memory);
        let mut globals: Vec<_> =
            instance.exports(&store).filter_map(|export| Some((export.name(), export.into_global()?))).collect();
        globals.retain(|(_, global)| global.ty(&store).mutability().is_mut());
        globals.sort_by_key(|(name, _)| *name);
        let mutable_globals = globals.into_iter().map(|(_, global)| global).collect();
        Ok(Self { store, instance, memory, mutable_globals, run, ranges: ArgumentRanges::default() })
    }

    /// Runs the constructors and `RedisModule_OnLoad`. Returns the image; `None` if `RedisModule_OnLoad` has failed.
    pub(crate) fn load(
        &mut self,
        arguments: &[Vec<u8>],
        fuel: &mut u64,
        host: &mut dyn Host,
    ) -> Result<Option<Image>, Stop> {
        if let Some(constructors) = self.instance.get_func(&self.store, "_initialize") {
            self.execute(constructors, &[], &mut [], fuel, host)?;
        }
        let load = self.instance.get_func(&self.store, "cairn_load");
        let load = load.ok_or_else(|| Stop::failed("its exports have the wrong types"))?;
        let (sizes, mut status) = (self.set_arguments(arguments.iter().map(Vec::as_slice))?, [Val::I32(0)]);
        self.execute(load, &sizes, &mut status, fuel, host)?;
        let memory = self.memory.data(&self.store);
        if memory.len() > IMAGE_BYTES_MAX {
            return Err(Stop::Failed(format!("it keeps more than {}mb of memory", IMAGE_BYTES_MAX >> 20)));
        }
        let is_used = |byte: &u8| *byte != 0;
        let used =
            memory.iter().position(is_used).unwrap_or(0)..memory.iter().rposition(is_used).map_or(0, |last| last + 1);
        let globals = self.mutable_globals.iter().map(|global| global.get(&self.store)).collect();
        let image = Image { memory_bytes: memory.len(), bytes: memory[used.clone()].to_vec(), used, globals };
        Ok((status[0].i32() == Some(0)).then_some(image))
    }

    /// Restores the state after `RedisModule_OnLoad`.
    pub(crate) fn reset(&mut self, image: &Image) {
        let missing_pages = (image.memory_bytes - self.memory.data_size(&self.store)) / PAGE_BYTES;
        if missing_pages > 0 {
            self.memory.grow(&mut self.store, missing_pages as u64).expect("the first instance had this size");
        }
        let memory = self.memory.data_mut(&mut self.store);
        memory[..image.used.start].fill(0);
        memory[image.used.clone()].copy_from_slice(&image.bytes);
        memory[image.used.end..].fill(0);
        for (global, value) in self.mutable_globals.iter().zip(&image.globals) {
            global.set(&mut self.store, value.clone()).expect("the value is from the same global");
        }
    }

    /// Whether [`Self::reset`] can restore the image. A memory cannot shrink, and a module sees its size.
    pub(crate) fn is_reusable(&self, image: &Image) -> bool {
        let HostState { input, output, reply, .. } = self.store.data();
        self.memory.data_size(&self.store) == image.memory_bytes
            && input.capacity() + output.capacity() + reply.capacity_bytes() <= RETAINED_BYTES_MAX
    }

    /// Runs a command and writes its reply. `parameters` follow the sizes of the arguments in the call of `cairn_run`.
    pub(crate) fn run<'a>(
        &mut self,
        (arguments, parameters): (impl Iterator<Item = &'a [u8]> + Clone, [i32; 3]),
        fuel: &mut u64,
        host: &mut dyn Host,
        reply: &mut Reply,
    ) -> Result<(), Stop> {
        let ([count, bytes], [index, access, database]) = (self.set_arguments(arguments)?, parameters.map(Val::I32));
        self.execute(self.run, &[count, bytes, index, access, database], &mut [Val::I32(0)], fuel, host)?;
        if self.memory.data(&self.store).first_chunk().is_some_and(|first| *first != [0; NULL_BYTES]) {
            return Err(Stop::failed("it writes through a null pointer, or its stack has overflowed"));
        }
        let pending = &mut self.store.data_mut().reply;
        pending.check().map_err(Stop::failed)?;
        pending.write(reply);
        Ok(())
    }

    /// Makes the arguments the input, in the form that `cairn_read_arguments` reads. Returns their count and its length.
    fn set_arguments<'a>(&mut self, arguments: impl Iterator<Item = &'a [u8]> + Clone) -> Result<[Val; 2], Stop> {
        let (count, bytes) = arguments.clone().fold((0, 0), |(count, bytes), word| (count + 1, bytes + word.len() + 5));
        if bytes > MEMORY_BYTES_MAX {
            return Err(Stop::failed(OUT_OF_MEMORY));
        }
        let small = |number: usize| i32::try_from(number).expect("the memory is smaller than 2gb");
        let input = &mut self.store.data_mut().input;
        input.clear();
        arguments.clone().for_each(|word| input.extend(small(word.len()).to_le_bytes()));
        for word in arguments {
            input.extend_from_slice(word);
            input.push(0);
        }
        Ok([count, bytes].map(small).map(Val::I32))
    }

    /// Calls an exported function, and subtracts what it spends from `fuel`.
    fn execute(
        &mut self,
        function: Func,
        parameters: &[Val],
        results: &mut [Val],
        fuel: &mut u64,
        host: &mut dyn Host,
    ) -> Result<(), Stop> {
        let state = self.store.data_mut();
        state.reply.clear();
        (state.spare_fuel, state.log_lines) = (*fuel, 0);
        self.store.set_fuel(0).expect("fuel is on");
        let outcome = self.drive(function, parameters, results, host);
        assert!(!self.store.data().limiter.is_out_of_system_memory, "{OUT_OF_SYSTEM_MEMORY}");
        *fuel = self.store.data().spare_fuel + self.store.get_fuel().expect("fuel is on");
        outcome
    }

    /// Resumes the function until it returns: after each request to the host, and after each portion of fuel.
    fn drive(
        &mut self,
        function: Func,
        parameters: &[Val],
        results: &mut [Val],
        host: &mut dyn Host,
    ) -> Result<(), Stop> {
        self.refuel(1)?;
        let (mut step, mut polled_at) =
            (function.call_resumable(&mut self.store, parameters, results), self.store.data().spare_fuel);
        loop {
            if polled_at - self.store.data().spare_fuel >= FUEL_PER_POLL {
                polled_at = self.store.data().spare_fuel;
                host.poll()?;
            }
            step = match step.map_err(|error| failure_of(&error))? {
                ResumableCall::Finished => return Ok(()),
                ResumableCall::OutOfFuel(suspended) => {
                    self.refuel(suspended.required_fuel())?;
                    suspended.resume(&mut self.store, results)
                }
                ResumableCall::HostTrap(suspended) => {
                    let answer = self.answer(suspended.host_error(), host)?;
                    suspended.resume(&mut self.store, answer.as_slice(), results)
                }
            };
        }
    }

    /// Moves the next portion of fuel into the store, and at least `required`. A portion is at most half of what is left,
    /// so that the host functions can be paid too.
    fn refuel(&mut self, required: u64) -> Result<(), Stop> {
        let (left, state) = (self.store.get_fuel().expect("fuel is on"), self.store.data_mut());
        let portion = FUEL_PER_POLL.min(state.spare_fuel / 2).max(required);
        state.spend(portion).map_err(Stop::failed)?;
        self.store.set_fuel(left + portion).expect("fuel is on");
        Ok(())
    }

    /// Returns the result of the host function that has suspended the module.
    fn answer(&mut self, error: &wasmi::Error, host: &mut dyn Host) -> Result<Option<Val>, Stop> {
        let state = self.store.data_mut();
        match error.downcast_ref() {
            Some(Request::Call(protocol)) => {
                let command = resp::parse_stored(&state.output, &mut self.ranges).expect("`call` has written it");
                state.input.clear();
                let mut reply = Reply::over(std::mem::take(&mut state.input), *protocol);
                host.call(command, &mut reply)?;
                state.input = reply.into_bytes();
                let length = i32::try_from(state.input.len()).ok().filter(|_| state.input.len() <= MEMORY_BYTES_MAX);
                // The host has built the reply, whether or not the module reads it.
                state.spend(state.input.len() as u64).map_err(Stop::failed)?;
                length.map(|length| Some(Val::I32(length))).ok_or_else(|| Stop::failed(OUT_OF_MEMORY))
            }
            Some(Request::Log(level)) => {
                host.log(*level, &state.output);
                Ok(None)
            }
            Some(Request::Seed) => Ok(Some(Val::I64(host.seed().cast_signed()))),
            Some(Request::Fail(_)) | None => Err(failure_of(error)),
        }
    }
}

fn failure_of(error: &wasmi::Error) -> Stop {
    if let Some(Request::Fail(cause)) = error.downcast_ref() {
        return Stop::failed(cause);
    }
    Stop::failed(match error.as_trap_code() {
        Some(TrapCode::UnreachableCodeReached) => "it uses a null pointer, or has aborted",
        Some(TrapCode::MemoryOutOfBounds) => BAD_POINTER,
        Some(TrapCode::TableOutOfBounds | TrapCode::IndirectCallToNull | TrapCode::BadSignature) => {
            "it calls an invalid function pointer, or one of another type"
        }
        Some(TrapCode::IntegerDivisionByZero) => "it divides by zero",
        Some(TrapCode::IntegerOverflow | TrapCode::BadConversionToInteger) => {
            "a division or a conversion has overflowed"
        }
        Some(TrapCode::StackOverflow) => "its recursion is too deep",
        Some(TrapCode::OutOfFuel) => OUT_OF_FUEL,
        Some(TrapCode::GrowthOperationLimited) => OUT_OF_MEMORY,
        Some(TrapCode::OutOfSystemMemory) => panic!("{OUT_OF_SYSTEM_MEMORY}"),
        None => return Stop::Failed(format!("it does not fit the host interface: {error}")),
    })
}
