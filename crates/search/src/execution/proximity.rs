//! Checks whether words are near enough to each other. Each word is a list of ascending positions.

/// Whether the words occur with at most `slop` other words between them.
pub(super) fn are_near(words: &[Vec<u32>], slop: u32, is_in_order: bool) -> bool {
    match words {
        [] | [_] => true,
        _ if is_in_order => are_near_in_order(words, slop),
        _ => are_near_in_any_order(words, slop),
    }
}

fn is_tight(first: u32, last: u32, count: usize, slop: u32) -> bool {
    u64::from(last - first) < u64::from(slop) + count as u64
}

fn are_near_in_order(words: &[Vec<u32>], slop: u32) -> bool {
    let mut rests: Vec<&[u32]> = words[1..].iter().map(Vec::as_slice).collect();
    words[0].iter().any(|&first| {
        let last = rests.iter_mut().try_fold(first, |previous, rest| {
            *rest = &rest[rest.partition_point(|position| *position <= previous)..];
            rest.first().copied()
        });
        last.is_some_and(|last| is_tight(first, last, words.len(), slop))
    })
}

/// Moves a window over the positions: its first word always advances.
fn are_near_in_any_order(words: &[Vec<u32>], slop: u32) -> bool {
    let mut rests: Vec<&[u32]> = words.iter().map(Vec::as_slice).collect();
    while rests.iter().all(|rest| !rest.is_empty()) {
        let last = rests.iter().map(|rest| rest[0]).max().unwrap_or(0);
        let first = rests.iter_mut().min_by_key(|rest| rest[0]).expect("there are two words");
        if is_tight(first[0], last, words.len(), slop) {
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
