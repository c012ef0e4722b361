//! `cargo run -p sim -- [--cluster | --moves | --relaxed | --waiting | --scripts | --memory] --seed S | --seeds N [--from S]`:
//! runs seeds until one fails.

#![expect(clippy::print_stdout, reason = "a command line talks on standard output")]

use std::process::ExitCode;

use sim::Mode;

const USAGE: &str =
    "usage: sim [--cluster | --moves | --relaxed | --waiting | --scripts | --memory] --seed S | --seeds N [--from S]";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let (mode, words) = match &words[..] {
        ["--cluster", words @ ..] => (Mode::Cluster, words),
        ["--relaxed", words @ ..] => (Mode::Relaxed, words),
        ["--waiting", words @ ..] => (Mode::Waiting, words),
        ["--scripts", words @ ..] => (Mode::Scripts, words),
        ["--memory", words @ ..] => (Mode::Memory, words),
        ["--moves", words @ ..] => (Mode::Moves, words),
        words => (Mode::Shard, words),
    };
    let number = |text: &str| text.parse::<u64>().ok();
    match *words {
        ["--seed", seed] => number(seed).map_or_else(refuse, |seed| one(mode, seed)),
        ["--seeds", count] => number(count).map_or_else(refuse, |count| many(mode, 0, count)),
        ["--seeds", count, "--from", from] => match (number(count), number(from)) {
            (Some(count), Some(from)) => many(mode, from, count),
            _ => refuse(),
        },
        _ => refuse(),
    }
}

fn refuse() -> ExitCode {
    eprintln!("{USAGE}");
    ExitCode::from(2)
}

/// Runs one seed and prints everything that happens.
fn one(mode: Mode, seed: u64) -> ExitCode {
    let report = sim::run(mode, seed, Some(|line| println!("{line}")));
    show(&report)
}

/// Runs one seed after the other, until one fails.
fn many(mode: Mode, from: u64, count: u64) -> ExitCode {
    let mut answered = 0;
    for seed in from..from.saturating_add(count) {
        let report = sim::run(mode, seed, None);
        answered += report.answered;
        if report.failure.is_some() {
            return show(&report);
        }
    }
    println!("{count} seeds from {from} held; clients got {answered} replies");
    ExitCode::SUCCESS
}

fn show(report: &sim::Report) -> ExitCode {
    let sim::Report { seed, plan, answered, trace, failure, .. } = report;
    match failure {
        None => {
            println!("{plan}\nseed {seed} held: {answered} replies, trace {trace:016x}");
            ExitCode::SUCCESS
        }
        Some(why) => {
            println!("{plan}\nseed {seed} failed: {why}");
            ExitCode::FAILURE
        }
    }
}
