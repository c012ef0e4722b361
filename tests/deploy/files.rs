//! The files of `deploy/` that can be checked without a Docker engine.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::docker::{attempt, run};
use crate::harness::server::{CAIRN, FILE, answers, free_port};
use crate::harness::tools::python;
use crate::harness::{Directory, Server, outside_program, wait_for};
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
#[ignore = "needs Python"]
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

/// Renders the Helm chart with these options.
fn helm_template(options: &str) -> Result<String, String> {
    let mut helm = outside_program(Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("helm").join("bin/helm"));
    attempt(helm.args(["template", "shop", "deploy/helm/cairn"]).args(options.split_whitespace()))
}

#[test]
#[ignore = "needs Helm and Python"]
fn the_chart_fits_the_api_of_kubernetes() {
    let directory = Directory::new();
    let other = "--set tls.secretName=a,tls.authClients=true,auth.existingSecret=b,proxy.enabled=false,storage.className=c \
                 --set backup.schedule=@daily,backup.store=s3://d,backup.storeSecret=e";
    for (options, object_count) in [("", 9), ("--values tests/deploy/kubernetes/values.yaml", 10), (other, 8)] {
        let file = directory.join("rendered.yaml");
        fs::write(&file, helm_template(options).unwrap()).unwrap();
        let said = run(Command::new(python().with_file_name("kubernetes-validate")).arg("--strict").arg(file));
        assert_eq!(said.matches(" passed ").count(), object_count, "{options}: {said}");
    }
}

#[test]
#[ignore = "needs Helm"]
fn the_chart_writes_values_as_directives_and_refuses_wrong_ones() {
    let directory = Directory::new();
    let values = directory.join("values.yaml");
    fs::write(
        &values,
        "maxmemory: 2000000000\nconfig: {appendonly: yes, maxclients: 1000000, save: '', user: [a on, b on]}",
    )
    .unwrap();
    let rendered = helm_template(&format!("--values {}", values.display())).unwrap();
    for line in ["maxmemory 2000000000", "appendonly yes", "maxclients 1000000", "save \"\"", "user a on", "user b on"]
    {
        assert!(rendered.lines().any(|found| found.trim() == line), "{line}");
    }
    assert!(rendered.contains(&format!("app.kubernetes.io/version: \"{}\"", env!("CARGO_PKG_VERSION"))));
    assert!(!rendered.contains("serviceAccountName"));
    let rendered = helm_template("--set serviceAccountName=role,backup.schedule=@daily,backup.store=s3://a").unwrap();
    let pod_count = rendered.matches("containers:").count();
    assert!(pod_count >= 3 && rendered.matches("serviceAccountName: \"role\"").count() == pod_count, "{rendered}");
    for (values, why) in [
        ("shards=1", "at least 3"),
        ("shard=4", "'shard' not allowed"),
        ("config.requirepass=a", "config.requirepass cannot be set"),
        ("users.default=+@all", "users.default cannot be set"),
        ("tls.authClients=true", "needs tls.secretName"),
        ("backup.schedule=@daily", "needs backup.existingClaim or backup.store"),
        ("backup.store=s3://a", "need backup.schedule"),
    ] {
        let said = helm_template(&format!("--set {values}")).expect_err(values);
        assert!(said.contains(why), "{said}");
    }
}
