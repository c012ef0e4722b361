//! Disks that fill up: with data at different speeds, with copies of values that the log does not contain, and with
//! files of other programs.
//!
//! Each disk is a small tmpfs that only the server sees.

use std::assert_matches;
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;

use crate::harness::namespace::Namespace;
use crate::harness::nodes::Nodes;
use crate::harness::server::{CAIRN, Process, answers, command, free_port, info};
use crate::harness::wire::encode;
use crate::harness::{Client, Directory, Value, outside_program, wait_for};
use crate::operations::admin_cli::Admin;

/// The size of each disk.
const DISK_MIB: u64 = 160;
/// The size of a disk that many small commands fill quickly.
const SMALLER_DISK_MIB: u64 = 100;

/// A server whose data directory is a disk of its own.
struct OnSmallDisk {
    port: u16,
    flags: Vec<String>,
    /// The server sees plenty of free space, as under a user's quota.
    has_quota: bool,
    process: Process,
    /// The path under which the test sees the disk.
    disk: PathBuf,
    namespace: Namespace,
    directory: Directory,
}

impl OnSmallDisk {
    /// Starts it. `None`: this user may not mount disks.
    fn start_or_skip() -> Option<Self> {
        Self::start_with_or_skip(DISK_MIB)
    }

    fn start_with_or_skip(disk_mib: u64) -> Option<Self> {
        Self::start_as_or_skip(disk_mib, &[])
    }

    fn start_as_or_skip(disk_mib: u64, flags: &[&str]) -> Option<Self> {
        Self::mount_or_skip(disk_mib, flags, false)
    }

    fn mount_or_skip(disk_mib: u64, flags: &[&str], has_quota: bool) -> Option<Self> {
        let flags: Vec<String> = flags.iter().map(|&flag| flag.to_owned()).collect();
        if !Namespace::may_mount_or_skip() {
            return None;
        }
        let directory = Directory::new();
        let data = directory.join("data");
        fs::create_dir(&data).expect("a directory");
        let namespace =
            Namespace::with_mounts(&format!("mount -t tmpfs -o size={disk_mib}m tmpfs '{}'", data.display()));
        let port = free_port();
        let process = Self::launch(&namespace, &directory, port, &flags, has_quota);
        Some(Self { port, flags, has_quota, process, disk: namespace.path(&data), namespace, directory })
    }

    fn launch(namespace: &Namespace, directory: &Directory, port: u16, flags: &[String], has_quota: bool) -> Process {
        let server = command(CAIRN, port, directory, flags);
        let call = namespace.call(&if has_quota { with_plenty_of_space(&server) } else { server });
        let mut process = Process::start(call, &directory.join("log"));
        wait_for("a server on a small disk", || {
            assert!(process.ended().is_none(), "it ended:\n{}", process.output());
            answers(port).then_some(())
        });
        process
    }

    /// Kills it and starts it again with the same disk.
    fn restart(&mut self) {
        self.process.signal(Signal::KILL);
        self.process.end();
        self.process = Self::launch(&self.namespace, &self.directory, self.port, &self.flags, self.has_quota);
    }

    fn client(&self) -> Client {
        Client::connect(self.port)
    }

    fn free_bytes(&self) -> u64 {
        let stat = rustix::fs::statvfs(&self.disk).expect("a file system");
        stat.f_bavail * stat.f_frsize
    }

    /// Fills the disk with a file until only this many bytes are free.
    fn fill(&self, left_bytes: u64) {
        let chunk = vec![0; 1 << 20];
        let mut file = fs::File::options().create(true).append(true).open(self.filler()).expect("a file");
        let mut left = self.free_bytes().saturating_sub(left_bytes);
        while left > 0 {
            let length = chunk.len().min(usize::try_from(left).expect("a small disk"));
            // The last write to a full disk is incomplete.
            if file.write_all(&chunk[..length]).is_err() {
                break;
            }
            left -= length as u64;
        }
    }

    fn filler(&self) -> PathBuf {
        Path::new(&self.disk).join("filler")
    }

    fn empty(&self) {
        fs::remove_file(self.filler()).expect("the filler");
    }

    fn assert_runs(&mut self) {
        assert!(self.process.ended().is_none(), "it ended:\n{}", self.process.output());
    }
}

