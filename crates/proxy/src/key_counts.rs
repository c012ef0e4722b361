//! The section Keyspace of INFO for proxy clients: the sum of the shards' key counts.

use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The header of the section.
pub(crate) const HEADER: &str = "# Keyspace\r\n";

/// The key counts of one database, summed over the shards.
#[derive(Default)]
struct Counts {
    keys: u64,
    expiring: u64,
    ttls_ms: u128,
    hashes: u64,
}

/// Sums the shards' replies to INFO KEYSPACE, and inserts the totals into the INFO text `info`.
pub(crate) fn filled(info: &str, shards: &[&[u8]]) -> String {
    let mut databases = BTreeMap::<u64, Counts>::new();
    for line in shards.iter().flat_map(|reply| reply.split(|&byte| byte == b'\n')) {
        let Some((database, fields)) = std::str::from_utf8(line).ok().and_then(parse) else { continue };
        let counts = databases.entry(database).or_default();
        let field = |name: &str| fields.iter().find(|(known, _)| *known == name).map_or(0, |(_, value)| *value);
        counts.keys += field("keys");
        counts.expiring += field("expires");
        counts.ttls_ms += u128::from(field("avg_ttl")) * u128::from(field("expires"));
        counts.hashes += field("keys_with_volatile_items");
    }
    let mut lines = String::new();
    for (database, Counts { keys, expiring, ttls_ms, hashes }) in databases {
        let ttl_ms = ttls_ms.checked_div(expiring.into()).unwrap_or_default();
        write!(
            lines,
            "db{database}:keys={keys},expires={expiring},avg_ttl={ttl_ms},keys_with_volatile_items={hashes}\r\n"
        )
        .expect("writing to a string does not fail");
    }
    info.replacen(HEADER, &format!("{HEADER}{lines}"), 1)
}

/// Parses a line such as `db0:keys=1,expires=0,...` into the database number and its fields.
fn parse(line: &str) -> Option<(u64, Vec<(&str, u64)>)> {
    let (database, fields) = line.trim_end().strip_prefix("db")?.split_once(':')?;
    let field = |field| {
        let (name, value): (&str, &str) = str::split_once(field, '=')?;
        Some((name, value.parse().ok()?))
    };
    Some((database.parse().ok()?, fields.split(',').filter_map(field).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shards_are_one_keyspace() {
        let one = b"$9\r\n# Keyspace\r\ndb0:keys=3,expires=1,avg_ttl=100,keys_with_volatile_items=1\r\n\r\n";
        let other = b"=9\r\ntxt:# Keyspace\r\ndb0:keys=2,expires=3,avg_ttl=500,keys_with_volatile_items=0\r\ndb2:keys=1\r\n\r\n";
        let sum = "db0:keys=5,expires=4,avg_ttl=400,keys_with_volatile_items=1\r\n\
                   db2:keys=1,expires=0,avg_ttl=0,keys_with_volatile_items=0\r\n";
        let info =
            |lines| format!("# Cluster\r\ncluster_enabled:0\r\n\r\n# Keyspace\r\n{lines}\r\n# Raft\r\nraft_role:x\r\n");
        assert_eq!(filled(&info(""), &[one, other]), info(sum));
        assert_eq!(filled(&info(""), &[b"$0\r\n\r\n"]), info(""));
    }
}
