//! A Kubernetes of one node, in a container without a network. `node.sh` starts its parts.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::deploy::docker::{attempt, docker, make_image_or_skip, run, xtask_or_skip};
use crate::harness::room::Room;
use crate::harness::{outside_program, wait_within};

/// How long a step may take. A rollout of eight pods takes minutes.
const TIMEOUT: Duration = Duration::from_secs(900);
const POLL_EVERY: Duration = Duration::from_millis(500);

/// The image that holds the namespaces of a pod. No registry is asked for the usual one.
const MAKE_PAUSE_IMAGE: &str =
    r#"printf 'FROM cairn-base\nENTRYPOINT ["sleep", "infinity"]\n' | docker build --quiet --tag cairn-pause -"#;

/// What a failed test prints.
const DIAGNOSIS: &str = "kubectl get pods; kubectl get events | tail -30; \
     for pod in $(kubectl get pods -o name); do echo == $pod; kubectl logs --tail 30 $pod; done";

/// The container. It is removed when this is dropped, with its volumes.
pub(super) struct Kubernetes {
    container: String,
    _room: Room,
}

impl Kubernetes {
    /// Starts Kubernetes with the image `cairn`. `None` if the test is skipped.
    pub(super) fn start_or_skip() -> Option<Self> {
        if !make_image_or_skip() || !xtask_or_skip(&["kubernetes"]) {
            return None;
        }
        let room = Room::take_all();
        run(Command::new("sh").args(["-c", MAKE_PAUSE_IMAGE]));
        let tools = ["kubernetes", "helm"].map(|name| Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name(name));
        let [kubernetes, helm] = tools.each_ref().map(|path| path.display());
        let mut command = outside_program("docker");
        command.args("run -d --init --hostname kube --network none --cgroupns private --tmpfs /run:exec".split(' '));
        command.args("--security-opt seccomp=unconfined -v /var/lib/k -w /repository".split(' '));
        command
            .args(["SYS_ADMIN", "NET_ADMIN", "SYS_PTRACE", "DAC_READ_SEARCH"].map(|name| format!("--cap-add={name}")));
        for folder in ["deploy", "tests"] {
            command.arg(format!("--volume={}/{folder}:/repository/{folder}:ro", env!("CARGO_MANIFEST_DIR")));
        }
        command.args([&kubernetes, &helm].map(|path| format!("--volume={path}:{path}:ro")));
        command.arg(format!("--env=PATH={kubernetes}/bin:{helm}/bin:/usr/sbin:/usr/bin"));
        command.args(["--env=KUBECONFIG=/var/lib/k/config", "cairn-host", "bash", "tests/deploy/kubernetes/node.sh"]);
        let started = Self { container: run(&mut command), _room: room };
        started.until("test -e /var/lib/k/ready");
        let import = "docker save cairn cairn-pause | docker exec -i $0 ctr --namespace k8s.io images import -";
        run(Command::new("sh").args(["-c", import, &started.container]));
        Some(started)
    }

    fn shell(&self, script: &str) -> Command {
        let mut command = outside_program("docker");
        command.args(["exec", &self.container, "bash", "-eo", "pipefail", "-c", script]);
        command
    }

    /// Runs a script that has kubectl and helm, and must succeed. Returns its output.
    #[track_caller]
    pub(super) fn run(&self, script: &str) -> String {
        eprintln!("$ {script}");
        run(&mut self.shell(script))
    }

    /// Runs a script that must fail. Returns its output.
    #[track_caller]
    pub(super) fn fails(&self, script: &str) -> String {
        attempt(&mut self.shell(script)).expect_err(script)
    }

    /// Repeats a script until it succeeds. Returns its output.
    #[track_caller]
    pub(super) fn until(&self, script: &str) -> String {
        eprintln!("$ until {script}");
        let mut last = String::new();
        let said = wait_within(TIMEOUT, || {
            std::thread::sleep(POLL_EVERY);
            attempt(&mut self.shell(script)).map_err(|why| last = why).ok()
        });
        said.unwrap_or_else(|| panic!("{script}: {last}"))
    }

    /// Copies a folder of this machine into the container.
    pub(super) fn copy(&self, from: &str, to: &str) {
        docker(&["cp", from, &format!("{}:{to}", self.container)]);
    }
}

impl Drop for Kubernetes {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let said = attempt(&mut self.shell(&format!("set +e; {DIAGNOSIS}")));
            eprintln!("{}", said.unwrap_or_else(|said| said));
        }
        let removed = attempt(outside_program("docker").args(["rm", "--force", "--volumes", &self.container]));
        assert!(std::thread::panicking() || removed.is_ok(), "{removed:?}");
    }
}
