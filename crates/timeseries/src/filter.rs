//! Selects series by their labels.
//!
//! ```text
//! name=value   name=(a,b)     has the label with such a value        name=    lacks the label
//! name!=value  name!=(a,b)    lacks such a label                     name!=   has the label
//! ```

use keyspace::{Context, Keyspace, Labels};
use module_api::Outcome;

const INVALID: &str = "ERR TSDB: failed parsing labels";

/// Conditions that must all hold. At least one of them names values that a label must have.
pub(crate) struct Filter<'a>(Vec<Condition<'a>>);

struct Condition<'a> {
    name: &'a [u8],
    /// In ascending order. `None`: any value.
    values: Option<Vec<&'a [u8]>>,
    /// Whether a series must have such a label, or must lack it.
    is_required: bool,
}

impl<'a> Filter<'a> {
    pub(crate) fn parse(texts: impl Iterator<Item = &'a [u8]>) -> Outcome<Self> {
        let conditions: Vec<_> = texts.map(Condition::parse).collect::<Option<_>>().ok_or(INVALID)?;
        match conditions.iter().any(|condition| condition.required_values().is_some()) {
            true => Ok(Self(conditions)),
            false => Err("ERR TSDB: please provide at least one matcher".into()),
        }
    }

    pub(crate) fn matches(&self, labels: &Labels) -> bool {
        self.0.iter().all(|condition| {
            let is_listed = |value| condition.values.as_ref().is_none_or(|values| values.binary_search(&value).is_ok());
            labels.iter().any(|(name, value)| name == condition.name && is_listed(value)) == condition.is_required
        })
    }

    /// The keys that pass the most selective condition, in ascending order.
    pub(crate) fn candidates<'k>(&self, keyspace: &'k Keyspace, context: &Context) -> Vec<&'k [u8]> {
        let required = self.0.iter().filter_map(|condition| Some((condition.name, condition.required_values()?)));
        let selective = required.min_by_key(|(name, values)| keyspace.count_labelled(context, name, values));
        selective.map(|(name, values)| keyspace.labelled_keys(context, name, values)).unwrap_or_default()
    }
}

impl<'a> Condition<'a> {
    fn parse(text: &'a [u8]) -> Option<Self> {
        let (name, value) = text.split_at(text.iter().position(|byte| *byte == b'=')?);
        let (name, is_negated) = name.strip_suffix(b"!").map_or((name, false), |name| (name, true));
        let mut values = match &value[1..] {
            [] => None,
            b"()" => Some(Vec::new()),
            [b'(', list @ ..] => Some(list.strip_suffix(b")")?.split(|byte| *byte == b',').collect()),
            value => Some(vec![value]),
        };
        values.iter_mut().for_each(|values| values.sort_unstable());
        let is_valid = !name.is_empty() && !values.iter().flatten().any(|value| value.is_empty());
        is_valid.then(|| Self { name, is_required: values.is_some() != is_negated, values })
    }

    fn required_values(&self) -> Option<&[&'a [u8]]> {
        self.values.as_deref().filter(|_| self.is_required)
    }
}
