//! `bench`: measures Cairn and its competitors on this machine, alternately in one run.
//!
//! Figures of different runs cannot be compared, because the speed of the machine changes from one minute to the next.
//! So each task starts all contenders and measures them alternately, in several rounds. It prints ratios with their
//! intervals as markdown on standard output, and its progress on standard error. It does not judge the figures;
//! `benches/README.md` says what they are compared with.
//!
//! All servers listen on free ports of 127.0.0.1, and keep their data below the target directory.

pub(crate) mod client;
pub(crate) mod clock;
mod cluster;
#[path = "../../../benches/eviction.rs"]
mod eviction;
mod failover;
mod load;
mod machine;
mod memory;
mod pauses;
mod probes;
mod restart;
pub(crate) mod server;
mod statistics;
mod table;
mod throughput;
mod tls;

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use clap_builder::builder::PossibleValue;
use clap_builder::{Arg, ArgMatches, arg, value_parser};

use crate::options::{binary, value};
use crate::setup;
use crate::stage::{Error, Outcome, expect_success};
use crate::tree::Tree;
use load::{Load, Workload};
use pauses::{TYPES, Type};

/// The name of the server of `--baseline` in the tables.
const BASELINE: &str = "baseline";

/// One benchmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Benchmark {
    Standalone,
    Shard,
    Failover,
    Cluster,
    Restart,
    Memory,
    Pauses,
    Eviction,
    Tls,
    /// A Python script that measures only Cairn.
    Alone(&'static str),
    SameWork,
    Counts,
    Check,
    /// A Python script in `benches/` that measures the proxy.
    Proxy(&'static str),
    Log,
    /// A Python script in `benches/`.
    Python(&'static str),
}

/// The name of each task on the command line, and what it measures.
const BENCHMARKS: [(&str, Benchmark, &str); 26] = [
    ("same_work", Benchmark::SameWork, "One and three servers against as many Valkeys that sync every write"),
    ("counts", Benchmark::Counts, "Instructions, allocations, system calls and wake-ups, beside the recorded values"),
    ("standalone", Benchmark::Standalone, "GET and SET against Valkey and Redis"),
    ("shard", Benchmark::Shard, "SET and GET over three voters, CPU and commands for each log entry"),
    ("failover", Benchmark::Failover, "Gaps and losses when the leader is killed"),
    ("cluster", Benchmark::Cluster, "The same for six nodes, one after the other; leader transfers; CPU while idle"),
    ("restart", Benchmark::Restart, "Time from the start to the first answer"),
    ("memory", Benchmark::Memory, "Resident memory of several sets of data against Valkey"),
    ("pauses", Benchmark::Pauses, "What others wait for while big collections grow, are copied, saved and freed"),
    ("eviction", Benchmark::Eviction, "Hits of a cache at its memory limit against Valkey, with LRU and LFU"),
    ("tls", Benchmark::Tls, "What TLS costs GET, beside redis-server"),
    ("cost", Benchmark::Python("cost"), "Rate, CPU time, wake-ups and bytes written of one server"),
    ("delay", Benchmark::Alone("delay"), "Writes on three voters with a delay between them"),
    ("regions", Benchmark::Alone("regions"), "Ten minutes of writes on three voters in three regions"),
    ("replica_reads", Benchmark::Alone("replica_reads"), "Linearizable reads on a replica against reads on the master"),
    ("subscribers", Benchmark::Python("subscribers"), "Ten thousand subscribers of one channel"),
    ("expiry", Benchmark::Python("expiry"), "A million keys that expire"),
    ("moves", Benchmark::Python("moves"), "The migration of a third of all slots, under load"),
    ("files", Benchmark::Python("files"), "SAVE, loading a file, and a backup"),
    ("check", Benchmark::Check, "Writes during a check of ten million keys"),
    ("families", Benchmark::Python("families"), "Each family of commands, and scripts"),
    ("latency", Benchmark::Python("latency"), "20,000 writes a second on schedule, and one client of redis-py"),
    ("six_nodes", Benchmark::Python("six_nodes"), "redis-benchmark --cluster"),
    ("proxy", Benchmark::Proxy("proxy"), "proxy-port against the normal port; stored replies of ten thousand clients"),
    ("transactions", Benchmark::Proxy("transactions"), "Transactions on two shards against those on one"),
    ("log", Benchmark::Log, "The store under the log: cargo bench -p storage"),
];

/// The benchmarks that run by default. `pauses` and `regions` are left out because they take long, `log` because it
/// measures no server, and `counts` because it needs another build.
const ALL: [Benchmark; 22] = [
    Benchmark::SameWork,
    Benchmark::Standalone,
    Benchmark::Shard,
    Benchmark::Failover,
    Benchmark::Cluster,
    Benchmark::Restart,
    Benchmark::Memory,
    Benchmark::Eviction,
    Benchmark::Tls,
    Benchmark::Python("cost"),
    Benchmark::Alone("delay"),
    Benchmark::Alone("replica_reads"),
    Benchmark::Python("subscribers"),
    Benchmark::Python("expiry"),
    Benchmark::Python("moves"),
    Benchmark::Python("files"),
    Benchmark::Check,
    Benchmark::Python("families"),
    Benchmark::Python("latency"),
    Benchmark::Python("six_nodes"),
    Benchmark::Proxy("proxy"),
    Benchmark::Proxy("transactions"),
];

/// The parsed command line.
#[derive(Debug, PartialEq, Eq)]
struct Options {
    tasks: Vec<Benchmark>,
    binary: Option<PathBuf>,
    baseline: Option<PathBuf>,
    pairs: u32,
    seconds: u32,
    keys: u32,
    kills: u32,
    stop: bool,
    elements: u32,
    types: Vec<Type>,
}

/// The settings of a task.
pub(crate) struct Setting<'a> {
    tree: &'a Tree,
    /// A release build of Cairn's server.
    binary: PathBuf,
    /// Another build, which takes its turns beside `binary`.
    baseline: Option<PathBuf>,
    /// The number of rounds. Each round measures every contender.
    pairs: u32,
    /// How long one measurement of throughput lasts.
    time: Duration,
    /// How many keys are loaded.
    keys: u64,
    /// The number of failovers.
    kills: u32,
    /// Whether failovers are caused by SIGSTOP instead of SIGKILL.
    stop: bool,
    /// The number of elements in a big collection.
    elements: u64,
    /// The types of big collections.
    types: Vec<Type>,
}

impl Setting<'_> {
    /// A load that uses the loaded keys.
    fn load(&self, kind: Workload, clients: u32, pipeline: u32) -> Load {
        Load { kind, clients, pipeline, keys: self.keys, is_tls: false }
    }

    /// The command that runs a Python script of `benches/` on Cairn's server.
    fn script(&self, name: &str) -> Outcome<Command> {
        let missing = || Error::Failed("redis-py is missing: run `cargo xtask test` once, it sets it up".into());
        let mut python = Command::new(setup::tools(self.tree).ok_or_else(missing)?.python);
        python.arg("-B").arg(self.tree.root().join(format!("benches/{name}.py"))).arg(&self.binary);
        // The data is on the same disk as that of the other tasks.
        python.env("TMPDIR", self.tree.target());
        Ok(python)
    }

    /// Like [`Self::script`], with the valkey-benchmark that can end a pipeline with WAIT. Also returns its server.
    fn script_with_valkey_9(&self, name: &str) -> Outcome<(Command, PathBuf)> {
        let home = self.tree.target().join("valkey9");
        setup::install_from_conda("valkey-server=9.1", &home)?;
        let mut script = self.script(name)?;
        script.env("VALKEY_BENCHMARK", home.join("bin/valkey-benchmark"));
        Ok((script, home.join("bin/valkey-server")))
    }

    /// Runs a script that can measure the baseline too.
    fn run_with_baseline(&self, mut script: Command) -> Outcome {
        if let Some(baseline) = &self.baseline {
            script.arg("--baseline").arg(baseline);
        }
        expect_success(&mut script)
    }

    /// The binary of a real valkey-server, from the environment or from the set-up.
    fn valkey(&self) -> Outcome<PathBuf> {
        let named = std::env::var_os("CAIRN_TEST_VALKEY").map(PathBuf::from);
        named.or_else(|| setup::tools(self.tree).map(|tools| tools.valkey)).ok_or_else(|| {
            Error::Failed("no valkey-server to compare with: run `cargo xtask test` once, it sets one up".into())
        })
    }
}

