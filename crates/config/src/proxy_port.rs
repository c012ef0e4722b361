//! CONFIG as the clients of the proxy port see it: the configuration of one server.
//!
//! A CONFIG SET there has a local part and a shared part (`directives/shared.rs`). The crate `control` carries the shared
//! part to all nodes.

use crate::directives::proxy_only;
use crate::directives::shared::is_shared;
use crate::params::{param, params};
use crate::{Config, ConfigError, Plan, Settings, rows_of};

/// In [`Config::member_settings`], this is followed by the original name of a command.
const RENAME: &str = "rename-command ";

/// [`Config::member_settings`] has this name if the member writes an audit log.
const AUDITS: &str = "audits";

/// The most bytes in the value of a shared directive.
const VALUE_BYTES_MAX: usize = 4096;
/// The one directive that a proxy-only node takes over from a member, besides the settings of the shard.
const KEYSPACE_EVENTS: &str = "notify-keyspace-events";

/// A CONFIG SET of a proxy client, divided by where it applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxyPlan {
    /// The directives that change only on this node.
    pub local: Plan,
    /// The shared directives with their values, which are not checked yet.
    pub shared: Vec<(String, String)>,
}

impl Config {
    /// CONFIG GET for a proxy client: like [`Config::get`], with the values that describe the proxy port.
    pub fn show_to_proxy(&self, patterns: &[&[u8]]) -> Vec<(String, Vec<u8>)> {
        let (mut found, of_member) = (self.get(patterns), self.shared.member_settings.lock());
        for (written, value) in &mut found {
            let name = param(written).map_or("", |param| param.name);
            match name {
                "cluster-enabled" => *value = b"no".to_vec(),
                "replicaof" => value.clear(),
                _ => {
                    if let Some((_, reported)) = of_member.iter().find(|(known, _)| known == name) {
                        *value = reported.clone().into_bytes();
                    }
                }
            }
        }
        found
    }

    /// Divides the CONFIG SET of a proxy client, and checks its names and its local values. Changes nothing.
    pub fn plan_for_proxy(&self, pairs: &[(&[u8], &[u8])], is_local: bool) -> Result<ProxyPlan, ConfigError> {
        let rows = rows_of(pairs, self.current().enable_protected_configs.to(is_local))?;
        let (mut local, mut shared) = (Vec::new(), Vec::new());
        for (&(name, param), &(written, value)) in rows.iter().zip(pairs) {
            if !is_shared(param) {
                local.push((written, value));
            } else if value.len() > VALUE_BYTES_MAX {
                let reason = format!("the value must not be longer than {VALUE_BYTES_MAX} bytes");
                return Err(ConfigError::Refused { name: name.to_owned(), reason });
            } else {
                shared.push((name.to_owned(), String::from_utf8_lossy(value).into_owned()));
            }
        }
        Ok(ProxyPlan { local: self.plan(&local, is_local)?, shared })
    }

    /// Checks values of shared directives, and changes nothing. A proxy-only node skips the directives that do not apply
    /// to it.
    pub fn plan_shared<'a>(&self, pairs: impl Iterator<Item = (&'a str, &'a str)>) -> Result<Plan, ConfigError> {
        let (is_proxy_only, mut applying) = (self.current().is_proxy_only(), Vec::new());
        for (name, value) in pairs {
            let param = param(name).filter(|param| is_shared(param));
            let param = param.ok_or_else(|| ConfigError::Unknown(name.to_owned()))?;
            if !is_proxy_only || proxy_only::refusal(param.name).is_none() {
                applying.push((name.as_bytes(), value.as_bytes()));
            }
        }
        self.plan(&applying, false)
    }

    /// The shared directives that apply only on members, with their values. They include the settings of the shard.
    pub fn member_settings(&self) -> Vec<(String, String)> {
        let settings = self.current();
        let of_members = params().filter(|param| is_shared(param) && proxy_only::refusal(param.name).is_some());
        // A name may have any bytes, so each byte becomes one character.
        let rename = |(original, new): (&str, &[u8])| {
            (format!("{RENAME}{original}"), new.iter().copied().map(char::from).collect())
        };
        let renames = settings.renames.changes().map(rename);
        let audits = (!settings.audit.file.is_empty()).then(|| (AUDITS.to_owned(), String::new()));
        of_members.map(|param| (param.name.to_owned(), param.text(&settings))).chain(renames).chain(audits).collect()
    }

    /// On a proxy-only node: takes over a member's number of databases and its [`Config::member_settings`], so that
    /// SELECT, CONFIG GET and INFO reply as on that member. Skips the settings that only a newer release knows.
    pub fn adopt_member_settings(&self, database_count: u32, member_settings: &[(String, String)]) {
        let previous = std::mem::replace(&mut *self.shared.member_settings.lock(), member_settings.to_vec());
        let audits = |settings: &[(String, String)]| settings.iter().any(|(name, _)| name == AUDITS);
        if audits(member_settings) && !audits(&previous) && self.current().audit.file.is_empty() {
            tracing::warn!("the audit logs of the members lack the clients of this node: set audit-log-file here too");
        }
        self.change(|settings: &mut Settings| {
            settings.databases = database_count;
            let bytes = |text: &str| text.chars().filter_map(|char| u8::try_from(char).ok()).collect();
            let renames =
                member_settings.iter().filter_map(|(name, new)| Some((name.strip_prefix(RENAME)?, bytes(new))));
            settings.renames = self.shared.initial.renames.with_changes_of_members(&renames.collect()).into();
            for (name, value) in member_settings {
                match param(name).filter(|param| param.name == KEYSPACE_EVENTS) {
                    Some(param) => drop(param.set_text(settings, value)),
                    None => drop(settings.shard.take_pairs([(name.as_str(), value.as_str())])),
                }
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_shared_value_can_be_set_as_it_is_shown() {
        let config = Config::defaults();
        for param in params().filter(|param| is_shared(param)) {
            let value = param.text(&config.current());
            let plan = config.plan_shared([(param.name, value.as_str())].into_iter());
            assert_eq!(plan.map(|plan| plan.values().to_vec()), Ok(vec![(param.name, value)]));
        }
    }

    #[test]
    fn what_identifies_a_node_stays_local() {
        let pairs: [(&[u8], &[u8]); 3] =
            [(b"MAXMEMORY", b"1mb"), (b"cluster-announce-port", b"7"), (b"requirepass", b"x")];
        let ProxyPlan { local, shared } = Config::defaults().plan_for_proxy(&pairs, true).unwrap();
        assert_eq!(shared, [("maxmemory".to_owned(), "1mb".to_owned())]);
        assert_eq!(local.values().len(), 2);
        assert!(Config::defaults().plan_shared([("requirepass", "x")].into_iter()).is_err());
    }
}
