//! On the normal port, a master that is replaced while it has writes in flight learns their outcome from the other
//! voters. Its clients get the real reply or a redirection, and never `-UNCERTAIN`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::process::Signal;

use super::workloads::TAG;
use super::{check, proxied};
use crate::harness::{Client, Server, Value, wait_for, wire};

const WRITERS: u64 = 8;

/// The commands in a pipeline.
const DEPTH: usize = 4;

/// Pauses the master under load until it is replaced. `redirection` is the beginning of the only error allowed.
pub(super) fn writers_learn_the_outcome(nodes: &mut [Server], master: usize, redirection: &'static str) {
    let keys: Vec<String> = (0..WRITERS).map(|writer| format!("{TAG}deposed-{writer}")).collect();
    let mut elsewhere = proxied(&nodes[(master + 1) % nodes.len()]);
    check(&mut elsewhere, &keys.iter().map(|key| format!("SET {key} 0 => OK")).collect::<Vec<_>>());
    let started = Arc::new(AtomicU64::new(0));
    let start = |key: &String| {
        let (client, key, started) = (nodes[master].client(), key.clone(), Arc::clone(&started));
        std::thread::spawn(move || count_until_redirected(client, &key, redirection, &started))
    };
    let writers: Vec<_> = keys.iter().map(start).collect();
    wait_for("writers at work", || (started.load(Ordering::Relaxed) == WRITERS).then_some(()));
    nodes[master].process().stop();
    check(&mut elsewhere, &[format!("SET {TAG}elected yes => OK")]);
    nodes[master].process().signal(Signal::CONT);
    for (key, writer) in keys.iter().zip(writers) {
        let acknowledged = writer.join().expect("a writer that got only replies and redirections");
        check(&mut elsewhere, &[format!("GET {key} => {acknowledged}")]);
    }
}

/// Returns how many increments were acknowledged.
fn count_until_redirected(mut client: Client, key: &str, redirection: &str, started: &AtomicU64) -> i64 {
    let pipeline = wire::encode(&[b"INCR", key.as_bytes()]).repeat(DEPTH);
    let (mut count, mut is_redirected) = (0, false);
    while !is_redirected {
        client.send(&pipeline).expect("the server reads");
        for _ in 0..DEPTH {
            let reply = client.reply().expect("a reply");
            if reply.is_error(redirection) {
                is_redirected = true;
                continue;
            }
            count += 1;
            assert_eq!(reply, Value::Integer(count), "{key}");
            started.fetch_add(u64::from(count == 1), Ordering::Relaxed);
        }
    }
    count
}
