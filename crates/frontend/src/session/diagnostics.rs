//! COMMANDLOG, SLOWLOG and LATENCY: reports about slow commands, and about large requests and replies.

mod doctor;
mod graph;
mod hot_keys;

use std::sync::Arc;

use commands::ObserveCommand;
use config::{Config, Settings};
use raft::Clock;
use resp::{Arguments, Reply};
use shard::{CommandLog, Stats};

use crate::service::Service;
use crate::session::routing::Routing;
use hot_keys::{hot_keys_get, hot_keys_reset, hot_keys_start, hot_keys_stop};

/// How many commands SLOWLOG GET shows by default.
pub(crate) const SHOWN_DEFAULT: usize = 10;

/// Configures the command logs and the latency monitor from the directives, now and after each change of them.
pub(crate) fn configure_stats(stats: &Arc<Stats>, config: &Config) {
    let stats = Arc::clone(stats);
    let configure = move |settings: &Settings| {
        let size = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
        stats.slow.set(settings.slowlog_log_slower_than_us, settings.slowlog_max_len as usize);
        stats.large_requests.set(settings.commandlog_request_from_bytes, size(settings.commandlog_request_max_len));
        stats.large_replies.set(settings.commandlog_reply_from_bytes, size(settings.commandlog_reply_max_len));
        let bytes_max = size(settings.slowlog_entry_max_string_bytes);
        stats.shortening.set(settings.slowlog_entry_max_argc as usize, bytes_max);
        stats.latency.set_threshold(settings.latency_monitor_threshold_ms.into());
        stats.set_latency_tracking(settings.latency_tracking);
    };
    configure(&config.current());
    config.watch(configure);
}

/// Returns the command log that the last argument of COMMANDLOG names.
fn named_log<'a>(stats: &'a Stats, arguments: Arguments<'_>) -> Result<&'a CommandLog, &'static str> {
    let name = arguments.iter().next_back().unwrap_or_default();
    match name.to_ascii_lowercase().as_slice() {
        b"slow" => Ok(&stats.slow),
        b"large-request" => Ok(&stats.large_requests),
        b"large-reply" => Ok(&stats.large_replies),
        _ => Err("ERR type should be one of the following: slow, large-request, large-reply"),
    }
}

/// Runs a subcommand of COMMANDLOG about one log.
fn with_log(stats: &Stats, arguments: Arguments<'_>, reply: &mut Reply, run: impl FnOnce(&CommandLog, &mut Reply)) {
    match named_log(stats, arguments) {
        Ok(log) => run(log, reply),
        Err(why) => reply.error(why),
    }
}

fn commandlog_get(stats: &Stats, arguments: Arguments<'_>, reply: &mut Reply) {
    match count(arguments.get(2).unwrap_or_default()) {
        Ok(count) => with_log(stats, arguments, reply, |log, reply| write_log(log, count, reply)),
        Err(why) => reply.error(why),
    }
}

fn slowlog_get(log: &CommandLog, arguments: Arguments<'_>, reply: &mut Reply) {
    if arguments.len() > 3 {
        let name = String::from_utf8_lossy(arguments.get(1).unwrap_or_default());
        let text = format!("ERR unknown subcommand or wrong number of arguments for '{name}'. Try SLOWLOG HELP.");
        return reply.error(text);
    }
    match arguments.get(2).map_or(Ok(SHOWN_DEFAULT), count) {
        Ok(count) => write_log(log, count, reply),
        Err(why) => reply.error(why),
    }
}

/// Parses how many commands to show; -1 stands for all.
fn count(word: &[u8]) -> Result<usize, &'static str> {
    match keyspace::parse_integer(word) {
        Some(-1) => Ok(usize::MAX),
        number => number
            .and_then(|number| usize::try_from(number).ok())
            .ok_or("ERR count should be greater than or equal to -1"),
    }
}

fn write_log(log: &CommandLog, count: usize, reply: &mut Reply) {
    let newest = log.newest(count);
    reply.array(newest.len());
    for command in newest {
        reply.array(6);
        [command.id, command.time, command.amount].into_iter().for_each(|number| integer(number, reply));
        reply.array(command.arguments.len());
        command.arguments.iter().for_each(|argument| reply.bulk(argument));
        reply.bulk(command.client_address);
        reply.bulk(command.client_name);
    }
}

/// Runs LATENCY HISTOGRAM for the named commands, or for all that were called. The name of a parent command such as
/// CLIENT selects its subcommands.
fn latency_histogram(stats: &Stats, arguments: Arguments<'_>, reply: &mut Reply) {
    let totals = stats.totals();
    let named: Vec<String> =
        arguments.iter().skip(2).map(|name| String::from_utf8_lossy(name).to_ascii_uppercase()).collect();
    let is_selected = |name: &str| {
        let container = name.split_once('|').map(|(container, _)| container);
        named.is_empty() || named.iter().any(|given| given == name || Some(given.as_str()) == container)
    };
    let shown: Vec<_> = commands::counted_rows()
        .zip(&totals)
        .filter(|(spec, total)| total.histogram_calls() > 0 && is_selected(spec.name))
        .collect();
    reply.map(shown.len());
    for (spec, total) in shown {
        reply.bulk(spec.name.to_ascii_lowercase());
        reply.map(2);
        reply.bulk("calls");
        integer(total.histogram_calls(), reply);
        reply.bulk("histogram_usec");
        let histogram = total.histogram();
        reply.map(histogram.len());
        for (microseconds, calls) in histogram {
            integer(microseconds, reply);
            integer(calls, reply);
        }
    }
}