/// Measures what the options ask for.
pub(crate) fn bench(tree: &Tree, matches: &ArgMatches) -> Outcome {
    let options = options(matches);
    let is_own_build = options.binary.is_none();
    let needs_binary = options.tasks != [Benchmark::Log];
    let binary = match options.binary {
        Some(path) => std::path::absolute(&path).map_err(|error| Error::Failed(error.to_string()))?,
        None if options.tasks == [Benchmark::Counts] => tree.build("profiling")?,
        None if needs_binary => tree.build("release")?,
        None => PathBuf::new(),
    };
    let mut servers = needs_binary.then_some(&binary).into_iter().chain(&options.baseline);
    if let Some(missing) = servers.find(|server| !server.is_file()) {
        return Err(Error::Failed(format!("{}: there is no such server", missing.display())));
    }
    let setting = Setting {
        tree,
        binary,
        baseline: options.baseline,
        pairs: options.pairs,
        time: Duration::from_secs(options.seconds.into()),
        keys: options.keys.into(),
        kills: options.kills,
        stop: options.stop,
        elements: options.elements.into(),
        types: options.types,
    };
    println!("{}\n", machine::heading(tree, is_own_build));
    // A task that fails does not stop the others, because the figures of a long run are valuable.
    let mut failed = Vec::new();
    for benchmark in options.tasks {
        if let Err(Error::Usage(message) | Error::Failed(message)) = run(&setting, benchmark) {
            eprintln!("== {benchmark:?} FAILED: {message}");
            failed.push(format!("{benchmark:?} ({message})"));
        }
    }
    eprintln!("== done; load average now {}", machine::load_average());
    if failed.is_empty() { Ok(()) } else { Err(Error::Failed(format!("failed: {}", failed.join(", ")))) }
}

