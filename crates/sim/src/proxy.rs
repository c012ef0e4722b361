//! Clients of `proxy-port`, for the runs of `--proxy`. They never send a command twice, and expect that every
//! acknowledged command ran once, and that no command gets an error while a majority returns in time.
//!
//! - `client` is the connection to the proxy port. It checks that each error was justified.
//! - `outages` records when a majority was within reach, which decides whether an error was justified.
//! - `counters` and `streams` are workloads. The usual workload (`workload.rs`) runs through the proxy too.
//! - `transactions` has the clients and workloads of `--transactions`.
//! - `warm_up` prepares the shards, and `faults` draws the faults that only these runs have.
//!
//! The phases of a run are those of `shard/run.rs` or `cluster/run.rs`.

mod client;
mod counters;
pub(crate) mod faults;
mod outages;
mod streams;
mod transactions;
mod warm_up;

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use tokio::task::JoinHandle;

use crate::hosts::SharedHosts;
use crate::oracle::Oracle;
use crate::seed::Seed;
use crate::tasks;
use crate::workload::{Client, Tags};
use client::ProxyClient;
use counters::CounterClient;
use outages::Outages;
use streams::{GroupClient, TailClient};
pub(crate) use transactions::TransactionClients;

/// The number of the first proxy client. Lower numbers belong to the clients of the normal port and to the operator.
const FIRST_CLIENT: usize = 20;

/// What the proxy clients of a run share.
#[derive(Clone)]
struct Shared {
    seed: Seed,
    hosts: SharedHosts,
    oracle: Rc<RefCell<Oracle>>,
    outages: Rc<RefCell<Outages>>,
    /// Clients connect to the hosts with numbers below this one.
    host_count: usize,
    tags: Rc<[Tag]>,
    is_over: Rc<Cell<bool>>,
}

/// A hash tag that proxy clients use.
#[derive(Clone, Copy)]
pub(crate) struct Tag {
    pub(crate) name: &'static str,
    /// Whether the tag's slot migrates during the run.
    pub(crate) migrates: bool,
}

impl Tag {
    fn key(self, name: &str) -> String {
        format!("{{{}}}{name}", self.name)
    }
}

/// The running proxy clients.
pub(crate) struct ProxyClients {
    shared: Shared,
    working: Vec<JoinHandle<()>>,
}

impl ProxyClients {
    /// Starts the clients. They connect to the first `host_count` hosts, and use keys with these hash tags.
    ///
    /// # Errors
    /// If some shard does not store replies.
    pub(crate) async fn start(
        seed: Seed,
        hosts: &SharedHosts,
        oracle: &Rc<RefCell<Oracle>>,
        host_count: usize,
        tags: &[Tag],
    ) -> Result<Self, String> {
        let shared = Shared::warm_up(seed, hosts, oracle, host_count, tags).await?;
        let mut numbers = FIRST_CLIENT..;
        let mut next = || numbers.next().expect("the range has no end");
        let mut working = Vec::new();
        for _ in 0..3 {
            working.push(tasks::spawn(CounterClient::new(next(), &shared).work()));
        }
        for _ in 0..2 {
            working.push(tasks::spawn(GroupClient::new(next(), &shared).work()));
        }
        working.push(tasks::spawn(TailClient::new([next(), next(), next()], &shared).work()));
        // These clients have low numbers, because client 0 opens the bank.
        for number in 0..3 {
            let is_over = Rc::clone(&shared.is_over);
            working.push(tasks::spawn(shared.usual_client(number).work(move || !is_over.get())));
        }
        Ok(Self { shared, working })
    }

    /// Lets the clients finish, and then reads everything that they wrote. Call it after all faults are repaired.
    ///
    /// # Errors
    /// If the task of a client has failed.
    pub(crate) async fn finish(self) -> Result<(), String> {
        self.shared.is_over.set(true);
        for client in self.working {
            client.await.map_err(|why| format!("a client: {why}"))?;
        }
        let number = FIRST_CLIENT - 1;
        self.shared.usual_client(number).read_everything().await;
        GroupClient::new(number, &self.shared).drain().await;
        counters::read_all(number, &self.shared).await;
        Ok(())
    }
}

impl Shared {
    /// Waits until every shard stores replies, and begins to record outages.
    async fn warm_up(
        seed: Seed,
        hosts: &SharedHosts,
        oracle: &Rc<RefCell<Oracle>>,
        host_count: usize,
        tags: &[Tag],
    ) -> Result<Self, String> {
        warm_up::warm_up(hosts, host_count, FIRST_CLIENT).await?;
        Ok(Self {
            seed,
            hosts: Rc::clone(hosts),
            oracle: Rc::clone(oracle),
            outages: Outages::watch(Rc::clone(hosts), host_count),
            host_count,
            tags: tags.into(),
            is_over: Rc::default(),
        })
    }

    /// Creates a client that runs the usual workload, with blocking pops, through the proxy.
    fn usual_client(&self, number: usize) -> Client<ProxyClient> {
        let names: Rc<[String]> = self.tags.iter().map(|tag| tag.name.to_owned()).collect();
        let tags = Tags { lasting: Rc::clone(&names), expiring: names };
        let (start, seed) = (self.hosts.borrow().start(), self.seed.of("client", number as u64));
        Client::new(number, ProxyClient::new(number, self), Rc::clone(&self.oracle), start, tags, seed)
            .with_blocking_pops()
    }

    /// Fails the run. The first reason is reported.
    fn fail(&self, why: String) {
        self.oracle.borrow_mut().fail(why);
    }
}
