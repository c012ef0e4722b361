//! The files of `deploy/`.

mod containers;
mod docker;
mod files;
mod kubernetes;

#[test]
#[ignore = "long"]
fn long_the_debian_package_runs_under_systemd() {
    // The task ends with `package/run.sh`.
    docker::xtask_or_skip(&["release", "--binary", crate::harness::server::CAIRN]);
}
