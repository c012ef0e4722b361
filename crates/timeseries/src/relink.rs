//! Puts the compaction rules that Redis's TS.INFO shows into a series from its DUMP, which lacks them.

use keyspace::ModuleValue;
use resp::Value;

use crate::aggregator::{Buckets, Kind};
use crate::rule::Rule;
use crate::series::Series;

/// The open bucket of each rule is recomputed from the samples.
pub(crate) fn with_rules(dumped: &ModuleValue, info: &Value) -> Option<ModuleValue> {
    let (mut series, fields) = (dumped.downcast::<Series>().ok()?.clone(), info.as_array()?.as_chunks().0);
    let field = |name: &[u8]| fields.iter().find(|[found, _]| found.as_bytes() == Some(name)).map(|[_, value]| value);
    series.source = field(b"sourceKey")?.as_bytes().map(Into::into);
    for described in field(b"rules")?.as_array()? {
        let mut rule = parse_rule(described.as_array()?)?;
        series.samples.last().into_iter().for_each(|last| rule.reopen(&series, last.time));
        series.rules.push(rule);
    }
    Some(ModuleValue::new(series))
}

/// Early versions have no alignment.
fn parse_rule(described: &[Value]) -> Option<Rule> {
    let [destination, duration, kind, alignment @ ..] = described else { return None };
    let time = |value: &Value| u64::try_from(value.as_integer()?).ok();
    let (duration, alignment) = (time(duration).filter(|ms| *ms > 0)?, alignment.first().map_or(Some(0), time)?);
    Some(Rule::new(destination.as_bytes()?, Kind::parse(kind.as_bytes()?)?, Buckets { duration, alignment }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Sample;

    #[test]
    fn a_rule_continues_its_open_bucket() {
        let mut series = Series::new();
        [1, 14, 17].into_iter().for_each(|time| series.put(Sample { time, value: time as f64 }));
        let info = b"*4\r\n+sourceKey\r\n$-1\r\n+rules\r\n*1\r\n*4\r\n$1\r\nd\r\n:10\r\n+SUM\r\n:3\r\n";
        let completed = with_rules(&ModuleValue::new(series), &resp::parse_reply(info).unwrap().unwrap().0).unwrap();
        let series = completed.downcast::<Series>().unwrap();
        assert_eq!(completed.linked_keys(), [b"d"]);
        assert_eq!(series.rules[0].latest(series), Some(Sample { time: 13, value: 31.0 }));
    }
}
