//! Propagates whole values, and fields of hashes.

use std::collections::BTreeSet;

use keyspace::{Collection, Context, Keyspace, Semantics, StringRef, Timed, TouchedKey, Value, format_double};

use super::{Change, ChangedFields, FeedEncoder, quiet};

/// A large collection is propagated as several commands. Each has at most this many elements.
const ELEMENTS_MAX: usize = 1000;
/// Each command that propagates part of a large collection also ends after about this many bytes.
const COMMAND_BYTES_TARGET: usize = 256 << 10;

impl FeedEncoder {
    /// Propagates the current value and expiry time of a key, or its deletion.
    pub(super) fn propagate_value(&mut self, keyspace: &Keyspace, context: &Context, key: &TouchedKey) {
        let (database, name) = (key.database, &*key.key);
        let Some((value, expires_at_ms)) = keyspace.inspect_value(&quiet(context, database), name) else {
            return self.push(database, [b"DEL", name]);
        };
        let expiry = expires_at_ms.map(|expires_at_ms| expires_at_ms.to_string());
        let collection = match value {
            Value::String(text, _) => return self.propagate_string(database, name, &text, expiry.as_deref()),
            Value::Collection(Collection::String(big)) => {
                let text = StringRef::Big(&big).to_bytes();
                return self.propagate_string(database, name, &text, expiry.as_deref());
            }
            Value::Collection(collection) => collection,
        };
        if let Collection::Stream(_) | Collection::Module(_) = &collection {
            // No simple commands recreate the consumer groups of a stream, or any value of a module.
            let has_state =
                matches!(&collection, Collection::Stream(stream) if rdb::needs_redis_8(stream, context.now_ms));
            let value = match context.semantics {
                Semantics::V1 => Value::Collection(collection),
                Semantics::V2 | Semantics::V3 => rdb::without_empty_chunks(Value::Collection(collection)),
            };
            let payload = rdb::dump(&value);
            let expiry = expiry.unwrap_or_else(|| "0".to_owned());
            let mut words: [&[u8]; 6] = [b"RESTORE", name, expiry.as_bytes(), &payload, b"REPLACE", b"ABSTTL"];
            self.push(database, words);
            if has_state {
                let payload = rdb::dump_with_producers(&value, context.now_ms);
                words[3] = &payload;
                self.push_stream_state(database, &words, context.semantics);
            }
            return;
        }
        self.push(database, [b"DEL", name]);
        match &collection {
            Collection::List(list) => {
                self.propagate_elements(database, b"RPUSH", name, list.elements().map(|element| [element.to_vec()]));
            }
            Collection::Set(set) => {
                self.propagate_elements(database, b"SADD", name, set.iter().map(|member| [member.to_vec()]));
            }
            Collection::SortedSet(set) => {
                let pair = |(member, score): (&[u8], f64)| [format_double(score).into_bytes(), member.to_vec()];
                self.propagate_elements(database, b"ZADD", name, set.range(0..set.len()).map(pair));
            }
            Collection::Hash(hash) => {
                let pairs = hash.fields().map(|found| [found.field.to_vec(), found.value.to_vec()]);
                self.propagate_elements(database, b"HSET", name, pairs);
                if hash.expiring_count() > 0 {
                    let expiring = hash.fields().filter(|found| found.expires_at_ms.is_some());
                    self.propagate_field_expiries(database, name, expiring.collect());
                }
            }
            Collection::String(_) | Collection::Stream(_) | Collection::Module(_) => {
                unreachable!("these were propagated above")
            }
        }
        if let Some(expiry) = expiry {
            self.push(database, [b"PEXPIREAT", name, expiry.as_bytes()]);
        }
    }

    fn propagate_string(&mut self, database: usize, key: &[u8], text: &[u8], expiry: Option<&str>) {
        match expiry {
            None => self.push(database, [b"SET", key, text]),
            Some(expiry) => self.push(database, [b"SET", key, text, b"PXAT", expiry.as_bytes()]),
        }
    }

    fn propagate_elements<const N: usize>(
        &mut self,
        database: usize,
        command: &[u8],
        key: &[u8],
        elements: impl Iterator<Item = [Vec<u8>; N]>,
    ) {
        let begin = || vec![command.to_vec(), key.to_vec()];
        let (mut words, mut bytes) = (begin(), 0);
        for element in elements {
            bytes += element.iter().map(Vec::len).sum::<usize>();
            words.extend(element);
            if words.len() >= ELEMENTS_MAX || bytes >= COMMAND_BYTES_TARGET {
                self.push(database, std::mem::replace(&mut words, begin()));
                bytes = 0;
            }
        }
        if words.len() > 2 {
            self.push(database, words);
        }
    }

    /// Propagates the current state of the fields that a command names.
    pub(super) fn propagate_fields(&mut self, keyspace: &Keyspace, change: &Change<'_>, fields: ChangedFields) {
        let (context, key) = (quiet(change.context, change.context.database), change.key());
        let Ok(Some(hash)) = keyspace.read_hash(&context, key) else {
            return self.push(context.database, [b"DEL", key]);
        };
        let arguments = change.arguments;
        // A key named `fields` counts as the keyword only if no FIELDS follows, as in Valkey. Under V1 it always does.
        let from = if change.context.semantics == Semantics::V1 { 1 } else { 2 };
        let keyword_at = || arguments.iter().skip(from).position(|word| word.eq_ignore_ascii_case(b"FIELDS"));
        let behind = || keyword_at().map_or(1, |at| from + at) + 2;
        let (first, step) = match fields {
            ChangedFields::One => (2, usize::MAX),
            ChangedFields::Timed => (behind(), 1),
            ChangedFields::Set => (behind(), 2),
        };
        let (mut set, mut gone, mut left) = (vec![&b"HSET"[..], key], vec![&b"HDEL"[..], key], Vec::new());
        let mut seen =
            (matches!(fields, ChangedFields::Set) && change.context.semantics >= Semantics::V2).then(BTreeSet::new);
        for field in arguments
            .iter()
            .skip(first)
            .step_by(step)
            .filter(|field| seen.as_mut().is_none_or(|seen| seen.insert(*field)))
        {
            let Some(found) = hash.find(field) else {
                gone.push(field);
                continue;
            };
            if !matches!(fields, ChangedFields::Timed) {
                set.extend([field, found.value]);
            }
            // The HSET above removes a field's TTL, so the TTL must be sent again.
            if found.expires_at_ms.is_some() || matches!(fields, ChangedFields::Timed) {
                left.push(found);
            }
        }
        for words in [gone, set] {
            if words.len() > 2 {
                self.push(context.database, words);
            }
        }
        self.propagate_field_expiries(context.database, key, left);
    }

    /// Propagates the expiry times of fields. Servers before Redis 7.4 and Valkey 9 do not know these commands.
    fn propagate_field_expiries(&mut self, database: usize, key: &[u8], mut fields: Vec<Timed<'_>>) {
        fields.sort_by_key(|found| found.expires_at_ms);
        for alike in fields.chunk_by(|one, other| one.expires_at_ms == other.expires_at_ms) {
            let (expiry, count) = (alike[0].expires_at_ms.map(|ms| ms.to_string()), alike.len().to_string());
            let mut words = match &expiry {
                Some(expiry) => vec![b"HPEXPIREAT", key, expiry.as_bytes()],
                None => vec![b"HPERSIST", key],
            };
            words.extend([b"FIELDS", count.as_bytes()]);
            words.extend(alike.iter().map(|found| found.field));
            self.push_field_ttl(database, words, alike[0].expires_at_ms);
        }
    }
}
