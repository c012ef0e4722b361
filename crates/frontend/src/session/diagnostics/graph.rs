//! LATENCY GRAPH: draws the spikes of an event as ASCII art, the oldest on the left. The age of each spike is written
//! vertically below it.
//!
//! ```text
//! command - high 900 ms, low 10 ms (all time high 900 ms)
//! --------------------------------------------------------------------------------
//!   #
//!   |
//!   |
//! _#|_
//!
//! 7532
//! ssss
//! ```

use std::iter::repeat_n;

/// How many spikes are drawn side by side. Further ones follow below.
const COLUMNS: usize = 80;
/// How many lines the highest spike takes.
const LINES: u64 = 4;
/// The characters for the top of a bar, one for each third of a text line, from low to high.
const TOPS: [char; 3] = ['_', 'o', '#'];

/// Draws the graph of an event's spikes. Each spike is a Unix time in seconds and a duration in ms.
pub(super) fn draw(event: &str, spikes: &[(u64, u64)], max_ms: u64, now: u64) -> String {
    let lengths = || spikes.iter().map(|(_, length)| *length);
    let (high, low) = (lengths().max().unwrap_or(0), lengths().min().unwrap_or(0));
    let mut out = format!("{event} - high {high} ms, low {low} ms (all time high {max_ms} ms)\n");
    out.extend(repeat_n('-', COLUMNS));
    out.push('\n');
    for (number, spikes) in spikes.chunks(COLUMNS).enumerate() {
        if number > 0 {
            out.push('\n');
        }
        for line in (0..LINES).rev() {
            out.extend(spikes.iter().map(|(_, length)| part(height(length - low, high - low), line)));
            out.push('\n');
        }
        write_ages(spikes, now, &mut out);
    }
    out
}

/// Computes the height of a spike's bar, in thirds of a text line. `above` is the spike minus the lowest spike, and
/// `range` is the highest spike minus the lowest.
fn height(above: u64, range: u64) -> u64 {
    let steps = LINES * TOPS.len() as u64;
    (above * steps / range.max(1)).min(steps - 1)
}

/// Returns the character that a bar of this `height` has in text line `line`; line 0 is the lowest.
fn part(height: u64, line: u64) -> char {
    match height.checked_sub(line * TOPS.len() as u64) {
        None => ' ',
        Some(above) => usize::try_from(above).ok().and_then(|above| TOPS.get(above)).copied().unwrap_or('|'),
    }
}

fn write_ages(spikes: &[(u64, u64)], now: u64, out: &mut String) {
    let ages: Vec<Vec<char>> =
        spikes.iter().map(|(second, _)| age(now.saturating_sub(*second)).chars().collect()).collect();
    out.extend(repeat_n(' ', spikes.len()));
    out.push('\n');
    for position in 0..ages.iter().map(Vec::len).max().unwrap_or(0) {
        out.extend(ages.iter().map(|age| age.get(position).copied().unwrap_or(' ')));
        out.push('\n');
    }
}

fn age(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3600 => format!("{}m", seconds / 60),
        3600..86_400 => format!("{}h", seconds / 3600),
        _ => format!("{}d", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected graph is what valkey-server 9.1 draws.
    #[test]
    fn spikes_stand_beside_each_other() {
        let spikes = [(1000, 10), (1002, 200), (1004, 900), (1005, 10)];
        let expected = [
            "command - high 900 ms, low 10 ms (all time high 950 ms)",
            &"-".repeat(80),
            "  # ",
            "  | ",
            "  | ",
            "_#|_",
            "    ",
            "7532",
            "ssss",
            "",
        ];
        assert_eq!(draw("command", &spikes, 950, 1007), expected.join("\n"));
        let ages = [(0, 5), (80_000, 5), (99_000, 5), (99_999, 5)];
        assert!(draw("command", &ages, 5, 100_000).ends_with("\n____\n    \n1511\ndh6s\n  m \n"));
        let many = vec![(0, 1); 81];
        assert!(draw("command", &many, 1, 0).ends_with("0\ns\n"));
    }
}
