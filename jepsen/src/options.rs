//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::TypedValueParser as _;
use clap::error::{ContextKind, ErrorKind};
use clap::{CommandFactory as _, Parser, value_parser};

use crate::cluster::Software;
use crate::fault::{self, Fault};
use crate::network::namespaces::INSIDE;
use crate::plan::{self, CLIENTS_MAX, RATE_MAX, SECONDS_MAX};
use crate::problem::{Outcome, Problem};
use crate::workload::{self, Workload};

const EXIT_CODES: &str = "exit code: 0 what clients saw is right, 1 it is not, 2 the run could not take place";

const PORT_DEFAULT: u16 = 7300;
/// The highest allowed first port. Six more ports follow it, and the peer ports are 10000 higher.
const PORT_MAX: i64 = 55_000;
const TIMEOUT_DEFAULT: &str = "90";

// With a type alias, clap treats the list as one value, and does not collect repeated options.
type Workloads = Vec<&'static dyn Workload>;
type Faults = Vec<&'static dyn Fault>;

/// Runs a cluster under faults and checks what its clients saw.
#[derive(Parser)]
#[command(name = "jepsen", no_binary_name = true, args_override_self = true, disable_help_flag = true)]
pub(crate) struct Options {
    /// How long clients work under faults
    #[arg(long, value_name = "N", default_value_t = 120, value_parser = value_parser!(u64).range(5..=SECONDS_MAX))]
    pub(crate) seconds: u64,
    /// Seed for the faults and the clients' operations (default: another one each time)
    #[arg(long, value_name = "S")]
    pub(crate) seed: Option<u64>,
    /// Which workloads (default: all that this machine and this server support)
    #[arg(long, value_name = "A,B", value_parser = workloads)]
    pub(crate) workload: Option<Workloads>,
    /// Which faults, or none (default: all that this machine and this server support)
    #[arg(long, value_name = "A,B", value_parser = faults)]
    pub(crate) faults: Option<Faults>,
    /// How many clients work at once
    #[arg(long, value_name = "N", default_value_t = 24, value_parser = value_parser!(u64).range(1..=CLIENTS_MAX))]
    pub(crate) clients: u64,
    /// Turns per second of all clients together
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = value_parser!(u64).range(1..=RATE_MAX))]
    pub(crate) rate: u64,
    /// Repeat the plan of an earlier run, which has all of the above
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seconds", "seed", "workload", "faults", "clients", "rate"])]
    pub(crate) plan: Option<PathBuf>,
    /// cairn (default), redis (a stock Redis Cluster), or the path of a server
    #[arg(long, value_name = "WHICH")]
    server: Option<String>,
    /// Run the nodes as Docker containers of this image of Cairn
    #[arg(long = "containers", value_name = "IMAGE", conflicts_with_all = ["server", "is_loopback"])]
    pub(crate) image: Option<String>,
    /// Start the nodes with this server of the previous release; the fault `upgrade` replaces it
    #[arg(long, value_name = "PATH", conflicts_with = "image")]
    pub(crate) upgrade_from: Option<String>,
    /// Put all nodes on 127.0.0.1, where none can be cut off; this needs no namespaces
    #[arg(long = "loopback")]
    pub(crate) is_loopback: bool,
    /// The first port on 127.0.0.1; six more follow, and further ports are 100, 200, 300 and 10000 higher
    #[arg(long, value_name = "P", default_value_t = PORT_DEFAULT, value_parser = value_parser!(u16).range(1024..=PORT_MAX))]
    pub(crate) port: u16,
    /// Seconds in which the cluster must start, and recover from a fault
    #[arg(long, value_name = "N", default_value = TIMEOUT_DEFAULT)]
    #[arg(value_parser = value_parser!(u64).range(1..=SECONDS_MAX).map(Duration::from_secs))]
    pub(crate) timeout: Duration,
    /// Where each run gets a directory
    #[arg(long, value_name = "DIR", default_value = "target/jepsen")]
    pub(crate) out: PathBuf,
    /// Run nothing, and add up the summaries of the runs in these directories
    #[arg(long, value_name = "DIR", num_args = 1..)]
    pub(crate) sum: Option<Vec<PathBuf>>,
    /// Print this text
    #[arg(short = 'h', long = "help")]
    pub(crate) wants_help: bool,
    /// Whether this is the process in the namespaces.
    #[arg(long = INSIDE.trim_start_matches('-'), hide = true)]
    pub(crate) is_inside: bool,

    // `read` derives the other fields from the options.
    #[arg(skip = Software::Cairn)]
    pub(crate) software: Software,
    /// The server binary; `None` means its default location.
    #[arg(skip)]
    pub(crate) program: Option<PathBuf>,
    /// The options needed to repeat a run with the same plan, quoted for a shell.
    #[arg(skip)]
    pub(crate) target: Vec<String>,
}

