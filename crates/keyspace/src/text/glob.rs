//! Patterns as KEYS, SCAN, CONFIG GET and PSUBSCRIBE take them.
//!
//! `*` matches any bytes, and `?` one byte. `[abc]`, `[^abc]` and `[a-z]` match one byte of a class. `\x` matches the
//! byte x. An unclosed class extends to the end of the pattern.

/// A pattern with more stars, not counting one at the end, matches nothing: Redis has the same nesting limit.
const STARS_MAX: usize = 1000;

/// Backtracking may read this many bytes for each byte of the text, and of the pattern. With more, the bit-parallel
/// search is faster.
const BACKTRACKING_PER_TEXT_BYTE: usize = 16;
const BACKTRACKING_PER_PATTERN_BYTE: usize = 256;

/// Whether the whole text matches the pattern.
pub fn matches_glob(pattern: &[u8], text: &[u8], ignore_case: bool) -> bool {
    let mut bytes_left = 1 + BACKTRACKING_PER_TEXT_BYTE * text.len() + BACKTRACKING_PER_PATTERN_BYTE * pattern.len();
    matches_glob_within(pattern, text, ignore_case, &mut bytes_left)
        .unwrap_or_else(|| matches_bit_parallel(pattern, text, ignore_case))
}

/// Matches with the shift-and algorithm, which compares a byte of the text with 128 elements of the pattern at once.
#[cold]
fn matches_bit_parallel(pattern: &[u8], text: &[u8], ignore_case: bool) -> bool {
    let skip_stars = |rest: &mut &[u8]| {
        let length = rest.iter().take_while(|&&byte| byte == b'*').count();
        *rest = &rest[length..];
        length > 0
    };
    let mut rest = pattern;
    let begins_with_star = skip_stars(&mut rest);
    let mut stars = usize::from(begins_with_star);
    // For each length: whether that much of the text matches the pattern before `rest`.
    let mut is_reached = vec![begins_with_star; text.len() + 1];
    is_reached[0] = true;
    while !rest.is_empty() && is_reached.contains(&true) {
        // Each element has one bit. `accepts` has the elements that match a byte, and `starred` those before a star.
        let (mut accepts, mut starred, mut count) = ([0_u128; 256], 0_u128, 0);
        while count < u128::BITS && !rest.is_empty() {
            for (byte, elements) in (0..=u8::MAX).zip(&mut accepts) {
                *elements |= u128::from(match_one(rest, byte, ignore_case).0) << count;
            }
            rest = &rest[match_one(rest, 0, ignore_case).1..];
            if skip_stars(&mut rest) {
                starred |= 1 << count;
                stars += usize::from(!rest.is_empty());
            }
            count += 1;
        }
        let (mut matched, last, mut may_begin) = (0_u128, 1 << (count - 1), std::mem::take(&mut is_reached[0]));
        for (byte, is_reached) in text.iter().zip(&mut is_reached[1..]) {
            matched = (((matched << 1) | u128::from(may_begin)) & accepts[usize::from(*byte)]) | (matched & starred);
            may_begin = std::mem::replace(is_reached, matched & last != 0);
        }
    }
    stars <= STARS_MAX && is_reached[text.len()]
}

/// Matches by backtracking to the last star, and counts each byte of the pattern that it reads. `None` if it needs more
/// than `bytes_left`.
#[inline]
pub(crate) fn matches_glob_within(
    pattern: &[u8],
    text: &[u8],
    ignore_case: bool,
    bytes_left: &mut usize,
) -> Option<bool> {
    let (mut at, mut done) = (0, 0);
    // Where to retry if the pattern after the last star does not match: after the star, one byte later in the text.
    let (mut retry, mut stars): (Option<(usize, usize)>, _) = (None, 0);
    loop {
        if pattern.get(at) == Some(&b'*') {
            let length = pattern[at..].iter().take_while(|&&byte| byte == b'*').count();
            *bytes_left = bytes_left.checked_sub(length)?;
            at += length;
            stars += 1;
            if at == pattern.len() {
                return Some(true);
            }
            if stars > STARS_MAX {
                return Some(false);
            }
            retry = Some((at, done));
            continue;
        }
        if done == text.len() && at == pattern.len() {
            return Some(true);
        }
        let (is_match, length) =
            text.get(done).map_or((false, 1), |&byte| match_one(&pattern[at..], byte, ignore_case));
        *bytes_left = bytes_left.checked_sub(length)?;
        if is_match {
            at += length;
            done += 1;
            continue;
        }
        match retry {
            Some((behind_star, from)) if from < text.len() => {
                retry = Some((behind_star, from + 1));
                (at, done) = (behind_star, from + 1);
            }
            _ => return Some(false),
        }
    }
}

/// Matches one byte against the pattern's first element, which must not be a star. Also returns the length of that
/// element.
fn match_one(pattern: &[u8], byte: u8, ignore_case: bool) -> (bool, usize) {
    let fold = |byte: u8| if ignore_case { byte.to_ascii_lowercase() } else { byte };
    match pattern {
        [] => (false, 1),
        [b'?', ..] => (true, 1),
        [b'[', class @ ..] => {
            let (matched, length) = match_class(class, fold(byte), fold);
            (matched, 1 + length)
        }
        [b'\\', escaped, ..] => (fold(*escaped) == fold(byte), 2),
        [literal, ..] => (fold(*literal) == fold(byte), 1),
    }
}

