//! Linux namespaces with their own network interfaces or mounts. Only the processes in a namespace see these, and they
//! vanish with it.
//!
//! A namespace stands for another host, whose addresses are not loopback, or holds a small disk. It leaves no trace on
//! the machine. `unshare` creates it and `nsenter` enters it: as root, or as any user if the system has user
//! namespaces.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use super::outside_program;

/// A network or mount namespace, which is removed when dropped.
pub(crate) struct Namespace {
    holder: Child,
    apart: &'static [&'static str],
}

impl Namespace {
    /// Creates a network namespace, which has only a loopback interface that is down. The shell script runs inside, and
    /// sets up the rest.
    pub(crate) fn with_network(script: &str) -> Self {
        Self::new(&["--net"], script)
    }

    /// Creates a mount namespace, which starts with the machine's mounts. The shell script runs inside.
    pub(crate) fn with_mounts(script: &str) -> Self {
        Self::new(&["--mount"], script)
    }

    /// Whether this user may create a mount namespace. If not, records that the test is skipped.
    pub(crate) fn may_mount_or_skip() -> bool {
        let mut command = outside_program("unshare");
        command.arg("--mount").args(if is_root() { &[][..] } else { &["--user", "--map-root-user"] });
        command.args(["mount", "-t", "tmpfs", "tmpfs", "/tmp"]);
        let may = command.stderr(Stdio::null()).status().is_ok_and(|status| status.success());
        if !may {
            super::skip("namespaces", "mounting needs root or user namespaces");
        }
        may
    }

    /// Creates a second network namespace of the same user. A veth pair joins the two: this end has the address `here`
    /// and the other end `there`, both in one /24.
    pub(crate) fn next_door(&self, here: &str, there: &str) -> Self {
        let mut command = self.command("unshare");
        command.arg("--net");
        let namespace = Self::hold(command, &["--net"], "ip link set lo up");
        self.run(&format!(
            "ip link add cable type veth peer name far netns {}\nip address add {here}/24 dev cable\nip link set cable up",
            namespace.holder.id()
        ));
        namespace.run(&format!("ip address add {there}/24 dev far\nip link set far up"));
        namespace
    }

    /// Runs a shell script inside, which must succeed.
    pub(crate) fn run(&self, script: &str) {
        let mut command = self.command("sh");
        let output = command.args(["-e", "-c", script]).output().expect("a shell");
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    }

    fn new(apart: &'static [&'static str], script: &str) -> Self {
        let mut command = outside_program("unshare");
        command.args(apart).args(if is_root() { &[][..] } else { &["--user", "--map-root-user"] });
        Self::hold(command, apart, script)
    }

    fn hold(mut command: Command, apart: &'static [&'static str], script: &str) -> Self {
        // The process keeps the namespace alive until its input closes, which happens however the test ends.
        command.args(["sh", "-e", "-c"]).arg(format!("{script}\necho made\nexec cat"));
        let mut holder = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("unshare, of util-linux");
        let mut said = String::new();
        let output = holder.stdout.as_mut().expect("it is piped");
        BufReader::new(output).read_line(&mut said).expect("its output is text");
        assert_eq!(
            said, "made\n",
            "no namespace: it takes root or a system with user namespaces, mount, and ip of iproute2"
        );
        Self { holder, apart }
    }

    /// A command that runs a program inside.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = outside_program("nsenter");
        command.args(["--target", &self.holder.id().to_string()]).args(self.apart);
        command.args(if is_root() { &[][..] } else { &["--user", "--preserve-credentials"] });
        command.arg("--").arg(program);
        command
    }

    /// Wraps a command so that it runs inside the namespace.
    pub(crate) fn call(&self, call: &Command) -> Command {
        let mut command = self.command(call.get_program());
        command.args(call.get_args());
        command
    }

    /// Maps a path inside the namespace to one that the test can use from outside.
    pub(crate) fn path(&self, path: &Path) -> PathBuf {
        let inside = path.strip_prefix("/").expect("an absolute path");
        Path::new("/proc").join(self.holder.id().to_string()).join("root").join(inside)
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}
