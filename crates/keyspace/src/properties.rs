//! Property tests: invariants that hold after any sequence of keyspace calls. Every run tests the same cases.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, RngSeed};
use slot::Slot;

use crate::layout::expiry_index::ExpiryIndex;
use crate::layout::span;
use crate::*;

const DATABASES: usize = 3;
const NAMES: u8 = 20;

fn config() -> Config {
    Config { cases: 400, failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..Config::default() }
}

/// A call of the keyspace, which may fail because the key has a value of another type.
#[derive(Clone, Copy, Debug)]
struct Call {
    what: What,
    database: usize,
    key: u8,
    number: u32,
}

#[derive(Clone, Copy, Debug)]
enum What {
    Set,
    Append,
    SetRange,
    SetBit,
    Increment,
    Remove,
    SetExpiry,
    Copy,
    Rename,
    Push,
    Pop,
    ExpectElement,
    AddMembers,
    RemoveMember,
    AddScores,
    RemoveRanks,
    SetFields,
    RemoveField,
    AddStreamEntry,
    DeleteStreamEntry,
    ReadAsGroup,
    SetMany,
    RemoveMany,
    RemoveExpired,
    ExpireActively,
    Flush,
    Swap,
    Reload,
}

fn calls() -> impl Strategy<Value = Vec<Call>> {
    use What::*;
    let strings = select(vec![Set, Append, SetRange, SetBit, Increment]);
    let keys = select(vec![Remove, SetExpiry, Copy, Rename, SetMany, RemoveMany]);
    let collections = select(vec![
        Push,
        Pop,
        ExpectElement,
        AddMembers,
        RemoveMember,
        AddScores,
        RemoveRanks,
        SetFields,
        RemoveField,
        AddStreamEntry,
        DeleteStreamEntry,
        ReadAsGroup,
    ]);
    let all = select(vec![RemoveExpired, RemoveExpired, ExpireActively, Flush, Swap, Reload]);
    let what = prop_oneof![4 => strings, 4 => keys, 9 => collections, 2 => all];
    let call = (what, 0..DATABASES, 0..NAMES, 0..100_000u32);
    vec(call.prop_map(|(what, database, key, number)| Call { what, database, key, number }), 0..40)
}

/// Returns the name of a test key. Some names share a slot, and most value types have names of their own.
fn name(key: u8) -> Vec<u8> {
    format!("{{{}}}{key}", key % 7).into_bytes()
}

fn id(number: u32) -> StreamId {
    StreamId::new(number.into(), 0)
}

/// Runs a call as a command of an entry, and returns its result as text.
fn run(keyspace: &mut Keyspace, call: Call) -> String {
    let context = Context::of_entry(call.database, keyspace.clock_ms(), call.number.into());
    keyspace.begin_command();
    let said = match call.what {
        What::Set | What::Append | What::SetRange | What::SetBit | What::Increment => {
            change_string(keyspace, &context, call)
        }
        What::Push | What::Pop | What::ExpectElement => change_list(keyspace, &context, call),
        What::AddMembers | What::RemoveMember | What::AddScores | What::RemoveRanks => {
            change_members(keyspace, &context, call)
        }
        What::SetFields | What::RemoveField => change_hash(keyspace, &context, call),
        What::AddStreamEntry | What::DeleteStreamEntry | What::ReadAsGroup => change_stream(keyspace, &context, call),
        _ => change_keys(keyspace, &context, call),
    };
    keyspace.end_command(&context);
    said.unwrap_or_else(|error| format!("{error:?}"))
}

type Said = Result<String, DataError>;

fn change_string(keyspace: &mut Keyspace, context: &Context, Call { what, key, number, .. }: Call) -> Said {
    let (key, small) = (name(key), number as usize % 50);
    let bytes = vec![b'0' + key[1] % 10; [1, 3, 300, 17_000, 70_000][number as usize % 5]];
    Ok(match what {
        What::Set => {
            let expiry = match number % 3 {
                0 => ExpiryChange::Clear,
                1 => ExpiryChange::Keep,
                _ => ExpiryChange::At(context.now_ms + small as u64),
            };
            keyspace.set_string(context, &key, &bytes, expiry);
            String::new()
        }
        What::Append => format!("{}", keyspace.append(context, &key, &bytes)?),
        What::SetRange => format!("{}", keyspace.set_range(context, &key, number as usize, &bytes)?),
        What::SetBit => format!("{}", keyspace.set_bit(context, &key, number as usize, number % 2 == 0)?),
        _ => format!("{}", keyspace.increment(context, &key, number.into())?),
    })
}