/// Returns whether a character class matches the byte, and the length of the class including its `]`. `class` starts
/// after the `[`.
fn match_class(class: &[u8], byte: u8, fold: impl Fn(u8) -> u8) -> (bool, usize) {
    let negated = class.first() == Some(&b'^');
    let mut at = usize::from(negated);
    let mut holds = false;
    loop {
        match &class[at..] {
            [] => break,
            [b']', ..] => {
                at += 1;
                break;
            }
            [b'\\', escaped, ..] => {
                holds |= fold(*escaped) == byte;
                at += 2;
            }
            [first, b'-', last, ..] => {
                let (first, last) = (fold(*first), fold(*last));
                holds |= (first.min(last)..=first.max(last)).contains(&byte);
                at += 3;
            }
            [single, ..] => {
                holds |= fold(*single) == byte;
                at += 1;
            }
        }
    }
    (holds != negated, at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_as_redis_does() {
        let yes = [
            ("*", ""),
            ("", ""),
            ("h?llo", "hallo"),
            ("h*llo", "heeeello"),
            ("h[ae]llo", "hallo"),
            ("h[^e]llo", "hallo"),
            ("h[a-b]llo", "hbllo"),
            ("h[b-a]llo", "hallo"),
            (r"\*", "*"),
            (r"a\", r"a\"),
            ("a**b*", "ab"),
            ("[ab", "a"),
            (r"[\]]", "]"),
            ("*a*b*c", "xxaxxbxxc"),
            ("[a-", "-"),
        ];
        for (pattern, text) in yes {
            assert!(matches_glob(pattern.as_bytes(), text.as_bytes(), false), "{pattern} {text}");
        }
        let no = [
            ("", "a"),
            ("?", ""),
            ("h[^e]llo", "hello"),
            ("a*b", "abc"),
            (r"\*", "a"),
            ("[]a]", "a"),
            ("Hello", "hello"),
            ("a", ""),
        ];
        for (pattern, text) in no {
            assert!(!matches_glob(pattern.as_bytes(), text.as_bytes(), false), "{pattern} {text}");
        }
        assert!(matches_glob(b"H[A-F]LLO", b"hello", true));
    }

    /// A pattern of many stars must not take exponential time.
    #[test]
    fn many_stars_end() {
        let pattern = [b"a*".repeat(60), b"b".to_vec()].concat();
        assert!(!matches_glob(&pattern, &[b'a'; 400], false));
    }

    /// Backtracking would read 10^10 bytes.
    #[test]
    fn a_long_pattern_is_searched_in_a_long_text() {
        let pattern = format!("*{}?b*", "a".repeat(100_000));
        let text = "a".repeat(200_000);
        assert!(!matches_glob(pattern.as_bytes(), text.as_bytes(), false));
        assert!(matches_glob(pattern.as_bytes(), (text + "Bc").as_bytes(), true));
    }

    #[test]
    fn both_algorithms_agree() {
        let agree = |pattern: &[u8], text: &[u8], ignore_case| {
            let expected = matches_glob_within(pattern, text, ignore_case, &mut { usize::MAX });
            assert_eq!(Some(matches_bit_parallel(pattern, text, ignore_case)), expected, "{pattern:?} {text:?}");
        };
        let words = |alphabet: &'static [u8], length_max: u32| {
            let word = move |length, number: usize| -> Vec<u8> {
                (0..length).map(|place| alphabet[number / alphabet.len().pow(place) % alphabet.len()]).collect()
            };
            (0..=length_max).flat_map(move |length| (0..alphabet.len().pow(length)).map(move |n| word(length, n)))
        };
        for pattern in words(br"aB*?[]\", 4) {
            words(b"ab", 3).for_each(|text| agree(&pattern, &text, pattern.len() % 2 == 0));
        }
        // These patterns cross the boundary between two groups of 128 elements.
        for (before, pattern) in (126..=128).flat_map(|before| words(b"ab*", 3).map(move |word| (before, word))) {
            let pad = |word: &[u8]| [&b"a".repeat(before), word].concat();
            words(b"ab", 4).for_each(|text| agree(&pad(&pattern), &pad(&text), false));
        }
        for (stars, end) in [(1000, ""), (1000, "*"), (1001, ""), (1001, "*")] {
            agree(("*?".repeat(stars) + end).as_bytes(), &[b'a'; 1500], false);
        }
    }

    #[test]
    fn very_many_stars_match_nothing() {
        let matches = |pattern: &str| matches_glob(pattern.as_bytes(), &[b'a'; 3000], false);
        assert!(
            matches(&"*?".repeat(1000)) && matches(&("*?".repeat(1000) + "**")) && matches(&("**?".repeat(1000) + "*"))
        );
        assert!(!matches(&"*?".repeat(1001)) && !matches(&("*?".repeat(1001) + "*")));
    }
}
