//! Copies of the data directory of a running server: each is complete, or is refused with a message that says what to
//! do.

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;

use crate::harness::server::{CAIRN, Process, answers, command, free_port};
use crate::harness::{Client, Directory, Server, Value, wait_for};

/// The number of copies of each kind in the long test. `CAIRN_TEST_COPIES` overrides it.
const COPIES: usize = 3;

/// The lengths of the values; each has its own writer.
const LENGTHS: [usize; 4] = [10, 1000, 6000, 50_000];

/// The name of a key.
fn key(length: usize, number: usize) -> String {
    format!("{length}-{number}")
}

/// Writers that set one key after another and remember how many sets were acknowledged.
struct Writers {
    stop: Arc<AtomicBool>,
    counts: [Arc<AtomicUsize>; LENGTHS.len()],
    threads: Vec<JoinHandle<()>>,
}

impl Writers {
    fn start(port: u16) -> Self {
        let (stop, counts) = (Arc::<AtomicBool>::default(), <[Arc<AtomicUsize>; LENGTHS.len()]>::default());
        let threads = LENGTHS.iter().zip(&counts).map(|(&length, count)| {
            let (stop, count) = (Arc::clone(&stop), Arc::clone(count));
            std::thread::spawn(move || {
                let (mut client, value) = (Client::connect(port), vec![b'v'; length]);
                while !stop.load(Ordering::Relaxed) {
                    let number = count.load(Ordering::Relaxed);
                    assert_eq!(client.call(&[b"SET", key(length, number).as_bytes(), &value]), Value::ok());
                    count.store(number + 1, Ordering::Release);
                }
            })
        });
        let threads = threads.collect();
        Self { stop, counts, threads }
    }

    fn acknowledged(&self) -> [usize; LENGTHS.len()] {
        std::array::from_fn(|writer| self.counts[writer].load(Ordering::Acquire))
    }

    /// Stops the writers. Returns the number of acknowledged writes of each.
    fn stop(self) -> [usize; LENGTHS.len()] {
        self.stop.store(true, Ordering::Relaxed);
        let acknowledged = self.counts;
        self.threads.into_iter().for_each(|thread| thread.join().expect("every write is taken"));
        acknowledged.map(|count| count.load(Ordering::Acquire))
    }
}

/// Copies a directory with a shell command. Files that vanish meanwhile do not matter.
fn copy(how: &str, from: &Path, to: &Path) {
    let mut shell = Command::new("sh");
    shell.args(["-c", how, "sh"]).args([from, to]).stdout(Stdio::null()).stderr(Stdio::null());
    shell.status().expect("a shell");
    assert!(to.join("node").exists(), "{how} copied nothing");
}

/// Starts a server on a copy. `None`: the server refused it, with a message that says what to do.
fn start(directory: &Directory, port: u16) -> Option<Process> {
    let mut process = Process::start(command(CAIRN, port, directory, &[]), &directory.join("log"));
    wait_for("a server on a copy, or its refusal", || {
        if process.ended().is_none() {
            return answers(port).then_some(true);
        }
        let said = process.output();
        assert!(said.contains("copy it again") && !said.contains("panicked"), "{said}");
        Some(false)
    })
    .then_some(process)
}

/// Copies the data of a server and starts another server on the copy. Returns whether the copy was complete: then it
/// has every write that was acknowledged before, and is usable.
fn is_whole(server: &Server, how: &str, acknowledged: [usize; LENGTHS.len()]) -> bool {
    let directory = Directory::new();
    copy(how, &server.directory().join("data"), &directory.join("data"));
    let port = free_port();
    let Some(mut process) = start(&directory, port) else { return false };
    let mut client = Client::connect(port);
    for (length, count) in LENGTHS.into_iter().zip(acknowledged) {
        for first in (0..count).step_by(500) {
            let keys: Vec<String> = (first..count.min(first + 500)).map(|number| key(length, number)).collect();
            let words: Vec<&[u8]> = [&b"EXISTS"[..]].into_iter().chain(keys.iter().map(String::as_bytes)).collect();
            let expected = i64::try_from(keys.len()).expect("few");
            assert_eq!(client.call(&words), Value::Integer(expected), "{how}: {length}, {first}..{count}");
        }
    }
    // Further writes make the storage layer read the rest of the copy.
    for number in 0..300 {
        assert_eq!(client.call(&[b"SET", key(0, number).as_bytes(), &[b'v'; 20_000]]), Value::ok());
    }
    assert_eq!(client.run("SAVE"), Value::ok());
    assert!(process.ended().is_none(), "{}", process.output());
    true
}

#[test]
#[ignore = "slow"]
fn a_copy_of_a_server_at_work_has_what_was_acknowledged_or_is_refused() {
    copy_under_load(1);
}

#[test]
#[ignore = "long"]
fn long_a_copy_of_a_server_at_work_has_what_was_acknowledged_or_is_refused() {
    copy_under_load(
        std::env::var("CAIRN_TEST_COPIES").map_or(COPIES, |count| count.parse().expect("a number of copies")),
    );
}

fn copy_under_load(copies: usize) {
    let server = Server::start(&[]);
    let writers = Writers::start(server.port);
    wait_for("some data", || writers.acknowledged().iter().all(|count| *count > 200).then_some(()));
    let mut whole = 0;
    for number in 0..copies {
        for how in ["cp -r \"$1\" \"$2\"", "mkdir \"$2\" && tar -C \"$1\" -c . | tar -C \"$2\" -x"] {
            if number % 2 == 0 {
                server.client().run("BGSAVE");
            }
            whole += usize::from(is_whole(&server, how, writers.acknowledged()));
        }
    }
    eprintln!("{whole} of {} copies were whole", 2 * copies);
    let acknowledged = writers.stop();
    wait_for("a copy of a server that rests", || is_whole(&server, "cp -r \"$1\" \"$2\"", acknowledged).then_some(()));
}