fn integer(number: u64, reply: &mut Reply) {
    reply.integer(i64::try_from(number).unwrap_or(i64::MAX));
}

pub(crate) fn diagnostics_command(
    node: &Service,
    routing: &Routing,
    command: ObserveCommand,
    arguments: Arguments<'_>,
    reply: &mut Reply,
) {
    let stats = &node.stats;
    match command {
        ObserveCommand::SlowlogGet => slowlog_get(&stats.slow, arguments, reply),
        ObserveCommand::SlowlogLen => reply.count(stats.slow.count()),
        ObserveCommand::SlowlogReset => {
            stats.slow.reset();
            reply.ok();
        }
        ObserveCommand::SlowlogHelp => commands::write_help("SLOWLOG", reply),
        ObserveCommand::CommandlogGet => commandlog_get(stats, arguments, reply),
        ObserveCommand::CommandlogLen => with_log(stats, arguments, reply, |log, reply| reply.count(log.count())),
        ObserveCommand::CommandlogReset => with_log(stats, arguments, reply, |log, reply| {
            log.reset();
            reply.ok();
        }),
        ObserveCommand::CommandlogHelp => commands::write_help("COMMANDLOG", reply),
        ObserveCommand::HotkeysStart => hot_keys_start(node, routing, arguments, reply),
        ObserveCommand::HotkeysStop => hot_keys_stop(node, reply),
        ObserveCommand::HotkeysGet => hot_keys_get(node, routing, reply),
        ObserveCommand::HotkeysReset => hot_keys_reset(node, reply),
        ObserveCommand::HotkeysHelp => commands::write_help("HOTKEYS", reply),
        ObserveCommand::LatencyLatest => latency_latest(node, reply),
        ObserveCommand::LatencyHistory => latency_history(node, arguments, reply),
        ObserveCommand::LatencyReset => latency_reset(node, arguments, reply),
        ObserveCommand::LatencyHistogram => latency_histogram(stats, arguments, reply),
        ObserveCommand::LatencyGraph => latency_graph(node, arguments, reply),
        ObserveCommand::LatencyDoctor => latency_doctor(node, reply),
        ObserveCommand::LatencyHelp => commands::write_help("LATENCY", reply),
    }
}

fn latency_latest(node: &Service, reply: &mut Reply) {
    let latest = node.stats.latency.latest();
    reply.array(latest.len());
    for (event, (second, milliseconds), max_ms) in latest {
        reply.array(4);
        reply.bulk(event);
        [second, milliseconds, max_ms].into_iter().for_each(|number| integer(number, reply));
    }
}

fn latency_history(node: &Service, arguments: Arguments<'_>, reply: &mut Reply) {
    let samples = node.stats.latency.history(arguments.get(2).unwrap_or_default());
    reply.array(samples.len());
    for (second, milliseconds) in samples {
        reply.array(2);
        integer(second, reply);
        integer(milliseconds, reply);
    }
}

fn latency_reset(node: &Service, arguments: Arguments<'_>, reply: &mut Reply) {
    let named: Vec<&[u8]> = arguments.iter().skip(2).collect();
    let is_named = |event: &str| named.iter().any(|name| name.eq_ignore_ascii_case(event.as_bytes()));
    reply.count(node.stats.latency.reset(|event| named.is_empty() || is_named(event)));
}

fn latency_graph(node: &Service, arguments: Arguments<'_>, reply: &mut Reply) {
    let (latency, name) = (&node.stats.latency, arguments.get(2).unwrap_or_default());
    match latency.latest().into_iter().find(|(event, ..)| event.as_bytes() == name) {
        Some((event, _, max_ms)) => {
            let now = node.clock.wall_ms() / 1000;
            reply.verbatim(b"txt", graph::draw(event, &latency.history(name), max_ms, now));
        }
        None => {
            let name = String::from_utf8_lossy(name);
            reply.error(format!("ERR No samples available for event '{name}'"));
        }
    }
}

fn latency_doctor(node: &Service, reply: &mut Reply) {
    let latency = &node.stats.latency;
    let events: Vec<_> = latency.latest().into_iter().map(|(event, _, max_ms)| (event, max_ms)).collect();
    let spikes = |event: &str| latency.history(event.as_bytes());
    let now = node.clock.wall_ms() / 1000;
    reply.verbatim(b"txt", doctor::report(&events, spikes, &node.config.current(), now));
}
