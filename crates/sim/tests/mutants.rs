//! Checks that the patches with seeded bugs in `mutants/` still apply. `cargo xtask sim --mutants` builds them and
//! checks that they are caught.

#[path = "../../../tests/harness/outside.rs"]
mod outside;

use std::path::{Path, PathBuf};

#[test]
#[ignore = "needs Git"]
fn every_patch_still_applies() {
    let crate_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    let root = crate_dir.join("../..");
    let mut count = 0;
    let entries = |dir: PathBuf| std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let top = || entries(crate_dir.join("mutants"));
    let patches = top().chain(top().filter(|path| path.is_dir()).flat_map(entries));
    for patch in patches.filter(|path| path.extension().is_some_and(|extension| extension == "patch")) {
        let applied =
            outside::outside_program("git").args(["apply", "--check"]).arg(&patch).current_dir(&root).status().unwrap();
        assert!(applied.success(), "{} does not apply any more", patch.display());
        count += 1;
    }
    assert!(count > 0, "no patches");
}
