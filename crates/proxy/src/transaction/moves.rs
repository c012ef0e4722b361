//! Moves elements between two keys on different shards: LMOVE, SMOVE and their variants. Only the elements travel.

use bytes::Bytes;
use commands::Arity;

use super::Stop;
use super::attempt::Attempt;
use super::command::{Command, encode};
use super::prediction::Expected;
use super::sender::{bulk_of, count_of};
use crate::encoded::{each, is_error, line};

/// The arguments of a move between lists.
struct ListMove {
    is_from_left: bool,
    is_to_left: bool,
    count: usize,
    /// Nothing moves if the source has fewer than `count` elements.
    is_exact: bool,
    /// The elements move one by one. Otherwise they keep their order.
    is_one_by_one: bool,
    /// The reply is an array, and not one element. That is so for the commands that take options.
    replies_array: bool,
}

impl ListMove {
    /// Reads the arguments of a command that is known to be valid.
    fn parse(command: Command<'_>) -> Self {
        let is = |position, word: &str| command.word(position).eq_ignore_ascii_case(word.as_bytes());
        // The options of LMOVEM follow the two ends, and the timeout if there is one.
        let options = 5 + usize::from(command.spec.waits.is_some());
        let has_ends = command.arguments.len() >= options;
        let count = keyspace::parse_integer(command.word(options + 1)).and_then(|count| usize::try_from(count).ok());
        Self {
            is_from_left: has_ends && is(3, "LEFT"),
            is_to_left: !has_ends || is(4, "LEFT"),
            count: count.unwrap_or(1),
            is_exact: is(options, "EXACTLY"),
            is_one_by_one: !is(options + 2, "BULK"),
            replies_array: matches!(command.spec.arity, Arity::AtLeast(_)),
        }
    }
}

/// The elements of a reply that is an array of bulk strings.
pub(super) fn bulks_of(reply: &Bytes) -> Vec<Bytes> {
    let elements = line(reply, b'*').map(|(_, elements)| elements).unwrap_or_default();
    each(elements).filter_map(|element| bulk_of(&reply.slice_ref(element))).collect()
}

/// Runs LMOVE, LMOVEM, RPOPLPUSH or one of their blocking forms.
pub(super) async fn move_elements(attempt: &mut Attempt<'_, '_>, command: Command<'_>) -> Result<Bytes, Stop> {
    let nothing = command.reply_without_keys(attempt);
    if is_error(&nothing) {
        return Ok(nothing);
    }
    let (options, source, target) = (ListMove::parse(command), command.word(1), command.word(2));
    let (from, to) = (attempt.shard_of(source)?, attempt.shard_of(target)?);
    let [first, last] = match options.is_from_left {
        true => ["0".to_owned(), (options.count - 1).to_string()],
        false => [format!("-{}", options.count), "-1".to_owned()],
    };
    let range = command.derive([b"LRANGE", source, first.as_bytes(), last.as_bytes()]);
    let found = attempt.run(vec![(from, range), (to, command.derive([b"LLEN", target]))]).await?;
    let mut moved = bulks_of(&found[0]);
    if !is_error(&found[0]) && (moved.is_empty() || options.is_exact && moved.len() < options.count) {
        return Ok(nothing);
    }
    if let Some(error) = found.iter().find(|reply| is_error(reply)) {
        return Ok(error.clone());
    }
    if options.is_one_by_one && options.is_from_left == options.is_to_left {
        moved.reverse();
    }
    // `moved` is now in the order of the target.
    let mut pushed: Vec<&[u8]> = moved.iter().map(|element| &element[..]).collect();
    if options.is_to_left {
        pushed.reverse();
    }
    let count = moved.len().to_string();
    let pop = command.derive([if options.is_from_left { b"LPOP" } else { b"RPOP" }, source, count.as_bytes()]);
    let push = command.derive([if options.is_to_left { b"LPUSH" } else { b"RPUSH" }, target].into_iter().chain(pushed));
    attempt.defer(from, pop, Expected::Success).await?;
    attempt.defer(to, push, Expected::Success).await?;
    Ok(encode(command.operation, |reply| {
        if options.replies_array {
            reply.array(moved.len());
        }
        moved.iter().for_each(|element| reply.bulk(element));
    }))
}

/// Runs SMOVE.
pub(super) async fn move_member(attempt: &mut Attempt<'_, '_>, command: Command<'_>) -> Result<Bytes, Stop> {
    let (source, target, member) = (command.word(1), command.word(2), command.word(3));
    let (from, to) = (attempt.shard_of(source)?, attempt.shard_of(target)?);
    let checks = vec![
        (from, command.derive([b"SCARD", source])),
        (to, command.derive([b"SCARD", target])),
        (from, command.derive([b"SISMEMBER", source, member])),
    ];
    let found = attempt.run(checks).await?;
    // Without a source, the target's type does not matter.
    if let Some(reply) = found[..2].iter().find(|reply| is_error(reply)).filter(|_| count_of(&found[0]) != Some(0)) {
        return Ok(reply.clone());
    }
    if count_of(&found[2]) == Some(1) {
        attempt.defer(from, command.derive([b"SREM", source, member]), Expected::Success).await?;
        attempt.defer(to, command.derive([b"SADD", target, member]), Expected::Success).await?;
    }
    Ok(found[2].clone())
}
