//! Follows the README and the tutorials as a reader does: in one shell, from the top of the page to its end.
//!
//! An `sh` block runs as a whole and must succeed. In a `console` block, a line that begins with `$ ` is a command, and
//! the lines below it must appear in its output, in that order. Ids and timestamps may differ, and `...` stands for
//! omitted lines.
//!
//! The shell has its own network namespace, so the ports are those of the page. Only Cargo is replaced.

use std::fs;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};

use crate::harness::namespace::Namespace;
use crate::harness::room::Room;
use crate::harness::server::CAIRN;
use crate::harness::{Directory, TIMEOUT, wait_for, wait_within};

/// Stands in for Cargo: the binaries are built already, and the tests are running.
const CARGO: &str = r#"cargo() {
    case "$*" in
        "run --release") target/release/cairn-server > server.log 2>&1 & ;;
        "build --release" | "test") ;;
        *) return 1 ;;
    esac
}"#;

/// What redis-cli prints for a command that has not run, because a node is starting or a failover is in progress.
const REFUSALS: [&str; 3] = ["Could not connect", "(error) LOADING", "(error) CLUSTERDOWN"];

#[test]
#[ignore = "needs namespaces and redis-cli"]
fn the_commands_of_the_readme_print_what_it_shows() {
    follow("README.md");
}

#[test]
#[ignore = "needs namespaces and redis-cli"]
fn the_commands_of_the_tutorial_print_what_it_shows() {
    follow("docs/tutorial.md");
}

#[test]
#[ignore = "needs clang, namespaces and redis-cli"]
fn the_commands_of_the_page_on_modules_print_what_it_shows() {
    follow("docs/modules.md");
}

fn follow(page: &str) {
    let steps = steps(&fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(page)).expect("a page"));
    assert!(steps.iter().any(|step| step.command.starts_with("kill -9")), "{page} has no transcript with a kill");
    let (_room, mut shell) = (Room::take(4), Shell::start());
    for step in steps {
        let mut output = String::new();
        let is_as_shown = wait_within(TIMEOUT, || {
            let has_succeeded;
            (has_succeeded, output) = shell.run(&step.command);
            let is_as_shown = if step.shown.is_empty() { has_succeeded } else { step.is_shown_in(&output) };
            (is_as_shown || !step.may_repeat_after(&output)).then_some(is_as_shown)
        });
        assert!(
            is_as_shown == Some(true),
            "{page}: $ {}\n--- the page shows\n{}\n--- the command printed\n{output}\n--- the logs are in {}",
            step.command,
            step.shown.join("\n"),
            shell.directory.path().display()
        );
    }
}

/// A command of a page, with the output that the page shows for it.
struct Step {
    command: String,
    shown: Vec<String>,
}

impl Step {
    fn is_shown_in(&self, output: &str) -> bool {
        let mut printed = output.lines().map(stable_words);
        let mut shown = self.shown.iter().filter(|line| *line != "...").map(|line| stable_words(line));
        shown.all(|line| printed.any(|other| other == line))
    }

    /// Whether the cluster may just need more time. A wrong value is never read again: that could hide a lost write.
    fn may_repeat_after(&self, output: &str) -> bool {
        let is_report = self.command.starts_with("cairn-admin")
            && [" status", " shards"].iter().any(|report| self.command.ends_with(report));
        let is_refusal = |text: &str| REFUSALS.iter().any(|refusal| text.contains(refusal));
        let awaits_refusal = self.command.contains(" get ") && self.shown.iter().any(|line| is_refusal(line));
        is_report || self.command.starts_with("redis-cli") && (is_refusal(output) || awaits_refusal)
    }
}

fn steps(page: &str) -> Vec<Step> {
    let (mut steps, mut lines) = (Vec::new(), page.lines());
    while let Some(line) = lines.next() {
        let Some(language) = line.strip_prefix("```") else { continue };
        let block: Vec<&str> = lines.by_ref().take_while(|line| *line != "```").collect();
        if language == "sh" {
            steps.push(Step { command: block.join("\n"), shown: Vec::new() });
        } else if language == "console" {
            for line in block {
                match line.strip_prefix("$ ") {
                    Some(command) => steps.push(Step { command: command.to_owned(), shown: Vec::new() }),
                    None => steps.last_mut().expect("a command comes first").shown.push(line.to_owned()),
                }
            }
        }
    }
    steps
}

/// The words of a line, with a placeholder for each id and timestamp.
fn stable_words(line: &str) -> Vec<&str> {
    let is_id = |word: &str| word.len() == 8 && word.chars().all(|c| c.is_ascii_hexdigit());
    let is_timestamp = |word: &str| word.contains('T') && word.trim_end_matches([':', ';', ',']).ends_with('Z');
    line.split_whitespace().map(|word| if is_id(word) || is_timestamp(word) { "*" } else { word }).collect()
}

/// A bash in a directory that looks like a checkout after a build. Dropping it kills all that it has started.
struct Shell {
    bash: Child,
    directory: Directory,
    _network: Namespace,
}

impl Shell {
    fn start() -> Self {
        let (directory, network) = (Directory::new(), Namespace::with_network("ip link set lo up"));
        let binaries = Path::new(CAIRN).parent().expect("it lies in a folder");
        fs::create_dir(directory.join("target")).expect("it is writable");
        std::os::unix::fs::symlink(binaries, directory.join("target/release")).expect("it is writable");
        std::os::unix::fs::symlink(concat!(env!("CARGO_MANIFEST_DIR"), "/docs"), directory.join("docs"))
            .expect("it is writable");
        let mut command = network.command("bash");
        // With FAKETTY, redis-cli formats replies as it does in a terminal.
        command.env("FAKETTY", "1").env("TMPDIR", directory.path()).env("RESULTS", directory.path());
        command.current_dir(directory.path()).process_group(0).stdin(Stdio::piped());
        let mut shell = Self { bash: command.spawn().expect("bash runs"), directory, _network: network };
        assert!(shell.run(CARGO).0);
        shell
    }

    /// Returns whether the commands have all succeeded, and what they have printed.
    fn run(&mut self, commands: &str) -> (bool, String) {
        let input = self.bash.stdin.as_mut().expect("it is piped");
        writeln!(
            input,
            "failed=0; trap failed=1 ERR\n{{\n{commands}\n}} < /dev/null > \"$RESULTS/output\" 2>&1\necho $failed > \"$RESULTS/failed\""
        )
        .expect("bash reads its input");
        let read = |name| fs::read_to_string(self.directory.join(name)).ok();
        let failed = wait_for(commands, || read("failed").filter(|text| text.ends_with('\n')));
        fs::remove_file(self.directory.join("failed")).expect("it was just read");
        (failed == "0\n", read("output").expect("bash has created it"))
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.bash), Signal::KILL);
        let _ = self.bash.wait();
    }
}
