//! A workload whose clients use another port.

use super::Workload;
use crate::access::Access;
use crate::check::{Checked, WrongClocks};
use crate::client::Client;
use crate::edn;
use crate::history::{Operation, Outcome};

/// A name, an access, and the workload that runs through that access.
pub(super) struct Through(pub(super) &'static str, pub(super) Access, pub(super) &'static dyn Workload);

impl Workload for Through {
    fn name(&self) -> &'static str {
        self.0
    }

    fn access(&self) -> Access {
        self.1
    }

    fn needs_cairn(&self) -> bool {
        self.1 == Access::Proxy
    }

    fn reads_backups(&self) -> bool {
        // A backup ends each shard by the clock of its master. It has whole transactions, but is not one moment.
        self.2.reads_backups() && !(self.1 == Access::Proxy && self.2.orders_across_keys())
    }

    fn turn(&self, client: &mut Client, tag: &str) {
        self.2.turn(client, tag);
    }

    fn read_last(&self, client: &mut Client, key: &str) -> bool {
        self.2.read_last(client, key)
    }

    fn check(&self, history: &[&Operation], clocks: &WrongClocks) -> Checked {
        let mut checked = self.2.check(history, clocks);
        for &operation in history.iter().filter(|_| self.1 == Access::Proxy) {
            if let Outcome::Refused(error) = &operation.outcome
                && ["MOVED", "ASK", "CROSSSLOT", "READONLY"].iter().any(|code| error.starts_with(code))
            {
                checked.add("redirected", "A proxy client has seen the cluster.".to_owned(), &[operation]);
            }
        }
        checked
    }

    fn edn(&self, history: &[&Operation]) -> Vec<edn::File> {
        // The file of a single key has this workload's name already.
        let rename =
            |(name, text): edn::File| (if name.contains('/') { name } else { format!("{}.edn", self.0) }, text);
        self.2.edn(history).into_iter().map(rename).collect()
    }
}
