//! Patterns as KEYS, SCAN, CONFIG GET and PSUBSCRIBE take them.
//!
//! `*` matches any bytes, and `?` one byte. `[abc]`, `[^abc]` and `[a-z]` match one byte of a class. `\x` matches the
//! byte x. An unclosed class extends to the end of the pattern.

/// A pattern with more stars, not counting one at the end, matches nothing: Redis has the same nesting limit.
const STARS_MAX: usize = 1000;

/// Whether the whole text matches the pattern. Never takes exponential time: on a mismatch only the last star is
/// retried.
pub fn matches_glob(pattern: &[u8], text: &[u8], ignore_case: bool) -> bool {
    let mut unlimited = usize::MAX;
    matches_glob_within(pattern, text, ignore_case, &mut unlimited) == Some(true)
}

/// Like [`matches_glob`], but counts each byte of the pattern that it reads. `None` if it needs more than `bytes_left`.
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

    #[test]
    fn very_many_stars_match_nothing() {
        let matches = |pattern: &str| matches_glob(pattern.as_bytes(), &[b'a'; 3000], false);
        assert!(
            matches(&"*?".repeat(1000)) && matches(&("*?".repeat(1000) + "**")) && matches(&("**?".repeat(1000) + "*"))
        );
        assert!(!matches(&"*?".repeat(1001)) && !matches(&("*?".repeat(1001) + "*")));
    }
}
