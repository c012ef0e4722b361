//! Names the keys of a transaction across shards by their prefixes, and suggests a hash tag that puts them on one shard.
//!
//! A key consists of segments between colons. A segment with a digit counts as an id, and is shown as `*`.
//!
//! | keys | prefixes | suggestion |
//! | --- | --- | --- |
//! | `bull:mail:wait`, `bull:mail:17` | `bull:mail:` | `{bull:mail}:` |
//! | `user:7:name`, `user:7:cart` | `user:*:` | `{user:*}:` |
//! | `cart:7`, `user:7` | `cart: user:` | `cart:{*} user:{*}` |
//! | `cart:7`, `orders` | `cart: orders` | `{cart}cart: {cart}orders` |

use std::collections::BTreeSet;

use shard::CrossShardKeys;

/// The most prefixes that are named.
const PREFIXES_MAX: usize = 4;

fn segments(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    key.split(|byte| *byte == b':')
}

fn is_id(segment: &[u8]) -> bool {
    segment.iter().any(u8::is_ascii_digit)
}

/// `keys` must not be empty.
pub(super) fn describe(keys: &[&[u8]]) -> CrossShardKeys {
    let is_shared = |(position, segment): &(usize, &[u8])| {
        keys.iter().all(|key| {
            let mut rest = segments(key).skip(*position);
            rest.next() == Some(segment) && rest.next().is_some()
        })
    };
    let shared = segments(keys[0]).enumerate().take_while(is_shared);
    let pattern =
        shared.map(|(_, segment)| if is_id(segment) { b"*" } else { segment }).collect::<Vec<_>>().join(&b':');
    if !pattern.is_empty() {
        return CrossShardKeys {
            prefixes: [&pattern, &b":"[..]].concat(),
            tagged: [b"{", &pattern[..], b"}:"].concat(),
        };
    }
    let prefixes: BTreeSet<Vec<u8>> = keys.iter().map(|key| first_segment(key)).collect();
    let prefixes: Vec<Vec<u8>> = prefixes.into_iter().take(PREFIXES_MAX).collect();
    let id = segments(keys[0]).nth(1).filter(|segment| is_id(segment));
    let shares_id = id.is_some() && keys.iter().all(|key| segments(key).nth(1) == id);
    let tag: Vec<u8> = prefixes[0].iter().copied().filter(u8::is_ascii_alphabetic).collect();
    let tag = if tag.is_empty() { b"tag" } else { &tag[..] };
    let tagged = prefixes.iter().map(|prefix| match shares_id {
        true => [&prefix[..], b"{*}"].concat(),
        false => [b"{", tag, b"}", prefix].concat(),
    });
    CrossShardKeys { tagged: tagged.collect::<Vec<_>>().join(&b' '), prefixes: prefixes.join(&b' ') }
}

/// A key up to its first colon, or up to its first digit and then `*`.
fn first_segment(key: &[u8]) -> Vec<u8> {
    match key.iter().position(|byte| *byte == b':' || byte.is_ascii_digit()) {
        Some(end) if key[end] == b':' => key[..=end].to_vec(),
        Some(end) => [&key[..end], b"*"].concat(),
        None => key.to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_described_as_in_the_table() {
        for (keys, prefixes, tagged) in [
            ("bull:mail:wait bull:mail:17 bull:mail:17:lock", "bull:mail:", "{bull:mail}:"),
            ("user:7:name user:7:cart", "user:*:", "{user:*}:"),
            ("user:7 user:8", "user:", "{user}:"),
            ("cart:7 user:7", "cart: user:", "cart:{*} user:{*}"),
            ("cart:7 orders", "cart: orders", "{cart}cart: {cart}orders"),
            ("1 2", "*", "{tag}*"),
            (":a :b", ":", "{tag}:"),
        ] {
            let found = describe(&keys.split(' ').map(str::as_bytes).collect::<Vec<_>>());
            assert_eq!((found.prefixes, found.tagged), (prefixes.into(), tagged.into()), "{keys}");
        }
    }
}
