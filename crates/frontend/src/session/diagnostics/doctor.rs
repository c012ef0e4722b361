//! LATENCY DOCTOR: sums up the spikes, and says what may help.

use std::fmt::Write as _;

use config::Settings;

/// A Unix time in seconds, and the longest latency spike within that second, in ms.
type Spike = (u64, u64);

/// Builds the report of LATENCY DOCTOR. `events` lists each event with its longest spike ever, in ms. `spikes` returns
/// the recorded spikes of an event. `now` is the Unix time in seconds.
pub(super) fn report(
    events: &[(&str, u64)],
    spikes: impl Fn(&str) -> Vec<Spike>,
    settings: &Settings,
    now: u64,
) -> String {
    if events.is_empty() {
        return match settings.latency_monitor_threshold_ms {
            0 => "Spikes are not noted. To note commands that run for 100 ms or longer: CONFIG SET \
                  latency-monitor-threshold 100\n"
                .to_owned(),
            threshold => format!("No command has run for {threshold} ms or longer.\n"),
        };
    }
    let mut out = "There were latency spikes:\n\n".to_owned();
    for (number, (event, max_ms)) in (1..).zip(events) {
        write_event(number, event, &spikes(event), *max_ms, now, &mut out);
    }
    out.push_str("\nWhat may help:\n\n");
    for advice in events.iter().flat_map(|(event, _)| advice(event, settings)) {
        let _ = writeln!(out, "- {advice}");
    }
    out
}

fn write_event(number: usize, event: &str, spikes: &[Spike], max_ms: u64, now: u64, out: &mut String) {
    let count = spikes.len().max(1) as u64;
    let average = spikes.iter().map(|(_, length)| length).sum::<u64>() / count;
    let deviation = spikes.iter().map(|(_, length)| length.abs_diff(average)).sum::<u64>() / count;
    let seconds = spikes.first().map_or(0, |(first, _)| now.saturating_sub(*first)).max(1);
    #[expect(clippy::cast_precision_loss, reason = "two decimals are shown")]
    let period = seconds as f64 / count as f64;
    let _ = writeln!(
        out,
        "{number}. {event}: {} latency spikes (average {average}ms, mean deviation {deviation}ms, period {period:.2} \
         sec). Worst all time event {max_ms}ms.",
        spikes.len(),
    );
}

fn advice(event: &str, settings: &Settings) -> Vec<String> {
    if event == "fast-command" {
        return vec![
            "Commands were slow that need little time: the machine had no processor time for the server. Look for other \
             programs on it, and for other virtual machines on its host."
                .to_owned(),
        ];
    }
    let threshold_us = i64::from(settings.latency_monitor_threshold_ms) * 1000;
    let is_logged = (0..=threshold_us.max(1000)).contains(&settings.slowlog_log_slower_than_us);
    let look = match is_logged && settings.slowlog_max_len > 0 {
        true => "SLOWLOG GET shows which commands ran for long.".to_owned(),
        false => format!(
            "The slow log leaves out some of these commands. To have all in SLOWLOG GET: CONFIG SET \
             slowlog-log-slower-than {} slowlog-max-len 128",
            threshold_us.max(1000)
        ),
    };
    let split = "Commands on keys with very many elements take long. Read such keys in parts (HSCAN, SSCAN, ZSCAN, LRANGE), \
                 or divide them into several.";
    vec![look, split.to_owned()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_says_what_to_do_next() {
        let mut settings = Settings::defaults();
        let nothing = |_: &str| Vec::new();
        assert!(report(&[], nothing, &settings, 0).contains("CONFIG SET latency-monitor-threshold 100"));
        settings.latency_monitor_threshold_ms = 5;
        assert_eq!(report(&[], nothing, &settings, 0), "No command has run for 5 ms or longer.\n");
        let spikes = |_: &str| vec![(1000, 10), (1002, 200), (1004, 900), (1005, 10)];
        let text = report(&[("command", 950)], spikes, &settings, 1006);
        // The numbers are those of valkey-server 9.1.
        let line = "1. command: 4 latency spikes (average 280ms, mean deviation 310ms, period 1.50 sec). Worst all time \
                    event 950ms.\n";
        assert!(text.contains(line), "{text}");
        assert!(text.contains("CONFIG SET slowlog-log-slower-than 5000"), "{text}");
        settings.slowlog_log_slower_than_us = 5000;
        assert!(report(&[("command", 950)], spikes, &settings, 1006).contains("\n- SLOWLOG GET shows"));
    }
}
