//! Runs a cluster of real processes under faults, with real clients, and checks what these saw.
//!
//! ```text
//! options -> plan -> network -> cluster -> run: clients and faults -> history -> check -> report
//! ```
//!
//! The program starts itself once more in namespaces of its own (`network.rs`). README.md says how to use and extend it.

#![expect(clippy::print_stdout, reason = "a command line talks on standard output")]

mod check;
mod client;
mod clock;
mod cluster;
mod fault;
mod history;
mod network;
mod options;
mod plan;
mod problem;
mod random;
mod report;
mod run;
mod workload;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clock::Clock;
use cluster::{Cluster, NODES, Software};
use network::Network;
use options::{Options, USAGE};
use plan::Plan;
use problem::{Outcome, Problem};

/// The exit codes, which [`USAGE`] explains.
const RIGHT: u8 = 0;
const WRONG: u8 = 1;
const NOT_RUN: u8 = 2;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if arguments.iter().any(|word| word == "--help" || word == "-h") {
        println!("{USAGE}");
        return ExitCode::from(RIGHT);
    }
    match start(&arguments) {
        Ok(code) => ExitCode::from(code),
        Err(Problem(why)) => {
            eprintln!("jepsen: {why}");
            ExitCode::from(NOT_RUN)
        }
    }
}

/// Checks everything that needs no cluster, and then goes on in namespaces if there are any.
fn start(arguments: &[String]) -> Outcome<u8> {
    let options = Options::read(arguments)?;
    let program = program(&options)?;
    let plan = options.plan.as_deref().map(read_plan).transpose()?;
    if !options.is_inside && !options.is_loopback {
        if let Some(status) = network::run_inside(arguments)? {
            return status.code().and_then(|code| u8::try_from(code).ok()).ok_or_else(|| Problem(status.to_string()));
        }
        println!("no namespaces here (that takes root or user namespaces, and ip of iproute2): no node is cut off");
    }
    let network = if options.is_inside { Network::apart(NODES)? } else { Network::loopback(NODES, options.port)? };
    let plan = plan.map_or_else(|| new_plan(&options, network.is_apart()), Ok)?;
    if !network.is_apart() && plan.faults.iter().any(|planned| planned.fault.needs_network()) {
        return Err(Problem("the plan cuts nodes off, which takes namespaces".to_owned()));
    }
    carry_out(&options, program, &plan, network)
}

/// Starts the cluster, runs the plan, checks and reports.
fn carry_out(options: &Options, program: PathBuf, plan: &Plan, network: Network) -> Outcome<u8> {
    let name = if options.software == Software::Redis { "redis" } else { "cairn" };
    let directory = options.out.join(format!("{name}-{}-{}", clock::unix_seconds(), std::process::id()));
    std::fs::create_dir_all(&directory).map_err(|error| Problem::at(&directory, &error))?;
    let directory = std::path::absolute(&directory).map_err(|error| Problem::at(&directory, &error))?;
    write(&directory.join("plan.json"), &plan.to_json())?;
    println!("{} with seed {} for {} s: {}", program.display(), plan.seed, plan.seconds, directory.display());

    let mut cluster = Cluster::start(network, options.software, program, directory.clone(), Clock::start())?;
    let clock = Clock::start();
    let run = run::run(plan, &mut cluster, clock, |line| println!("{line}"))?;
    drop(cluster);

    let lines: Vec<String> = run.history.iter().map(|operation| format!("{}\n", operation.to_json())).collect();
    write(&directory.join("history.jsonl"), &lines.concat())?;
    let checked = plan.workload.check(&run.history);
    let report = report::report(plan, &run, &checked);
    println!("{}", report.text);
    write(&directory.join("report.txt"), &format!("{}\n", report.text))?;
    if report.is_right {
        cluster::remove_data(&directory);
        return Ok(RIGHT);
    }
    println!("history, plan, logs and data: {}", directory.display());
    println!("to repeat the plan: --plan {}", directory.join("plan.json").display());
    Ok(WRONG)
}

/// The server to start, which exists.
fn program(options: &Options) -> Outcome<PathBuf> {
    let path = match (&options.program, options.software) {
        (Some(path), _) => std::path::absolute(path).map_err(|error| Problem::at(path, &error))?,
        (None, Software::Cairn) => {
            let own = std::env::current_exe().map_err(|error| Problem::with("this program", &error))?;
            own.with_file_name("cairn-server")
        }
        (None, Software::Redis) => on_path("redis-server").ok_or_else(|| missing("redis-server", "redis-server"))?,
    };
    if !path.is_file() {
        return Err(Problem(format!("{}: there is no such server", path.display())));
    }
    on_path("redis-cli").ok_or_else(|| missing("redis-cli", "redis-tools"))?;
    Ok(path)
}

fn missing(program: &str, package: &str) -> Problem {
    Problem(format!("{program} is not installed; it is in Debian's package {package}"))
}

fn on_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|directory| directory.join(program)).find(|file| file.is_file())
}

fn read_plan(path: &Path) -> Outcome<Plan> {
    let text = std::fs::read_to_string(path).map_err(|error| Problem::at(path, &error))?;
    Plan::from_json(&text).map_err(|Problem(why)| Problem::at(path, &why))
}

fn new_plan(options: &Options, can_cut: bool) -> Outcome<Plan> {
    let workload = workload::ALL.iter().find(|workload| workload.name() == options.workload);
    let plan = Plan {
        seed: options.seed.unwrap_or_else(clock::unix_seconds),
        seconds: options.seconds,
        workload: *workload.ok_or_else(|| Problem(format!("there is no workload `{}`", options.workload)))?,
        clients: options.clients,
        rate: options.rate,
        faults: Vec::new(),
    };
    Ok(plan.with_faults(can_cut))
}

fn write(path: &Path, text: &str) -> Outcome {
    std::fs::write(path, text).map_err(|error| Problem::at(path, &error))
}