fn change_list(keyspace: &mut Keyspace, context: &Context, Call { what, key, number, .. }: Call) -> Said {
    let (key, settings) = (name(key), *keyspace.settings());
    let elements: Vec<Vec<u8>> = (0..number % 400).map(|at| vec![b'e'; at as usize % 90]).collect();
    let mut list = keyspace.edit_or_new::<ListValue>(context, &key)?;
    match what {
        What::Push => list.push_all(ListEnd::Back, elements.iter().map(Vec::as_slice), &settings),
        What::ExpectElement => ListValue::grow_without_insert(&mut list, &[0; 9000], &settings),
        _ if list.is_empty() => (),
        _ => {
            let count = list.len().min(number as usize % 300);
            list.remove_at_end(ListEnd::Front, count, &settings);
        }
    }
    Ok(format!("{}", list.len()))
}

fn change_members(keyspace: &mut Keyspace, context: &Context, Call { what, key, number, .. }: Call) -> Said {
    let (key, settings, count) = (name(key), *keyspace.settings(), number % 700);
    let member = |at: u32| if number % 2 == 0 { at.to_string() } else { format!("member {at}") };
    if matches!(what, What::AddMembers | What::RemoveMember) {
        let mut set = keyspace.edit_or_new::<SetValue>(context, &key)?;
        if matches!(what, What::RemoveMember) {
            return Ok(format!("{}", set.contains(member(count).as_bytes()) && set.remove(member(count).as_bytes())));
        }
        SetValue::expect(&mut set, member(0).as_bytes(), count as usize, &settings, Semantics::V1);
        for at in 0..count {
            set.insert(member(at).as_bytes(), &settings);
        }
        return Ok(format!("{}", set.len()));
    }
    let mut set = keyspace.edit_or_new::<SortedSetValue>(context, &key)?;
    if matches!(what, What::RemoveRanks) {
        let (from, to) = (set.len() / 3, set.len().min(count as usize));
        if from < to {
            set.remove_range(from..to);
        }
        return Ok(format!("{}", set.len()));
    }
    SortedSetValue::expect(&mut set, count as usize, 9, &settings);
    for at in 0..count {
        set.insert(member(at).as_bytes(), f64::from(at % 9), &settings);
    }
    Ok(format!("{}", set.len()))
}

fn change_hash(keyspace: &mut Keyspace, context: &Context, Call { what, key, number, .. }: Call) -> Said {
    let (key, settings) = (name(key), *keyspace.settings());
    let mut hash = keyspace.edit_or_new::<HashValue>(context, &key)?;
    let count = if number % 3 == 0 { 4 } else { number % 300 };
    for at in 0..count {
        let field = format!("field {at}");
        hash.remove_if_expired(context, field.as_bytes());
        if matches!(what, What::RemoveField) {
            let is_there = hash.live(context).contains(field.as_bytes());
            if is_there && at % 5 != 0 {
                hash.remove(field.as_bytes());
            }
        } else {
            let expiry = match (number + at) % 40 {
                0 => ExpiryChange::At(context.now_ms + 1 + u64::from(at)),
                1 => ExpiryChange::Clear,
                _ => ExpiryChange::Keep,
            };
            hash.insert(field.as_bytes(), &vec![b'v'; number as usize % 70], expiry, &settings);
        }
    }
    Ok(format!("{} {}", hash.len(), hash.expiring_count()))
}

fn change_stream(keyspace: &mut Keyspace, context: &Context, Call { what, key, number, .. }: Call) -> Said {
    let (key, settings) = (name(key), *keyspace.settings());
    let mut stream = keyspace.edit_or_new::<StreamValue>(context, &key)?;
    match what {
        What::AddStreamEntry => {
            for _ in 0..number % 200 {
                let next = StreamId::new(stream.last_id().ms + 1, 0);
                stream.append(next, [(&b"field"[..], &b"value"[..])].into_iter(), &settings);
            }
        }
        What::DeleteStreamEntry if stream.is_new() => (),
        What::DeleteStreamEntry => {
            stream.delete(id(number % 99));
        }
        _ => {
            stream.add_group(b"group", StreamGroup::new(StreamId::MIN, 0));
            stream.change_group(b"group", |group| {
                group.touch_consumer(b"consumer", 1);
                group.assign(id(number % 99), b"consumer", 1, 1);
            });
        }
    }
    Ok(format!("{} {:?}", stream.entry_count(), stream.last_id()))
}

