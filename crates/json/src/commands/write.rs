//! The commands that set and remove values of any type: JSON.SET, JSON.MERGE, JSON.DEL and JSON.CLEAR.

use keyspace::{Context, Keyspace};
use module_api::{Args, Outcome};
use resp::Reply;

use super::target::Target;
use super::update::{Update, edit, load, notify, safe_order, store};
use crate::limits::{Budget, check_depth};
use crate::parse::parse;
use crate::path::{self, Dialect, Match, Path, Selector};
use crate::precision::Precision;
use crate::value::{Kind, Node, Number, Step, Value};

pub(super) const NOT_AT_ROOT: &str = "ERR new objects must be created at the root";
const SYNTAX: &str = "ERR syntax error";

/// The options NX and XX.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    Always,
    IfMissing,
    IfPresent,
}

/// Takes the value of the option `FORMAT`.
fn check_format(args: &mut Args<'_>) -> Outcome {
    match args.text()? {
        "JSON" | "STRING" => Ok(()),
        "BSON" => Err("ERR FORMAT BSON is not supported: send JSON text".into()),
        _ => Err("ERR wrong format".into()),
    }
}

pub(super) fn set(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (Target { key, path }, text) = (Target::parse(args)?, args.text()?);
    let (mut condition, mut precision) = (Condition::Always, None);
    while !args.is_empty() {
        if condition == Condition::Always && args.keyword("NX") {
            condition = Condition::IfMissing;
        } else if condition == Condition::Always && args.keyword("XX") {
            condition = Condition::IfPresent;
        } else if args.keyword("FPHA") {
            precision = Some(Precision::named(args.text()?).ok_or("ERR invalid FPHA type")?);
        } else if args.keyword("FORMAT") {
            check_format(args)?;
        } else {
            return Err(SYNTAX.into());
        }
    }
    let (old, value) = (load(keyspace, context, key, path)?, parse(text, precision)?);
    let new = match (old, condition) {
        (None, Condition::IfPresent) => None,
        (Some(_), Condition::IfMissing) if path.is_root() => None,
        _ if path.is_root() => Some(value),
        (None, _) => return Err(NOT_AT_ROOT.into()),
        (Some(old), _) => {
            let mut root = old.clone();
            set_at(&old, &mut root, &path.parse(Dialect::of(context))?, &value, condition)?.is_any.then_some(root)
        }
    };
    finish(keyspace, context, key, new, "json.set", reply);
    Ok(())
}

/// Stores a document and replies OK, or replies nil if there is none.
fn finish(
    keyspace: &mut Keyspace,
    context: &Context,
    key: &[u8],
    new: Option<Node>,
    event: &'static str,
    reply: &mut Reply,
) {
    let Some(root) = new else { return reply.null() };
    store(keyspace, context, key, root);
    notify(keyspace, context, key, event);
    reply.ok();
}

/// Whether a value was stored at any of its places, and at all of them.
pub(super) struct Stored {
    pub(super) is_any: bool,
    pub(super) is_all: bool,
}

/// Sets the values in `root` that the selectors find in `old`, or else adds a member.
pub(super) fn set_at(
    old: &Node,
    root: &mut Node,
    selectors: &[Selector],
    value: &Node,
    condition: Condition,
) -> Outcome<Stored> {
    let matches = path::locations(selectors, old.value(), &mut Budget::for_document(old.value().size()))?;
    if matches.is_empty() || condition == Condition::IfMissing {
        let is_added = condition != Condition::IfPresent && add_member(old, root, selectors, value)?;
        return Ok(Stored { is_any: is_added, is_all: is_added });
    }
    let depth = value.value().depth();
    let mut stored = Stored { is_any: false, is_all: true };
    for location in outermost(matches) {
        check_depth(location.len(), depth)?;
        let is_set = edit(root, &location, |node| Ok(std::mem::replace(node, value.clone())))?.is_some();
        stored.is_any |= is_set;
        stored.is_all &= is_set;
    }
    Ok(stored)
}

/// Adds the member that the last selector names, if its object exists in `old` and lacks it in `root`.
fn add_member(old: &Node, root: &mut Node, selectors: &[Selector], value: &Node) -> Outcome<bool> {
    let (last, parent) =
        selectors.split_last().filter(|_| selectors.iter().all(Selector::is_single)).ok_or("Err wrong static path")?;
    let mut budget = Budget::for_document(old.value().size());
    let Selector::Keys(keys) = last else {
        let exists = !path::values(selectors, old.value(), &mut budget)?.is_empty();
        return if exists { Ok(false) } else { Err("ERR array index out of range".into()) };
    };
    let (key, parents) = (keys[0].as_bytes(), path::locations(parent, old.value(), &mut budget)?);
    let Some(Match { location, .. }) = parents.first() else { return Ok(false) };
    let added = edit(root, location, |node| {
        let is_new = matches!(node.value(), Value::Object(members) if members.find(key).is_none());
        if is_new {
            check_depth(location.len() + 1, value.value().depth())?;
            node.edit_items(|object| object.set_member(key, value));
        }
        Ok(is_new)
    })?;
    Ok(added == Some(true))
}

