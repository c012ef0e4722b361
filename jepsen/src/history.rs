//! What the clients of a run did and saw.
//!
//! A history is a file with one JSON object a line, in the order in which the requests were sent:
//!
//! ```text
//! {"workload":"registers","key":"registers:3:{b}","client":4,"place":"beside node 2","command":["SET","1704"],
//!  "node":"10.99.1.2:7000","sent_us":9120334,"done_us":9124101,"outcome":"reply","text":"OK"}
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

/// The result of [`number`] for a text that is not a number. No client writes this value.
const GARBAGE: i64 = i64::MAX;
/// How many characters of a reply the report shows.
const SHOWN_MAX: usize = 240;

/// How an operation ended, as its client knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The server answered without an error: with null for nil, a string, or an array of these.
    Reply(Value),
    /// The operation did not and will not take effect: the server said so, or the request was never sent.
    Refused(String),
    /// The operation may have taken effect, or may still do so.
    Unknown(String),
}

impl Outcome {
    /// The reply, if there is one.
    pub(crate) fn reply(&self) -> Option<&Value> {
        match self {
            Self::Reply(value) => Some(value),
            Self::Refused(_) | Self::Unknown(_) => None,
        }
    }
}

/// One operation of one client.
#[derive(Clone, Debug)]
pub(crate) struct Operation {
    pub(crate) workload: &'static str,
    /// The key, or the common prefix of the operation's keys.
    pub(crate) key: String,
    pub(crate) client: usize,
    /// Where the client runs.
    pub(crate) place: String,
    /// The command without its key. The workload defines its meaning.
    pub(crate) command: Vec<String>,
    /// The node that answered last, if any.
    pub(crate) node: String,
    /// When the client sent it, since the start of the run.
    pub(crate) sent: Duration,
    /// When the client had the answer or gave up.
    pub(crate) done: Duration,
    pub(crate) outcome: Outcome,
}

impl Operation {
    /// The reply, if there is one.
    pub(crate) fn reply(&self) -> Option<&Value> {
        self.outcome.reply()
    }

    /// Whether the server answered without an error.
    pub(crate) fn is_acknowledged(&self) -> bool {
        self.reply().is_some()
    }

    /// Whether it certainly did not happen.
    pub(crate) fn is_refused(&self) -> bool {
        matches!(self.outcome, Outcome::Refused(_))
    }

    /// The part of its error that does not differ from case to case.
    pub(crate) fn error_kind(&self) -> Option<&str> {
        let (Outcome::Refused(text) | Outcome::Unknown(text)) = &self.outcome else { return None };
        text.split(':').next()
    }

    /// Whether its command begins with this word.
    pub(crate) fn is(&self, name: &str) -> bool {
        self.command[0] == name
    }

    /// A word of its command that is a number.
    pub(crate) fn argument(&self, at: usize) -> i64 {
        self.command[at].parse().unwrap_or(GARBAGE)
    }

    /// Its line in the file of the history.
    pub(crate) fn to_json(&self) -> Value {
        let (outcome, text) = match &self.outcome {
            Outcome::Reply(value) => ("reply", value.clone()),
            Outcome::Refused(text) => ("refused", json!(text)),
            Outcome::Unknown(text) => ("unknown", json!(text)),
        };
        json!({
            "workload": self.workload, "key": self.key, "client": self.client, "place": self.place,
            "command": self.command, "node": self.node, "sent_us": micros(self.sent), "done_us": micros(self.done),
            "outcome": outcome, "text": text,
        })
    }

    /// The operation as a line of the report.
    pub(crate) fn shown(&self) -> String {
        let mut outcome = match &self.outcome {
            Outcome::Reply(value) => value.to_string().replace('"', "").replace("null", "(nil)"),
            Outcome::Refused(text) => format!("did not happen: {text}"),
            Outcome::Unknown(text) => format!("may have happened: {text}"),
        };
        if let Some((end, _)) = outcome.char_indices().nth(SHOWN_MAX) {
            outcome.replace_range(end.., " ...");
        }
        format!(
            "{:9.4} to {:9.4} s  client {:2} {:13} {} {:16} {} says {outcome}",
            self.sent.as_secs_f64(),
            self.done.as_secs_f64(),
            self.client,
            self.place,
            self.key,
            self.command.join(" "),
            self.node,
        )
    }
}

/// The operations of each key, in the order of the history.
pub(crate) fn by_key<'a>(history: &[&'a Operation]) -> BTreeMap<&'a str, Vec<&'a Operation>> {
    let mut keys: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    for &operation in history {
        keys.entry(&operation.key).or_default().push(operation);
    }
    keys
}

/// The number in a reply; `None` for nil.
pub(crate) fn number(reply: &Value) -> Option<i64> {
    (!reply.is_null()).then(|| reply.as_str().and_then(|text| text.parse().ok()).unwrap_or(GARBAGE))
}

/// The elements of a reply that is an array. Nil has none.
pub(crate) fn elements(reply: &Value) -> &[Value] {
    reply.as_array().map_or(&[], Vec::as_slice)
}

/// The numbers in a reply that is an array.
pub(crate) fn numbers(reply: &Value) -> Vec<i64> {
    elements(reply).iter().filter_map(number).collect()
}

/// Microseconds since the start of the run.
pub(crate) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).expect("runs are short")
}

/// A history for a test. Each line has the milliseconds of request and reply, the command, and the reply as JSON, or
/// `refused`, or `unknown`: `10 12 LRANGE -> [1, 2]`. The key is `k`.
#[cfg(test)]
pub(crate) fn from_lines(lines: &[&str]) -> Vec<Operation> {
    fn with_strings(value: Value) -> Value {
        match value {
            Value::Number(number) => json!(number.to_string()),
            Value::Array(values) => values.into_iter().map(with_strings).collect(),
            other => other,
        }
    }
    let operation = |(client, line): (usize, &&str)| {
        let (request, reply) = line.split_once(" -> ").unwrap();
        let words: Vec<String> = request.split(' ').map(str::to_owned).collect();
        let time = |at: usize| Duration::from_millis(words[at].parse().unwrap());
        let outcome = match reply {
            "refused" => Outcome::Refused("CLUSTERDOWN".to_owned()),
            "unknown" => Outcome::Unknown("UNCERTAIN".to_owned()),
            "OK" => Outcome::Reply(json!("OK")),
            json => Outcome::Reply(with_strings(serde_json::from_str(json).unwrap())),
        };
        let (key, place, node, command) = ("k".to_owned(), String::new(), String::new(), words[2..].to_vec());
        Operation { workload: "test", key, client, place, command, node, sent: time(0), done: time(1), outcome }
    };
    lines.iter().enumerate().map(operation).collect()
}
