//! The calls that collect a list from each node and merge the lists.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use admin_api::{Incident, Key, Keys, KeysRequest, Question, RecentActivity, Setting, SettingList, SettingsRequest};
use resp::ErrorLine;
use serde::de::DeserializeOwned;

use super::report::INCIDENTS_MAX;
use super::status::cluster_status;
use super::{ANSWER_WITHIN, CallResult, ask};
use crate::service::Service;

const KEYS_DEFAULT: u32 = 10;
const KEYS_MAX: u32 = 64;
const SECONDS_MAX: u32 = 600;

/// Sends `question` to each node that serves clients, and returns each node's address and answer. `work` is the time
/// that a node needs to answer; it extends the timeout.
async fn ask_all<T: DeserializeOwned>(
    node: &Service,
    question: &Question,
    work: Duration,
) -> CallResult<Vec<(String, CallResult<T>)>> {
    let mut nodes = cluster_status(node).await?.nodes;
    nodes.retain(|shown| shown.role != "voter");
    let is_there = |id: &str| nodes.iter().any(|shown| shown.id == id && shown.answers);
    let mut answers = ask(node, is_there, question, work + ANSWER_WITHIN).await;
    let mut answer_of = |id: &str| Ok(answers.remove(id).ok_or("ERR it does not answer")??);
    Ok(nodes.into_iter().map(|shown| (shown.address, answer_of(&shown.id))).collect())
}

pub(crate) async fn hot_keys(node: &Service, request: KeysRequest) -> CallResult<Keys> {
    keys(node, request, 3, Question::HotKeys).await
}

pub(crate) async fn big_keys(node: &Service, request: KeysRequest) -> CallResult<Keys> {
    keys(node, request, 60, Question::BigKeys).await
}

async fn keys(
    node: &Service,
    request: KeysRequest,
    seconds_default: u32,
    question: fn(KeysRequest) -> Question,
) -> CallResult<Keys> {
    let count = if request.count == 0 { KEYS_DEFAULT } else { request.count };
    let seconds = if request.seconds == 0 { seconds_default } else { request.seconds };
    if count > KEYS_MAX || seconds > SECONDS_MAX {
        return Err(ErrorLine::err(format!(
            "A search finds at most {KEYS_MAX} keys, and takes at most {SECONDS_MAX} seconds"
        )));
    }
    let mut all = Keys::default();
    for (address, answer) in
        ask_all(node, &question(KeysRequest { count, seconds }), Duration::from_secs(seconds.into())).await?
    {
        let Keys { keys, gaps, cross_shard } =
            answer.unwrap_or_else(|why| Keys { gaps: vec![why.message().to_owned()], ..Keys::default() });
        for found in cross_shard {
            match all.cross_shard.iter_mut().find(|known| known.with_hash_tag == found.with_hash_tag) {
                Some(known) => known.transactions += found.transactions,
                None => all.cross_shard.push(found),
            }
        }
        all.keys.extend(keys.into_iter().map(|key| Key { node: address.clone(), ..key }));
        all.gaps.extend(gaps.iter().map(|why| format!("{address}: {why}")));
    }
    all.keys.sort_by_key(|key| Reverse(key.amount));
    all.keys.truncate(count as usize);
    all.cross_shard.sort_by_key(|found| Reverse(found.transactions));
    all.cross_shard.truncate(count as usize);
    Ok(all)
}

pub(crate) async fn activity(node: &Service) -> CallResult<RecentActivity> {
    let mut all = RecentActivity::default();
    for (address, answer) in ask_all(node, &Question::Activity, Duration::ZERO).await? {
        let RecentActivity { slow_commands, refusals, .. } = match answer {
            Ok(activity) => activity,
            Err(why) => {
                all.gaps.push(format!("{address}: {}", why.message()));
                continue;
            }
        };
        for (list, more) in [(&mut all.slow_commands, slow_commands), (&mut all.refusals, refusals)] {
            list.extend(more.into_iter().map(|incident| Incident { node: address.clone(), ..incident }));
            list.sort_by_key(|incident| Reverse(incident.time_ms));
            list.truncate(INCIDENTS_MAX);
        }
    }
    Ok(all)
}

pub(crate) async fn settings(node: &Service, request: SettingsRequest) -> CallResult<SettingList> {
    let answers = ask_all::<SettingList>(node, &Question::Settings(request), Duration::ZERO).await?;
    let (count, mut values) = (answers.len(), BTreeMap::<_, Vec<String>>::new());
    for (address, answer) in answers {
        for Setting { name, value, .. } in answer.unwrap_or_default().settings {
            values.entry((name, value)).or_default().push(address.clone());
        }
    }
    let setting = |((name, value), nodes): (_, Vec<_>)| Setting {
        name,
        value,
        nodes: if nodes.len() == count { Vec::new() } else { nodes },
    };
    Ok(SettingList { settings: values.into_iter().map(setting).collect() })
}
