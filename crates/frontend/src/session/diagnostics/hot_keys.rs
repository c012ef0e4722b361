//! The HOTKEYS command of Redis 8.6: parses its arguments, and reports the hot keys.

use raft::Clock;
use resp::{Arguments, Reply};
use shard::{HotKeysOptions, HotKeysReport};
use slot::{Slot, SlotSet};

use crate::service::Service;
use crate::session::routing::Routing;

/// How many keys are shown without COUNT.
const COUNT_DEFAULT: usize = 10;
const COUNT_MAX: u64 = 64;
const SECONDS_MAX: u64 = 1_000_000;

/// The error line without its `ERR`.
type Refusal = String;

fn number(word: Option<&&[u8]>, min: u64, max: u64, refusal: &str) -> Result<u64, Refusal> {
    let number = word.and_then(|word| std::str::from_utf8(word).ok()?.parse().ok());
    number.filter(|number| (min..=max).contains(number)).ok_or_else(|| refusal.to_owned())
}

/// Parses the arguments after START. `served`: the slots that this node serves, in a cluster.
fn parse_options(words: &[&[u8]], served: Option<&SlotSet>) -> Result<HotKeysOptions, Refusal> {
    let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
    let [first, _, ..] = words else { return Err("METRICS parameter is required".to_owned()) };
    if !is(first, "metrics") {
        return Err("METRICS parameter is required".to_owned());
    }
    let metrics = number(words.get(1), 1, 2, "METRICS count must be > 0 and <= 2")?;
    let (named, mut rest) = usize::try_from(metrics)
        .ok()
        .and_then(|metrics| words[2..].split_at_checked(metrics))
        .ok_or("METRICS count does not match number of metric types provided")?;
    let counts = |name: &str| match named.iter().filter(|word| is(word, name)).count() {
        2 => Err(format!("METRICS {} defined more than once!", name.to_ascii_uppercase())),
        count => Ok(count == 1),
    };
    let (by_time, by_bytes) = (counts("cpu")?, counts("net")?);
    if !by_time && !by_bytes {
        return Err("METRICS no valid metrics passed. Supported: CPU|NET".to_owned());
    }
    let mut options =
        HotKeysOptions { by_time, by_bytes, count: COUNT_DEFAULT, duration_ms: None, ratio: 1, slots: None };
    while let Some((option, behind)) = rest.split_first() {
        let value = behind.first();
        rest = behind.get(1..).ok_or("syntax error")?;
        if is(option, "count") {
            options.count = number(value, 1, COUNT_MAX, "COUNT must be between 1 and 64")? as usize;
        } else if is(option, "duration") {
            let seconds = number(value, 1, SECONDS_MAX, "DURATION must be between 1 and 1000000")?;
            options.duration_ms = Some(seconds * 1000);
        } else if is(option, "sample") {
            options.ratio = number(value, 1, i32::MAX as u64, "SAMPLE ratio must be positive")?;
        } else if is(option, "slots") {
            let served = served.ok_or("SLOTS parameter cannot be used in non-cluster mode")?;
            let count = number(value, 1, 16384, "SLOTS count must be between 1 and 16384")? as usize;
            let (named, behind) = rest.split_at_checked(count).ok_or("not enough slot numbers provided")?;
            rest = behind;
            options.slots = Some(slots_of(named, served, options.slots.is_some())?);
        } else {
            return Err("syntax error".to_owned());
        }
    }
    Ok(options)
}

fn slots_of(words: &[&[u8]], served: &SlotSet, is_second: bool) -> Result<SlotSet, Refusal> {
    if is_second {
        return Err("SLOTS parameter already specified".to_owned());
    }
    let mut slots = SlotSet::new();
    for word in words {
        let slot = number(Some(word), 0, 16383, "Invalid or out of range slot")?;
        let slot = u16::try_from(slot).ok().and_then(Slot::new).expect("it was checked");
        if !served.contains(slot) {
            return Err(format!("slot {slot} not handled by this node"));
        }
        if !slots.insert(slot) {
            return Err("duplicate slot number".to_owned());
        }
    }
    Ok(slots)
}

