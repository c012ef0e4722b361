//! Runs the `sh` blocks of the pages in `docs/` as they are written.
//!
//! Only values specific to the reader's machine are replaced: ports, paths and timestamps. A block is identified by its
//! heading and its index below that heading.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::process::CommandExt as _;
use std::path::Path;

use rustix::process::{Pid, Signal, kill_process_group};

use super::s3::{S3, point_at};
use super::server::{CAIRN, Process};
use super::{Directory, outside_program, wait_for};

/// A block: its heading, and its index below that heading, from 0.
pub(crate) type Place = (&'static str, usize);

/// The blocks of some pages, and the environment in which they run.
pub(crate) struct Manual {
    blocks: BTreeMap<(String, usize), String>,
    not_run: BTreeSet<(String, usize)>,
    /// The replacement for each text of the pages.
    names: BTreeMap<&'static str, String>,
    /// The working directory of all blocks.
    pub(crate) directory: Directory,
    /// The mock store behind `s3://` URLs.
    s3: S3,
    started: usize,
}

/// A block that runs. Dropping it kills all that it has started.
pub(crate) struct Recipe {
    text: String,
    process: Process,
}

impl Manual {
    /// Reads these pages.
    pub(crate) fn open(pages: &[&str]) -> Self {
        let mut blocks = BTreeMap::new();
        for page in pages {
            let text =
                std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs").join(page)).expect("a page");
            let (mut heading, mut count, mut lines) = ("", 0, text.lines());
            while let Some(line) = lines.next() {
                if line.starts_with('#') {
                    (heading, count) = (line.trim_start_matches('#').trim(), 0);
                } else if let Some(language) = line.trim().strip_prefix("```") {
                    let block: Vec<&str> = lines.by_ref().take_while(|line| line.trim() != "```").collect();
                    if language == "sh" {
                        assert!(
                            blocks.insert((heading.to_owned(), count), block.join("\n")).is_none(),
                            "two headings {heading}"
                        );
                        count += 1;
                    }
                }
            }
        }
        let not_run = blocks.keys().cloned().collect();
        Self { blocks, not_run, names: BTreeMap::new(), directory: Directory::new(), s3: S3::start(), started: 0 }
    }

    /// Replaces `written` with `own` in all later blocks.
    pub(crate) fn name(&mut self, written: &'static str, own: &dyn ToString) {
        self.names.insert(written, own.to_string());
    }

    /// Starts a block, which ends at its first command that fails.
    pub(crate) fn start(&mut self, (heading, number): Place) -> Recipe {
        let place = (heading.to_owned(), number);
        let mut rest = self.blocks.get(&place).unwrap_or_else(|| panic!("no block {place:?}")).as_str();
        self.not_run.remove(&place);
        let mut text = String::new();
        while let Some(next) = rest.chars().next() {
            let found = self.names.iter().find(|(written, _)| rest.starts_with(*written));
            let (length, own) = found
                .map_or_else(|| (next.len_utf8(), next.to_string()), |(written, own)| (written.len(), own.clone()));
            text.push_str(&own);
            rest = &rest[length..];
        }
        let (mut command, programs) =
            (outside_program("bash"), Path::new(CAIRN).parent().expect("it lies in a folder"));
        point_at(&mut command, "http", self.s3.port);
        command.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH").expect("there is a PATH")));
        // The tests compare digests.
        command.env("CAIRN_ENABLE_DEBUG_COMMAND", "yes");
        command.args(["-e", "-c", &text]).current_dir(self.directory.path()).process_group(0);
        self.started += 1;
        Recipe { process: Process::start(command, &self.directory.join(&format!("block-{}.log", self.started))), text }
    }

    /// Runs a block, which must succeed. Returns what it has printed.
    #[track_caller]
    pub(crate) fn run(&mut self, place: Place) -> String {
        self.start(place).finish()
    }

    /// Fails unless all blocks but these have run.
    #[track_caller]
    pub(crate) fn assert_all_ran_but(&self, others: &[Place]) {
        assert_eq!(self.not_run, others.iter().map(|(heading, number)| ((*heading).to_owned(), *number)).collect());
    }
}

impl Recipe {
    /// Waits until it prints this.
    pub(crate) fn await_line(&mut self, line: &str) {
        wait_for(line, || {
            let has_ended = self.process.ended().is_some();
            let has_said = self.process.output().contains(line);
            assert!(has_said || !has_ended, "{}", self.text);
            has_said.then_some(())
        });
    }

    /// Presses Ctrl-C.
    pub(crate) fn interrupt(self) -> Self {
        kill_process_group(self.group(), Signal::INT).expect("it still runs");
        self
    }

    /// Waits for its last command, which must succeed. Returns what it has printed.
    #[track_caller]
    pub(crate) fn finish(&mut self) -> String {
        assert!(self.process.end().success(), "{}\n{}", self.text, self.process.output());
        self.process.output()
    }

    /// Waits for its last command, which must fail. Returns what it has printed.
    #[track_caller]
    pub(crate) fn fail(&mut self) -> String {
        assert!(!self.process.end().success(), "{}\n{}", self.text, self.process.output());
        self.process.output()
    }

    fn group(&self) -> Pid {
        i32::try_from(self.process.id()).ok().and_then(Pid::from_raw).expect("ids are positive")
    }
}

impl Drop for Recipe {
    fn drop(&mut self) {
        // A block that has ended may have left servers in the background, which keep the group's id from being reused.
        if self.process.ended().is_none() || self.text.contains(" &\n") {
            let _ = kill_process_group(self.group(), Signal::KILL);
        }
    }
}
