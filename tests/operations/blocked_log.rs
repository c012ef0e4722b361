//! Servers whose log blocks.

use std::fs::File;
use std::io::Write as _;

use rustix::fs::{CWD, Mode, OFlags, mkfifoat, open};

use crate::harness::trio::Trio;
use crate::harness::{Directory, wait_for};

#[test]
fn a_shard_fails_over_while_nobody_reads_the_logs() {
    let directory = Directory::new();
    let path = directory.join("pipe");
    mkfifoat(CWD, &path, Mode::RUSR | Mode::WUSR).expect("the test's directory is writable");
    let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let mut pipe = File::from(open(&path, flags, Mode::empty()).expect("it is the test's"));
    let mut trio = Trio::start(&["--logfile", &path.display().to_string()]);
    let mut log = Vec::new();
    wait_for("three ready voters", || {
        // The read ends with an error when the pipe is empty.
        drop(std::io::copy(&mut pipe, &mut log));
        (String::from_utf8_lossy(&log).matches("Ready to accept").count() == 3 && trio.all_vote()).then_some(())
    });
    while pipe.write(b"x").is_ok() {}
    let leader = trio.leader();
    trio.nodes[leader].kill();
    trio.write_somewhere(&trio.others(leader), &[b"SET", b"a", b"1"]);
}
