//! Seeded bugs: the patches in `crates/sim/mutants`. The simulator must catch each of them.
//!
//! All patches are applied to one copy of the repository below the target directory, never to the repository itself.
//! Each guards its bug with `is_seeded("name")`, which reads an environment variable. So one optimised build serves all
//! of them. The copy uses the same target directory, so that libraries are not built again.
//!
//! The patched copy is `target/mutants/tree`.
//!
//! A patch may name the seed that is known to catch it, in a line `Seed: N` before its first file. That seed is tried
//! first. Without such a line, or if that seed passes, seeds from 0 on are tried. A seed that fails is also run without
//! the bug and must pass then, because otherwise its failure would prove nothing.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::sim;
use crate::stage::{Error, Outcome, expect_success, not_started, output_of, timed};
use crate::tree::{self, Tree};

/// The environment variable that names the bug.
const VARIABLE: &str = "SEEDED_BUG";

/// What is added to each file that a patch changes.
const SWITCH: &str = r#"
fn is_seeded(name: &str) -> bool {
    static BUG: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| std::env::var("SEEDED_BUG").unwrap_or_default());
    *BUG == name
}
"#;

/// A mode of the simulator, and its patches.
struct Mode {
    /// The directory of the patches, relative to the root.
    dir: &'static str,
    /// The arguments for the simulator.
    flags: &'static [&'static str],
    /// How many seeds a bug may survive before it counts as not caught.
    seeds_max: u64,
}

const MODES: [Mode; 12] = [
    Mode { dir: "crates/sim/mutants", flags: &[], seeds_max: 1000 },
    Mode { dir: "crates/sim/mutants/relaxed", flags: &["--relaxed"], seeds_max: 1000 },
    Mode { dir: "crates/sim/mutants/waiting", flags: &["--waiting"], seeds_max: 1000 },
    Mode { dir: "crates/sim/mutants/scripts", flags: &["--scripts"], seeds_max: 1000 },
    Mode { dir: "crates/sim/mutants/memory", flags: &["--memory"], seeds_max: 1000 },
    Mode { dir: "crates/sim/mutants/checks", flags: &["--checks"], seeds_max: 200 },
    Mode { dir: "crates/sim/mutants/cluster", flags: &["--cluster"], seeds_max: 500 },
    Mode { dir: "crates/sim/mutants/moves", flags: &["--moves"], seeds_max: 200 },
    Mode { dir: "crates/sim/mutants/proxy", flags: &["--proxy"], seeds_max: 200 },
    Mode { dir: "crates/sim/mutants/transactions", flags: &["--transactions"], seeds_max: 200 },
    Mode { dir: "crates/sim/mutants/replica-reads", flags: &["--replica-reads"], seeds_max: 200 },
    Mode { dir: "crates/sim/mutants/recovery", flags: &["--recovery"], seeds_max: 200 },
];

/// A seeded bug.
struct Mutant {
    mode: &'static Mode,
    patch: PathBuf,
    /// The seed that is known to catch it.
    known: Option<u64>,
    /// The files that it changes.
    files: Vec<String>,
}

impl Mutant {
    fn name(&self) -> String {
        self.patch.file_stem().unwrap_or_default().to_string_lossy().into_owned()
    }
}

/// Tries every bug, or only the one with this name, and prints a table row for each. Fails if a bug was not caught, if a
/// patch cannot be applied or built, or if a seed also fails without its bug.
pub(crate) fn replay(tree: &Tree, wanted: Option<&str>) -> Outcome {
    let mut mutants = Vec::new();
    for mode in &MODES {
        for patch in patches(tree, mode.dir)? {
            let text = fs::read_to_string(&patch);
            let text = text.map_err(|error| Error::Failed(format!("{}: {error}", patch.display())))?;
            let files = text.lines().filter_map(|line| line.strip_prefix("+++ b/")).map(str::to_owned).collect();
            mutants.push(Mutant { mode, patch, known: known_seed(&text), files });
        }
    }
    let is_wanted = |mutant: &&Mutant| wanted.is_none_or(|name| mutant.name() == name);
    if !mutants.iter().any(|mutant| is_wanted(&mutant)) {
        return Err(Error::Usage(format!("there is no mutant {}", wanted.unwrap_or_default())));
    }
    build(tree, &mutants)?;
    println!("| mutant | caught by | seconds |\n| --- | --- | --- |");
    let mut survivors = Vec::new();
    for mutant in mutants.iter().filter(is_wanted) {
        let (caught, took) = timed(|| catch(tree, mutant));
        match caught? {
            Some(verdict) => println!("| {} | {verdict} | {:.1} |", mutant.name(), took.as_secs_f64()),
            None => survivors.push(mutant.name()),
        }
    }
    if survivors.is_empty() {
        return Ok(());
    }
    Err(Error::Failed(format!("not caught: {}", survivors.join(", "))))
}

