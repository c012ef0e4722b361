//! Keeps the history of the admin API current. Every status is recorded, so a node polls only while nobody else asks.

use std::sync::atomic::Ordering;
use std::time::Duration;

use admin_api::{HistoryRequest, Timeline};
use raft::Clock as _;
use resp::ErrorLine;

use super::CallResult;
use super::readiness::assigned_and_unavailable_slots;
use super::status::cluster_status;
use crate::service::Service;

/// How often the node looks for a local sign of a change.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Polls the status when the history asks for it, and after each local sign of a change. A node without `admin-port`
/// and `http-port` does not poll.
pub(super) async fn poll(node: &Service) {
    let has_port = {
        let settings = node.config.current();
        settings.admin_port != 0 || settings.http_port != 0
    };
    if !has_port || node.control.upstream().is_some() {
        return;
    }
    let mut known = None;
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        let signs = (node.stats.leader_changes.load(Ordering::Relaxed), assigned_and_unavailable_slots(node));
        let is_due = node.history.lock().is_due(node.clock.wall_ms());
        if known.replace(signs) != Some(signs) || is_due {
            // A node that does not know its cluster yet has nothing to record.
            let _ = cluster_status(node).await;
        }
    }
}

pub(crate) fn timeline(node: &Service, request: &HistoryRequest) -> CallResult<Timeline> {
    node.history.lock().timeline(&request.node).map_err(ErrorLine::err)
}
