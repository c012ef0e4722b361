//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use crate::cluster::Software;
use crate::fault::{self, Fault};
use crate::network::namespaces::INSIDE;
use crate::plan::{self, CLIENTS_MAX, RATE_MAX, SECONDS_MAX};
use crate::problem::{Outcome, Problem};
use crate::workload::{self, Workload};

const USAGE: &str = "\
usage: jepsen [options]
       jepsen --sum DIR...    add up the summaries of the runs in these directories

  --seconds N         how long clients work under faults (default 120)
  --seed S            the faults and what clients do (default: another one each time)
  --workload A,B      what clients do (default: all)
  --faults A,B        which faults, or none (default: all that this machine and this server can make)
  --clients N         how many at once (default 24)      --rate N   their turns a second (default 200)
  --plan FILE         repeat the plan of an earlier run, which has all of the above
  --server WHICH      cairn (default), redis (a stock Redis Cluster), or the path of a server
  --containers IMAGE  run the nodes as Docker containers of this image of Cairn
  --loopback          all nodes on 127.0.0.1, where none can be cut off; so it is without namespaces
  --port P            the first port for that (default 7300); six follow, the peers' are 10000 above
  --timeout N         seconds in which the cluster must start, and recover from a fault (default 90)
  --out DIR           where each run gets a directory (default target/jepsen)

exit code: 0 what clients saw is right, 1 it is not, 2 the run could not take place";

/// The options that a plan's file replaces.
const OF_A_PLAN: [&str; 6] = ["--seconds", "--seed", "--workload", "--faults", "--clients", "--rate"];
/// The other options that have a value.
const OTHERS: [&str; 6] = ["--plan", "--server", "--containers", "--port", "--timeout", "--out"];
/// The highest first port: six follow, and the peers' are 10000 above.
const PORT_MAX: u64 = 55_000;

/// What the user asks for.
pub(crate) struct Options {
    /// Whether this is the process in the namespaces.
    pub(crate) is_inside: bool,
    pub(crate) seconds: u64,
    pub(crate) seed: Option<u64>,
    pub(crate) plan: Option<PathBuf>,
    pub(crate) software: Software,
    /// `None`: where such a server is by default.
    pub(crate) program: Option<PathBuf>,
    pub(crate) image: Option<String>,
    pub(crate) workloads: Vec<&'static dyn Workload>,
    /// `None`: all that can be made.
    pub(crate) faults: Option<Vec<&'static dyn Fault>>,
    pub(crate) clients: u64,
    pub(crate) rate: u64,
    pub(crate) out: PathBuf,
    pub(crate) is_loopback: bool,
    pub(crate) port: u16,
    pub(crate) timeout: Duration,
    /// The options that a run with the same plan needs again, as a shell reads them.
    pub(crate) target: Vec<String>,
}

/// The text of `--help`.
pub(crate) fn usage() -> String {
    let list = |names: Vec<&str>| names.chunks(8).map(|line| line.join(", ")).collect::<Vec<String>>().join(",\n  ");
    let workloads = list(workload::ALL.iter().map(|workload| workload.name()).collect());
    let faults = list(fault::ALL.iter().map(|fault| fault.name()).collect());
    format!("{USAGE}\n\nworkloads:\n  {workloads}\nfaults:\n  {faults}")
}

/// A word as a shell reads it.
pub(crate) fn quoted(word: &str) -> String {
    let is_plain = word.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:,".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

impl Options {
    /// Reads the arguments behind the program's name.
    pub(crate) fn read(arguments: &[String]) -> Outcome<Self> {
        let mut words = arguments.iter().map(String::as_str).peekable();
        let mut options = Self {
            is_inside: words.next_if_eq(&INSIDE).is_some(),
            seconds: 120,
            seed: None,
            plan: None,
            software: Software::Cairn,
            program: None,
            image: None,
            workloads: workload::ALL.to_vec(),
            faults: None,
            clients: 24,
            rate: 200,
            out: "target/jepsen".into(),
            is_loopback: false,
            port: 7300,
            timeout: Duration::from_secs(90),
            target: Vec::new(),
        };
        let mut given = Vec::new();
        while let Some(option) = words.next() {
            given.push(option);
            if option == "--loopback" {
                options.is_loopback = true;
                options.target.push(option.to_owned());
            } else if OF_A_PLAN.contains(&option) || OTHERS.contains(&option) {
                options.set(option, words.next().ok_or_else(|| Problem(format!("`{option}` wants a value")))?)?;
            } else {
                return Err(Problem(format!("there is no option `{option}`: --help lists them")));
            }
        }
        for (option, excluded) in [("--plan", &OF_A_PLAN[..]), ("--containers", &["--server", "--loopback"])] {
            if let Some(other) = excluded.iter().find(|other| given.contains(&option) && given.contains(other)) {
                return Err(Problem(format!("`{option}` takes the place of `{other}`: leave out one of them")));
            }
        }
        Ok(options)
    }

    fn set(&mut self, option: &str, word: &str) -> Outcome {
        let number = |least: u64, most: u64| {
            let number = word.parse().ok().filter(|number| (least..=most).contains(number));
            number.ok_or_else(|| Problem(format!("`{option}` wants a number from {least} to {most}, not `{word}`")))
        };
        match option {
            "--seconds" => self.seconds = number(5, SECONDS_MAX)?,
            "--seed" => self.seed = Some(number(0, u64::MAX)?),
            "--plan" => self.plan = Some(word.into()),
            "--workload" => self.workloads = plan::workloads(word)?,
            "--faults" if word == "none" => self.faults = Some(Vec::new()),
            "--faults" => self.faults = Some(word.split(',').map(plan::fault).collect::<Outcome<_>>()?),
            "--clients" => self.clients = number(1, CLIENTS_MAX)?,
            "--rate" => self.rate = number(1, RATE_MAX)?,
            "--out" => self.out = word.into(),
            "--port" => self.port = u16::try_from(number(1024, PORT_MAX)?).expect("it is limited"),
            "--timeout" => self.timeout = Duration::from_secs(number(1, SECONDS_MAX)?),
            "--containers" => self.image = Some(word.to_owned()),
            "--server" => {
                let path = PathBuf::from(word);
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                let is_redis = name.contains("redis") || name.contains("valkey");
                self.software = if is_redis { Software::Redis } else { Software::Cairn };
                self.program = Some(path).filter(|_| word != "cairn" && word != "redis");
            }
            _ => unreachable!("the caller knows the options"),
        }
        if ["--server", "--containers", "--port", "--timeout"].contains(&option) {
            self.target.extend([option.to_owned(), quoted(word)]);
        }
        Ok(())
    }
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
