//! Notices a failover of a source that is no cluster. Its address then still answers, but with old or other data.

use std::collections::BTreeSet;

use crate::remote::info::InfoFields;
use crate::remote::layout::Endpoint;

/// The place of a server among its master and its replicas, as last seen.
#[derive(Default)]
pub(super) struct FailoverWatch {
    replication_id: Option<String>,
    is_replica: bool,
    replicas: BTreeSet<String>,
    /// The replicas that have left during the copy. Sentinel may have promoted one.
    departed: BTreeSet<String>,
}

impl FailoverWatch {
    pub(super) fn is_replica(&self) -> bool {
        self.is_replica
    }

    /// Records the source's INFO. Fails if its data is not current, or may have been replaced.
    pub(super) fn observe(&mut self, address: &str, info: &InfoFields) -> Result<(), String> {
        let link = info.field("master_link_status");
        if link == Some("down") {
            return Err(format!(
                "{address} is a replica without a link to its master, so its data may be old: name the master"
            ));
        }
        let id = info.field("master_replid").map(str::to_owned);
        // A master also takes a new id when it gets its first replica.
        if (self.is_replica || link.is_some()) && self.replication_id.is_some() && self.replication_id != id {
            return Err(format!(
                "{address} has had a failover during the copy, or its master has restarted. Check that the source \
                 still has its data"
            ));
        }
        self.replication_id = id;
        self.is_replica = link.is_some();
        self.departed.append(&mut self.replicas);
        self.replicas = info.replica_addresses().collect();
        self.departed.retain(|replica| !self.replicas.contains(replica));
        Ok(())
    }

    /// Fails if a replica has left to become a master. Returns a warning for each one that cannot be asked.
    pub(super) fn check_departed(&self, source: &Endpoint) -> Result<Vec<String>, String> {
        let address = &source.address;
        let mut warnings = Vec::new();
        for replica in &self.departed {
            match source.info_of(replica) {
                Ok(info) if info.field("master_replid2") == self.replication_id.as_deref() => {
                    return Err(format!(
                        "{address} has had a failover during the copy, and its replica {replica} may have later \
                         writes: name the new master"
                    ));
                }
                Ok(_) => (),
                Err(why) => warnings.push(format!(
                    "a replica has left {address} during the copy. If that was a failover, the copy LACKS the writes \
                     to the new master ({why})"
                )),
            }
        }
        Ok(warnings)
    }
}
