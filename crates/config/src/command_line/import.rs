//! Reads the command line of `--import`.
//!
//! ```text
//! cairn-server --import FILE|redis://HOST:PORT --to HOST:PORT [--replace yes] [--follow] [--directive value ...]
//! ```

use std::ffi::OsStr;
use std::fmt;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

use super::job_flags::{FlagArgument, JobFlags};
use crate::files::Files;
use crate::load::{Invocation, LoadError, Loader, Origin};
use crate::settings::Settings;

/// Where `--import` gets the keys.
#[derive(Debug)]
pub enum ImportFrom {
    /// The path of a file, or of a directory with an append-only file.
    File(PathBuf),
    /// A running server, or any node of a running cluster.
    Server(ServerUrl),
}

/// The address and the login of a running server, parsed from a URL.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ServerUrl {
    /// Its address: `host:port`.
    pub address: String,
    /// The name to log in with; empty for the default user.
    pub user: String,
    /// The password; empty for none.
    pub password: Vec<u8>,
    /// Whether the scheme is `rediss`.
    pub uses_tls: bool,
}

impl ImportFrom {
    /// Reads a URL, or the path of a file.
    ///
    /// # Errors
    /// The errors of [`ServerUrl::parse`].
    pub fn parse(word: &[u8]) -> Result<Self, &'static str> {
        let text = String::from_utf8_lossy(word);
        // Treat a mistyped URL as a URL too, because an error about a missing file would show its password.
        match text.contains("://") || text.contains(":/") && text.contains('@') {
            true => ServerUrl::parse(&text).map(Self::Server),
            false => Ok(Self::File(PathBuf::from(OsStr::from_bytes(word)))),
        }
    }
}

impl ServerUrl {
    /// Reads `redis://[[user]:password@]host[:port]`, the same with `rediss`, or `host:port`.
    ///
    /// # Errors
    /// Why the URL is invalid. The text never repeats the URL, which may contain a password.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        const FORM: &str = "a server is written as HOST:PORT, redis://USER:PASSWORD@HOST:PORT, or rediss://... for TLS";
        let (uses_tls, rest) = match text.split_once("://") {
            Some(("redis" | "valkey", rest)) => (false, rest),
            Some(("rediss" | "valkeys", rest)) => (true, rest),
            None if !text.contains('@') => (false, text),
            _ => return Err(FORM),
        };
        let (login, host) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        let (host, path) = host.split_once('/').unwrap_or((host, ""));
        if !matches!(path, "" | "0") {
            return Err("all databases are copied: leave out what follows the port in the URL");
        }
        let address = if hostport::has_port(host) { host.to_owned() } else { hostport::with_port(host, 6379) };
        if hostport::parse(&address).is_none() {
            return Err(FORM);
        }
        let login = decoded(user).and_then(|user| String::from_utf8(user).ok()).zip(decoded(password));
        let (user, password) = login.ok_or("in a URL, % begins two hex digits: write %25 for a % in a password")?;
        Ok(Self { address, user, password, uses_tls })
    }
}

/// Formats the URL without the user and the password.
impl fmt::Display for ServerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "redis{}://{}", if self.uses_tls { "s" } else { "" }, self.address)
    }
}

impl fmt::Debug for ServerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Decodes the percent escapes in a part of a URL, such as `%2F` for a slash.
fn decoded(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut parts = text.split('%');
    bytes.extend_from_slice(parts.next()?.as_bytes());
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    Some(bytes)
}

/// The parsed command line of `--import`.
#[derive(Debug)]
pub struct Import {
    /// The source of the keys.
    pub from: ImportFrom,
    /// The address of a server, or of any node of a cluster.
    pub to: String,
    /// Whether existing keys are replaced.
    pub replaces: bool,
    /// `--follow`: whether to keep copying a running source until the process is stopped.
    pub follows: bool,
    /// How to reach the server: `masteruser`, `masterauth` and the directives of TLS.
    pub settings: Settings,
}

