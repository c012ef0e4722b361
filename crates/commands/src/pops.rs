//! Pops: commands whose elements a client gets only once, so that a dropped reply loses them. XREADGROUP is one of them.

use resp::Arguments;

use crate::data::streams;
use crate::growth_rules::requested_count;
use crate::{Flags, Group, Spec, group_of};

/// Whether a command is a pop.
pub const fn pops(spec: &Spec) -> bool {
    spec.flags.contains(Flags::POPS) || spec.flags.contains(Flags::POPS_COUNT)
}

/// About how many elements a call of a pop returns at most.
pub fn popped_count_max(spec: &Spec, arguments: Arguments<'_>) -> usize {
    match group_of(spec) {
        Group::Stream => streams::returned_count_max(arguments),
        Group::Hash => arguments.len(),
        _ if spec.flags.contains(Flags::POPS_COUNT) => requested_count(arguments),
        _ => 1,
    }
}

/// For a blocking pop: the call with `count_max` as its count, if it has asked for more.
pub fn with_count_up_to(spec: &Spec, arguments: Arguments<'_>, count_max: usize) -> Option<Vec<u8>> {
    if popped_count_max(spec, arguments) <= count_max {
        return None;
    } else if group_of(spec) == Group::Stream {
        let stream_count = spec.keys(arguments).into_iter().flatten().count();
        let is_lowest = popped_count_max(spec, arguments) <= stream_count;
        return streams::with_total_count(arguments, count_max).filter(|_| !is_lowest);
    }
    let last = arguments.len() - 1;
    // The option follows the keys and the direction, so a key with its name is not in this place.
    spec.keys(arguments).into_iter().flatten().last().filter(|last_key| last_key + 3 == last)?;
    let (mut raw, count) = (Vec::new(), count_max.to_string());
    resp::write_command(&mut raw, arguments.between(0..last).chain([count.as_bytes()]).collect::<Vec<_>>());
    Some(raw)
}
