//! The table of the `TS.*` commands, and how they find their series.

mod options;
mod query;
mod range_options;
mod read;
mod reply;
mod rules;
mod work;
mod write;

use keyspace::{Context, Keyspace, ModuleEdit};
use module_api::Handler::{Grow, Query, Read, Write};
use module_api::{AcrossShards, Command, Keys, Outcome, ReplyMerge};

use crate::series::Series;

macro_rules! with_options {
    ($head:literal) => {
        concat!(
            $head,
            " [RETENTION retention:integer] [ENCODING encoding=(COMPRESSED|UNCOMPRESSED)] [CHUNK_SIZE size:integer] \
             [DUPLICATE_POLICY policy=(BLOCK|FIRST|LAST|MIN|MAX|SUM)] [IGNORE ignore=(time:integer value:double)] \
             [LABELS labels=(label value)...]"
        )
    };
}

macro_rules! with_range {
    ($head:literal, $tail:literal) => {
        concat!(
            $head,
            "from to [LATEST] [FILTER_BY_TS timestamp:integer...] [FILTER_BY_VALUE values=(min:double max:double)] \
             [COUNT count:integer] [ALIGN align] [AGGREGATION aggregation=(aggregators duration:integer)] \
             [BUCKETTIMESTAMP bucket=(START|MID|END)] [EMPTY]",
            $tail
        )
    };
}

const CREATE: &str = with_options!("key");
const ADD: &str = with_options!("key timestamp value:double [ON_DUPLICATE policy]");
const INCREMENT: &str = with_options!("key value:double [TIMESTAMP timestamp]");
const ALTER: &str = "key [RETENTION retention:integer] [CHUNK_SIZE size:integer] [DUPLICATE_POLICY policy] \
                     [IGNORE ignore=(time:integer value:double)] [LABELS labels=(label value)...]";
const ADD_MANY: &str = "samples=(key timestamp value:double)...";
const RULE: &str = "source:key destination:key@0 AGGREGATION aggregator duration:integer [alignment:integer]";
const RANGE: &str = with_range!("key ", "");
const RANGES: &str =
    with_range!("", " [WITHLABELS] [SELECTED_LABELS label...] FILTER filter... [GROUPBY group=(label REDUCE reducer)]");
const GET_MANY: &str = "[LATEST] [WITHLABELS] [SELECTED_LABELS label...] FILTER filter...";
const TWO_KEYS: Keys = Keys::Range(1, 2, 1);

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    Command::new("TS.CREATE",     -2, Grow(write::create),             "1.0.0", CREATE,         "Creates an empty time series.").fast(),
    Command::new("TS.ALTER",      -2, Grow(write::alter),              "1.0.0", ALTER,          "Changes the options or the labels of a time series."),
    Command::new("TS.ADD",        -4, Grow(write::add),                "1.0.0", ADD,            "Adds a sample.").propagated_as(write::add_with_time).scans_value(),
    Command::new("TS.MADD",       -4, Grow(write::add_many),           "1.0.0", ADD_MANY,       "Adds samples to time series that exist.").with_keys(Keys::Range(1, -1, 3)).propagated_as(write::add_many_with_time).grows(work::ADD_MANY_GROWTH).scans_value().across_shards(AcrossShards::Split(ReplyMerge::KeyOrder)).limits_work(),
    Command::new("TS.INCRBY",     -3, Grow(write::increment::<1>),     "1.0.0", INCREMENT,      "Adds a sample that is higher than the last one.").propagated_as(write::increment_with_time).scans_value(),
    Command::new("TS.DECRBY",     -3, Grow(write::increment::<-1>),    "1.0.0", INCREMENT,      "Adds a sample that is lower than the last one.").propagated_as(write::increment_with_time).scans_value(),
    Command::new("TS.DEL",         4, Write(write::delete),            "1.6.0", "key from to",  "Deletes the samples in a range of times.").scans_value(),
    Command::new("TS.CREATERULE", -5, Write(rules::create),            "1.0.0", RULE,           "Creates a compaction rule.").with_keys(TWO_KEYS).grows_slightly(),
    Command::new("TS.DELETERULE",  3, Write(rules::delete),            "1.0.0", "source:key destination:key@0", "Deletes a compaction rule.").with_keys(TWO_KEYS).fast(),
    Command::new("TS.GET",        -2, Read(read::get),                 "1.0.0", "key [LATEST]", "Returns the last sample.").fast(),
    Command::new("TS.INFO",       -2, Read(read::info),                "1.0.0", "key [DEBUG]",  "Describes a time series.").fast(),
    Command::new("TS.RANGE",      -4, Read(read::range::<false>),      "1.0.0", RANGE,          "Returns or aggregates samples, the earliest first."),
    Command::new("TS.REVRANGE",   -4, Read(read::range::<true>),       "1.4.0", RANGE,          "Returns or aggregates samples, the latest first."),
    Command::new("TS.QUERYINDEX", -2, Query(&query::KEYS),             "1.0.0", "filter...",    "Returns the keys of the time series with certain labels.").with_keys(Keys::None),
    Command::new("TS.MGET",       -3, Query(&query::LAST_SAMPLES),     "1.0.0", GET_MANY,       "Returns the last sample of each time series with certain labels.").with_keys(Keys::None),
    Command::new("TS.MRANGE",     -4, Query(&query::RANGES),           "1.0.0", RANGES,         "Runs TS.RANGE on the time series with certain labels.").with_keys(Keys::None),
    Command::new("TS.MREVRANGE",  -4, Query(&query::REVERSE_RANGES),   "1.4.0", RANGES,         "Runs TS.REVRANGE on the time series with certain labels.").with_keys(Keys::None),
];

const NO_KEY: &str = "ERR TSDB: the key does not exist";
const WRONG_TYPE: &str = "ERR WRONGTYPE Operation against a key holding the wrong kind of value";
const UNKNOWN_OPTION: &str = "ERR TSDB: unknown or misplaced option";

fn series<'a>(keyspace: &'a Keyspace, context: &Context, key: &[u8]) -> Outcome<&'a Series> {
    Ok(keyspace.read_module(context, key).map_err(|_| WRONG_TYPE)?.ok_or(NO_KEY)?)
}

fn edit<'a>(keyspace: &'a mut Keyspace, context: &Context, key: &'a [u8]) -> Outcome<ModuleEdit<'a, Series>> {
    Ok(keyspace.edit_module(context, key).map_err(|_| WRONG_TYPE)?.ok_or(NO_KEY)?)
}