fn run(setting: &Setting<'_>, benchmark: Benchmark) -> Outcome {
    eprintln!("== {benchmark:?}");
    match benchmark {
        Benchmark::Standalone => throughput::standalone(setting),
        Benchmark::Shard => throughput::shard(setting),
        Benchmark::Failover => failover::failover(setting),
        Benchmark::Cluster => cluster::cluster(setting),
        Benchmark::Restart => restart::restart(setting),
        Benchmark::Memory => memory::memory(setting),
        Benchmark::Pauses => pauses::pauses(setting),
        Benchmark::Eviction => eviction::eviction(setting),
        Benchmark::Tls => tls::tls(setting),
        Benchmark::Alone(name) => expect_success(&mut setting.script(name)?),
        Benchmark::Counts => expect_success(&mut setting.script_with_valkey_9("counts")?.0),
        Benchmark::SameWork => {
            let (mut script, server) = setting.script_with_valkey_9("same_work")?;
            script.arg(server).arg(format!("--rounds={}", setting.pairs));
            setting.run_with_baseline(script)
        }
        // A baseline may be a release that cannot compare its replicas.
        Benchmark::Check => expect_success(setting.script("check")?.arg(setting.valkey()?)),
        Benchmark::Python(name) => {
            let mut script = setting.script(name)?;
            script.arg(setting.valkey()?);
            setting.run_with_baseline(script)
        }
        Benchmark::Proxy(name) => {
            let mut script = setting.script(name)?;
            script.args([format!("--rounds={}", setting.pairs), format!("--seconds={}", setting.time.as_secs())]);
            setting.run_with_baseline(script)
        }
        Benchmark::Log => {
            println!("### The log on disk\n\n```text");
            let outcome = expect_success(&mut setting.tree.cargo(["bench", "--locked", "--quiet", "-p", "storage"]));
            println!("```\n");
            outcome
        }
    }
}