fn change_keys(keyspace: &mut Keyspace, context: &Context, Call { what, database, key, number }: Call) -> Said {
    let (key, other, to) = (name(key), name(number.to_le_bytes()[0] % NAMES), number as usize % DATABASES);
    let many = |at: u32| format!("{{{}}}many {at}", at % 3).into_bytes();
    Ok(match what {
        What::Remove => format!("{}", keyspace.remove(context, &key)),
        What::SetExpiry => {
            let expires_at_ms = (number % 3 > 0).then_some(context.now_ms + u64::from(number % 60));
            format!("{}", keyspace.set_expiry(context, &key, expires_at_ms))
        }
        What::Copy | What::Rename => {
            let taken =
                if matches!(what, What::Copy) { keyspace.value(context, &key) } else { keyspace.take(context, &key) };
            let is_there = taken.is_some();
            if let Some((value, expires_at_ms)) = taken {
                keyspace.put(&context.in_database(to), &other, value, expires_at_ms);
            }
            format!("{is_there}")
        }
        What::SetMany => {
            for at in 0..number % 300 {
                let expiry = if at % 9 == 0 { ExpiryChange::At(context.now_ms + 9) } else { ExpiryChange::Clear };
                keyspace.set_string(context, &many(at), &vec![b'm'; number as usize % 400], expiry);
            }
            String::new()
        }
        What::RemoveMany => {
            let numbers = number % 100..number % 300;
            format!("{}", numbers.filter(|&at| keyspace.remove(context, &many(at))).count())
        }
        What::RemoveExpired => {
            format!("{}", keyspace.remove_expired(context.now_ms + u64::from(number % 30), number as usize % 20))
        }
        What::ExpireActively => {
            keyspace.set_expires_actively(number % 2 == 0);
            String::new()
        }
        What::Flush => format!("{}", keyspace.flush(database)),
        What::Swap => {
            keyspace.swap(database, to);
            String::new()
        }
        _ => {
            let frozen = keyspace.freeze();
            let mut read_back =
                Keyspace::restore(frozen.settings, frozen.clock_ms, frozen.revision, frozen.deletions.clone());
            read_back.set_expires_actively(frozen.expires_actively);
            for key in frozen.keys() {
                read_back.restore_key(key.database, key.key, key.to_value(), key.expires_at_ms, key.revision);
            }
            format!("{}", keyspace.reload(read_back, |key| key.to_value()))
        }
    })
}

fn run_all(keyspace: &mut Keyspace, calls: &[Call]) -> Vec<String> {
    let each = calls.iter().map(|&call| {
        let said = run(keyspace, call);
        keyspace.take_effects();
        said
    });
    each.collect()
}

/// Checks that all counts, expiry indexes and totals match the keys.
pub(crate) fn assert_in_step(keyspace: &Keyspace) {
    for (number, database) in keyspace.databases.iter().enumerate() {
        let Some(database) = database else { continue };
        let (mut expiries, mut field_expiries) = (ExpiryIndex::default(), ExpiryIndex::default());
        let (mut count, mut in_slots) = (0, vec![0; usize::from(slot::SLOT_COUNT)]);
        let mut span_bytes = vec![0; span::SPAN_COUNT];
        for key in database.iter_from(keyspace.settings().hash_key, Slot::FIRST, 0) {
            let (slot, location) = (key.slot.number(), keyspace.location(number, key.record.key));
            let part = database.part(location.slot, location.hash).unwrap();
            let out_of_line = key.record.location().map(|at| part.value(at));
            expiries.change(None, key.record.expires_at_ms, slot, key.hash);
            field_expiries.change(None, out_of_line.and_then(Collection::next_expiry_ms), slot, key.hash);
            span_bytes[span::span_of(key.slot)] +=
                key.record.allocated_bytes() + out_of_line.map_or(0, Collection::allocated_bytes);
            count += 1;
            in_slots[key.slot.index()] += 1;
        }
        assert_eq!((database.counts.total(), database.allocated_bytes), (count, span_bytes.iter().sum()));
        assert_eq!(database.span_bytes, span_bytes);
        assert!((0..in_slots.len()).all(|slot| in_slots[slot] == 0 || database.counts.at(slot) == in_slots[slot]));
        assert!(database.expiries == expiries && database.field_expiries == field_expiries);
    }
}

/// The observable state of a keyspace.
#[derive(PartialEq)]
struct Seen {
    digest: u64,
    deletions: Deletions,
    next_expiry_ms: Option<u64>,
    read: Vec<String>,
}

fn see(keyspace: &Keyspace) -> Seen {
    assert_in_step(keyspace);
    let next_expiry_ms = keyspace.next_expiry_ms();
    Seen { digest: keyspace.digest(), deletions: keyspace.deletions.clone(), next_expiry_ms, read: read(keyspace) }
}