/// Builds the simulator with all patches. Only files that differ from the last time are written, so that Cargo does no more than
/// it has to.
fn build(tree: &Tree, mutants: &[Mutant]) -> Outcome {
    let [patched, copy] = ["patched", "tree"].map(|name| tree.target().join("mutants").join(name));
    let files = tracked(tree)?;
    copy_changed(&files, tree.root(), &patched)?;
    tree::mark_version(&patched, "mutant")?;
    mutants.iter().try_for_each(|mutant| apply(&patched, &mutant.patch))?;
    for file in mutants.iter().flat_map(|mutant| &mutant.files).collect::<BTreeSet<_>>() {
        let path = patched.join(file);
        let switched = fs::read_to_string(&path).and_then(|text| fs::write(&path, text + SWITCH));
        switched.map_err(|error| Error::Failed(format!("{}: {error}", path.display())))?;
    }
    copy_changed(&files, &patched, &copy)?;
    expect_success(sim::optimised_build(tree).current_dir(copy).env("CARGO_TARGET_DIR", tree.target()))
}

/// Searches for a seed that fails with the bug. Returns the simulator's failure message.
fn catch(tree: &Tree, mutant: &Mutant) -> Outcome<Option<String>> {
    let (mode, name) = (mutant.mode, mutant.name());
    let one = |bug: &str, seed: u64| failure(tree, mode, bug, &["--seeds", "1", "--from", &seed.to_string()]);
    for seed in mutant.known.into_iter().chain(0..mode.seeds_max) {
        let Some(verdict) = one(&name, seed)? else { continue };
        return match one("", seed)? {
            Some(verdict) => Err(Error::Failed(format!("seed {seed} fails without {name}: {verdict}"))),
            None if verdict.starts_with("seed ") => Ok(Some(verdict)),
            None => Ok(Some(format!("seed {seed} failed: {verdict}"))),
        };
    }
    Ok(None)
}

/// Runs seeds with a bug, or with none. Returns the simulator's message about the seed that failed, if any.
fn failure(tree: &Tree, mode: &Mode, bug: &str, seeds: &[&str]) -> Outcome<Option<String>> {
    let mut run = Command::new(tree.target().join("debug/sim"));
    run.args(mode.flags).args(seeds).env(VARIABLE, bug);
    let output = run.output().map_err(|error| not_started(&run, &error))?;
    let said = [output.stdout, output.stderr].concat();
    Ok((!output.status.success()).then(|| verdict(&String::from_utf8_lossy(&said)).to_owned()))
}

/// The seed that is named before the first file of a patch.
fn known_seed(patch: &str) -> Option<u64> {
    let head = patch.lines().take_while(|line| !line.starts_with("--- "));
    head.filter_map(|line| line.strip_prefix("Seed: ")).find_map(|seed| seed.parse().ok())
}

/// The patches in a directory, by name. An empty directory is an error, because it would prove nothing.
fn patches(tree: &Tree, dir: &str) -> Outcome<Vec<PathBuf>> {
    let dir = tree.root().join(dir);
    let read = fs::read_dir(&dir).map_err(|error| Error::Failed(format!("{}: {error}", dir.display())))?;
    let mut patches: Vec<PathBuf> = read
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|e| e == "patch"))
        .collect();
    patches.sort();
    if patches.is_empty() {
        return Err(Error::Failed(format!("{}: no patches", dir.display())));
    }
    Ok(patches)
}