fn write(found: &HotKeysReport, now_ms: u64, cpu_time_ms: [u64; 2], served: SlotSet, reply: &mut Reply) {
    let options = &found.options;
    let (has_slots, is_sampled) = (options.slots.is_some(), options.ratio > 1);
    let slots = options.slots.clone().unwrap_or(served);
    let duration_ms = found.ended_ms.unwrap_or(now_ms).saturating_sub(found.since_ms);
    let microseconds = |[nanoseconds, _]: [u64; 2]| nanoseconds / 1000;
    let numbers = [
        (has_slots && is_sampled, "sampled-commands-selected-slots-us", microseconds(found.counted)),
        (has_slots, "all-commands-selected-slots-us", microseconds(found.selected)),
        (true, "all-commands-all-slots-us", microseconds(found.all)),
        (has_slots && is_sampled, "net-bytes-sampled-commands-selected-slots", found.counted[1]),
        (has_slots, "net-bytes-all-commands-selected-slots", found.selected[1]),
        (true, "net-bytes-all-commands-all-slots", found.all[1]),
        (true, "collection-start-time-unix-ms", found.since_ms),
        (true, "collection-duration-ms", duration_ms),
        (options.by_time, "total-cpu-time-user-ms", cpu_time_ms[0].saturating_sub(found.cpu_time_ms[0])),
        (options.by_time, "total-cpu-time-sys-ms", cpu_time_ms[1].saturating_sub(found.cpu_time_ms[1])),
        (options.by_bytes, "total-net-bytes", found.counted[1]),
    ];
    let integer = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    let shown: Vec<_> = numbers.into_iter().filter(|(is_shown, ..)| *is_shown).collect();
    reply.array(1);
    reply.map(3 + shown.len() + usize::from(options.by_time) + usize::from(options.by_bytes));
    reply.bulk("tracking-active");
    reply.integer(i64::from(found.ended_ms.is_none()));
    reply.bulk("sample-ratio");
    reply.integer(integer(options.ratio));
    reply.bulk("selected-slots");
    reply.array(slots.ranges().count());
    for range in slots.ranges() {
        let bounds = [range.first(), range.last()];
        let bounds = if bounds[0] == bounds[1] { &bounds[..1] } else { &bounds[..] };
        reply.array(bounds.len());
        bounds.iter().for_each(|slot| reply.integer(slot.number().into()));
    }
    for (_, name, number) in shown {
        reply.bulk(name);
        reply.integer(integer(number));
    }
    for (is_shown, name, keys) in
        [(options.by_time, "by-cpu-time-us", found.by_time()), (options.by_bytes, "by-net-bytes", found.by_bytes())]
    {
        if is_shown {
            reply.bulk(name);
            reply.array(keys.len() * 2);
            for (key, amount) in keys {
                reply.bulk(key);
                reply.integer(integer(amount));
            }
        }
    }
}

/// Runs `HOTKEYS START METRICS count [CPU] [NET] [COUNT k] [DURATION seconds] [SAMPLE ratio] [SLOTS count slot ...]`.
pub(super) fn hot_keys_start(node: &Service, routing: &Routing, arguments: Arguments<'_>, reply: &mut Reply) {
    let words: Vec<&[u8]> = arguments.iter().skip(2).collect();
    let served = routing.snapshot().adapter.as_ref().map(|adapter| adapter.local_slots());
    let started = parse_options(&words, served.as_ref()).and_then(|options| {
        let has_begun = node.stats.hot_keys.start(options, node.clock.wall_ms(), node.process.cpu_time_ms());
        if has_begun { Ok(()) } else { Err("hotkey tracking session already in progress".to_owned()) }
    });
    match started {
        Ok(()) => reply.ok(),
        Err(why) => reply.error(format!("ERR {why}")),
    }
}

/// Runs HOTKEYS STOP.
pub(super) fn hot_keys_stop(node: &Service, reply: &mut Reply) {
    if node.stats.hot_keys.stop(node.clock.wall_ms()) { reply.ok() } else { reply.null() }
}

/// Runs HOTKEYS RESET.
pub(super) fn hot_keys_reset(node: &Service, reply: &mut Reply) {
    if node.stats.hot_keys.reset(node.clock.wall_ms()) {
        reply.ok();
    } else {
        reply.error("ERR hotkey tracking session in progress, stop tracking first");
    }
}

/// Runs HOTKEYS GET.
pub(super) fn hot_keys_get(node: &Service, routing: &Routing, reply: &mut Reply) {
    let now_ms = node.clock.wall_ms();
    match node.stats.hot_keys.found(now_ms) {
        Some(found) => {
            let served = routing.snapshot().adapter.as_ref().map(|adapter| adapter.local_slots());
            write(&found, now_ms, node.process.cpu_time_ms(), served.unwrap_or_else(SlotSet::all), reply);
        }
        None => reply.null(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_options_are_refused_as_by_redis() {
        let served: SlotSet = "0-99".parse().unwrap();
        for (line, error) in [
            ("", "METRICS parameter is required"),
            ("METRICS 3 CPU NET", "METRICS count must be > 0 and <= 2"),
            ("METRICS 2 CPU", "METRICS count does not match number of metric types provided"),
            ("METRICS 2 CPU cpu", "METRICS CPU defined more than once!"),
            ("METRICS 1 DISK", "METRICS no valid metrics passed. Supported: CPU|NET"),
            ("METRICS 1 CPU COUNT 65", "COUNT must be between 1 and 64"),
            ("METRICS 1 CPU DURATION 0", "DURATION must be between 1 and 1000000"),
            ("METRICS 1 CPU SAMPLE 0", "SAMPLE ratio must be positive"),
            ("METRICS 1 CPU SLOTS 2 1", "not enough slot numbers provided"),
            ("METRICS 1 CPU SLOTS 2 1 1", "duplicate slot number"),
            ("METRICS 1 CPU SLOTS 1 100", "slot 100 not handled by this node"),
            ("METRICS 1 CPU COUNT", "syntax error"),
            ("METRICS 1 CPU foo 1", "syntax error"),
        ] {
            let words: Vec<&[u8]> = line.split_whitespace().map(str::as_bytes).collect();
            assert_eq!(parse_options(&words, Some(&served)), Err(error.to_owned()), "{line}");
        }
        let words: Vec<&[u8]> = "metrics 2 net cpu slots 2 1 3 sample 5".split(' ').map(str::as_bytes).collect();
        let options = parse_options(&words, Some(&served)).unwrap();
        assert_eq!((options.ratio, options.slots), (5, Some("1 3".parse().unwrap())));
        assert!(parse_options(&words, None).unwrap_err().contains("non-cluster"));
    }
}
