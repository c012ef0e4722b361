//! Answers the calls of the admin API. They arrive as the command ADMIN (`session/server/admin.rs`), so ACL rules and
//! the audit log cover them like any other command.
//!
//! These modules run on the node that receives the call:
//!
//! - `status` combines the topology with the reports of all nodes.
//! - `gather` collects lists from all nodes: keys, activity and settings.
//! - `node_calls` asks single nodes to act, for example to restart.
//! - `failover` chooses and promotes a shard's next master.
//! - `changes` changes the topology, for example to drain a node, migrate slots or join a cluster.
//! - `servers` adds and removes the members of a replicated server.
//! - `recovery` continues the groups of a cluster that have lost their majority.
//! - `check` compares the replicas of all shards, and replaces those that differ.
//! - `readiness` answers the readiness checks of the HTTP port.
//!
//! These modules run on every node, on its thread for the admin API:
//!
//! - `agent` answers the requests of the modules above, with the help of `report`, `health` and `keys`.
//! - `history` polls the status, so that events are recorded while no operator is watching.
//! - `jobs` runs backups and imports as child processes.
//!
//! The crate `admin` turns a gRPC or HTTP call into an ADMIN command, and sends it through an in-memory pipe like an
//! ordinary client. Long-running work is recorded as an operation in the topology, and the leader of the metadata group
//! drives it.

pub(crate) mod agent;
pub(crate) mod changes;
pub(crate) mod check;
mod dispute;
pub(crate) mod failover;
pub(crate) mod gather;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod jobs;
mod keys;
pub(crate) mod node_calls;
pub(crate) mod readiness;
mod recovery;
mod report;
mod servers;
mod slot_owners;
pub(crate) mod status;
mod stuck_replicas;

use std::collections::BTreeMap;
use std::time::Duration;

use admin_api::{Node, Outcome, Question};
use resp::ErrorLine;
use serde::Serialize;
use serde::de::DeserializeOwned;
use topology::Refusal;

use crate::service::Service;

/// How long another node may take to answer a `Question` that needs no work.
const ANSWER_WITHIN: Duration = Duration::from_millis(1500);
/// How long another node may take to answer a `Question` that makes it change something.
const DONE_WITHIN: Duration = Duration::from_secs(10);

/// The error for cancelling an operation that has ended.
const OVER: &str = "ERR That operation is over";

/// The result of a call. The code of an error decides the status that gRPC reports.
pub(crate) type CallResult<T = Outcome> = Result<T, ErrorLine>;

/// Why a node that was reached has not answered a `Question`.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Unanswered {
    /// Its version does not know the question.
    TooOld,
    Failed(ErrorLine),
}

impl From<Unanswered> for ErrorLine {
    fn from(why: Unanswered) -> Self {
        match why {
            Unanswered::TooOld => "ERR its version is too old for that".into(),
            Unanswered::Failed(why) => why,
        }
    }
}

/// What a node has answered to a `Question`.
type Answer<T> = Result<T, Unanswered>;

/// Encodes the answer to another node's `Question` as JSON.
fn encode<T: Serialize>(answer: CallResult<T>) -> Vec<u8> {
    json(&answer.map_err(|why| why.to_string()))
}

/// Decodes an answer from [`encode`]. A node that does not know the question sends an empty answer.
fn decode<T: DeserializeOwned>(answer: &[u8]) -> Answer<T> {
    match serde_json::from_slice::<Result<T, _>>(answer) {
        Ok(answer) => answer.map_err(ErrorLine::new).map_err(Unanswered::Failed),
        Err(_) if answer.is_empty() => Err(Unanswered::TooOld),
        Err(why) => Err(Unanswered::Failed(ErrorLine::err(format!("its answer is malformed: {why}")))),
    }
}

/// Converts the topology's refusal of a change into an error reply.
fn refused(refusal: Refusal) -> ErrorLine {
    ErrorLine::new(adapters::refusal_line(refusal))
}

/// Asks the nodes that `is_selected` selects. Returns the answers that arrive in time, by node id.
async fn ask<T: DeserializeOwned>(
    node: &Service,
    is_selected: impl Fn(&str) -> bool,
    question: &Question,
    timeout: Duration,
) -> BTreeMap<String, Answer<T>> {
    let answers =
        control::send_admin_request(&node.control, |id| is_selected(&id.to_string()), json(question).into(), timeout)
            .await;
    answers.iter().map(|(id, answer)| (id.to_string(), decode(answer))).collect()
}

/// Asks one node to do something, and waits for the outcome.
async fn request_node<T: DeserializeOwned>(node: &Service, to: &Node, question: &Question) -> CallResult<T> {
    match ask(node, |id| id == to.id, question, DONE_WITHIN).await.remove(&to.id) {
        Some(answer) => answer.map_err(|why| ErrorLine::from(why).reworded(|why| format!("On {}: {why}", to.address))),
        None => {
            Err(ErrorLine::new(format!("UNCERTAIN {} has not answered: it may or may not have done that", to.address)))
        }
    }
}

pub(crate) fn json(message: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(message).expect("messages have only texts, numbers and lists")
}

/// Builds the outcome of a call that has a single step, which `text` describes.
pub(crate) fn step(text: String) -> Outcome {
    Outcome { steps: vec![text], ..Outcome::default() }
}

/// Formats a client's bytes as a short text without control characters, so that a terminal can print it safely.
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
    use std::assert_matches;

    use super::*;

    #[test]
    fn the_error_of_another_node_arrives_with_its_code() {
        let uncertain = ErrorLine::from("UNCERTAIN it may be done");
        assert_eq!(decode::<u8>(&encode::<u8>(Err(uncertain.clone()))), Err(Unanswered::Failed(uncertain)));
        assert_eq!(decode(&encode(Ok(7))), Ok(7));
        assert_eq!(decode::<u8>(b""), Err(Unanswered::TooOld));
        assert_matches!(decode::<u8>(b"{"), Err(Unanswered::Failed(_)));
    }

    #[test]
    fn names_are_shown_as_text() {
        assert_eq!(shown("größe:\"a\"".as_bytes()), "größe:\"a\"");
        assert_eq!(shown(b"\x1b[2J\xff\n\\"), r"\u{1b}[2J\xff\n\\");
        assert_eq!(shown(&[b'a'; 1000]).len(), 256);
    }
}