/// Wraps a command so that `statfs` reports 512 GiB as free. The process keeps its id.
fn with_plenty_of_space(server: &Command) -> Command {
    // The type, the block size, and the blocks in all, free and available.
    let fields = [0xEF53_u64, 4096, 1 << 28, 1 << 27, 1 << 27].map(|field| format!("{:016x}", field.swap_bytes()));
    let mut traced = outside_program("strace");
    traced.args(["-D", "-f", "--seccomp-bpf", "-qq", "-o", "/dev/null", "-e", "trace=statfs,fstatfs", "-e"]);
    traced.arg(format!("inject=statfs,fstatfs:poke_exit=@arg2={}", fields.concat()));
    traced.arg(server.get_program()).args(server.get_args());
    traced
}

fn key(number: usize) -> String {
    format!("key-{number}")
}

/// Sets keys, `at_once` in a pipeline, until one is refused because the disk is full. Returns those that were set.
fn set_until_refused(client: &mut Client, value: &[u8], at_once: usize) -> Vec<usize> {
    let mut set = Vec::new();
    for first in (0..).step_by(at_once) {
        assert!(first * value.len() < (2 * DISK_MIB as usize) << 20, "more than the disk holds");
        let commands = (first..first + at_once).flat_map(|number| encode(&[b"SET", key(number).as_bytes(), value]));
        client.send(&commands.collect::<Vec<u8>>()).expect("it is connected");
        let mut is_refused = false;
        for number in first..first + at_once {
            match client.reply().expect("a reply") {
                reply if reply == Value::ok() => set.push(number),
                reply => {
                    assert!(reply.is_error("MISCONF "), "{reply:?}");
                    is_refused = true;
                }
            }
        }
        if is_refused {
            return set;
        }
    }
    unreachable!("the disk is small")
}

/// Deletes these keys.
fn delete(client: &mut Client, keys: &[usize]) {
    for keys in keys.chunks(1000) {
        let commands = keys.iter().flat_map(|&number| encode(&[b"DEL", key(number).as_bytes()]));
        client.send(&commands.collect::<Vec<u8>>()).expect("it is connected");
        keys.iter().for_each(|_| assert_eq!(client.reply().expect("a reply"), Value::Integer(1)));
    }
}

/// Writes were refused early enough that a snapshot still fits. The RDB file needs additional space.
fn assert_snapshot_fits(client: &mut Client) {
    let saved = client.run("SAVE");
    assert!(saved == Value::ok() || saved.text().contains("dump.rdb was not written"), "{saved:?}");
}

fn fills_up_with(disk_mib: u64, length: usize, at_once: usize) {
    let Some(mut server) = OnSmallDisk::start_with_or_skip(disk_mib) else { return };
    let value = vec![b'v'; length];
    let mut client = server.client();
    let set = set_until_refused(&mut client, &value, at_once);
    assert!(
        set.len() * length * 24 > (disk_mib as usize) << 20,
        "{} values of {length} bytes are little for such a disk",
        set.len()
    );
    server.assert_runs();
    for refused in ["INCR number", "LPUSH list a", "APPEND key-1 more"] {
        // A snapshot that is about to replace a long log may free space at any moment. Then the command succeeds.
        let reply = client.run(refused);
        assert!(reply.is_error("MISCONF ") || !reply.is_error(""), "{refused}: {reply:?}");
    }
    client.run("DEL number list");
    assert_snapshot_fits(&mut client);
    let (deleted, kept) = set.split_at(set.len() / 4);
    delete(&mut client, deleted);
    assert_eq!(client.run("BGREWRITEAOF").text(), "Background append only file rewriting started");
    server.restart();
    let mut client = server.client();
    assert_eq!(client.run("DBSIZE"), Value::Integer(i64::try_from(kept.len()).expect("few")));
    for &number in kept.iter().step_by(kept.len() / 50 + 1) {
        assert!(client.call(&[b"GET", key(number).as_bytes()]).text().as_bytes().starts_with(&value), "{number}");
    }
    // The space of deleted keys can be used again.
    delete(&mut client, &kept[kept.len() / 4..]);
    wait_for("room for data", || (client.call(&[b"SET", b"again", &value]) == Value::ok()).then_some(()));
    server.restart();
    assert_eq!(server.client().run("STRLEN again"), Value::Integer(i64::try_from(length).expect("short")));
    assert_eq!(info(&mut server.client(), "rdb_last_bgsave_status"), "ok");
}

