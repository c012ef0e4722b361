//! Tests an import in which a command of the replication stream fails, on a replica that did not propose the entry.

use std::sync::Arc;

use keyspace::{Keyspace, Settings};
use raft::{Clock, CommittedEntry, LogId, StateMachine as _};

use crate::batch::Batch;
use crate::entry::{CommandHead, put_command};
use crate::fence::Fence;
use crate::import::{Import, Stage};
use crate::inbox::Inbox;
use crate::shard::Shard;
use crate::state_machine::StateMachine;

#[derive(Clone)]
struct NoClock;

impl Clock for NoClock {
    fn monotonic_ns(&self) -> u64 {
        0
    }

    fn wall_ms(&self) -> u64 {
        0
    }
}

fn entry(number: u64, stage: Stage, lines: &[&str]) -> CommittedEntry<crate::shard::BatchOwner> {
    let mut commands = Vec::new();
    for line in lines {
        let mut raw = Vec::new();
        resp::write_command(&mut raw, line.split(' ').collect::<Vec<_>>());
        put_command(&mut commands, CommandHead::of(0), &raw);
    }
    let import = Import { id: 1, after: 1, number, source: String::new(), stage };
    let mut batch = Batch::of_import(&import, commands, lines.len().try_into().unwrap(), 0);
    CommittedEntry {
        id: LogId { term: 1, index: number + 1 },
        payload: Some(batch.seal(1000, 0, number, None)),
        owner: None,
    }
}

#[tokio::test]
async fn the_entry_of_a_failed_command_halts_the_import() {
    let (keyspace, inboxes) = (Keyspace::new(Settings::new([3, 4])), Arc::new([Inbox::default()]));
    let shard = Arc::new(Shard::new(keyspace, Fence::All, inboxes, Arc::default()));
    let (mut machine, apply, reclaim) =
        StateMachine::new(Arc::clone(&shard), raft::DynClock::new(NoClock), Box::new(|_, _| ()));
    let at = |offset| Stage::Following { replication_id: "id".to_owned(), offset, database: 0 };
    let state = || {
        let data = shard.data.blocking().read();
        (data.import.clone().unwrap().stage, data.key_count(0))
    };
    let test = async {
        machine.apply(vec![entry(0, Stage::AsyncLoading, &[]), entry(1, at(10), &["SET text a"])]).await;
        assert_eq!(state(), (at(10), 1));
        machine.apply(vec![entry(2, at(20), &["INCR text", "SET behind 1"])]).await;
        let reason = "a command of its stream has failed: ERR value is not an integer or out of range";
        assert_eq!(state(), (Stage::halted(10, reason), 2));
        // A log that an earlier release wrote may continue after a failure, and must still replay.
        machine.apply(vec![entry(3, at(30), &["SET later 1"])]).await;
        assert_eq!(state(), (at(30), 3));
    };
    tokio::select! {
        () = test => (),
        _ = async { tokio::join!(apply, reclaim) } => panic!("apply has ended"),
    }
}
