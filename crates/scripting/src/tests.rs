//! Scripts, and the results that they must have.

mod cost;
mod dialects;
mod functions;
mod host;
mod sandbox;
mod v3;
mod valkey;
mod variables;

use crate::{Code, Engine, Halt, Host, Run};
use host::TestHost;
use resp::{Protocol, Reply};

pub(crate) const MEMORY_BYTES_MAX: usize = 32 << 20;

/// Builds the `Run` for a script, with `KEYS[1]` = `k` and `ARGV[1]` = `a`.
pub(crate) fn run_of<'a>(hash: &'a str, body: &'a [u8]) -> Run<'a> {
    Run {
        code: Code::Script { hash, body },
        keys: &[b"k"],
        arguments: &[b"a"],
        now_ms: 1_766_285_000_123,
        dialect: crate::Dialect::V2,
        seed: 0,
        steps_max: 1_000_000,
        memory_bytes_max: usize::MAX,
        keeps_variables: false,
        is_dry_run: false,
        watch: None,
    }
}

/// Runs a script on a host and returns its reply. The script itself is used as its hash.
pub(crate) fn reply_in(
    engine: &mut Engine,
    host: &mut dyn Host,
    protocol: Protocol,
    script: &str,
) -> Result<String, Halt> {
    let mut reply = Reply::new(protocol);
    engine.run(&run_of(script, script.as_bytes()), host, &mut reply)?;
    Ok(escaped(reply.as_bytes()))
}

/// Runs a script with RESP2 and a host of its own.
pub(crate) fn reply(engine: &mut Engine, script: &str) -> Result<String, Halt> {
    reply_in(engine, &mut TestHost::new(), Protocol::Resp2, script)
}

/// Escapes bytes in the notation of `valkey.txt`.
pub(crate) fn escaped(bytes: &[u8]) -> String {
    let escape = |&byte: &u8| match byte {
        b'\\' => "\\\\".to_owned(),
        b'\r' => "\\r".to_owned(),
        b'\n' => "\\n".to_owned(),
        32..127 => char::from(byte).to_string(),
        _ => format!("\\x{byte:02x}"),
    };
    bytes.iter().map(escape).collect()
}
