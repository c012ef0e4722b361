//! Processes of servers: Cairn, or any other that speaks RESP.

use std::fs::{self, File};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, prlimit};

use super::lock::lock;
use super::{Client, Directory, outside_program, wait_for, wire};

/// Free ports are searched from here up to [`PORTS_END`]. Both these and the ports for peers, 10000 above, lie below
/// the range that the system uses for outgoing connections.
const PORTS_START: u16 = 12_000;
const PORTS_END: u16 = 22_000;

/// How often a server is started again because another process took its port in the meantime.
const STARTS_MAX: usize = 5;

/// The normal server.
pub(crate) const CAIRN: &str = env!("CARGO_BIN_EXE_cairn-server");

/// The same server with a log that loses everything unsynced when it is killed. Only builds with debug assertions have
/// this mode.
pub(crate) const POWER_CUT: &str = "cairn-server that loses its power";

/// The normal server, whose allocator takes a day to return freed pages by itself.
pub(crate) const KEEPING_PAGES: &str = "cairn-server that keeps freed pages";

/// The normal server under `ulimit -v` of 768 MiB.
pub(crate) const UNDER_ADDRESS_LIMIT: &str = "cairn-server under an address limit";
/// The normal server under `ulimit -f` of 64 MiB.
pub(crate) const UNDER_FILE_LIMIT: &str = "cairn-server under a limit on files";
/// The normal server under `ulimit -d` of 16 GiB. Its allocator then has one arena, so a later cap spares freed memory.
pub(crate) const UNDER_LARGE_RLIMIT: &str = "cairn-server under a large rlimit";
/// The normal server under `ulimit -d` of 1 GiB. Its allocator then unmaps what it frees, so a later cap is exact.
pub(crate) const UNDER_RLIMIT: &str = "cairn-server under an rlimit";
/// The normal server under `ulimit -d` of 512 MiB.
pub(crate) const UNDER_MEDIUM_RLIMIT: &str = "cairn-server under a medium rlimit";
/// The normal server under `ulimit -d` of 256 MiB.
pub(crate) const UNDER_SMALL_RLIMIT: &str = "cairn-server under a small rlimit";

/// A process whose output goes to a file that is shown when the test fails.
pub(crate) struct Process {
    child: Child,
    log: PathBuf,
    is_reaped: bool,
}

/// Whether a thread, given by its directory in `/proc`, is stopped or gone.
fn is_stopped(thread: &Path) -> bool {
    // The state follows the name, which is in parentheses and may itself contain some.
    fs::read_to_string(thread.join("stat"))
        .map_or(true, |stat| stat.rsplit(')').next().is_some_and(|rest| rest.starts_with(" T")))
}

impl Process {
    /// Starts it. The output is appended to `log`.
    pub(crate) fn start(mut command: Command, log: &Path) -> Self {
        let file = File::options().create(true).append(true).open(log).expect("the test's directory is writable");
        let errors = file.try_clone().expect("a file can be shared");
        command.stdin(Stdio::null()).stdout(file).stderr(errors);
        let child = command.spawn().unwrap_or_else(|error| panic!("starting {command:?}: {error}"));
        Self { child, log: log.to_path_buf(), is_reaped: false }
    }

    /// Its process id.
    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal.
    pub(crate) fn signal(&self, signal: Signal) {
        assert!(!self.is_reaped, "the process has ended: its id may be another's");
        let id = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw).expect("ids are positive");
        kill_process(id, signal).expect("it is our child");
    }

    /// Pauses it. When this returns, no thread runs any more.
    pub(crate) fn stop(&self) {
        self.signal(Signal::STOP);
        let threads = format!("/proc/{}/task", self.id());
        // A signal takes effect when one of the threads runs next. On a busy machine the others continue for
        // milliseconds until then.
        wait_for("a process that stands still", || {
            fs::read_dir(&threads)
                .ok()?
                .all(|thread| thread.is_ok_and(|thread| is_stopped(&thread.path())))
                .then_some(())
        });
    }

    /// The exit status; `None` if the process still runs.
    pub(crate) fn ended(&mut self) -> Option<ExitStatus> {
        let status = self.child.try_wait().expect("it is our child");
        self.is_reaped |= status.is_some();
        status
    }

    /// Waits until the process has exited.
    pub(crate) fn end(&mut self) -> ExitStatus {
        wait_for("the end of a process", || self.ended())
    }

    /// Everything that it has printed.
    pub(crate) fn output(&self) -> String {
        fs::read(&self.log).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.ended().is_none() {
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
        if std::thread::panicking() {
            eprintln!("--- {}\n{}", self.log.display(), self.output());
        } else {
            // A server survives the panic of a read, and the test may have taken its error for an expected one.
            let log = self.output();
            assert!(!log.contains("the node continues after a panic") || log.contains("DEBUG PANIC-IN-READ"), "{log}");
        }
    }
}

