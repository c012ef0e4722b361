//! Answers the questions that a node sends to its peers, and to itself, while it serves an admin API call.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use admin_api::{Cluster, Question, SetRequest};
use platform::tasks;
use raft::Clock as _;
use resp::ErrorLine;
use serde::Serialize;
use shard::Replica;

use super::jobs::{JobSpec, Jobs, Launcher};
use super::{CallResult, check, encode, history, keys, report, slot_owners};
use crate::not_done::error_line;
use crate::service::Service;
use crate::shutdown::Restart;

/// How often the node checks its backup and import jobs.
const RECONCILE_EVERY: Duration = Duration::from_millis(500);
/// The delay before a restart, so that the node's answer arrives first.
const RESTART_AFTER: Duration = Duration::from_millis(200);
/// The most questions that are answered at a time.
const QUESTIONS_MAX: usize = 256;

/// Answers questions, checks the jobs and keeps the history, until the process exits.
pub(crate) async fn serve(node: Arc<Service>, launcher: Box<dyn Launcher>) {
    let (jobs, mut questions) = (Rc::new(Jobs::new(launcher)), node.backend.questions(QUESTIONS_MAX));
    let reconciling = async {
        loop {
            tokio::time::sleep(RECONCILE_EVERY).await;
            jobs.reconcile(&node).await;
        }
    };
    let answering = async {
        while let Some((question, asker)) = questions.recv().await {
            let (node, jobs) = (Arc::clone(&node), Rc::clone(&jobs));
            tasks::spawn(async move {
                let answer = match serde_json::from_slice(&question) {
                    Ok(_) if Rc::strong_count(&jobs) > QUESTIONS_MAX => {
                        encode::<()>(Err("ERR the node has too many pending admin requests".into()))
                    }
                    Ok(question) => answer(&node, &jobs, question).await,
                    // The question is unknown: a node with a newer version has sent it.
                    Err(_) => Vec::new(),
                };
                // The asking node may have timed out.
                let _ = asker.send(answer.into());
            });
        }
    };
    tokio::join!(reconciling, answering, history::poll(&node));
}

/// Answers only the question for the node's report, until the process exits. That is all that a Sentinel's vote does.
pub(crate) async fn serve_reports(node: &Service) {
    const VOTE_ONLY: &str = "ERR it only holds the vote of a Sentinel: stop that Sentinel, and another one takes over";
    let mut questions = node.backend.questions(QUESTIONS_MAX);
    while let Some((question, asker)) = questions.recv().await {
        let answer = match serde_json::from_slice(&question) {
            Ok(Question::Report) => encode_ok(report::report(node, false)),
            _ => encode::<()>(Err(VOTE_ONLY.into())),
        };
        // The asking node may have timed out.
        let _ = asker.send(answer.into());
    }
}