#[test]
#[ignore = "needs namespaces"]
fn a_disk_that_fills_up_with_small_values_keeps_room_for_all_else() {
    fills_up_with(SMALLER_DISK_MIB, 100, 1000);
}

#[test]
#[ignore = "needs namespaces"]
fn a_disk_that_fills_up_slowly_keeps_room_for_all_else() {
    fills_up_with(DISK_MIB, 20_000, 1);
}

#[test]
#[ignore = "needs namespaces"]
fn a_disk_that_fills_up_quickly_keeps_room_for_all_else() {
    fills_up_with(DISK_MIB, 20_000, 200);
}

#[test]
#[ignore = "needs namespaces"]
fn a_disk_that_fills_up_with_large_values_keeps_room_for_all_else() {
    fills_up_with(DISK_MIB, 3_000_000, 1);
}

#[test]
#[ignore = "needs namespaces and strace"]
fn a_quota_stops_writes_and_ends_no_server() {
    let Some(mut server) = OnSmallDisk::mount_or_skip(DISK_MIB, &[], true) else { return };
    let mut client = server.client();
    // Once the journal keeps large entries itself, sled claims no space for them.
    wait_for("a third segment", || {
        assert_eq!(client.call(&[b"SET", b"filler", &[1; 2000]]), Value::ok());
        server.disk.join("journal/2").exists().then_some(())
    });
    server.fill(1 << 20);
    // The entry is longer than a segment.
    client.send(&encode(&[b"SET", b"long", &vec![b'v'; 20_000_000]])).expect("it is connected");
    wait_for("a full disk", || {
        server.assert_runs();
        server.process.output().contains("all writes wait for free space").then_some(())
    });
    server.empty();
    assert_eq!(client.reply().expect("a reply"), Value::ok());

    let set = set_until_refused(&mut client, &vec![b'v'; 100_000], 1);
    server.process.signal(Signal::STOP);
    server.fill(0);
    server.process.signal(Signal::KILL);
    server.process.end();
    let call = server.namespace.call(&with_plenty_of_space(&command(CAIRN, server.port, &server.directory, &[])));
    server.process = Process::start(call, &server.directory.join("second-log"));
    // Whether the log still has room for an election depends on where the quota has stopped it.
    wait_for("a start", || {
        server.assert_runs();
        let log = server.process.output();
        (log.contains("Ready to accept") || log.contains("all writes wait for free space")).then_some(())
    });
    let mut raise = outside_program("mount");
    raise.args(["-o", "remount,size=400m"]).arg(server.directory.join("data"));
    assert!(server.namespace.call(&raise).status().expect("it starts").success());
    wait_for("a write", || (server.client().run("SET filler 1") == Value::ok()).then_some(()));
    assert_matches!(server.client().run("DBSIZE"), Value::Integer(count) if count as usize >= set.len() + 2);
}

#[test]
#[ignore = "needs namespaces"]
fn many_clients_at_once_are_not_promised_the_same_room() {
    let Some(mut server) = OnSmallDisk::start_or_skip() else { return };
    let value = vec![b'v'; 3_000_000];
    let mut clients: Vec<Client> = (0..40).map(|_| server.client()).collect();
    let commands: Vec<_> = (0..clients.len()).map(|number| encode(&[b"SET", key(number).as_bytes(), &value])).collect();
    // All commands become complete at the same moment.
    for last in [false, true] {
        for (client, command) in clients.iter_mut().zip(&commands) {
            let (most, end) = command.split_at(command.len() - 1);
            client.send(if last { end } else { most }).expect("it is connected");
        }
    }
    let replies: Vec<Value> = clients.iter_mut().map(|client| client.reply().expect("a reply")).collect();
    assert!(replies.iter().all(|reply| *reply == Value::ok() || reply.is_error("MISCONF ")), "{replies:?}");
    let set = replies.iter().filter(|reply| **reply == Value::ok()).count();
    assert!(set > 1, "{replies:?}");
    assert_snapshot_fits(&mut clients[0]);
    server.restart();
    assert_eq!(server.client().run("DBSIZE"), Value::Integer(i64::try_from(set).expect("few")));
}