/// The task and its options.
pub(crate) fn command() -> clap_builder::Command {
    let count = |arg: Arg, default| arg.value_parser(value_parser!(u32).range(1..)).default_value(default);
    let names = BENCHMARKS.map(|(name, _, help)| PossibleValue::new(name).help(help));
    let kind = |word: &str| TYPES.into_iter().find(|kind| kind.to_string() == word).ok_or("there is no such type");
    clap_builder::Command::new("bench")
        .about("Measure Cairn and its peers in turn, and print tables for docs/performance.md")
        .args([
            arg!([what] "What to measure (default: all but pauses, log and counts)").value_parser(names),
            binary("Measure this server (default: builds target/release/cairn-server)"),
            arg!(--baseline <PATH> "Also compare rates, restarts and memory with this build of Cairn")
                .value_parser(value_parser!(PathBuf)),
            count(arg!(--pairs <N> "Rounds"), "5"),
            count(arg!(--seconds <N> "The length of each measurement"), "5"),
            count(arg!(--keys <N> "Loaded keys"), "1000000"),
            count(arg!(--kills <N> "Failovers"), "20"),
            arg!(--stop "For failovers: stop the leader for 3 s instead of killing it"),
            count(arg!(--elements <N> "For pauses: the size of the collections"), "10000000"),
            arg!(--type <T> "For pauses: only list, set, hash, sorted-set, stream or string").value_parser(kind),
        ])
}

fn options(matches: &ArgMatches) -> Options {
    let benchmark =
        matches.get_one::<String>("what").and_then(|what| BENCHMARKS.iter().find(|(name, ..)| name == what));
    Options {
        tasks: benchmark.map_or_else(|| ALL.into(), |(_, benchmark, _)| vec![*benchmark]),
        binary: matches.get_one("binary").cloned(),
        baseline: matches.get_one("baseline").cloned(),
        pairs: value(matches, "pairs"),
        seconds: value(matches, "seconds"),
        keys: value(matches, "keys"),
        kills: value(matches, "kills"),
        stop: matches.get_flag("stop"),
        elements: value(matches, "elements"),
        types: matches.get_one("type").map_or_else(|| TYPES.into(), |kind| vec![*kind]),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn read(words: &[&str]) -> Outcome<Options> {
        Ok(options(&crate::cli::parse(&[&["bench"], words].concat())?.1))
    }

    #[test]
    fn without_words_everything_is_measured() {
        let options = read(&[]).unwrap();
        assert_eq!(options.tasks, ALL);
        assert_eq!((options.pairs, options.seconds, options.keys, options.kills), (5, 5, 1_000_000, 20));
    }

    #[test]
    fn options_are_read_behind_the_chore() {
        let options = read(&["failover", "--kills", "3", "--stop", "--binary", "a/b"]).unwrap();
        assert_eq!(options.tasks, [Benchmark::Failover]);
        assert!(options.stop && options.kills == 3);
        assert_eq!(options.binary, Some("a/b".into()));
        assert_eq!(read(&["proxy", "--baseline", "c"]).unwrap().baseline, Some("c".into()));
        assert_eq!(read(&["--pairs", "2"]).unwrap().pairs, 2);
        let options = read(&["pauses", "--elements", "7", "--type", "sorted-set"]).unwrap();
        assert_eq!((options.elements, options.types), (7, vec![Type::SortedSet]));
    }

    #[test]
    fn what_means_nothing_is_refused() {
        for words in [&["speed"][..], &["--pairs"], &["--pairs", "0"], &["--keys", "many"], &["shard", "log"], &["--x"]]
        {
            assert_matches!(read(words), Err(Error::Usage(_)), "{words:?}");
        }
    }
}
