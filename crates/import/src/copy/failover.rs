//! Notices a failover of a source that is no cluster. Its address then still answers, but with old or other data.
//! Also aborts a FAILOVER that waits for the copy.

use std::collections::BTreeSet;

use crate::error::CopyError;
use crate::remote::info::InfoFields;
use crate::remote::layout::Endpoint;
use crate::remote::link::Link;

/// The longest chain of replicas that is followed up to its master.
pub(super) const CHAIN_MAX: usize = 8;

/// The place of a server among its master and its replicas, as last seen.
#[derive(Default)]
pub(super) struct FailoverWatch {
    replication_id: Option<String>,
    is_replica: bool,
    /// The replicas that the source and the servers above it have had during the copy. Sentinel may promote any of them.
    replicas: BTreeSet<String>,
}

impl FailoverWatch {
    pub(super) fn is_replica(&self) -> bool {
        self.is_replica
    }

    /// Records the source's INFO. Fails if its data is not current, or may have been replaced.
    pub(super) fn observe(&mut self, address: &str, info: &InfoFields) -> Result<(), CopyError> {
        let link = info.field("master_link_status");
        if link == Some("down") {
            return Err(format!(
                "{address} is a replica without a link to its master, so its data may be old: name the master"
            )
            .into());
        }
        let id = info.field("master_replid").map(str::to_owned);
        // A master also takes a new id when it gets its first replica.
        if (self.is_replica || link.is_some()) && self.replication_id.is_some() && self.replication_id != id {
            return Err(format!(
                "{address} has had a failover during the copy, or its master has restarted. Check that the source \
                 still has its data"
            )
            .into());
        }
        self.replication_id = id;
        self.is_replica = link.is_some();
        self.replicas.extend(info.replica_addresses());
        Ok(())
    }

    /// Also asks the servers above the source for their replicas. Fails if a replica has left to become a master.
    /// Returns a warning for each one that has left and cannot be asked.
    pub(super) fn check_replicas(&mut self, source: &Endpoint, info: &InfoFields) -> Result<Vec<String>, CopyError> {
        let mut present: BTreeSet<String> = info.replica_addresses().collect();
        upstream(source, info).for_each(|server| present.extend(server.replica_addresses()));
        self.replicas.extend(present.iter().cloned());
        let address = &source.address;
        let mut warnings = Vec::new();
        for replica in self.replicas.difference(&present) {
            match source.info_of(replica) {
                Ok(info) if info.field("master_replid2") == self.replication_id.as_deref() => {
                    return Err(format!(
                        "{address} has had a failover during the copy, and the former replica {replica} may have later \
                         writes: name the new master"
                    )
                    .into());
                }
                Ok(_) => (),
                Err(why) => warnings.push(format!(
                    "a replica has left during the copy. If that was a failover, the copy LACKS the writes \
                     to the new master ({why})"
                )),
            }
        }
        Ok(warnings)
    }
}

/// The INFO of a replica's master, of that server's master, and so on, as far as they can be asked.
pub(super) fn upstream(source: &Endpoint, replica: &InfoFields) -> impl Iterator<Item = InfoFields> {
    let master_of = |info: &InfoFields| {
        let master = source.info_of(&info.master_address()?).ok()?;
        // From this machine, the address may lead to another server.
        (master.field("master_replid") == info.field("master_replid")).then_some(master)
    };
    std::iter::successors(master_of(replica), master_of).take(CHAIN_MAX)
}

/// Aborts a FAILOVER that Redis has accepted only because it counts the copy as a replica. It would pause all writes
/// for ever. Returns what the operator has to know.
pub(super) fn abort_failover_to_copy(link: &mut Link) -> Option<String> {
    let info = InfoFields::ask(link, "replication").ok()?;
    let is_stuck = match info.field("master_failover_state")? {
        "waiting-for-sync" => info.replica_addresses().next().is_none(),
        "failover-in-progress" => info.field("master_port") == Some("0"),
        _ => false,
    };
    is_stuck.then(|| match link.ask(&[b"FAILOVER", b"ABORT"]) {
        Ok(_) => format!("{} cannot fail over to an import, so its FAILOVER was aborted", link.address()),
        Err(why) => format!("WARNING: {} takes NO WRITES until you send it FAILOVER ABORT ({why})", link.address()),
    })
}
