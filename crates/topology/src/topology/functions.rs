//! The function libraries of the cluster. Each shard's leader copies them into the shard's log, so all shards run the
//! same functions.
//!
//! A change names the version that it creates, and is refused unless that version follows the current one. So if two
//! nodes change the libraries at the same time, the second reads the new libraries and retries. A shard ignores
//! libraries unless their version is higher than its own, so the versions must rise even if the shard joins another
//! cluster.

use std::sync::Arc;

use super::Topology;
use super::apply::Applied;
use crate::{Outcome, Refusal};

/// The maximum total size of the function libraries.
pub const FUNCTIONS_BYTES_MAX: usize = 64 << 20;

/// The function libraries of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Functions {
    /// Rises with every change; 0 if there was none.
    pub version: u64,
    /// All libraries, search indexes and loaded modules. The topology does not parse them. Empty if there are none.
    pub payload: Arc<[u8]>,
}

impl Topology {
    /// The function libraries of the cluster.
    pub const fn functions(&self) -> &Functions {
        &self.functions
    }

    pub(super) fn set_functions(&mut self, version: u64, payload: &Arc<[u8]>) -> Applied {
        if version.checked_sub(1) != Some(self.functions.version) {
            return Err(Refusal::FunctionsChanged(self.functions.version));
        }
        if payload.len() > FUNCTIONS_BYTES_MAX {
            return Err(Refusal::FunctionsTooLarge);
        }
        self.functions = Functions { version, payload: Arc::clone(payload) };
        self.changed();
        Ok(Outcome::Changed)
    }

    /// Raises the version of the libraries above that of a joining shard, so that the shard adopts the cluster's
    /// libraries.
    pub(super) fn outrank_functions(&mut self, joining: u64) {
        if joining > 0 && joining >= self.functions.version {
            self.functions.version = joining + 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{meet, single};
    use crate::{Change, ClusterId, Overlay, View};

    fn set(version: u64, payload: &[u8]) -> Change {
        Change::SetFunctions { version, payload: payload.into() }
    }

    #[test]
    fn of_two_changes_at_once_the_second_is_refused() {
        let mut topology = single(1);
        assert_eq!(topology.apply(&set(0, b"none")), Err(Refusal::FunctionsChanged(0)));
        assert_eq!(topology.apply(&set(1, b"one")), Ok(Outcome::Changed));
        assert_eq!(topology.apply(&set(1, b"other")), Err(Refusal::FunctionsChanged(1)));
        assert_eq!(topology.apply(&set(3, b"other")), Err(Refusal::FunctionsChanged(1)));
        assert_eq!(topology.apply(&set(2, b"both")), Ok(Outcome::Changed));
        let view = View::new(&topology, &Overlay::default());
        assert_eq!((view.functions().version, &view.functions().payload[..]), (2, &b"both"[..]));
    }

    #[test]
    fn modules_and_search_indexes_need_a_format_that_no_earlier_release_reads() {
        for opcode in [247, 250] {
            let (mut topology, change) = (single(1), set(1, &[opcode, 0]));
            topology.apply(&change).unwrap();
            assert_eq!((topology.format(), crate::batch_format(&[[change]])), (4, 4));
            assert_eq!(Topology::decode(&topology.encode()).unwrap().functions(), topology.functions());
        }
    }

    #[test]
    fn too_many_bytes_are_refused() {
        let mut topology = single(1);
        assert_eq!(topology.apply(&set(1, &vec![0; FUNCTIONS_BYTES_MAX + 1])), Err(Refusal::FunctionsTooLarge));
        assert_eq!(topology.functions(), &Functions::default());
        assert_eq!(topology.apply(&set(1, &vec![0; FUNCTIONS_BYTES_MAX])), Ok(Outcome::Changed));
    }

    /// The joining node's shard may have a function library version that the cluster has not reached yet.
    #[test]
    fn a_node_that_joins_takes_the_libraries_of_the_cluster() {
        for (cluster_changes, own_changes, expected) in [(0, 0, 0), (2, 0, 2), (3, 2, 3), (2, 2, 3), (0, 3, 4)] {
            let (mut cluster, mut own) = (single(1), single(2));
            for (topology, changes, payload) in
                [(&mut cluster, cluster_changes, b"theirs"), (&mut own, own_changes, b"unlike")]
            {
                (1..=changes).for_each(|version| assert!(topology.apply(&set(version, payload)).is_ok()));
            }
            let before = cluster.functions().payload.clone();
            meet(&mut cluster, &mut own, 7);
            assert_eq!(cluster.functions(), &Functions { version: expected, payload: before });
        }
    }

    #[test]
    fn nothing_changes_while_the_cluster_joins_another() {
        let mut topology = single(1);
        topology.apply(&Change::Joining { cluster: ClusterId(9) }).unwrap();
        assert_eq!(topology.apply(&set(1, b"one")), Err(Refusal::Joining));
    }
}
