//! The control plane of a node: which replicas it holds, how it finds other nodes, and what nodes tell each other besides
//! Raft.
//!
//! | module | what it does |
//! | --- | --- |
//! | `control_plane` | holds the central state of the node, with one field for each topic |
//! | `mode` | says whether the node is in a cluster, has a single shard, or is only a proxy |
//! | `start` | starts the tasks of a node, with or without a cluster |
//! | `lifecycle` | tracks whether the node serves clients yet, and whether it has failed |
//! | `identity` | stores the node's id and replica manifest, and checks that no second process or node claims them |
//! | `replicas` | creates and hosts a replica, and follows its leadership |
//! | `single_shard` | bootstraps or joins the only shard of a node without a cluster, and chooses its voters |
//! | `survivors` | keeps empty `initial-members` from bootstrapping while other nodes have the data |
//! | `sole_voter` | supports a node whose data comes from a backup, or is the last copy of its shard |
//! | `cluster` | holds the topology, the metadata group and the routes of a cluster |
//! | `shard_map` | tells the proxy which shard has a slot, and which node leads that shard |
//! | `zone_readers` | tells the proxy which followers in its zone can answer reads |
//! | `proxy_only` | runs a node that is only a proxy, and serves such nodes on a member |
//! | `reconciler` | brings a node of a cluster into the state that the topology specifies |
//! | `migration` | handles clients' requests for slot migrations |
//! | `failover` | handles the priorities of replicas, interim leaders and Sentinels |
//! | `check` | compares the replicas of a shard, and reads their files |
//! | `quarantine` | holds back replicas that may have lost acknowledged entries |
//! | `recovery` | continues a group that has lost its majority for good |
//! | `propagation` | carries changes of users, functions, settings and other state to a Raft log |
//! | `pubsub` | carries Pub/Sub messages between nodes |
//! | `upgrade` | decides which formats a group may write |
//! | `clock` | provides the time by which keys expire |
//! | `peer` | sends and answers the requests between nodes |
//! | `not_done` | defines the error that says why an operation of this crate did not happen |
//! | `probe` | shows a node's state to the simulator |
//!
//! Start reading at `control_plane.rs` and `start.rs`.
//!
//! This crate depends on `shard`, `raft` and `topology`. It knows neither connections nor commands, and a
//! [`TopologyObserver`] decides how the cluster is shown to clients.

mod check;
mod check_report;
mod clock;
mod cluster;
mod control_plane;
mod failover;
#[rustfmt::skip]
#[allow(clippy::all, unreachable_pub, unused_qualifications, reason = "generated from proto/")]
#[path = "generated/cairn.peer.v1.rs"]
mod generated;
mod identity;
mod lifecycle;
mod migration;
mod mode;
mod not_done;
mod peer;
mod probe;
mod propagation;
mod proxy_only;
mod pubsub;
mod quarantine;
mod reconciler;
mod recovery;
mod replicas;
mod shard_map;
mod single_shard;
mod sole_voter;
mod start;
mod survivors;
mod upgrade;
mod zone_readers;

pub use check::{request_check, skipped_trial};
pub use check_report::{CheckReport, Finding, Verdict};
pub use cluster::{Cluster, Decision, Meet, Meta, Routes, TopologyObserver, Undecided};
pub use control_plane::{ControlPlane, ControlPlaneOptions};
pub use failover::profile::Profile;
pub use failover::promotion::{prepare_promotion, refuse_fenced};
pub use failover::sentinels::{
    Votes, can_acknowledge, count_votes, has_answered, node_answers, replace_leader, sentinel_ports, serves_as_master,
    take_leadership,
};
pub use failover::successor::choose_successor;
pub use failover::tls_ports::tls_address;
pub use identity::duplicates::held_back_address;
pub use identity::local_node::ManifestStore;
pub use identity::local_replicas::{LocalReplica, LocalReplicas};
pub use identity::manifest::Peering;
pub use lifecycle::Failure;
pub use migration::manual::{
    announce_open_slots, close_in_topology, has_open_slots, is_migrating, open_slot, open_slot_sides, record_migrating,
    unannounced_slots,
};
pub use migration::precheck::{check_migration, check_migrations};
pub use migration::requests::{
    close_open_slot, hand_off_slot, new_migration_id, until_arrived, until_routes_are_current,
};
pub use not_done::NotDone;
pub use peer::network::{Backend, PendingAnswer};
pub use peer::proxy::{inspect_node, send_admin_request, send_to_backend};
pub use peer::queries::{ask_read_index, ask_read_point, home_offsets, request_log_sync};
pub use peer::service::Peers;
pub use probe::{ClusterProbe, KnownLeader, ReplicaProbe, cluster_probe, knows_acknowledged, probe_fences};
pub use propagation::feed::{keep_feed_alive, trusts_feed};
pub use propagation::functions::{all_read_entries_of, change_functions, current_functions, functions_are_everywhere};
pub use propagation::modules::{loaded_modules, modules_are_everywhere};
pub use propagation::read_barrier::topology_read_barrier;
pub use propagation::settings::{
    await_current_settings, check_settings_format, has_settings, set_by_leader, share_setting_edits,
};
pub use propagation::shared_settings::coordinator::configure_all;
pub use propagation::shared_settings::member::{on_reset_stats, replace_shared_settings};
pub use propagation::shared_settings::messages::ConfigCommand;
pub use propagation::topology_changes::{change_topology, change_topology_by};
pub use propagation::users::{
    are_users_newest, nodes_with_outdated_users, replace_users, users_are_everywhere, users_version,
};
pub use propagation::users_lease::{CUT_OFF, is_stopped_by_acl_strict};
pub use proxy_only::answer::{confirm_state, proxy_only_count};
pub use proxy_only::table::RouteTable;
pub use proxy_only::upstream::Upstream;
pub use pubsub::broadcast::{Broadcast, PendingDelivery, Subscribers};
pub use pubsub::interest::SubscriberInterest;
pub use pubsub::outbox::Outboxes;
pub use pubsub::packed::PackedMessages;
pub use pubsub::requests::{DECLINED, ask_subscribers, other_members};
pub use quarantine::acknowledged::Notes;
pub use reconciler::{
    forbids_meeting, free_hidden_leader, hidden_leader_changes, other_history, request_leadership, reset,
};
pub use recovery::requests::{
    LocalCopy, compare_slots, failed_rescue, is_forgotten, local_copies, recover_metadata, rescued_copies,
};
pub use replicas::leadership::{retire, until_successors_are_shown};
pub use replicas::resources::{OpenCrashMarker, ReplicaResources, Rescue};
pub use shard_map::ShardMap;
pub use single_shard::conflict::{Rival, RivalRole};
pub use single_shard::join::{
    has_other_shard, invite_peers, leave_and_join, listen_to_peers, record_invitation, starts_on_copy,
};
pub use single_shard::second_master::{
    ignore_other_master, may_have_lost_directory, notify_second_master, recent_rival, record_sought,
};
pub use single_shard::sought::{SoughtServer, forget_former_member, former_member_addresses, sought_servers};
pub use single_shard::state::{OpenPort, PeerAccess};
pub use single_shard::voter_set::{
    awaits_initial_members, chooses_voters, future_second_voter, lost_last_replica, remove_server, until_voters_are_odd,
};
pub use sole_voter::StoredCluster;
pub use start::run;
pub use survivors::requests::{awaited_survivor, foreign_survivor, local_member_ports, record_expected};
pub use upgrade::formats::Formats;
pub use upgrade::negotiation::agree_on_formats;
pub use zone_readers::table::ZoneReaders;
