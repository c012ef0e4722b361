//! The reply of another server to INFO.

use std::collections::BTreeMap;

use keyspace::DATABASE_COUNT;
use resp::Value;

use crate::error::CopyError;
use crate::remote::link::Link;

/// The fields of INFO, and the server that sent them.
pub(crate) struct InfoFields {
    address: String,
    text: String,
}

/// What INFO says about one database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DatabaseSize {
    /// All keys, including those that have expired and are not removed yet.
    pub(crate) keys: u64,
    /// The keys with a TTL.
    pub(crate) volatile: u64,
}

impl InfoFields {
    /// Asks a server for a section of INFO. The section `default` has every field that a copy reads.
    pub(crate) fn ask(link: &mut Link, section: &str) -> Result<Self, CopyError> {
        Self::of(&link.ask(&[b"INFO", section.as_bytes()])?, link.address())
    }

    /// Parses a reply to INFO. `address` names the server in error messages.
    pub(crate) fn of(reply: &Value, address: &str) -> Result<Self, CopyError> {
        let text = reply.as_bytes().ok_or_else(|| format!("{address}: the reply to INFO is no text"))?;
        Ok(Self { text: String::from_utf8_lossy(text).into_owned(), address: address.to_owned() })
    }

    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        self.text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
    }

    pub(crate) fn module_names(&self) -> impl Iterator<Item = &str> {
        self.text.lines().filter_map(|line| line.strip_prefix("module:name=")?.split(',').next())
    }

    /// Whether one of the server's replicas has this state.
    pub(crate) fn has_replica_in(&self, state: &str) -> bool {
        self.text.split(',').any(|pair| pair.strip_prefix("state=") == Some(state))
    }

    /// `None` if the server is no replica.
    pub(crate) fn master_address(&self) -> Option<String> {
        Some(hostport::join(self.field("master_host")?, self.field("master_port")?.parse::<u16>().ok()?))
    }

    /// The addresses of the server's replicas. A tool such as this one has no valid port, and is left out.
    pub(crate) fn replica_addresses(&self) -> impl Iterator<Item = String> {
        self.text.lines().filter_map(|line| {
            let (ip, rest) = line.strip_prefix("slave")?.split_once(":ip=")?.1.split_once(",port=")?;
            let port = rest.split(',').next()?.parse::<u16>().ok().filter(|port| *port != 0)?;
            Some(hostport::join(ip, port))
        })
    }

    pub(crate) fn number(&self, name: &str) -> Option<u64> {
        self.field(name)?.parse().ok()
    }

    /// Whether the server's major Redis version is below `major`. False if INFO has no `redis_version`.
    pub(crate) fn is_before(&self, major: u32) -> bool {
        let server_major =
            self.field("redis_version").and_then(|version| version.split('.').next()?.parse::<u32>().ok());
        server_major.is_some_and(|server_major| server_major < major)
    }

    /// Parses the Keyspace section: the sizes of the databases that have keys.
    pub(crate) fn databases(&self) -> Result<BTreeMap<u8, DatabaseSize>, CopyError> {
        let address = &self.address;
        if !self.text.lines().any(|line| line.eq_ignore_ascii_case("# keyspace")) {
            return Err(
                format!("{address} does not list its databases in INFO: it may be a Sentinel, or a proxy").into()
            );
        }
        let lines = self.text.lines().filter_map(|line| line.strip_prefix("db")?.split_once(':'));
        let mut databases = BTreeMap::new();
        for (number, fields) in lines.filter_map(|(number, fields)| Some((number.parse::<usize>().ok()?, fields))) {
            let count = |name: &str| fields.split(',').find_map(|field| field.strip_prefix(name)?.parse::<u64>().ok());
            let size = count("keys=").zip(count("expires=")).map(|(keys, volatile)| DatabaseSize { keys, volatile });
            let size = size.ok_or_else(|| format!("{address}: INFO does not count the keys of database {number}"))?;
            match u8::try_from(number) {
                _ if size.keys == 0 => (),
                Ok(database) if number < DATABASE_COUNT => drop(databases.insert(database, size)),
                _ => {
                    return Err(
                        format!("{address} has keys in database {number}: Cairn has only {DATABASE_COUNT}").into()
                    );
                }
            }
        }
        Ok(databases)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(text: &str) -> InfoFields {
        InfoFields { address: "there:1".into(), text: text.replace('\n', "\r\n") }
    }

    #[test]
    fn a_missing_section_is_not_an_empty_server() {
        assert!(info("# Server\nredis_mode:sentinel\n").databases().unwrap_err().to_string().contains("does not list"));
        assert!(info("# Keyspace\ndb0:keys=many\n").databases().is_err());
        assert!(
            info("# Keyspace\ndb16:keys=1,expires=0\n").databases().unwrap_err().to_string().contains("database 16")
        );
        assert_eq!(info("# Keyspace\n").databases(), Ok(BTreeMap::new()));
        let found = info("dbfilename:x\n# Keyspace\ndb3:keys=5,expires=2,avg_ttl=0\n").databases();
        assert_eq!(found, Ok([(3, DatabaseSize { keys: 5, volatile: 2 })].into()));
    }
}
