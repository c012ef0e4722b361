//! INFO for proxy clients: the text of their own node, completed by the leaders of all shards.

use bytes::Bytes;

use crate::{command_stats, key_counts};

/// The INFO text of the proxy's node. Its section Keyspace is empty.
#[derive(Debug, PartialEq, Eq)]
pub struct LocalSections {
    /// The sections that the client has asked for.
    pub text: String,
    /// The `run_id` of the node.
    pub run_id: String,
}

impl LocalSections {
    /// The command that asks a leader for its share; `None` if the client's sections need no leader.
    pub fn request(&self) -> Option<Vec<u8>> {
        let mut words = vec!["INFO"];
        if self.text.contains(key_counts::HEADER) {
            words.push("keyspace");
        }
        if self.text.contains(command_stats::HEADER) {
            words.extend(["server", "commandstats"]);
        }
        (words.len() > 1).then(|| {
            let mut raw = Vec::new();
            resp::write_command(&mut raw, words);
            raw
        })
    }

    /// Whether the client has asked for a section other than Keyspace.
    pub(crate) fn has_other_sections(&self) -> bool {
        self.text.lines().any(|line| line.starts_with("# ") && line != key_counts::HEADER.trim_end())
    }

    /// The text with the shares of all leaders.
    pub(crate) fn completed(&self, replies: &[Bytes]) -> String {
        let leaders: Vec<&[u8]> = replies.iter().map(|reply| &reply[..]).collect();
        command_stats::summed(&key_counts::filled(&self.text, &leaders), &self.run_id, &leaders)
    }

    /// The text without the sections that need the leaders. An empty section would say that there is nothing.
    pub(crate) fn without_leaders(&self) -> String {
        let needs_leaders = |section: &&str| {
            [key_counts::HEADER, command_stats::HEADER].iter().any(|header| section.starts_with(header.trim_end()))
        };
        let (missing, known): (Vec<&str>, _) = self.text.trim_end().split("\r\n\r\n").partition(needs_leaders);
        let names = missing.iter().filter_map(|section| section.lines().next()?.strip_prefix("# "));
        let names = names.collect::<Vec<_>>().join(",").to_ascii_lowercase();
        let known: String = known.into_iter().flat_map(|section| [section, "\r\n\r\n"]).collect();
        format!("{known}# Unavailable\r\nunavailable_sections:{names}\r\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sections_without_their_leaders_are_named() {
        let text = "# Commandstats\r\ncmdstat_get:calls=1\r\n\r\n# Proxy\r\na:1\r\n\r\n# Keyspace\r\n".to_owned();
        assert_eq!(
            LocalSections { text, run_id: String::new() }.without_leaders(),
            "# Proxy\r\na:1\r\n\r\n# Unavailable\r\nunavailable_sections:commandstats,keyspace\r\n"
        );
    }
}