async fn answer(node: &Arc<Service>, jobs: &Jobs, question: Question) -> Vec<u8> {
    let control = &node.control;
    match question {
        Question::Report => {
            let operations = if control.cluster().is_some() { Vec::new() } else { jobs.shown() };
            encode_ok(Cluster { operations, ..report::report(node, jobs.launcher.is_replaced()) })
        }
        Question::Activity => encode_ok(report::activity(node)),
        Question::HotKeys(request) => encode(keys::hot(node, request).await),
        Question::BigKeys(request) => encode_ok(keys::big(node, request).await),
        Question::Settings(request) => encode_ok(report::settings(node, &request.pattern)),
        Question::Set(request) => encode(set(node, request).await),
        Question::Lead if control.cluster().is_some() => {
            encode(control::request_leadership(control, false).await.map_err(error_line))
        }
        Question::Lead => encode(lead(node, &control.home()).await),
        Question::LeadShard(id) => {
            let is_meant = |replica: &Arc<Replica>| replica.group().is_some_and(|group| group.id().to_string() == id);
            let replica = control.replicas().into_iter().find(is_meant).ok_or("ERR It has no replica of that shard");
            encode(async { lead(node, &*replica?).await }.await)
        }
        Question::ForgetFormerMember { address, dry_run } => {
            let forgotten = control::forget_former_member(control, &address, dry_run);
            encode(forgotten.map_err(|why| ErrorLine::err(why.to_string())))
        }
        Question::Restart => encode(restart(node, jobs, Restart::Upgraded)),
        Question::Resync => encode(resync(node, jobs).await),
        Question::Check(request) => encode_ok(check::of_led_shards(node, &request)),
        Question::RemoveServer(id) => {
            encode_ok(raft::NodeId::parse(&id).is_some_and(|id| control::remove_server(control, id)))
        }
        Question::CheckRestart => encode(check_restart(jobs)),
        Question::Recover => encode(restart(node, jobs, Restart::Recovered)),
        Question::RecoverMetadata => encode(slot_owners::recover_metadata(node, &[]).await),
        Question::RecoverMetadataWith(replicas) => encode(slot_owners::recover_metadata(node, &replicas).await),
        Question::Slots => encode_ok(slot_owners::report(node).await),
        Question::CompareSlots(replicas) => encode(slot_owners::compare(node, &replicas)),
        Question::BeginJob(import) => {
            encode(async { jobs.begin(node, JobSpec::of(import.as_ref(), &node.config.current())?).await }.await)
        }
        Question::KeepImport(id, request) => {
            jobs.store_import(id, request);
            encode_ok(())
        }
        Question::AdmitJob(login) => {
            encode(node.auth.job_logins.admit(&login, node.clock.monotonic_ns()).map_err(ErrorLine::from))
        }
        Question::CancelJob(id) => encode(jobs.cancel(&id)),
    }
}

/// Encodes the answer to a question that cannot fail.
fn encode_ok(answer: impl Serialize) -> Vec<u8> {
    encode(Ok(answer))
}

fn check_restart(jobs: &Jobs) -> CallResult<()> {
    jobs.launcher
        .check()
        .map_err(|why| ErrorLine::err(format!("the node keeps running, because it could not restart: {why}")))
}

fn restart(node: &Arc<Service>, jobs: &Jobs, why: Restart) -> CallResult<()> {
    check_restart(jobs)?;
    let node = Arc::clone(node);
    tasks::spawn(async move {
        tokio::time::sleep(RESTART_AFTER).await;
        node.shutdown.request_restart(why);
    });
    Ok(())
}

async fn resync(node: &Arc<Service>, jobs: &Jobs) -> CallResult<Vec<String>> {
    check_restart(jobs)?;
    let files = check::give_up_copies(node).await?;
    restart(node, jobs, Restart::Upgraded).map(|()| files)
}

async fn set(node: &Service, request: SetRequest) -> CallResult<()> {
    let pair = (request.name.as_bytes(), request.value.as_bytes());
    let plan = node.config.plan(&[pair], false).map_err(|why| ErrorLine::new(why.to_string()))?;
    if request.save && node.config.file().is_none() {
        return Err("ERR it runs without a configuration file, so nothing can be saved".into());
    }
    if request.dry_run {
        return Ok(());
    }
    control::set_by_leader(&node.control, &node.control.home(), plan.named_of_shard()).await.map_err(error_line)?;
    node.change_settings(&plan);
    control::replace_shared_settings(&node.control, &plan).await;
    if request.save { node.config.rewrite_file().map_err(|why| ErrorLine::new(why.to_string())) } else { Ok(()) }
}

/// Makes this replica the leader, and waits until it takes writes.
async fn lead(node: &Service, replica: &Replica) -> CallResult<()> {
    const SERVES_WITHIN: Duration = Duration::from_secs(3);
    control::take_leadership(&node.control, replica).await.map_err(error_line)?;
    let mut status = replica.watch_status();
    match tokio::time::timeout(SERVES_WITHIN, status.wait_for(|status| status.leads() && status.ready)).await {
        Ok(Ok(_)) => Ok(()),
        _ => Err("ERR The new master takes no writes yet: see `cairn-admin status`".into()),
    }
}