/// Parses the command line after `--import`.
pub(crate) fn load(
    args: &[&[u8]],
    variables: &[(String, Vec<u8>)],
    files: &dyn Files,
) -> Result<Invocation, LoadError> {
    const USAGE: &str = "write: cairn-server --import FILE --to HOST:PORT [--replace yes] [--masterauth PASSWORD], or redis://HOST:PORT for FILE";
    let wrong = |reason: &str| LoadError {
        origin: Origin::Flags,
        line: "--import".to_owned(),
        reason: format!("{reason}: {USAGE}"),
    };
    let Some((file, rest)) = args.split_first().filter(|(file, _)| !file.starts_with(b"--")) else {
        return Err(wrong("the file is missing"));
    };
    let from = ImportFrom::parse(file).map_err(wrong)?;
    let known = [
        ("--to", FlagArgument::Value),
        ("--replace", FlagArgument::OptionalValue),
        ("--follow", FlagArgument::Nothing),
    ];
    let parsed = JobFlags::separate(rest, &known).map_err(|_| wrong("a value is missing or wrong"))?;
    let mut replaces = false;
    for value in parsed.values("--replace") {
        replaces = match &value.unwrap_or(b"yes").to_ascii_lowercase()[..] {
            b"yes" => true,
            b"no" => false,
            _ => return Err(wrong("a value is missing or wrong")),
        };
    }
    let follows = parsed.has("--follow");
    if follows && matches!(from, ImportFrom::File(_)) {
        return Err(wrong("--follow needs a running server, not a file"));
    }
    let to = parsed.text("--to").ok_or_else(|| wrong("--to is missing"))?;
    if hostport::parse(&to).is_none() {
        return Err(wrong("--to takes a host and a port, as 127.0.0.1:6379"));
    }
    let mut loader = Loader::new(files);
    loader.variables(variables)?;
    loader.flags(&parsed.others)?;
    let settings = loader.finish(None)?.settings;
    Ok(Invocation::Import(Box::new(Import { from, to, replaces, follows, settings })))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::files::Disk;

    fn follows(line: &str) -> Result<bool, String> {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        match load(&words, &[], &Disk).map_err(|why| why.to_string())? {
            Invocation::Import(import) => Ok(import.follows),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn only_a_running_server_can_be_followed() {
        assert_eq!(follows("redis://a --follow --to b:1"), Ok(true));
        assert_eq!(follows("dump.rdb --to b:1"), Ok(false));
        assert!(follows("dump.rdb --to b:1 --follow").unwrap_err().contains("needs a running server"));
    }

    #[test]
    fn a_running_server_is_named_by_a_url() {
        let parsed = |url: &str| match ImportFrom::parse(url.as_bytes()) {
            Ok(ImportFrom::Server(ServerUrl { address, user, password, .. })) => {
                Some((address, user, String::from_utf8(password).unwrap()))
            }
            Ok(ImportFrom::File(path)) => panic!("{}", path.display()),
            Err(_) => None,
        };
        for (url, address, user, password) in [
            ("redis://there", "there:6379", "", ""),
            ("redis://there:7000/", "there:7000", "", ""),
            ("redis://[::1]", "[::1]:6379", "", ""),
            ("redis://[::1]:7000", "[::1]:7000", "", ""),
            ("redis://:pass@there", "there:6379", "", "pass"),
            ("redis://me:p%40s%3As@there:1", "there:1", "me", "p@s:s"),
        ] {
            assert_eq!(parsed(url), Some((address.into(), user.into(), password.into())), "{url}");
        }
        for wrong in [
            "redis://",
            "redis://there:port",
            "redis://there/3",
            "redis://a:%4@there",
            "redis:/a:b@there",
            "http://there",
        ] {
            assert_eq!(parsed(wrong), None, "{wrong}");
        }
        assert_matches!(ImportFrom::parse(b"dump.rdb"), Ok(ImportFrom::File(_)));
        assert_eq!(ServerUrl::parse("rediss://me:secret@there").unwrap().to_string(), "rediss://there:6379");
    }
}
