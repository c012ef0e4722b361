//! The files of `deploy/` for servers and for Kubernetes. `containers.rs` has those for Docker.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::harness::server::{CAIRN, FILE, answers, free_port};
use crate::harness::tools::python;
use crate::harness::{Directory, Server, wait_for};
use crate::operations::admin_cli::Admin;

#[test]
fn the_template_starts_a_server() {
    let directory = Directory::new();
    let place = directory.path().display().to_string();
    let text =
        include_str!("../../deploy/redis.conf").replace("/var/lib/cairn", &place).replace("/var/log/cairn", &place);
    fs::write(directory.join(FILE), format!("{text}admin-port {}\nhttp-port 0\n", free_port()))
        .expect("it is writable");
    let server = Server::launch(CAIRN, free_port(), directory, Vec::new());
    wait_for("the server", || answers(server.port).then_some(()));
    Admin::of([&server]).does("backup");
}

#[test]
fn the_manifests_fit_the_api_of_kubernetes() {
    let listed = include_str!("../../deploy/kubernetes/kustomization.yaml")
        .split_whitespace()
        .filter(|word| word.ends_with(".yaml"))
        .chain(["sidecar.yaml"]);
    let mut command = Command::new(python().with_file_name("kubernetes-validate"));
    command.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/kubernetes")).arg("--strict").args(listed);
    let output = command.output().expect("`cargo xtask test` installs it");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && said.matches(" passed ").count() == 5, "{output:?}");
}
