//! Reads the arguments of CLUSTER's subcommands.

use commands::Args;
use resp::Arguments;
use slot::{Slot, SlotRange, SlotSet};
use topology::{NodeId, ViewNode};

use super::errors::Refused;
use crate::cluster::adapter::ClusterAdapter;

/// Parses the argument at index `place` as an integer.
pub(super) fn integer(arguments: Arguments<'_>, place: usize) -> Result<i64, Refused> {
    Ok(Args::new(arguments, place).integer()?)
}

/// Converts a number to a slot; `None` if it is out of range.
pub(super) fn slot(number: i64) -> Option<Slot> {
    u16::try_from(number).ok().and_then(Slot::new)
}

/// Parses the argument at index `place` as a slot, with the error text of the commands that assign slots.
pub(super) fn assigned_slot(arguments: Arguments<'_>, place: usize) -> Result<Slot, Refused> {
    integer(arguments, place).ok().and_then(slot).ok_or(Refused::InvalidSlot)
}

/// Parses the arguments from index `place` on as slots, and fails if a slot is repeated. Only then is `is_wrong`
/// called: if it rejects a slot before the repetition, that error is returned instead.
pub(super) fn slots(
    arguments: Arguments<'_>,
    place: usize,
    is_wrong: impl Fn(Slot) -> Option<Refused>,
) -> Result<SlotSet, Refused> {
    let all: Result<Vec<Slot>, Refused> =
        (place..arguments.len()).map(|place| assigned_slot(arguments, place)).collect();
    let all = all?;
    collect(|| all.iter().copied(), is_wrong)
}

/// Like [`slots`], but the arguments are ranges: pairs of a first and a last slot.
pub(super) fn ranges(
    arguments: Arguments<'_>,
    place: usize,
    is_wrong: impl Fn(Slot) -> Option<Refused>,
) -> Result<SlotSet, Refused> {
    let places = (place..arguments.len()).step_by(2);
    let all: Result<Vec<SlotRange>, Refused> = places.map(|place| range(arguments, place, false)).collect();
    let all = all?;
    collect(|| all.iter().flat_map(|range| range.iter()), is_wrong)
}

fn collect<I: Iterator<Item = Slot>>(
    all: impl Fn() -> I,
    is_wrong: impl Fn(Slot) -> Option<Refused>,
) -> Result<SlotSet, Refused> {
    let mut slots = SlotSet::new();
    for (number, slot) in all().enumerate() {
        if !slots.insert(slot) {
            let earlier = all().take(number).find_map(is_wrong);
            return Err(earlier.unwrap_or_else(|| Refused::Twice(slot.number())));
        }
    }
    Ok(slots)
}

/// Builds the error for a subcommand with the wrong number or form of arguments.
pub(super) fn shape(arguments: Arguments<'_>) -> Refused {
    Refused::Shape(shown(arguments, 1))
}

/// Parses the arguments at `place` and `place + 1` as a slot range. `capital`: the error text for a reversed range
/// begins with a capital letter.
pub(super) fn range(arguments: Arguments<'_>, place: usize, capital: bool) -> Result<SlotRange, Refused> {
    let (first, last) = (assigned_slot(arguments, place)?, assigned_slot(arguments, place + 1)?);
    SlotRange::new(first, last).ok_or_else(|| Refused::Backwards(first.number(), last.number(), capital))
}

/// Whether the argument at index `place` equals `word`, ignoring case.
pub(super) fn is(arguments: Arguments<'_>, place: usize, word: &str) -> bool {
    arguments.get(place).is_some_and(|argument| argument.eq_ignore_ascii_case(word.as_bytes()))
}

/// Converts an argument to text for an error message. The text is cut at the first zero byte, as in Redis, which uses C
/// strings.
pub(super) fn shown(arguments: Arguments<'_>, place: usize) -> String {
    let bytes = arguments.get(place).unwrap_or_default();
    String::from_utf8_lossy(bytes.split(|&byte| byte == 0).next().unwrap_or_default()).into_owned()
}

/// Parses the argument at index `place` as a node id. As in Redis, upper-case hex digits are not accepted.
pub(super) fn node_id(arguments: Arguments<'_>, place: usize) -> Result<NodeId, Refused> {
    let text = arguments.get(place).filter(|text| !text.iter().any(u8::is_ascii_uppercase));
    text.and_then(NodeId::parse).ok_or_else(|| Refused::UnknownNode(shown(arguments, place)))
}

impl ClusterAdapter {
    /// Looks up the node whose id is the third argument. Returns its index in the view, and the node.
    pub(super) fn known(&self, arguments: Arguments<'_>) -> Result<(usize, &ViewNode), Refused> {
        let id = node_id(arguments, 2)?;
        let place = self.view().place(id).ok_or(id)?;
        Ok((place, &self.view().nodes()[place]))
    }
}