/// Collects the results of reads, both at the log clock and with a leader's wall clock that is ahead of it.
fn read(keyspace: &Keyspace) -> Vec<String> {
    let now_ms = keyspace.clock_ms();
    let contexts = (0..DATABASES).flat_map(|database| {
        [0, 7].map(|ahead_ms| Context::of_read(database, now_ms + ahead_ms, now_ms + 2 * ahead_ms, 5))
    });
    let mut seen = vec![keyspace.revision().to_string()];
    for context in contexts {
        let database = context.database;
        let mut cursor = SCAN_DONE;
        loop {
            let page = keyspace.scan(&context, cursor, 10, |_| true);
            seen.push(format!("{cursor} {:?}", page.keys));
            cursor = page.cursor;
            if cursor == SCAN_DONE {
                break;
            }
        }
        seen.extend((0..NAMES).map(|key| read_key(keyspace, &context, &name(key))));
        let counts = (keyspace.key_count(database), keyspace.expiring_hash_count(database));
        let random = keyspace.random_key(&context).map(<[u8]>::to_vec);
        let flags = (
            context.expired_by_wall_clock.get(),
            context.stores_result.get(),
            context.hits.get(),
            context.misses.get(),
        );
        seen.push(format!("{counts:?} {:?} {random:?} {flags:?}", keyspace.expiring(database)));
        seen.push(format!("{}", keyspace.keys(&context).count()));
    }
    seen
}

fn read_key(keyspace: &Keyspace, context: &Context, key: &[u8]) -> String {
    let fields = keyspace.read_hash(context, key).ok().flatten().map(|hash| {
        let expires_at_ms = hash.find(b"field 0").map(|found| found.expires_at_ms);
        (hash.len(), hash.pairs().count(), expires_at_ms)
    });
    let mut digest = Digest::new();
    match keyspace.inspect_value(context, key) {
        Some((Value::String(bytes, _), _)) => digest.bytes(&bytes),
        Some((Value::Collection(collection), _)) => collection.digest(&mut digest),
        None => (),
    }
    let facts = (keyspace.expires_at_ms(context, key), keyspace.encoding(context, key));
    let slot_count = keyspace.slot_key_count(context, Slot::of_key(key));
    format!("{facts:?} {fields:?} {:?} {slot_count} {}", keyspace.watch_mark(context, key), digest.finish())
}

/// Returns the memory usage of each key, followed by that of the whole keyspace.
fn bytes(keyspace: &Keyspace) -> Vec<Option<usize>> {
    let contexts = (0..DATABASES).map(|database| Context::of_entry(database, keyspace.clock_ms(), 0));
    let of_keys = contexts.flat_map(|context| (0..NAMES).map(move |key| keyspace.key_bytes(&context, &name(key))));
    of_keys.chain([Some(keyspace.allocated_bytes())]).collect()
}

proptest! {
    #![proptest_config(config())]

    /// After an undo everything is as before, and the same calls have the same results as if nothing had happened.
    #[test]
    #[ignore = "slow"]
    fn undone_changes_leave_no_trace(before in calls(), script in calls(), after in calls()) {
        let [mut tried, mut plain] = [(); 2].map(|()| Keyspace::new(Settings::new([1, 2])));
        prop_assert_eq!(run_all(&mut tried, &before), run_all(&mut plain, &before));
        let (seen, held) = (see(&tried), bytes(&tried));
        tried.begin_undo();
        let said = run_all(&mut tried, &script);
        tried.undo_changes();
        prop_assert!(see(&tried) == seen);
        prop_assert_eq!(bytes(&tried), held);
        tried.take_effects();

        prop_assert_eq!(&run_all(&mut tried, &script), &said);
        prop_assert_eq!(run_all(&mut plain, &script), said);
        prop_assert!(see(&tried) == see(&plain));
        prop_assert_eq!(bytes(&tried), bytes(&plain));

        // Changes that are kept give the same state as changes without an undo log. Only copied blocks differ: they
        // have no spare capacity.
        tried.begin_undo();
        prop_assert_eq!(run_all(&mut tried, &after), run_all(&mut plain, &after));
        tried.keep_changes();
        prop_assert!(see(&tried) == see(&plain));
    }

    /// A copy shows what the keyspace showed when it was made, whatever is changed later.
    #[test]
    #[ignore = "slow"]
    fn a_copy_to_read_stays_as_it_was(before in calls(), after in calls()) {
        let mut keyspace = Keyspace::new(Settings::new([1, 2]));
        run_all(&mut keyspace, &before);
        let copy = keyspace.copy_to_read();
        let (shown, held, digest) = (read(&keyspace), bytes(&keyspace), keyspace.digest());
        run_all(&mut keyspace, &after);
        prop_assert!(read(&copy) == shown);
        prop_assert_eq!((bytes(&copy), copy.digest()), (held, digest));
        drop(copy);
        assert_in_step(&keyspace);
    }
}

/// A read-only copy must be `Send` and `Sync`, because another thread reads it.
#[test]
fn a_keyspace_can_be_sent() {
    fn is_shared<T: Send + Sync>(_: &T) {}
    is_shared(&Keyspace::new(Settings::new([1, 2])).copy_to_read());
}