#[test]
#[ignore = "needs namespaces"]
fn a_command_that_the_log_has_no_room_for_is_refused_and_stops_no_other() {
    let Some(server) = OnSmallDisk::start_or_skip() else { return };
    let mut client = server.client();
    let long = vec![b'v'; 25_000_000];
    assert!(client.call(&[b"SET", b"key", &long]).is_error("MISCONF "));
    assert!(client.call(&[b"DEL", &long]).is_error("MISCONF "), "it adds no data, but the log would keep it");
    assert_eq!(client.run("MULTI"), Value::ok());
    for part in long.chunks(1_000_000) {
        assert_eq!(client.call(&[b"APPEND", b"key", part]), Value::Simple("QUEUED".into()));
    }
    assert!(client.run("EXEC").is_error("MISCONF "));
    assert_eq!(client.run("APPEND key short"), Value::Integer(5));
}

#[test]
#[ignore = "needs namespaces"]
fn a_start_has_room_for_a_large_value_that_only_the_journal_has() {
    let Some(mut server) = OnSmallDisk::start_or_skip() else { return };
    assert_eq!(server.client().call(&[b"SET", b"key", &vec![b'v'; 14_000_000]]), Value::ok());
    server.process.signal(Signal::STOP);
    server.fill(0);
    server.restart();
    assert_eq!(server.client().run("STRLEN key"), Value::Integer(14_000_000));
}

#[test]
#[ignore = "needs namespaces"]
fn a_small_disk_takes_any_number_of_writes_that_add_nothing() {
    let Some(mut server) = OnSmallDisk::start_or_skip() else { return };
    let mut client = server.client();
    let value = vec![b'v'; 100_000];
    let mut refused = 0;
    // Twice as much as the disk holds.
    for number in 0..2 * DISK_MIB * 10 {
        let set = || {
            (client.call(&[b"SET", key(usize::try_from(number % 20).expect("small")).as_bytes(), &value])
                == Value::ok())
            .then_some(())
        };
        let mut set = set;
        if set().is_none() {
            refused += 1;
            wait_for("room for what takes the place of something", set);
        }
    }
    assert!(refused < 20, "{refused} writes had to wait");
    server.assert_runs();
}

#[test]
#[ignore = "needs namespaces"]
fn a_snapshot_that_does_not_fit_is_given_up_and_told_of() {
    let Some(mut server) = OnSmallDisk::start_or_skip() else { return };
    let mut client = server.client();
    // Adds data that the log does not contain, until the next snapshot would not fit.
    assert_eq!(client.call(&[b"SET", b"original", &vec![b'v'; 4 << 20]]), Value::ok());
    let mut copies = 0;
    while client.run(&format!("COPY original copy-{copies}")) == Value::Integer(1) {
        copies += 1;
        assert!(copies < 100, "more than the disk holds");
    }
    assert!(copies > 5, "{copies}");
    server.assert_runs();
    // The snapshot fits, but the additional RDB file does not always.
    let is_given_up = |client: &mut Client| {
        let saved = client.run("SAVE");
        let is_given_up = saved.is_error("ERR ") && saved.text().contains("a snapshot does not fit");
        assert!(is_given_up || saved == Value::ok() || saved.text().contains("dump.rdb was not written"), "{saved:?}");
        is_given_up
    };
    assert!(!is_given_up(&mut client));

    // The space of a replaced snapshot is freed a little later.
    wait_for("a snapshot that does not fit", || {
        server.fill(16 << 20);
        assert_eq!(client.run("EXPIRE original 5000"), Value::Integer(1));
        is_given_up(&mut client).then_some(())
    });
    assert_eq!(client.run("BGSAVE"), Value::Simple("Background saving started".into()));
    assert_eq!(info(&mut client, "rdb_last_bgsave_status"), "err");
    assert!(server.process.output().contains("a snapshot was given up"), "{}", server.process.output());
    server.restart();
    let mut client = server.client();
    assert_eq!(client.run("DBSIZE"), Value::Integer(copies + 1));

    // With free space again, and less data, the snapshot succeeds.
    server.empty();
    for number in 0..copies / 2 {
        assert_eq!(client.run(&format!("DEL copy-{number}")), Value::Integer(1));
    }
    wait_for("a snapshot that fits", || (client.run("SAVE") == Value::ok()).then_some(()));
    assert_eq!(info(&mut client, "rdb_last_bgsave_status"), "ok");
}

