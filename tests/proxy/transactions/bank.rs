//! Clients move money between accounts on all shards. No reader and no backup may see another total.

use std::ffi::OsStr;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;

use super::{await_no_locks, check, cluster, proxied};
use crate::harness::nodes::address;
use crate::harness::server::CAIRN;
use crate::harness::{Client, Dice, Directory, Server, Value, wait_for, wire};

const ACCOUNTS: [&str; 6] = ["{a}1", "{b}1", "{c}1", "{a}2", "{b}2", "{c}2"];
const TRANSFER: &str = "redis.call('decr', KEYS[1]) return redis.call('incr', ARGV[1])";

/// Clients that transfer until they are stopped, or until their node dies.
struct Tellers {
    is_stopped: Arc<AtomicBool>,
    /// Each thread with its count of acknowledged transfers.
    threads: Vec<(Arc<AtomicU64>, JoinHandle<()>)>,
}

impl Tellers {
    fn start(node: &Server, count: u64, accounts: &'static [&str]) -> Self {
        let is_stopped = Arc::<AtomicBool>::default();
        let start = |seed| {
            let (mut client, mut dice, done) = (proxied(node), Dice(seed), Arc::<AtomicU64>::default());
            let (is_stopped, counted) = (Arc::clone(&is_stopped), Arc::clone(&done));
            let work = move || {
                while !is_stopped.load(Ordering::Relaxed) && transfer(&mut client, &mut dice, accounts).is_some() {
                    counted.fetch_add(1, Ordering::Relaxed);
                }
            };
            (done, std::thread::spawn(work))
        };
        let threads = (1..=count).map(start).collect();
        Self { is_stopped, threads }
    }

    /// Waits until every client has finished two more transfers.
    #[track_caller]
    fn await_progress(&self) {
        let goals: Vec<u64> = self.threads.iter().map(|(done, _)| done.load(Ordering::Relaxed) + 2).collect();
        for ((done, thread), goal) in self.threads.iter().zip(goals) {
            wait_for("a transfer of each client", || {
                assert!(!thread.is_finished(), "a client has failed");
                (done.load(Ordering::Relaxed) >= goal).then_some(())
            });
        }
    }

    /// Returns the number of acknowledged transfers.
    fn finish(self) -> u64 {
        self.is_stopped.store(true, Ordering::Relaxed);
        let count = |(done, thread): (Arc<AtomicU64>, JoinHandle<()>)| {
            thread.join().expect("a client that got no error");
            done.load(Ordering::Relaxed)
        };
        self.threads.into_iter().map(count).sum()
    }
}

/// Moves 1 from one account to another, by MULTI or by a script. `None`: the connection has broken.
fn transfer(client: &mut Client, dice: &mut Dice, accounts: &[&str]) -> Option<()> {
    let at = dice.below(accounts.len());
    let (from, to) = (accounts[at], accounts[(at + 1) % accounts.len()]);
    let commands = match dice.once_in(2) {
        true => vec![vec!["MULTI"], vec!["DECR", from], vec!["INCR", to], vec!["EXEC"]],
        false => vec![vec!["EVAL", TRANSFER, "1", from, to]],
    };
    let encode = |words: &Vec<&str>| wire::encode(&Vec::from_iter(words.iter().map(|word| word.as_bytes())));
    client.send(&commands.iter().flat_map(encode).collect::<Vec<u8>>()).ok()?;
    for _ in &commands {
        let reply = client.reply().ok()?;
        assert!(!reply.is_error(""), "{reply:?}");
    }
    Some(())
}

#[track_caller]
fn assert_balanced(client: &mut Client) {
    let balances = client.run(&format!("MGET {}", ACCOUNTS.join(" "))).elements();
    let total: i64 = balances.iter().map(|balance| balance.text().parse::<i64>().expect("a balance")).sum();
    assert_eq!((balances.len(), total), (ACCOUNTS.len(), 0), "{balances:?}");
}

fn run_tool(arguments: &[&dyn AsRef<OsStr>]) {
    let done = Command::new(CAIRN).args(arguments.iter().map(AsRef::as_ref)).output().expect("it starts");
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
}

#[test]
#[ignore = "slow"]
fn no_transfer_is_seen_in_part() {
    let mut nodes = cluster();
    let reader = &mut proxied(&nodes.list[0]);
    check(reader, &[format!("MSET {} 0 => OK", ACCOUNTS.join(" 0 "))]);

    let hot_pair = Tellers::start(&nodes.list[1], 50, &ACCOUNTS[..2]);
    hot_pair.await_progress();
    assert_balanced(reader);
    hot_pair.finish();

    let (steady, restored) = (Tellers::start(&nodes.list[0], 3, &ACCOUNTS), Server::start(&[]));
    for _ in 0..4 {
        let backup = Directory::new();
        run_tool(&[&"--backup", &backup.path(), &"--from", &address(nodes.list[0].port)]);
        assert_eq!(restored.client().run("FLUSHALL"), Value::ok());
        run_tool(&[&"--restore", &backup.path(), &"--into", &address(restored.port)]);
        assert_balanced(&mut restored.client());
    }

    // Each victim coordinates transfers, and is a master at first.
    for victim in [1, 2, 1] {
        nodes.await_whole();
        let doomed = Tellers::start(&nodes.list[victim], 6, &ACCOUNTS);
        doomed.await_progress();
        nodes.list[victim].kill();
        doomed.finish();
        assert_balanced(reader);
        steady.await_progress();
        nodes.list[victim].restart();
    }
    assert!(steady.finish() > 0);
    assert_balanced(reader);
    await_no_locks(&nodes);
}
