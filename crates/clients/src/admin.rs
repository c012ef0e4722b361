//! Answers the calls of the admin API. They arrive as the command ADMIN (`session/admin.rs`), so users' rules and the audit
//! log cover them as any other command.
//!
//! ```text
//! the node that is called                                       every node, on its thread for operators
//! picture   topology + the reports of all -> api::Cluster  ---> agent     answers questions: report, keys
//! changes   of the topology: drain, move, join ...              jobs      runs backups and imports
//! orders    to single nodes: fail over, restart, set ...   --->
//! gather    lists from all: keys, activity, settings       --->
//! ```

pub(crate) mod agent;
pub(crate) mod changes;
pub(crate) mod gather;
pub(crate) mod jobs;
mod keys;
pub(crate) mod orders;
pub(crate) mod picture;
mod report;

use std::collections::BTreeMap;
use std::time::Duration;

use api::{Node, Outcome, Question};
use platform::Platform;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::service::Service;

/// How long a node may take for a question that needs no work.
const ANSWER_WITHIN: Duration = Duration::from_millis(1500);
/// The same for one that has it change something.
const DONE_WITHIN: Duration = Duration::from_secs(10);

/// The result of a call. The error is the line for the client; without a code it gets `ERR`.
pub(crate) type Called<T = Outcome> = Result<T, String>;

/// Asks the wanted nodes. Returns what they answer in time, by their ids.
async fn ask<P: Platform, T: DeserializeOwned>(
    node: &Service<P>,
    is_wanted: impl Fn(&str) -> bool,
    question: &Question,
    timeout: Duration,
) -> BTreeMap<String, Called<T>> {
    let answers =
        node.membership.ask_for_operator(|id| is_wanted(&id.to_string()), json(question).into(), timeout).await;
    let read = |answer: &[u8]| {
        serde_json::from_slice(answer).unwrap_or_else(|_| Err("its version is too old for that".to_owned()))
    };
    answers.iter().map(|(id, answer)| (id.to_string(), read(answer))).collect()
}

/// Has one node do something.
async fn order<P: Platform, T: DeserializeOwned>(node: &Service<P>, to: &Node, question: &Question) -> Called<T> {
    match ask(node, |id| id == to.id, question, DONE_WITHIN).await.remove(&to.id) {
        Some(answer) => answer.map_err(|why| format!("On {}: {}", to.address, why.trim_start_matches("ERR "))),
        None => Err(format!("UNCERTAIN {} has not answered: it may or may not have done that", to.address)),
    }
}

pub(crate) fn json(message: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(message).expect("messages have only texts, numbers and lists")
}

/// The outcome of a call that does one thing.
pub(crate) fn step(text: String) -> Outcome {
    Outcome { steps: vec![text], operations: Vec::new() }
}

/// Bytes of a client as a short text that does nothing to a terminal.
pub(crate) fn shown(bytes: &[u8]) -> String {
    const BYTES_MAX: usize = 256;
    let mut text = String::new();
    for chunk in bytes[..bytes.len().min(BYTES_MAX)].utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '"' | '\'' => text.push(letter),
                _ => text.extend(letter.escape_debug()),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_shown_as_text() {
        assert_eq!(shown("größe:\"a\"".as_bytes()), "größe:\"a\"");
        assert_eq!(shown(b"\x1b[2J\xff\n\\"), r"\u{1b}[2J\xff\n\\");
        assert_eq!(shown(&[b'a'; 1000]).len(), 256);
    }
}
