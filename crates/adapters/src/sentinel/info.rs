//! INFO and ROLE of a Sentinel.

use std::fmt::Write as _;

use resp::{Arguments, Reply};

use super::{Master, SentinelState};

/// The facts about the process that INFO shows.
#[derive(Clone, Debug, Default)]
pub struct Process {
    /// Identifies the process: 40 hex digits.
    pub run_id: String,
    /// The process id of the operating system.
    pub process_id: u32,
    /// The port on which the process answers as a Sentinel.
    pub port: u16,
    /// The uptime, in seconds.
    pub uptime_seconds: u64,
    /// The time, in ms since 1970.
    pub now_ms: u64,
    /// The number of connected clients.
    pub client_count: usize,
    /// The total numbers of accepted connections and of processed commands.
    pub totals: (u64, u64),
    /// The version of the binary.
    pub version: &'static str,
    /// The value of `redis-version`.
    pub redis_version: String,
}

/// INFO [section ...]
pub fn write_info(watched: &SentinelState, process: &Process, arguments: Arguments<'_>, reply: &mut Reply) {
    let is_wanted = |section: &str| {
        let is_meant = |word: &[u8]| {
            [section, "all", "default", "everything"].iter().any(|name| word.eq_ignore_ascii_case(name.as_bytes()))
        };
        arguments.len() == 1 || arguments.iter().skip(1).any(is_meant)
    };
    let sections = [
        ("Server", server(process)),
        ("Clients", format!("connected_clients:{}\r\nblocked_clients:0\r\n", process.client_count)),
        (
            "Stats",
            format!(
                "total_connections_received:{}\r\ntotal_commands_processed:{}\r\n",
                process.totals.0, process.totals.1
            ),
        ),
        ("Sentinel", masters(watched)),
    ];
    let shown = sections.iter().filter(|(name, _)| is_wanted(name));
    let texts: Vec<String> = shown.map(|(name, lines)| format!("# {name}\r\n{lines}")).collect();
    reply.verbatim(b"txt", texts.join("\r\n"));
}

fn server(process: &Process) -> String {
    format!(
        "redis_version:{}\r\nserver_name:cairn\r\ncairn_version:{}\r\nredis_mode:sentinel\r\nprocess_id:{}\r\n\
         run_id:{}\r\ntcp_port:{}\r\nserver_time_usec:{}\r\nuptime_in_seconds:{}\r\nuptime_in_days:{}\r\n",
        process.redis_version,
        process.version,
        process.process_id,
        process.run_id,
        process.port,
        process.now_ms * 1000,
        process.uptime_seconds,
        process.uptime_seconds / 86_400
    )
}

fn masters(watched: &SentinelState) -> String {
    let mut lines = format!(
        "sentinel_masters:{}\r\nsentinel_tilt:0\r\nsentinel_tilt_since_seconds:-1\r\nsentinel_running_scripts:0\r\n\
         sentinel_scripts_queue_length:0\r\nsentinel_simulate_failure_flags:0\r\n",
        watched.masters.len()
    );
    for (number, master) in watched.masters.iter().enumerate() {
        let Master { name, at, .. } = master;
        let status = match (master.is_lost, at.is_down) {
            (true, _) => "odown",
            (false, true) => "sdown",
            (false, false) => "ok",
        };
        let (replicas, sentinels) = (master.replicas.len(), master.sentinels.len() + 1);
        write!(
            lines,
            "master{number}:name={name},status={status},address={}:{},slaves={replicas},sentinels={sentinels}\r\n",
            at.host, at.port
        )
        .expect("a string takes any text");
    }
    lines
}

impl SentinelState {
    /// ROLE
    pub fn write_role(&self, reply: &mut Reply) {
        reply.array(2);
        reply.bulk("sentinel");
        reply.array(self.masters.len());
        self.masters.iter().for_each(|master| reply.bulk(&master.name));
    }
}
