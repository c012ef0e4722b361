//! Proxy-only nodes (`proxy-for`). Such a node holds no data, has no vote and is in no topology. It has no peer port
//! either: it opens all connections itself, and learns everything by long polls. Members remember it only in memory,
//! for as long as it polls.
//!
//! | module | runs on | what it does |
//! | --- | --- | --- |
//! | `messages` | both | encodes the polls and their answers |
//! | `table` | both | holds the slots, the leaders and the members |
//! | `upstream` | the proxy | holds what the proxy knows about its cluster |
//! | `sources` | the proxy | chooses the members to poll, and merges their reports |
//! | `follow` | the proxy | polls for routes and users |
//! | `pubsub` | the proxy | polls for Pub/Sub messages, and relays those of its own clients |
//! | `downstream` | a member | tracks the proxies that poll this member |
//! | `feed` | a member | buffers the Pub/Sub messages that proxies have yet to fetch |
//! | `answer` | a member | answers the polls |
//!
//! "Cluster" here also means the only shard of servers without a cluster.

pub(crate) mod answer;
pub(crate) mod downstream;
pub(crate) mod feed;
pub(crate) mod follow;
pub(crate) mod messages;
pub(crate) mod pubsub;
pub(crate) mod sources;
pub(crate) mod table;
pub(crate) mod upstream;
