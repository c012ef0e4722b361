//! The BY and GET patterns of SORT.

/// Substitutes an element into a pattern of SORT. Returns the key, and the hash field if the pattern names one.
pub fn key_of_pattern<'a>(pattern: &'a [u8], element: &[u8]) -> Option<(Vec<u8>, Option<&'a [u8]>)> {
    let star = pattern.iter().position(|&byte| byte == b'*')?;
    let (before, after) = (&pattern[..star], &pattern[star + 1..]);
    let arrow = after.windows(2).position(|two| two == b"->").filter(|arrow| arrow + 2 < after.len());
    Some(([before, element, &after[..arrow.unwrap_or(after.len())]].concat(), arrow.map(|arrow| &after[arrow + 2..])))
}
