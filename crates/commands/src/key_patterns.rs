//! The slots of the keys that the patterns of SORT form.

use resp::Arguments;
use slot::Slot;

use crate::{Flags, Spec};

/// Returns an error if a BY or GET pattern of SORT can form keys outside the slot of the sorted key.
pub fn sorts_by_keys_elsewhere(spec: &Spec, arguments: Arguments<'_>) -> Option<&'static str> {
    if !spec.flags.contains(Flags::KEY_PATTERNS) {
        return None;
    }
    let key = Slot::of_key(arguments.get(1)?);
    let words: Vec<&[u8]> = arguments.iter().skip(2).collect();
    words.windows(2).find_map(|pair| {
        let (by, get) = (pair[0].eq_ignore_ascii_case(b"BY"), pair[0].eq_ignore_ascii_case(b"GET"));
        let makes_keys = pair[1].contains(&b'*') && slot_of_pattern(pair[1]) != Some(key);
        match (makes_keys, by, get) {
            (true, true, _) => Some(
                "ERR BY option of SORT denied in cluster mode when keys formed by the pattern may be in different slots.",
            ),
            (true, _, true) => Some(
                "ERR GET option of SORT denied in cluster mode when keys formed by the pattern may be in different slots.",
            ),
            _ => None,
        }
    })
}

/// Returns the slot of all keys that a SORT pattern can form, if the pattern's hash tag determines it.
fn slot_of_pattern(pattern: &[u8]) -> Option<Slot> {
    let open = pattern.iter().position(|&byte| byte == b'{')?;
    let length = pattern[open + 1..].iter().position(|&byte| byte == b'}')?;
    let tag = &pattern[open + 1..open + 1 + length];
    // A star before the tag or inside it could change the tag.
    let is_fixed = !tag.is_empty() && !pattern[..open + 1 + length].contains(&b'*');
    is_fixed.then(|| Slot::of_key(pattern))
}