/// The files that git tracks, and the untracked files that it does not ignore.
fn tracked(tree: &Tree) -> Outcome<Vec<String>> {
    let mut list = Command::new("git");
    list.args(["ls-files", "--cached", "--others", "--exclude-standard", "-z"]).current_dir(tree.root());
    let files = output_of(&mut list).ok_or_else(|| Error::Failed("git ls-files: not a git repository?".into()))?;
    // Cargo already applies this tree's configuration to all directories below it. A second copy would change the
    // flags, and rebuild every library.
    Ok(files.split_terminator('\0').filter(|file| !file.starts_with(".cargo/")).map(str::to_owned).collect())
}

/// Copies those of these files that differ.
fn copy_changed(files: &[String], source: &Path, copy: &Path) -> Outcome {
    for file in files {
        let (from, to) = (source.join(file), copy.join(file));
        // The file was deleted but is still in the index.
        let Ok(bytes) = fs::read(&from) else { continue };
        if fs::read(&to).is_ok_and(|old| old == bytes) {
            continue;
        }
        let write = || {
            fs::create_dir_all(to.parent().expect("a file lies in a directory"))?;
            fs::write(&to, &bytes)
        };
        write().map_err(|error| Error::Failed(format!("{}: {error}", to.display())))?;
    }
    Ok(())
}

/// Applies `patch` in `copy`, as if there were no repository, because git ignores files below an ignored directory.
fn apply(copy: &Path, patch: &Path) -> Outcome {
    let outside = copy.parent().expect("the copy lies below the target directory");
    let mut git = Command::new("git");
    git.arg("apply").arg(patch).current_dir(copy).env("GIT_CEILING_DIRECTORIES", outside);
    expect_success(&mut git)
}

/// The simulator's message that names the seed; or the text of a panic, if that ended the process.
fn verdict(said: &str) -> &str {
    let mut behind_panic = said.lines().skip_while(|line| !line.contains("panicked at")).skip(1);
    let named = said.lines().find(|line| line.starts_with("seed "));
    named.or_else(|| behind_panic.next()).unwrap_or("an end without a word")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_patch_changes_the_copy_though_git_ignores_its_place() {
        let tree = Tree::of_this_crate();
        let copy = tree.target().join(format!("xtask-test-{}", std::process::id())).join("tree");
        fs::create_dir_all(&copy).expect("the target directory is writable");
        fs::write(copy.join("fence.rs"), "fn held() -> bool {\n    true\n}\n").expect("the copy is writable");
        let patch = copy.join("fence.patch");
        let text = "Why: an example.\n\n--- a/fence.rs\n+++ b/fence.rs\n@@ -1,3 +1,3 @@\n fn held() -> bool {\n\
                    -    true\n+    false\n }\n";
        fs::write(&patch, text).expect("the copy is writable");
        apply(&copy, &patch).expect("the patch fits");
        let changed = fs::read_to_string(copy.join("fence.rs")).expect("the file is still there");
        assert_eq!(changed, "fn held() -> bool {\n    false\n}\n");
        fs::remove_dir_all(copy.parent().expect("made above")).expect("the directory is ours");
    }

    #[test]
    fn a_patch_names_its_seed_in_its_head() {
        assert_eq!(known_seed("Why: an example.\n\nSeed: 258\n\n--- a/fence.rs\n"), Some(258));
        assert_eq!(known_seed("Why: an example.\n\n--- a/fence.rs\n Seed: 1\nSeed: 2\n"), None);
    }

    #[test]
    fn the_verdict_is_the_line_that_names_the_seed() {
        assert_eq!(verdict("running\nseed 17 failed: lost a write\ntrace\n"), "seed 17 failed: lost a write");
        assert_eq!(verdict("thread 'main' panicked at log.rs:1:2:\nit is shorter\n"), "it is shorter");
        assert_eq!(verdict("killed\n"), "an end without a word");
    }
}