/// A running server.
pub(crate) struct Server {
    /// The client port.
    pub(crate) port: u16,
    process: Process,
    directory: Directory,
    program: &'static str,
    arguments: Vec<String>,
}

impl Server {
    /// Starts a standalone Cairn with these arguments and waits until it replies to PING.
    pub(crate) fn start(arguments: &[&str]) -> Self {
        Self::start_program(CAIRN, arguments)
    }

    /// As [`Self::start`], with another binary.
    pub(crate) fn start_program(program: &'static str, arguments: &[&str]) -> Self {
        // With `replicaof` it may close the connection, because it starts again at once.
        Self::start_where(program, arguments, answers)
    }

    /// Starts a Cairn with a password.
    pub(crate) fn start_with_password(password: &str, arguments: &[&str]) -> Self {
        let arguments: Vec<&str> = arguments.iter().copied().chain(["--requirepass", password]).collect();
        Self::start_where(CAIRN, &arguments, |port| {
            let mut client = Client::connect(port);
            client.run(&format!("AUTH {password}")) == wire::Value::ok() && client.run("PING").text() == "PONG"
        })
    }

    /// Starts this binary, without waiting until it serves.
    pub(crate) fn launch(program: &'static str, port: u16, directory: Directory, arguments: Vec<String>) -> Self {
        let process = Process::start(command(program, port, &directory, &arguments), &directory.join("log"));
        Self { port, process, directory, program, arguments }
    }

    fn start_where(program: &'static str, arguments: &[&str], is_ready: impl Fn(u16) -> bool) -> Self {
        let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        for _ in 0..STARTS_MAX {
            let mut server = Self::launch(program, free_port(), Directory::new(), arguments.clone());
            if server.serves(&is_ready) {
                return server;
            }
        }
        panic!("no port stayed free");
    }

    /// Waits until it is ready; `false` if its port was taken.
    fn serves(&mut self, is_ready: impl Fn(u16) -> bool) -> bool {
        wait_for("a server that serves", || {
            if let Some(status) = self.process.ended() {
                let said = self.process.output();
                assert!(said.contains("is taken"), "the server ended: {status}\n{said}");
                return Some(false);
            }
            let accepts = Client::try_connect(wire::local(self.port), Duration::from_secs(5)).is_ok();
            (accepts && is_ready(self.port)).then_some(true)
        })
    }

    /// A new connection.
    pub(crate) fn client(&self) -> Client {
        Client::to_server(self.port, &self.process.log)
    }

    /// Its `proxy-port`.
    pub(crate) fn proxy_port(&self) -> u16 {
        let pair = self.client().run("CONFIG GET proxy-port").elements();
        pair[1].text().parse().expect("a port")
    }

    /// Its arguments, without port and directory.
    pub(crate) fn arguments(&self) -> &[String] {
        &self.arguments
    }

    /// Its process.
    pub(crate) fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Makes the allocations of the running process fail beyond this size.
    pub(crate) fn cap_memory(&mut self, bytes: u64) {
        let id = i32::try_from(self.process().id()).ok().and_then(Pid::from_raw).expect("ids are positive");
        prlimit(Some(id), Resource::Data, Rlimit { current: Some(bytes), maximum: Some(bytes) })
            .expect("it is our child");
    }

    /// Its data and its log.
    pub(crate) fn directory(&self) -> &Directory {
        &self.directory
    }

    /// Kills it as `kill -9` does.
    pub(crate) fn kill(&mut self) {
        self.process.signal(Signal::KILL);
        self.process.end();
    }

    /// Starts it again on the same port and directory, without waiting until it serves.
    pub(crate) fn relaunch(&mut self) {
        assert!(self.process.ended().is_some(), "it still runs");
        let command = command(self.program, self.port, &self.directory, &self.arguments);
        self.process = Process::start(command, &self.directory.join("log"));
    }

    /// Starts another binary on the same port and directory, and waits until it serves.
    pub(crate) fn restart_as(&mut self, program: &'static str) {
        self.program = program;
        self.restart();
    }

    /// Replaces one of its arguments, from the next start on.
    pub(crate) fn replace_argument(&mut self, old: &str, new: &str) {
        let place = self.arguments.iter().position(|argument| argument == old).expect("one of its arguments");
        new.clone_into(&mut self.arguments[place]);
    }

