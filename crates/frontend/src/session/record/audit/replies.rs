//! Reads the result of an audited command from its encoded reply.

use commands::{Handler, Spec};

use crate::auth::audit::Line;
use crate::error_reply::{ErrorKind, error_code};

/// The `result` and `error` fields of an audit line. `error` is the error code, or empty.
pub(super) type Outcome<'a> = (&'static str, &'a [u8]);

/// Who wrote the text of an error.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ErrorSource {
    Server,
    /// A script did. Its author may have put anything into the error, even a secret.
    Script,
}

/// Error codes that are logged even for scripts. Any other error of a script is logged as `ERR`.
const CODES: &[&[u8]] = &[
    b"ASK",
    b"BUSY",
    b"CLUSTERDOWN",
    b"CROSSSLOT",
    b"EXECABORT",
    b"LOADING",
    b"MISCONF",
    b"MOVED",
    b"NOPERM",
    b"NOREPLICAS",
    b"NOSCRIPT",
    b"OOM",
    b"READONLY",
    b"UNBLOCKED",
    b"WRONGTYPE",
];

pub(super) fn error_source(spec: &Spec) -> ErrorSource {
    if matches!(spec.handler, Handler::Script(_)) { ErrorSource::Script } else { ErrorSource::Server }
}

/// Derives the audit result and the error code from an encoded reply.
pub(super) fn result(reply: &[u8], errors: ErrorSource) -> Outcome<'_> {
    let Some(code) = error_code(reply) else { return ("ok", b"") };
    match ErrorKind::of(reply) {
        Some(ErrorKind::Uncertain) => ("uncertain", b""),
        Some(ErrorKind::NoPermission) if errors == ErrorSource::Server => ("denied", code),
        _ if errors == ErrorSource::Server || CODES.contains(&code) => ("error", code),
        _ => ("error", b"ERR"),
    }
}

pub(super) fn with_result(line: Line, (result, error): Outcome<'_>) -> Line {
    line.text("result", result).text_unless_empty("error", error)
}

/// A cursor over consecutive encoded replies.
pub(super) struct Replies<'a> {
    bytes: &'a [u8],
    at: usize,
    /// The index of the reply that begins at byte offset `at`.
    number: usize,
}

impl<'a> Replies<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, at: 0, number: 0 }
    }

    /// Creates a cursor over the elements of an array reply. Returns `None` if the reply is an error or null.
    pub(super) fn in_array(reply: &'a [u8]) -> Option<Self> {
        let header = reply.iter().position(|&byte| byte == b'\n')? + 1;
        let is_array = reply.starts_with(b"*") && !reply.starts_with(b"*-1");
        is_array.then_some(Self { bytes: reply, at: header, number: 0 })
    }

    /// Skips to the reply with index `number`, and returns all bytes starting there. `number` must not decrease between
    /// calls.
    pub(super) fn from(&mut self, number: usize) -> &'a [u8] {
        while self.number < number {
            self.at = resp::skip_value(self.bytes, self.at).unwrap_or(self.bytes.len());
            self.number += 1;
        }
        self.bytes.get(self.at..).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_have_a_meaning() {
        let code = |reply: &'static str, errors| {
            let (result, code) = result(reply.as_bytes(), errors);
            format!("{result} {}", String::from_utf8_lossy(code))
        };
        assert_eq!(code("+OK\r\n", ErrorSource::Server), "ok ");
        assert_eq!(code("-WRONGPASS no\r\n", ErrorSource::Server), "error WRONGPASS");
        assert_eq!(code("-NOPERM no\r\n", ErrorSource::Server), "denied NOPERM");
        assert_eq!(code("-UNCERTAIN it may have\r\n", ErrorSource::Script), "uncertain ");
        assert_eq!(code("-OOM command not allowed\r\n", ErrorSource::Script), "error OOM");
        assert_eq!(code("-4711 is the number of the card\r\n", ErrorSource::Script), "error ERR");
    }

    #[test]
    fn each_command_has_its_reply() {
        let mut all = Replies { bytes: b"+OK\r\n*2\r\n:1\r\n:2\r\n-ERR x\r\n", at: 0, number: 0 };
        assert_eq!([0, 1, 1, 2, 3].map(|number| all.from(number).len()), [25, 20, 20, 8, 0]);
        let mut exec = Replies::in_array(b"*2\r\n$2\r\n\r\n\r\n:1\r\n").unwrap();
        assert_eq!([exec.from(0)[0], exec.from(1)[0]], *b"$:");
        assert!([&b"*-1\r\n"[..], b"_\r\n", b"-ERR x\r\n"].map(Replies::in_array).iter().all(Option::is_none));
    }
}
