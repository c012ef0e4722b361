//! JSON.MSET. It stores all of its values or none.
//!
//! A path that names one value sees the earlier values of the command. Any other path selects in the document as it was
//! before the command, as in Redis, so the stored document bounds its growth.
//!
//! Redis 8.8 treats every path in the second way, and skips a value that has no place. So do the log entries of earlier
//! releases, and the writes that are replayed from Redis.

use std::collections::BTreeMap;

use keyspace::{Context, Keyspace};
use module_api::{Args, Error, Outcome};
use resp::Reply;

use super::update::{load, notify, store};
use super::write::{Condition, NOT_AT_ROOT, set_at};
use crate::limits::Budget;
use crate::parse::parse;
use crate::path::{self, Dialect, Path, Selector};
use crate::value::Node;

pub(super) fn run(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let dialect = Dialect::of(context);
    let mut roots = BTreeMap::new();
    let mut changed_keys = Vec::new();
    while !args.is_empty() {
        let key = args.bytes()?;
        let path = Path(args.text()?);
        let stored = load(keyspace, context, key, path)?;
        let sees_earlier = dialect == Dialect::Current && !path.can_match_many();
        let root = if path.is_root() {
            parse(args.text()?, None)?
        } else {
            let earlier = roots.get(key).filter(|_| sees_earlier);
            let selected_in = earlier.or(stored.as_ref()).ok_or(NOT_AT_ROOT)?;
            let value = parse(args.text()?, None)?;
            let selectors = path.parse(dialect)?;
            let mut root = roots.get(key).unwrap_or(selected_in).clone();
            let outcome = set_at(selected_in, &mut root, &selectors, &value, Condition::Always)?;
            if !outcome.is_all && dialect == Dialect::Current {
                return Err(no_place(changed_keys.len() + 1));
            }
            if earlier.is_some_and(|earlier| !selects_alike(stored.as_ref(), earlier, &selectors)) {
                context.differs_on_redis.set(Some("a path of JSON.MSET depends on an earlier value of the command"));
            }
            if !outcome.is_any {
                continue;
            }
            root
        };
        roots.insert(key, root);
        changed_keys.push(key);
    }
    for key in changed_keys {
        if let Some(root) = roots.remove(key) {
            store(keyspace, context, key, root);
        }
        notify(keyspace, context, key, "json.mset");
    }
    reply.ok();
    Ok(())
}

fn no_place(number: usize) -> Error {
    Error::err(format!("the path of value {number} has no match, and no object to add it to: nothing was changed"))
}

/// Whether a path and its parent have the same locations in both documents.
fn selects_alike(stored: Option<&Node>, changed: &Node, selectors: &[Selector]) -> bool {
    let Some(stored) = stored else { return false };
    [selectors, &selectors[..selectors.len().saturating_sub(1)]].into_iter().all(|selectors| {
        let [one, other] = [stored, changed].map(|root| {
            let matches = path::locations(selectors, root.value(), &mut Budget::for_document(root.value().size()));
            matches.into_iter().flatten().map(|found| found.location).collect::<Vec<_>>()
        });
        one == other
    })
}
