use std::cell::Cell;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Write};
use std::rc::Rc;

use super::*;

/// A node of a cluster whose only shard fails over from `old:1` to `new:1`. The old master then has stale data.
struct Node {
    is_new: bool,
    /// What the old master replies to a command without a key.
    old_reply: &'static str,
    has_failed_over: Rc<Cell<bool>>,
    replies: VecDeque<u8>,
}

impl Write for Node {
    fn write(&mut self, command: &[u8]) -> io::Result<usize> {
        let master = if self.has_failed_over.get() { "new" } else { "old" };
        let slots = format!("*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n+{master}\r\n:1\r\n");
        let reply = match String::from_utf8_lossy(command) {
            command if command.contains("SLOTS") => &slots,
            command if command.contains("CONFIG") => "*0\r\n",
            _ if self.is_new => ":3\r\n",
            _ => self.old_reply,
        };
        self.replies.extend(reply.bytes());
        Ok(command.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for Node {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.replies.read(bytes)
    }
}

struct NoWaiting;

impl Environment for NoWaiting {
    fn now_ms(&self) -> u64 {
        0
    }
    fn pause(&self, _: Duration) {}
    fn progress(&self, _: &str, _: u64, _: u64) {}
    fn print_status(&self, _: &str) {}
    fn is_interrupted(&self) -> bool {
        false
    }
    fn temporary_file(&self) -> io::Result<File> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

fn after_a_failover<T>(old_reply: &'static str, work: impl FnOnce(&mut Target<'_>) -> T) -> T {
    let has_failed_over = Rc::new(Cell::new(false));
    let shared = Rc::clone(&has_failed_over);
    let endpoint = Endpoint {
        address: "old:1".to_owned(),
        user: String::new(),
        password: Vec::new(),
        connect: Box::new(move |address| {
            let has_failed_over = Rc::clone(&shared);
            Ok(Box::new(Node { is_new: address == "new:1", old_reply, has_failed_over, replies: VecDeque::new() }))
        }),
    };
    let mut target = Target::open(&endpoint, false, &NoWaiting).unwrap();
    has_failed_over.set(true);
    work(&mut target)
}

#[test]
fn keys_are_counted_on_the_new_master() {
    for old_reply in ["-READONLY You can't write against a read only replica.\r\n", ":2\r\n"] {
        assert_eq!(after_a_failover(old_reply, |target| target.key_count(0)), Ok(3), "{old_reply}");
    }
}

#[test]
fn functions_are_loaded_on_the_new_master() {
    let load = |target: &mut Target<'_>| target.run_everywhere(&[b"FUNCTION", b"LOAD", b"code"]);
    assert_eq!(after_a_failover("-READONLY You can't write against a read only replica.\r\n", load), Ok(()));
    assert_eq!(after_a_failover("-ERR no\r\n", load), Err(Failure::Refused("ERR no".to_owned())));
}
