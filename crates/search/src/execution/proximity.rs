//! Checks whether words are near enough to each other. Each word is a list of ascending spans.

use module_api::Outcome;

/// Where a document has a word. A Chinese word takes one position for each character, and any other word one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Span {
    pub(super) width: u32,
    /// The last position.
    pub(super) end: u32,
}

impl Span {
    /// The position before the first.
    fn before(self) -> i64 {
        i64::from(self.end) - i64::from(self.width)
    }
}

/// Whether the words occur with at most `slop` other words between them. Each combination of the widths that the words
/// have is tried on its own, after a call of `spend`.
pub(super) fn are_near(
    words: &[Vec<Span>],
    slop: u32,
    is_in_order: bool,
    spend: impl Fn() -> Outcome,
) -> Outcome<bool> {
    if words.len() < 2 || words.iter().any(Vec::is_empty) {
        return spend().map(|()| words.len() < 2);
    }
    let fit = if is_in_order { fit_in_order } else { fit_in_any_order };
    let mut rests: Vec<&[Span]> = words.iter().map(Vec::as_slice).collect();
    loop {
        spend()?;
        let chosen: Vec<&[Span]> = rests.iter().copied().map(narrowest).collect();
        let length_max = i64::from(slop) + chosen.iter().map(|spans| i64::from(spans[0].width)).sum::<i64>();
        if fit(chosen, length_max) {
            return Ok(true);
        }
        let Some(at) = rests.iter().position(|rest| narrowest(rest).len() < rest.len()) else { return Ok(false) };
        rests[at] = &rests[at][narrowest(rests[at]).len()..];
        rests.iter_mut().zip(words).take(at).for_each(|(rest, word)| *rest = word);
    }
}

fn narrowest(spans: &[Span]) -> &[Span] {
    &spans[..spans.partition_point(|span| span.width == spans[0].width)]
}

fn fit_in_order(mut words: Vec<&[Span]>, length_max: i64) -> bool {
    words[0].iter().any(|&first| {
        let last = words[1..].iter_mut().try_fold(first, |previous, rest| {
            *rest = &rest[rest.partition_point(|span| span.before() < i64::from(previous.end))..];
            rest.first().copied()
        });
        last.is_some_and(|last| i64::from(last.end) - first.before() <= length_max)
    })
}

/// Moves a window over the spans: its first word always advances.
fn fit_in_any_order(mut words: Vec<&[Span]>, length_max: i64) -> bool {
    while words.iter().all(|rest| !rest.is_empty()) {
        let end = words.iter().map(|rest| rest[0].end).max().unwrap_or(0);
        let first = words.iter_mut().min_by_key(|rest| rest[0].before()).expect("there are two words");
        if i64::from(end) - first[0].before() <= length_max {
            return true;
        }
        *first = &first[1..];
    }
    false
}

/// The least distance between a position of one word and a position of another.
pub(super) fn least_distance(one: &[u32], other: &[u32]) -> u32 {
    let nearest = |position: &u32| {
        let at = other.partition_point(|other| other < position);
        other[at.saturating_sub(1)..].iter().take(2).map(|other| other.abs_diff(*position)).min()
    };
    one.iter().filter_map(nearest).min().unwrap_or(0)
}
