//! The steps that a script pays for work that takes much longer than a step of the VM.
//!
//! A script that writes cannot be killed, so only its budget of steps ends an endless loop. These costs keep the time of
//! a step near that of an empty loop, which `benches/scripting.rs` measures. They do not cover the time inside a command.
//!
//! The costs are part of dialect V2, and change only with a new dialect. Dialect V1 has none of them. In dialect V3
//! they bring the next poll of `Run::watch` nearer.

/// Work that a script has done, or is about to do.
#[derive(Clone, Copy)]
pub(crate) enum Work {
    /// A command, an ACL check or a log line.
    HostCall,
    /// Writing a line to the server's log.
    LogLine,
    /// An error that the script catches.
    Error,
    /// The further work for an error that needs the whole call stack: a stack overflow, or an error of a Rust function.
    StackWalk,
    /// A call of `bit`, `cjson`, `cmsgpack`, `struct` or `redis.sha1hex`.
    LibraryCall,
    /// Compiling a source of this many bytes.
    Compilation(usize),
    /// Converting this many arguments or elements of a reply.
    Values(usize),
    /// Copying or hashing this many bytes.
    CopiedBytes(usize),
    /// Encoding or decoding this many values of JSON or MessagePack.
    EncodedValues(usize),
    /// Escaping or parsing this many bytes of JSON.
    JsonBytes(usize),
}

impl Work {
    pub(crate) const fn steps(self) -> u64 {
        match self {
            Self::HostCall => 64,
            Self::LogLine | Self::Error => 512,
            Self::LibraryCall => 8,
            Self::StackWalk => 2048,
            Self::Compilation(length) => 2048 + 2 * length as u64,
            Self::Values(count) => 4 * count as u64,
            // Only whole KiB count, so the wording of an error has no effect on the steps.
            Self::CopiedBytes(length) => 64 * (length as u64 / 1024),
            Self::EncodedValues(count) => 16 * count as u64,
            Self::JsonBytes(length) => length as u64 / 4,
        }
    }
}
