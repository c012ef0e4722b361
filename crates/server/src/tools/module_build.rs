//! Compiles a module from C to WebAssembly with clang.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::path::Path;
use std::process::Command;

use admin::cli::BuildArguments;
use anyhow::{Context as _, anyhow, bail};

use crate::tools::scratch::Scratch;

const INSTALL: &str = "On Debian and Ubuntu: apt install clang lld wasi-libc libclang-rt-dev-wasm32. \
    Elsewhere, install the WASI SDK, and name its compiler with --clang";

const GLOBALS: &str = "note: global variables are reset before each command, and `long` has 32 bits";

/// What clang prints if it lacks the target, the linker, the C library or its own runtime.
const MISSING_TOOLS: [&str; 7] = [
    "No available targets",
    "unable to execute command",
    "'errno.h' file not found",
    "'bits/",
    "cannot open crt1",
    "libclang_rt.builtins",
    "unrecognized command-line option",
];

const FLAGS: &[&str] = &[
    "--target=wasm32-wasi",
    "-O2",
    "-mexec-model=reactor",
    "-mbulk-memory",
    "-ftls-model=local-exec",
    "-mmutable-globals",
    "-mnontrapping-fptoint",
    "-msign-ext",
    // The header precedes the source, so the source's own feature macros would come too late.
    "-D_GNU_SOURCE=",
    // Address 0 is valid in WebAssembly.
    "-fsanitize=null",
    "-fsanitize-trap=null",
    "-Werror=implicit-function-declaration",
    // These two find code that takes `long` or `size_t` for 64 bits.
    "-Werror=shift-count-overflow",
    "-Werror=incompatible-pointer-types",
    "-Wno-error=incompatible-pointer-types-discards-qualifiers",
    "-Wno-error=incompatible-function-pointer-types",
    "-ferror-limit=200",
    // A stack at the lowest addresses traps when it overflows, and damages no data.
    "-Wl,--stack-first,--export=__stack_pointer,--strip-all,--fatal-warnings",
    "-lc-printscan-long-double",
];

/// Builds a module, and checks its code as a server would. Returns the lines of the result.
pub(super) fn build(arguments: &BuildArguments, is_dry_run: bool) -> anyhow::Result<Vec<String>> {
    let output = arguments.output.clone().unwrap_or_else(|| arguments.sources[0].with_extension("wasm"));
    for source in &arguments.sources {
        if Some(source.canonicalize().with_context(|| source.display().to_string())?) == output.canonicalize().ok() {
            bail!("{} is both a source and the output", source.display());
        }
    }
    let code = compile(arguments, Scratch::temporary().path())?;
    wasm_modules::check_code(&code).map_err(|why| anyhow!("the module cannot run: {why}"))?;
    if !is_dry_run {
        fs::write(&output, &code).with_context(|| output.display().to_string())?;
    }
    Ok(vec![format!("{} {}", if is_dry_run { "would write" } else { "wrote" }, output.display()), GLOBALS.to_owned()])
}

/// Runs clang with its files in `folder`, and returns the WebAssembly.
fn compile(arguments: &BuildArguments, folder: &Path) -> anyhow::Result<Vec<u8>> {
    // Sources that were written inside of Redis's tree include "../redismodule.h".
    let (nested, header, output) = (folder.join("modules"), folder.join("redismodule.h"), folder.join("module.wasm"));
    fs::create_dir_all(&nested).with_context(|| folder.display().to_string())?;
    fs::write(&header, wasm_modules::header())?;
    fs::copy(&header, folder.join("valkeymodule.h"))?;
    // With an empty header, the build goes on and names the functions for threads.
    fs::write(folder.join("pthread.h"), "")?;
    let mut clang = Command::new(&arguments.clang);
    clang.args(&arguments.sources).args(FLAGS).arg(format!("-Wl,-z,stack-size={}", arguments.stack_kb * 1024));
    clang.arg("-include").arg(header).arg("-I").arg(folder).arg("-I").arg(nested);
    let ended = clang.args(&arguments.flags).arg("-o").arg(&output).output();
    let ended = ended.map_err(|why| anyhow!("{} cannot be run: {why}. {INSTALL}", arguments.clang.display()))?;
    io::stderr().write_all(&ended.stderr)?;
    if !ended.status.success() {
        bail!(explain(&String::from_utf8_lossy(&ended.stderr)));
    }
    fs::read(output).context("clang has written no module")
}

/// Sums up the messages of a failed build.
fn explain(messages: &str) -> String {
    let errors = || messages.lines().filter_map(|line| Some(line.split_once("error: ")?.1));
    let is_of_api = |name: &&str| {
        ["redismodule", "valkeymodule", "pthread_"].iter().any(|start| name.to_ascii_lowercase().starts_with(start))
    };
    let is_unknown =
        |line: &&str| ["undeclared", "implicit declaration", "unknown type"].iter().any(|words| line.contains(words));
    let undeclared = errors().filter(is_unknown).filter_map(|line| line.split('\'').nth(1));
    let undefined = errors().filter_map(|line| line.split("undefined symbol: ").nth(1));
    let missing: BTreeSet<&str> = undeclared.chain(undefined).filter(is_of_api).collect();
    if !missing.is_empty() {
        format!("Cairn does not offer {}", Vec::from_iter(missing).join(", "))
    } else if errors().any(|line| MISSING_TOOLS.iter().any(|words| line.contains(words))) {
        format!("this compiler cannot build for WebAssembly, or the source needs a header that WASI lacks. {INSTALL}")
    } else {
        "clang has failed".to_owned()
    }
}
