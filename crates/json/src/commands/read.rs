//! The commands that return values: JSON.GET, JSON.MGET and JSON.RESP.

use std::collections::BTreeSet;

use keyspace::{Context, Keyspace};
use module_api::{Args, Outcome};
use resp::{Protocol, Reply};

use super::target::{NO_PATH, Target, root};
use crate::limits::{Budget, FORMATTED_BYTES_MAX, RESULT_TOO_LARGE};
use crate::path::{self, Dialect, Path, Selector};
use crate::print::{Printer, Style};
use crate::reply::{Expansion, FORMAT_NEEDS_RESP3, write_tagged};
use crate::value::{Kind, Value};

/// The arguments of JSON.GET after the key.
struct GetOptions<'a> {
    /// Never empty.
    paths: Vec<Path<'a>>,
    style: Style<'a>,
    expansion: Option<Expansion>,
}

impl<'a> GetOptions<'a> {
    fn parse(args: &mut Args<'a>, protocol: Protocol) -> Outcome<Self> {
        let mut options = Self { paths: Vec::new(), style: Style::default(), expansion: None };
        while !args.is_empty() {
            if args.keyword("INDENT") {
                options.style.indent = args.text()?;
            } else if args.keyword("NEWLINE") {
                options.style.newline = args.text()?;
            } else if args.keyword("SPACE") {
                options.style.space = args.text()?;
            } else if args.keyword("FORMAT") {
                if protocol == Protocol::Resp2 && options.paths.is_empty() {
                    return Err(FORMAT_NEEDS_RESP3.into());
                }
                options.expansion = Expansion::parse(args.text()?, "STRING")?.filter(|_| protocol == Protocol::Resp3);
            } else if !args.keyword("NOESCAPE") {
                options.paths.push(Path(args.text()?));
            }
        }
        if options.paths.is_empty() {
            options.paths.push(Path::DEFAULT);
        }
        Ok(options)
    }
}

pub(super) fn get(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let key = args.bytes()?;
    // Look the key up in every protocol: in a log entry, the lookup may remove an expired key.
    let root = root(keyspace, context, key);
    let GetOptions { mut paths, style, expansion } = GetOptions::parse(args, reply.protocol())?;
    let Some(root) = root? else {
        reply.null();
        return Ok(());
    };
    let parsed =
        |paths: &[Path<'_>]| paths.iter().map(|path| path.parse(Dialect::of(context))).collect::<Outcome<Vec<_>>>();
    let mut budget = Budget::for_read(root.size(), context);
    if let Some(expansion) = expansion {
        return expand(&parsed(&paths)?, root, (expansion, style, Dialect::of(context)), &mut budget, reply);
    }
    let (is_legacy, mut printer) = (paths.iter().all(|path| path.is_legacy()), Printer::for_reply(style, reply));
    let print = |printer: &mut Printer<'_>, values: Vec<Value<'_>>| {
        if is_legacy { printer.value(values[0]) } else { printer.array(values) }
    };
    if let [path] = paths[..] {
        print(&mut printer, results(&path.parse(Dialect::of(context))?, root, is_legacy, &mut budget)?);
    } else {
        let mut seen = BTreeSet::new();
        paths.retain(|path| seen.insert(path.0));
        let parsed = parsed(&paths)?;
        let all = parsed.iter().map(|path| results(path, root, is_legacy, &mut budget)).collect::<Outcome<Vec<_>>>()?;
        printer.container(Kind::Object, paths.iter().map(|path| path.0.as_bytes()).zip(all), print);
    }
    reply.bulk(printer.finish()?);
    Ok(())
}

/// Replies with an array of the matches of each path.
fn expand(
    paths: &[Vec<Selector>],
    root: Value<'_>,
    (expansion, style, dialect): (Expansion, Style<'_>, Dialect),
    budget: &mut Budget,
    reply: &mut Reply,
) -> Outcome {
    let start = reply.len();
    reply.array(paths.len());
    for path in paths {
        let values = results(path, root, false, budget)?;
        reply.array(values.len());
        for value in values {
            expansion.write(value, style, dialect, reply)?;
            if reply.len() - start > FORMATTED_BYTES_MAX {
                return Err(RESULT_TOO_LARGE.into());
            }
        }
    }
    Ok(())
}

/// The values that go into the reply. A legacy path gives exactly one.
fn results<'a>(path: &'a [Selector], root: Value<'a>, is_legacy: bool, budget: &mut Budget) -> Outcome<Vec<Value<'a>>> {
    let mut values = path::values(path, root, budget)?;
    if is_legacy {
        values = vec![*values.first().ok_or(NO_PATH)?];
    }
    values.iter().try_for_each(|value| budget.spend_on_result(value.size()))?;
    Ok(values)
}

pub(super) fn get_several(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let keys = (1..args.remaining()).map(|_| args.bytes()).collect::<Outcome<Vec<_>>>()?;
    let path = Path(args.text()?);
    let selectors = path.parse(Dialect::of(context))?;
    reply.array(keys.len());
    for key in keys {
        // As with MGET, a key of another type counts as missing.
        let Ok(Some(root)) = root(keyspace, context, key) else {
            reply.null();
            continue;
        };
        // A reply past its limit is discarded, so print no further documents.
        if reply.is_discarding() {
            continue;
        }
        let mut printer = Printer::new(Style::default());
        match results(&selectors, root, path.is_legacy(), &mut Budget::for_read(root.size(), context)) {
            Err(why) if why == NO_PATH.into() => {
                reply.null();
                continue;
            }
            values if path.is_legacy() => printer.value(values?[0]),
            values => printer.array(values?),
        }
        reply.bulk(printer.finish()?);
    }
    Ok(())
}

pub(super) fn resp(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let target = Target::parse(args)?;
    target.read(keyspace, context, |values, budget| {
        match values {
            None => reply.null(),
            Some([]) if target.path.is_legacy() => return Err(NO_PATH.into()),
            Some(_) if target.path.is_legacy() => (),
            Some(values) => reply.array(values.len()),
        }
        for value in values.unwrap_or_default() {
            budget.spend_on_result(value.size())?;
            write_tagged(*value, Dialect::of(context), reply);
        }
        Ok(())
    })
}
