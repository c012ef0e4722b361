//! Reads the command line, and the environment variables that set directives.

use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;

use anyhow::Context as _;

/// The variable that names a file with the value of `masterauth`. The container image's entrypoint creates that file.
const SECRET_FILE: &str = "CAIRN_MASTERAUTH_FILE";

/// Reads all environment variables as names and values. [`SECRET_FILE`] is replaced by `CAIRN_MASTERAUTH` with the
/// content of the file.
pub(crate) fn read() -> anyhow::Result<Vec<(String, Vec<u8>)>> {
    let mut variables = Vec::new();
    for (name, value) in std::env::vars_os() {
        match name.into_string() {
            Ok(name) if name == SECRET_FILE && value.is_empty() => (),
            Ok(name) if name == SECRET_FILE => {
                let secret =
                    std::fs::read(&value).with_context(|| format!("{name}: {}", Path::new(&value).display()))?;
                // Insert it first, so that an explicit CAIRN_MASTERAUTH overrides it.
                variables.insert(0, ("CAIRN_MASTERAUTH".to_owned(), secret.trim_ascii_end().to_vec()));
            }
            Ok(name) => variables.push((name, value.into_vec())),
            // A name that is not UTF-8 is not a variable of Cairn.
            Err(_) => (),
        }
    }
    Ok(variables)
}

/// The command line without the name of the binary. A name that ends in `sentinel` stands for `--sentinel`.
pub(crate) fn arguments() -> Vec<Vec<u8>> {
    let mut args = std::env::args_os().map(std::ffi::OsString::into_vec);
    let is_sentinel = args.next().is_some_and(|name| name.ends_with(b"sentinel"));
    let mut args: Vec<Vec<u8>> = args.collect();
    let says_what_to_do = |arg: &Vec<u8>| matches!(&arg[..], b"--sentinel" | b"--version" | b"-v" | b"--help" | b"-h");
    if is_sentinel && !args.iter().any(says_what_to_do) {
        args.push(b"--sentinel".to_vec());
    }
    args
}