    /// Starts it again on another port, with the same directory, and waits until it serves.
    pub(crate) fn move_away(&mut self) {
        for _ in 0..STARTS_MAX {
            self.port = free_port();
            self.relaunch();
            if self.serves(answers) {
                return;
            }
        }
        panic!("no port stayed free");
    }

    /// Starts it again and waits until it serves.
    pub(crate) fn restart(&mut self) {
        self.relaunch();
        assert!(self.serves(answers), "its own port was taken:\n{}", self.process.output());
    }

    /// The value of a field of INFO.
    pub(crate) fn info(&self, field: &str) -> String {
        info(&mut self.client(), field)
    }
}

/// Whether a server answers PING with PONG.
pub(crate) fn answers(port: u16) -> bool {
    let asked = Client::try_connect(wire::local(port), Duration::from_secs(5))
        .and_then(|mut client| client.try_call(&[b"PING"]));
    asked.is_ok_and(|reply| reply == wire::Value::Simple("PONG".into()))
}

/// The value of a field of INFO.
pub(crate) fn info(client: &mut Client, field: &str) -> String {
    field_of(&client.run("INFO").text(), field)
}

fn field_of(text: &str, field: &str) -> String {
    let found = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':').map(str::to_owned));
    found.unwrap_or_else(|| panic!("INFO has no {field}:\n{text}"))
}

/// The name of the configuration file in a server's directory. If it exists, the server is started with it.
pub(crate) const FILE: &str = "cairn.conf";

/// The command that starts this binary as a server.
pub(crate) fn command(program: &str, port: u16, directory: &Directory, arguments: &[String]) -> Command {
    let under = |limit: &str| {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!(r#"ulimit {limit} && exec "$0" "$@""#), CAIRN]);
        shell
    };
    let mut command = match program {
        CAIRN | POWER_CUT | KEEPING_PAGES => Command::new(CAIRN),
        UNDER_LARGE_RLIMIT => under("-d 16777216"),
        UNDER_RLIMIT => under("-d 1048576"),
        UNDER_MEDIUM_RLIMIT => under("-d 524288"),
        UNDER_SMALL_RLIMIT => under("-d 262144"),
        UNDER_FILE_LIMIT => under("-f 131072"),
        UNDER_ADDRESS_LIMIT => under("-v 786432"),
        _ => outside_program(program),
    };
    let sets_threads = || fs::read_to_string(directory.join(FILE)).is_ok_and(|text| text.contains("io-threads"));
    if program == CAIRN && !sets_threads() {
        // On a small machine all clients of a test would share one thread.
        command.env("CAIRN_IO_THREADS", "2");
    }
    if program == POWER_CUT {
        const { assert!(cfg!(debug_assertions), "only a build with debug assertions can lose what was not synced") };
        command.env("CAIRN_TEST_POWER_CUT", "1");
    }
    if program == KEEPING_PAGES {
        command.env("_RJEM_MALLOC_CONF", "dirty_decay_ms:86400000");
    }
    command.args(Some(directory.join(FILE)).filter(|file| file.exists()));
    command.args(["--port", &port.to_string(), "--dir"]).arg(directory.join("data")).args(arguments);
    command.current_dir(directory.path());
    command
}

/// A free port, for which the port for peers, 10000 above, is free as well.
///
/// All tests draw from one counter in a file. So no other test gets the port, even while its server is down.
pub(crate) fn free_port() -> u16 {
    let counter = lock("last-port");
    let mut bytes = [0; 4];
    // The process id as the first value keeps the tests of different checkouts apart.
    let last = counter.read_exact_at(&mut bytes, 0).map_or_else(|_| std::process::id(), |()| u32::from_le_bytes(bytes));
    let span = u32::from(PORTS_END - PORTS_START);
    let port_at = |offset: u32| PORTS_START + u16::try_from(offset).expect("below the span");
    let offset = (1..=span)
        .map(|step| (last % span + step) % span)
        .find(|&offset| is_free(port_at(offset)) && is_free(port_at(offset) + 10_000))
        .expect("a free pair among ten thousand");
    counter.write_all_at(&offset.to_le_bytes(), 0).expect("the target directory is writable");
    port_at(offset)
}

fn is_free(port: u16) -> bool {
    let Ok(listener) = TcpListener::bind(wire::local(port)) else { return false };
    // Closing is not enough to stop listening: a process that another thread is just starting shares the socket.
    let _ = TcpStream::from(OwnedFd::from(listener)).shutdown(Shutdown::Both);
    true
}