#[test]
#[ignore = "needs namespaces"]
fn a_full_disk_stops_writes_and_neither_reads_nor_starts() {
    const KEYS: usize = 500;
    let Some(mut server) = OnSmallDisk::start_or_skip() else { return };
    let mut client = server.client();
    for number in 0..KEYS {
        assert_eq!(client.call(&[b"SET", key(number).as_bytes(), &[b'v'; 1000]]), Value::ok());
    }
    // On a nearly full disk, commands that add data are refused before they are proposed.
    server.fill(6 << 20);
    wait_for("a refusal", || client.run("SET early 1").is_error("MISCONF ").then_some(()));
    for refused in ["INCR refused", "LPUSH refused a", "APPEND key-1 more", "HSET refused f v"] {
        assert!(client.run(refused).is_error("MISCONF "), "{refused}");
    }
    assert_eq!(client.run("MULTI"), Value::ok());
    assert!(client.run("SET refused 1").is_error("MISCONF "));
    assert!(client.run("EXEC").is_error("EXECABORT "));
    assert_eq!(client.run("DEL key-0"), Value::Integer(1));
    assert_eq!(client.run("EXPIRE key-1 5000"), Value::Integer(1));
    assert_eq!(client.run("EXISTS refused key-0"), Value::Integer(0));
    client.run("DEL early");

    // Nothing is free any more. Deletions still succeed for a while, because the log has a reserve of its own.
    server.fill(0);
    for number in 2..KEYS / 2 {
        assert_eq!(client.run(&format!("DEL {}", key(number))), Value::Integer(1));
    }
    // sled's summary grows with each start, and at some point needs another block.
    for _ in 0..12 {
        // Another program takes whatever a start has freed.
        server.fill(0);
        server.restart();
        let mut client = server.client();
        assert_eq!(client.run("DBSIZE"), Value::Integer(i64::try_from(KEYS / 2 + 1).expect("few")));
        assert_eq!(client.run(&format!("STRLEN {}", key(KEYS - 1))), Value::Integer(1000));
        assert!(client.run("SET refused 1").is_error("MISCONF "));
    }
    server.empty();
    let mut client = server.client();
    wait_for("room again", || (client.run("SET again 1") == Value::ok()).then_some(()));
    server.restart();
    assert_eq!(server.client().run("GET again").text(), "1");
}

#[test]
#[ignore = "needs namespaces"]
fn a_node_with_a_full_disk_can_change_its_list_of_replicas() {
    let Some(mut server) = OnSmallDisk::start_as_or_skip(DISK_MIB, &["--cluster-enabled", "yes"]) else { return };
    let mut client = server.client();
    for _ in 0..2 {
        let before = client.run("CLUSTER MYID");
        server.fill(0);
        assert_eq!(client.run("CLUSTER RESET HARD"), Value::ok());
        wait_for("a new id", || Some(client.run("CLUSTER MYID")).filter(|id| !id.is_error("") && *id != before));
    }
    server.assert_runs();
}

#[test]
#[ignore = "needs namespaces"]
fn a_master_that_restarts_on_a_full_disk_does_not_take_its_shard_back() {
    let Some(mut server) = OnSmallDisk::start_as_or_skip(DISK_MIB, &["--cluster-enabled", "yes"]) else { return };
    let (others, mut client) = (Nodes::launch(2), server.client());
    assert_eq!(client.run("CLUSTER ADDSLOTSRANGE 0 16383"), Value::ok());
    for other in &others.list {
        assert_eq!(client.run(&format!("CLUSTER MEET 127.0.0.1 {}", other.port)), Value::ok());
    }
    wait_for("three voters", || (info(&mut client, "raft_voters") == "3").then_some(()));
    server.fill(0);
    let takes_writes = |at: &usize| others.ask(*at, "SET key value") == Some(Value::ok());
    let mut successor = others.client(wait_for("another master", || (0..2).find(takes_writes)));
    server.restart();
    // A hidden leader offers the shard to its home every two seconds.
    for _ in 0..50 {
        assert_eq!(successor.run("SET key value"), Value::ok());
        std::thread::sleep(Duration::from_millis(100));
    }
    server.empty();
    wait_for("its shard", || (server.client().run("SET key value") == Value::ok()).then_some(()));
}

