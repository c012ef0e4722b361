use std::assert_matches;
use std::ffi::OsString;
use std::io;
use std::path::Path;

use super::*;

struct One<'a>(&'a str);

impl Files for One<'_> {
    fn read(&self, _: &Path) -> io::Result<Vec<u8>> {
        Ok(self.0.as_bytes().to_vec())
    }

    fn list(&self, _: &Path) -> io::Result<Vec<OsString>> {
        Ok(Vec::new())
    }
}

fn file(text: &str) -> Result<SentinelCommand, String> {
    match crate::load(&["s.conf", "--sentinel"], &One(text)) {
        Ok(Invocation::Sentinel(call)) => Ok(*call),
        Ok(other) => Err(format!("{other:?}")),
        Err(error) => Err(error.to_string()),
    }
}

/// The lines of Redis's stock sentinel.conf, and the lines that Redis Sentinel adds to it.
const FILE: &str = "\
# Example sentinel.conf
protected-mode no
port 26380
daemonize no
sentinel known-replica mymaster 127.0.0.1 6380
sentinel monitor mymaster 127.0.0.1 6379 2
sentinel down-after-milliseconds mymaster 30000
acllog-max-len 128
sentinel parallel-syncs mymaster 1
sentinel failover-timeout mymaster 180000
sentinel auth-pass mymaster MySUPER--secret-0123passw0rd
sentinel deny-scripts-reconfig yes
SENTINEL resolve-hostnames no
SENTINEL announce-hostnames no
SENTINEL master-reboot-down-after-period mymaster 0
sentinel myid 8bdd9552dd99a37ab921f906ab35ffcf9c073e07
sentinel config-epoch mymaster 1
sentinel leader-epoch mymaster 1
sentinel current-epoch 1
sentinel known-sentinel mymaster 127.0.0.1 26379 107e0270bd9c59eb9e1a2448ec0b43bcd2e10096
";

#[test]
fn the_file_of_redis_is_read_and_written() {
    let SentinelCommand { loaded, sentinel } = file(FILE).unwrap();
    assert_eq!((loaded.settings.port, loaded.settings.protected_mode, sentinel.masters.len()), (26_380, false, 1));
    let master = &sentinel.masters[0];
    assert_eq!((master.at.to_string(), master.quorum, master.replicas.len()), ("127.0.0.1:6379".to_owned(), 2, 1));
    assert_eq!(master.password, "MySUPER--secret-0123passw0rd");
    assert_eq!(sentinel.notes.len(), 15, "each line says what it means: {:#?}", sentinel.notes);
    assert!(sentinel.notes.iter().all(|note| !note.contains("passw0rd")), "{:#?}", sentinel.notes);

    let text = String::from_utf8(sentinel.rewritten(FILE.as_bytes()).unwrap()).unwrap();
    assert!(
        text.starts_with("# Example sentinel.conf\nprotected-mode no\nport 26380\ndaemonize no\nsentinel myid 8bdd"),
        "{text}"
    );
    assert!(text.contains("\nacllog-max-len 128\n"));
    let again = file(&text).unwrap().sentinel;
    assert_eq!((&again.masters, &again.id, &again.settings), (&sentinel.masters, &sentinel.id, &sentinel.settings));
    assert_eq!(again.rewritten(text.as_bytes()).unwrap(), text.as_bytes());
}

#[test]
fn values_with_blanks_and_empty_ones_come_back() {
    let mut sentinel = file(FILE).unwrap().sentinel;
    let settings = [("announce-ip", ""), ("sentinel-pass", "two words")];
    sentinel.settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
    let text = String::from_utf8(sentinel.rewritten(FILE.as_bytes()).unwrap()).unwrap();
    let again = file(&text).unwrap_or_else(|why| panic!("{why}: {text}"));
    assert_eq!(again.sentinel.settings, sentinel.settings);
}

#[test]
fn all_renamed_commands_are_kept_and_scripts_get_a_warning() {
    let text = format!(
        "{FILE}sentinel rename-command mymaster SLAVEOF follow\nsentinel rename-command mymaster INFO facts\n\
         sentinel client-reconfig-script mymaster /bin/move-address\n"
    );
    let sentinel = file(&text).unwrap().sentinel;
    assert_matches!(&sentinel.warnings[..], [only] if only.contains("/bin/move-address: is not run"), "{sentinel:?}");
    let rewritten = String::from_utf8(sentinel.rewritten(text.as_bytes()).unwrap()).unwrap();
    let renames = [("SLAVEOF", "follow"), ("INFO", "facts")].map(|(from, to)| (from.to_owned(), to.to_owned()));
    assert_eq!(file(&rewritten).unwrap().sentinel.masters[0].renames, renames);
}

#[test]
fn wrong_lines_are_named() {
    for (line, why) in [
        ("sentinel monitor a 127.0.0.1 0 2", "the port is invalid"),
        ("sentinel monitor a 127.0.0.1 1 0", "Quorum must be 1 or greater."),
        ("sentinel monitor a/b 127.0.0.1 1 1", "The name of a master"),
        ("sentinel down-after-milliseconds nobody 1", "no such master with name 'nobody'"),
        ("sentinel nonsense", "Unrecognized sentinel configuration statement."),
        ("sentinel myid abc", "Malformed Sentinel id"),
        ("nonsense 1", "nonsense"),
    ] {
        let error = file(line).unwrap_err();
        assert!(error.contains(why), "{line}: {error}");
    }
    let error = crate::load(&["--sentinel"], &One("")).unwrap_err().to_string();
    assert!(error.contains("needs a configuration file"), "{error}");
}
