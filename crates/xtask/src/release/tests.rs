use super::*;
use crate::stage::output_of;

#[test]
fn a_tag_needs_the_version_and_its_section_of_the_changelog() {
    let tag = format!("v{VERSION}");
    let changelog = format!("## Unreleased\n\n## {VERSION}\n");
    assert!(check_tag(&tag, &changelog).is_ok());
    for wrong in ["v0.1.0", VERSION, &format!("{tag}-rc.1"), ""] {
        assert!(check_tag(wrong, &changelog).is_err(), "{wrong}");
    }
    assert!(check_tag(&tag, &format!("## Unreleased\n\nThis becomes version {VERSION}.\n")).is_err());
}

#[test]
fn a_server_for_arm_must_support_pages_of_64_kib() {
    let statistics = |page_bytes: u32| format!("Quantum size: 16\nPage size: {page_bytes}\n");
    assert!(check_page_size("x86_64", &statistics(4096)).is_ok());
    assert!(check_page_size("aarch64", &statistics(65_536)).is_ok());
    assert!(check_page_size("aarch64", &statistics(16_384)).is_err());
    assert!(check_page_size("aarch64", "").is_err());
}

/// Packs `true` in place of both binaries, which takes seconds. A long test in `tests/deploy.rs` releases the real ones.
#[test]
#[ignore = "needs dpkg-dev, auditwheel and Helm"]
fn the_artifacts_have_the_names_and_files_that_installers_expect() {
    let tree = Tree::of_this_crate();
    let scripts = Scripts::prepare(&tree, &tree.target().join("tmp/release")).unwrap();
    let programs = ["cairn-server", "cairn-admin"];
    for program in programs {
        fs::copy("/bin/true", scripts.scratch.join(program)).unwrap();
    }
    expect_success(scripts.command("stage").arg(&scripts.scratch)).unwrap();
    for artifact in ["archive", "debian", "wheel", "chart"] {
        scripts.run(artifact).unwrap();
    }

    let shell = |line: &str| {
        let mut shell = Command::new("sh");
        output_of(shell.args(["-c", line]).env("TOOLS", &scripts.tools).current_dir(&scripts.dist)).expect(line)
    };
    let url = binstall_setting(&tree, "pkg-url");
    let archive = url.strip_prefix(&format!("{{ repo }}/releases/download/v{VERSION}/")).unwrap();
    assert_eq!(archive, format!("cairn-{VERSION}-{ARCH}.tar.gz"), "scripts of users expect this name");
    let in_archive = shell(&format!("tar -tf {archive}"));
    let in_package = shell(&format!("dpkg-deb --contents cairn_{VERSION}-1_*.deb"));
    shell(&format!("\"$TOOLS/pip\" install --no-index --target installed cairn_server-{VERSION}-*-manylinux*.whl"));
    for program in programs {
        let path = binstall_setting(&tree, "bin-dir").replace("{ bin }", program);
        assert!(in_archive.lines().any(|line| line == path), "{in_archive}");
        assert!(in_package.contains(&format!(" ./usr/bin/{program}\n")), "{in_package}");
        shell(&format!("installed/bin/{program}"));
    }
    assert!(shell("dpkg-deb --field *.deb Depends").contains("libc6 (>= "));
    assert!(shell(&format!("\"$TOOLS/helm\" template cairn-{VERSION}.tgz")).contains(&format!("\"cairn:{VERSION}\"")));
}

/// A template of `package.metadata.binstall`, filled in for this version and architecture.
fn binstall_setting(tree: &Tree, key: &str) -> String {
    let manifest = fs::read_to_string(tree.root().join("Cargo.toml")).unwrap();
    let template = manifest.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(" = ")).unwrap();
    template
        .trim_matches('"')
        .replace("{ name }", "cairn")
        .replace("{ version }", VERSION)
        .replace("{ target-arch }", ARCH)
}