#[test]
#[ignore = "needs namespaces"]
fn the_room_of_the_log_is_reserved_again_when_sled_has_shortened_its_file() {
    let Some(server) = OnSmallDisk::start_or_skip() else { return };
    let file = fs::OpenOptions::new().write(true).open(server.disk.join("raft/db")).expect("sled's file");
    let reserved_bytes =
        || file.metadata().map(|file| (file.blocks() * 512).saturating_sub(file.len())).expect("a file");
    server.fill(0);
    server.process.stop();
    // Like every truncation, this frees the space reserved after the end of the file.
    file.set_len(file.metadata().expect("a file").len()).expect("it is writable");
    assert!(reserved_bytes() < 1 << 20);
    server.process.signal(Signal::CONT);
    wait_for("the reserve", || (reserved_bytes() > 16 << 20).then_some(()));
}

#[test]
#[ignore = "needs namespaces"]
fn a_sign_of_damage_is_a_problem_while_the_disk_has_no_space_to_verify_it() {
    let admin_port = free_port();
    let Some(server) = OnSmallDisk::start_as_or_skip(DISK_MIB, &["--admin-port", &admin_port.to_string()]) else {
        return;
    };
    let admin = Admin::at(admin_port);
    admin.says("check", 0, "equal and readable");
    let mut file = fs::OpenOptions::new().write(true).open(server.disk.join("raft/db")).expect("sled's file");
    // The sparse file takes no space, but the node wants its whole length free for a copy.
    file.set_len(DISK_MIB << 20).and_then(|()| file.write_all(&[0xa5; 100])).expect("it is writable");
    admin.await_status(5, "may not start again: another program may have changed raft/db");
    assert_eq!(server.client().run("SET key value"), Value::ok());
}

#[test]
#[ignore = "needs namespaces"]
fn a_disk_without_inodes_is_a_problem() {
    if !Namespace::may_mount_or_skip() {
        return;
    }
    let (directory, admin_port) = (Directory::new(), free_port());
    let data = directory.join("data");
    fs::create_dir(&data).expect("a directory");
    let namespace = Namespace::with_mounts(&format!("mount -t tmpfs -o nr_inodes=100 tmpfs '{}'", data.display()));
    let flags = ["--admin-port".to_owned(), admin_port.to_string()];
    let _process = OnSmallDisk::launch(&namespace, &directory, free_port(), &flags, false);
    let (admin, others) = (Admin::at(admin_port), namespace.path(&data).join("others"));
    admin.await_well();
    fs::create_dir(&others).expect("a directory");
    assert!((0..100).any(|number| fs::write(others.join(number.to_string()), "").is_err()));
    admin.await_status(5, "no free inodes");
    fs::remove_dir_all(others).expect("they are ours");
    admin.await_well();
}

#[test]
#[ignore = "needs namespaces"]
fn a_start_with_cold_values_needs_no_further_space() {
    const COUNT: usize = 300;
    let Some(mut server) = OnSmallDisk::start_as_or_skip(2 * DISK_MIB, &["--maxmemory-resident", "2mb"]) else {
        return;
    };
    let (mut client, value) = (server.client(), vec![b'x'; 100_000]);
    (0..COUNT).for_each(|number| assert_eq!(client.call(&[b"SET", key(number).as_bytes(), &value]), Value::ok()));
    let spill_file = server.disk.join("cairn-spill");
    let length = || fs::metadata(&spill_file).expect("it exists").len();
    wait_for("cold values", || (length() > 27_000_000).then_some(()));
    let before = fs::File::open(&spill_file).expect("it exists");
    server.process.signal(Signal::KILL);
    server.process.end();
    // While this test has the file open, deleting it frees nothing. That stands for a program that takes all free space.
    server.fill(8 << 20);
    server.process = OnSmallDisk::launch(&server.namespace, &server.directory, server.port, &server.flags, false);
    let mut client = server.client();
    for number in 0..COUNT {
        let reply = wait_for("the data", || {
            Some(client.run(&format!("GET {}", key(number)))).filter(|reply| !reply.is_error("LOADING"))
        });
        assert!(reply.text().as_bytes() == value, "{number}");
    }
    assert_eq!(before.metadata().expect("it is open").nlink(), 1);
}
