//! The section Commandstats of INFO for proxy clients: the sum over the proxy's node and the nodes that lead shards.

use std::collections::{BTreeMap, BTreeSet};

/// The header of the section.
pub(crate) const HEADER: &str = "# Commandstats\r\n";

const FIELDS: [&str; 4] = ["calls", "usec", "rejected_calls", "failed_calls"];

/// Formats the line of a command, from its calls, microseconds, rejected calls and failed calls.
pub fn line(name: &str, [calls, microseconds, rejected, failed]: [u64; 4]) -> String {
    #[expect(clippy::cast_precision_loss, reason = "two decimals are shown")]
    let each = if calls == 0 { 0.0 } else { microseconds as f64 / calls as f64 };
    format!(
        "cmdstat_{name}:calls={calls},usec={microseconds},usec_per_call={each:.2},rejected_calls={rejected},\
         failed_calls={failed}\r\n"
    )
}

/// Adds the leaders' statistics to the INFO text of the node `run_id`. A node counts once, however many shards it leads.
pub(crate) fn summed(info: &str, run_id: &str, leaders: &[&[u8]]) -> String {
    let Some((before, rest)) = info.split_once(HEADER) else { return info.to_owned() };
    let own_bytes = rest.split_inclusive('\n').take_while(|line| line.starts_with("cmdstat_")).map(str::len).sum();
    let (own, after) = rest.split_at(own_bytes);
    let leaders: Vec<_> = leaders.iter().map(|reply| String::from_utf8_lossy(reply)).collect();
    let mut counted = BTreeSet::from([Some(run_id)]);
    let others =
        leaders.iter().filter(|text| counted.insert(text.lines().find_map(|line| line.strip_prefix("run_id:"))));
    let mut sums = BTreeMap::<&str, [u64; 4]>::new();
    let lines = others.flat_map(|text| text.lines()).chain(own.lines());
    for (name, fields) in lines.filter_map(|line| line.strip_prefix("cmdstat_")?.split_once(':')) {
        let sum = sums.entry(name).or_default();
        for (field, value) in fields.split(',').filter_map(|field| field.split_once('=')) {
            if let Some(position) = FIELDS.iter().position(|known| *known == field) {
                sum[position] = sum[position].saturating_add(value.parse().unwrap_or_default());
            }
        }
    }
    let lines: String = sums.into_iter().map(|(name, sum)| line(name, sum)).collect();
    [before, HEADER, &lines, after].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_counts_once() {
        let info = |lines: &str| format!("# CPU\r\n\r\n{HEADER}{lines}\r\n# Proxy\r\n");
        let leader = |id| format!("$9\r\nrun_id:{id}\r\n{HEADER}{}\r\n", line("get", [2, 10, 1, 0]));
        let leaders = ["own", "other", "other"].map(leader);
        let own = line("get", [1, 5, 0, 1]) + &line("ping", [1, 0, 0, 0]);
        let sum = line("get", [3, 15, 1, 1]) + &line("ping", [1, 0, 0, 0]);
        assert_eq!(summed(&info(&own), "own", &leaders.each_ref().map(String::as_bytes)), info(&sum));
    }
}