/// The text of `--help`.
pub(crate) fn usage() -> String {
    let list = |names: Vec<&str>| names.chunks(8).map(|line| line.join(", ")).collect::<Vec<String>>().join(",\n  ");
    let workloads = list(workload::ALL.iter().map(|workload| workload.name()).collect());
    let faults = list(fault::ALL.iter().map(|fault| fault.name()).collect());
    format!("{}\n{EXIT_CODES}\n\nworkloads:\n  {workloads}\nfaults:\n  {faults}", Options::command().render_help())
}

/// A word, quoted for a shell.
pub(crate) fn quoted(word: &str) -> String {
    let is_plain = word.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:,".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

impl Options {
    /// Parses the arguments after the binary's name.
    pub(crate) fn read(arguments: &[String]) -> Outcome<Self> {
        let mut options = Self::try_parse_from(arguments).map_err(|error| in_one_line(&error))?;
        if let Some(server) = &options.server {
            let path = PathBuf::from(server);
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if name.contains("redis") || name.contains("valkey") {
                options.software = Software::Redis;
            }
            options.program = (server != "cairn" && server != "redis").then_some(path);
        }
        let repeated = [
            ("--server", options.server.clone()),
            ("--upgrade-from", options.upgrade_from.clone()),
            ("--containers", options.image.clone()),
            ("--port", (options.port != PORT_DEFAULT).then(|| options.port.to_string())),
            ("--timeout", Some(options.timeout.as_secs().to_string()).filter(|seconds| seconds != TIMEOUT_DEFAULT)),
        ];
        for (option, value) in repeated {
            options.target.extend(value.into_iter().flat_map(|value| [option.to_owned(), quoted(&value)]));
        }
        options.target.extend(options.is_loopback.then(|| "--loopback".to_owned()));
        Ok(options)
    }
}

fn workloads(names: &str) -> Result<Workloads, String> {
    plan::workloads(names).map_err(|Problem(why)| why)
}

fn faults(names: &str) -> Result<Faults, String> {
    if names == "none" {
        return Ok(Vec::new());
    }
    names.split(',').map(plan::fault).collect::<Outcome<_>>().map_err(|Problem(why)| why)
}

/// The first paragraph of clap's message, without its tips and its usage.
fn in_one_line(error: &clap::Error) -> Problem {
    if let (ErrorKind::UnknownArgument, Some(option)) = (error.kind(), error.get(ContextKind::InvalidArg)) {
        return Problem(format!("there is no option `{option}`: --help lists them"));
    }
    let text = error.to_string();
    let lines = text.trim_start_matches("error: ").lines().take_while(|line| !line.is_empty());
    Problem(lines.map(str::trim).collect::<Vec<&str>>().join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Outcome<Options> {
        Options::read(&line.split_whitespace().map(str::to_owned).collect::<Vec<String>>())
    }

    #[test]
    fn a_server_is_a_name_or_a_path() {
        let server = |line| read(line).map(|options| (options.software, options.program)).unwrap();
        assert_eq!(server(""), (Software::Cairn, None));
        assert_eq!(server("--server redis"), (Software::Redis, None));
        assert_eq!(server("--server a/valkey-server"), (Software::Redis, Some("a/valkey-server".into())));
        assert_eq!(server("--server a/cairn-server"), (Software::Cairn, Some("a/cairn-server".into())));
    }

    #[test]
    fn a_repeated_run_gets_the_same_server() {
        assert_eq!(read("--seed 1 --server it's --loopback").unwrap().target, ["--server", r"'it'\''s'", "--loopback"]);
    }

    #[test]
    fn what_means_nothing_is_refused_in_one_line() {
        let lines = ["--fast", "--seconds", "--seconds 1", "--seed x", "--port 60000", "--plan a --seed 1"];
        for line in lines.into_iter().chain(["--faults kill,", "--workload set,x", "--containers a --loopback"]) {
            let Problem(why) = read(line).err().expect(line);
            assert!(!why.contains('\n'), "{why}");
        }
    }
}
