//! `--scripts`: clients send most of their commands through scripts and functions.
//!
//! A script that writes also stores values that could differ between nodes: the time, a random number, the number of
//! subscribers, the iteration order of a Lua table, and the version and call count of a function library. If one of
//! them depended on the node, the replicas would diverge.

use rand::RngExt;
use rand::rngs::SmallRng;

use super::module;
use crate::client::{Command, command};

const READS: [&[u8]; 3] = [b"GET", b"MGET", b"LRANGE"];
const WRITES: [&[u8]; 5] = [b"SET", b"RPUSH", b"SADD", b"SPOP", b"MSETNX"];

const READER: &str = "return redis.call(unpack(ARGV))";
const WRITER: &str = "
local order = {}
for key in pairs({ one = 1, two = 2, three = 3, [4] = 4, [{}] = 5 }) do
  order[#order + 1] = type(key) == 'table' and 'table' or key
end
local time = redis.call('TIME')
redis.call('RPUSH', 'seen', table.concat(order, ' '), time[1], time[2], math.random(), os.clock(), redis.call('PUBLISH', 'news', ''))
redis.call('LTRIM', 'seen', -50, -1)
assert(redis.call('LINDEX', 'seen', -4) == time[2], 'the script does not see its own write')
redis.pcall('SIM.STEP')
return redis.call(unpack(ARGV))";

/// Rewrites most of the commands in `direct` to run through a script or function.
pub(super) fn by_scripts(random: &mut SmallRng, direct: &[Command]) -> Vec<Command> {
    let mut is_queued = false;
    let by_script = |direct: &Command| {
        let name = &direct[0][..];
        is_queued = (is_queued || name == b"MULTI") && name != b"EXEC";
        let (script, writes) = match name {
            _ if READS.contains(&name) => (READER, false),
            _ if WRITES.contains(&name) => (WRITER, true),
            _ => return direct.clone(),
        };
        // Inside MULTI use only EVAL, because EXEC would not report an unknown script or function.
        let head = match random.random_range(0..6) {
            0 => return direct.clone(),
            1 | 2 if !is_queued => {
                let hash = commands::script_hash(script.as_bytes()).map(|byte| format!("{byte:02x}")).concat();
                command(["EVALSHA", &hash, "0"])
            }
            3 if !is_queued && writes => command(["FCALL", "work", "0"]),
            _ => command(["EVAL", script, "0"]),
        };
        head.into_iter().chain(direct.iter().cloned()).collect()
    };
    direct.iter().map(by_script).collect()
}

/// Builds the SUBSCRIBE command for the channel on which scripts publish.
pub(super) fn subscribe() -> Command {
    command(["SUBSCRIBE", "news"])
}

/// Builds a command that replaces the function library, flushes the script cache, or changes or calls the module.
pub(super) fn change(random: &mut SmallRng) -> Command {
    match random.random_range(0..16) {
        0 | 1 => return command(["SCRIPT", "FLUSH"]),
        2..=5 => return module::upload(random.random()),
        6 => return command(["MODULE", "UNLOAD", "sim"]),
        7 | 8 => return command(["SIM.TRAP"]),
        9 => return command(["SIM.STEP"]),
        _ => (),
    }
    let version: u32 = random.random();
    let library = format!(
        "#!lua name=work
local calls = 0
redis.register_function('work', function(keys, arguments)
  local before = calls
  calls = before + 1
  redis.call('SET', 'calls', '{version} ' .. calls)
  return redis.call(unpack(arguments))
end)"
    );
    command(["FUNCTION", "LOAD", "REPLACE", &library])
}