/// The distinct locations that are not inside another one, in the [`safe_order`].
fn outermost(matches: Vec<Match<'_>>) -> Vec<Vec<Step<'_>>> {
    let mut locations: Vec<_> = matches.into_iter().map(|found| found.location).collect();
    // In the reverse order, a container directly precedes the values in it.
    locations.sort_by(|one, other| safe_order(other, one));
    locations.dedup_by(|inner, outer| inner.starts_with(outer));
    locations.reverse();
    locations
}

pub(super) fn merge(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (Target { key, path }, text) = (Target::parse(args)?, args.text()?);
    while !args.is_empty() {
        if !args.keyword("FORMAT") {
            return Err(SYNTAX.into());
        }
        check_format(args)?;
    }
    let (old, patch) = (load(keyspace, context, key, path)?, parse(text, None)?);
    let new = match old {
        None if path.is_root() => Some(patch),
        None => return Err(NOT_AT_ROOT.into()),
        Some(old) => merge_at(&old, &path.parse(Dialect::of(context))?, &patch)?,
    };
    finish(keyspace, context, key, new, "json.merge", reply);
    Ok(())
}

/// The document with the patch applied to each match, or added as a member. `None` if neither is possible.
fn merge_at(old: &Node, selectors: &[Selector], patch: &Node) -> Outcome<Option<Node>> {
    let mut root = old.clone();
    let mut budget = Budget::for_document(old.value().size() + patch.value().size());
    let matches = path::locations(selectors, old.value(), &mut budget)?;
    if matches.is_empty() {
        return Ok(add_member(old, &mut root, selectors, patch)?.then_some(root));
    }
    let depth = patch.value().depth();
    for Match { location, .. } in &matches {
        check_depth(location.len(), depth)?;
        budget.spend(patch.value().size())?;
        edit(&mut root, location, |node| {
            apply_patch(node, patch.value());
            Ok(())
        })?;
    }
    Ok(Some(root))
}

/// RFC 7396.
fn apply_patch(node: &mut Node, patch: Value<'_>) {
    let Value::Object(changes) = patch else { return *node = Node::of(patch) };
    if !matches!(node.value(), Value::Object(_)) {
        *node = Node::empty(Kind::Object);
    }
    node.edit_items(|object| {
        for (key, change) in changes.iter() {
            if let Value::Null = change {
                object.remove_member(key);
                continue;
            }
            let mut member = Node::of(object.find(key).map_or(Value::Null, |(_, member)| member));
            apply_patch(&mut member, change);
            object.set_member(key, &member);
        }
    });
}

pub(super) fn delete(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let Target { key, path } = Target::parse(args)?;
    let (count, rest) = match load(keyspace, context, key, path)? {
        None => (0, None),
        Some(_) if path.is_root() => (1, None),
        Some(old) => delete_at(&old, path, context).map(|(count, rest)| (count, Some(rest)))?,
    };
    if count > 0 {
        // As in Redis, deleting the last item of the root deletes the key.
        match rest.filter(|root| root.value().items().is_some_and(|items| items.iter().next().is_some())) {
            Some(root) => store(keyspace, context, key, root),
            None => drop(keyspace.remove(context, key)),
        }
        notify(keyspace, context, key, "json.del");
    }
    reply.count(count);
    Ok(())
}

/// Returns how many values were deleted, and the document without them.
fn delete_at(old: &Node, path: Path<'_>, context: &Context) -> Outcome<(usize, Node)> {
    fn parent<'l, 'a>(location: &'l [Step<'a>]) -> &'l [Step<'a>] {
        &location[..location.len() - 1]
    }
    let (selectors, mut root) = (path.parse(Dialect::of(context))?, old.clone());
    let matches = path::locations(&selectors, old.value(), &mut Budget::for_document(old.value().size()))?;
    if context.is_replayed && repeats_an_element(&matches) {
        return Err(
            "ERR Redis deletes a further element if a path matches one twice, so this cannot be replayed".into()
        );
    }
    let locations = outermost(matches);
    for siblings in locations.chunk_by(|one, other| parent(one) == parent(other)) {
        edit(&mut root, parent(&siblings[0]), |node| {
            node.edit_items(|container| {
                for location in siblings {
                    match location[location.len() - 1] {
                        Step::Key(key) => drop(container.remove_member(key)),
                        Step::Index(index) => container.remove(index),
                    }
                }
            });
            Ok(())
        })?;
    }
    Ok((locations.len(), root))
}

fn repeats_an_element(matches: &[Match<'_>]) -> bool {
    let locations = matches.iter().map(|found| &found.location);
    let mut elements: Vec<_> = locations.filter(|location| matches!(location.last(), Some(Step::Index(_)))).collect();
    elements.sort_by(|one, other| safe_order(one, other));
    elements.windows(2).any(|pair| pair[0] == pair[1])
}

pub(super) fn clear(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let target = Target::parse(args)?;
    args.end()?;
    let accepts = |value: Value<'_>| match value {
        Value::Number(number) => number.to_float() != 0.0,
        other => other.items().is_some_and(|items| items.iter().next().is_some()),
    };
    let cleared =
        Update { target, event: "json.clear", accepts, shifts: false }.run(keyspace, context, |node, _| {
            *node = match node.value().items() {
                Some(items) => Node::empty(items.kind()),
                None => Node::of(Value::Number(Number::Integer(0))),
            };
            Ok(Some(()))
        })?;
    reply.count(cleared.results.iter().flatten().count());
    Ok(())
}
