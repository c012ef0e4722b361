//! Simulates whole clusters in one process. Each seed gives one run, which can be repeated exactly.
//!
//! The nodes run the code of production, with a simulated disk, network and clock (`platform`), on one thread and in
//! virtual time. A plan is drawn from the seed and says which faults are injected. Clients work during the faults, and
//! an oracle checks what they saw.
//!
//! The seed determines three things:
//!
//! - The *plan* says which faults are injected, and when.
//! - Each *host* has a disk, clocks, network links, and a node that is started, stopped, cut off and wiped.
//! - The *workload* consists of clients. Each is a task that speaks RESP over a byte stream, and reports to the oracle.
//!   The oracle checks registers, lists, a bank, sets, and keys with a TTL.
//!
//! `run` goes through the phases of a run. The *trace* of a run is one hash of everything that happened.
//!
//! Most modes (see [`Mode`]) simulate one shard, which is formed from a list of its members (`shard`). The others
//! simulate a cluster (`cluster`): an operator forms it with the commands of `redis-cli --cluster`, adds and removes
//! nodes and migrates slots, and clients follow redirections. Cluster runs also check the state of the nodes, for
//! example that no slot is served by two shards. In either kind of run, the clients may use the proxy port (`proxy`).
//! `recovery` has runs of its own, because a recovery may lose acknowledged writes.
//! `large` takes a cluster of any size through a fixed series of changes, and measures them.
//!
//! Limits: there is only one thread, so races inside a node are not found. Sockets, sled, gRPC and the operating system
//! are tested elsewhere. README.md says more.

mod client;
mod clock;
mod cluster;
mod disk;
mod durability;
mod host;
mod host_fault;
mod hosts;
mod large;
mod mode;
mod net;
mod oracle;
mod platform;
mod proxy;
mod recovery;
mod response;
mod router;
mod run;
mod seed;
mod shard;
mod tasks;
mod trace;
mod workload;

pub use mode::{FIRST_SPILLING_SEED, Mode, Report, run};
pub use trace::Show;
