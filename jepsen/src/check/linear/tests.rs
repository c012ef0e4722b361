use super::{Effect, Entry, Verdict, search};

/// Operations on a register that is 0 at first.
#[derive(Clone, Debug)]
enum Call {
    Read(u8),
    Write(u8),
    /// Old and new value.
    Swap(u8, u8),
}

impl Effect for Call {
    type State = u8;

    fn apply(&self, state: &u8) -> Option<u8> {
        match *self {
            Self::Read(value) => (value == *state).then_some(value),
            Self::Write(value) => Some(value),
            Self::Swap(old, new) => (old == *state).then_some(new),
        }
    }

    fn is_read(&self) -> bool {
        matches!(self, Self::Read(_))
    }
}

/// An operation from `sent` to `done`; 0 as the end means that it is open.
fn entry(effect: Call, sent: u64, done: u64) -> Entry<Call> {
    Entry { effect, sent, done: (done > 0).then_some(done) }
}

fn verdict(history: &[Entry<Call>]) -> Verdict {
    search(history, 0, 100_000)
}

#[test]
fn one_after_the_other_must_see_the_last_write() {
    let write = entry(Call::Write(1), 1, 2);
    assert_eq!(verdict(&[]), Verdict::Linearizable);
    assert_eq!(verdict(&[write.clone(), entry(Call::Read(1), 3, 4)]), Verdict::Linearizable);
    assert_eq!(verdict(&[write, entry(Call::Read(0), 3, 4)]), Verdict::Not);
}

#[test]
fn a_read_beside_a_write_may_see_either_value() {
    let write = entry(Call::Write(1), 1, 10);
    for value in [0, 1] {
        assert_eq!(verdict(&[write.clone(), entry(Call::Read(value), 2, 3)]), Verdict::Linearizable);
    }
    // But once a read has seen the new value, no later read may see the old one.
    let back = [write, entry(Call::Read(1), 2, 3), entry(Call::Read(0), 4, 5)];
    assert_eq!(verdict(&back), Verdict::Not);
}

#[test]
fn an_open_write_may_happen_late_or_never() {
    let open = entry(Call::Write(1), 1, 0);
    assert_eq!(verdict(&[open.clone(), entry(Call::Read(0), 5, 6)]), Verdict::Linearizable);
    let late = [open.clone(), entry(Call::Read(0), 5, 6), entry(Call::Read(1), 7, 8)];
    assert_eq!(verdict(&late), Verdict::Linearizable);
    let twice = [open, entry(Call::Read(1), 5, 6), entry(Call::Write(2), 7, 8), entry(Call::Read(1), 9, 10)];
    assert_eq!(verdict(&twice), Verdict::Not);
}

#[test]
fn an_open_write_does_not_happen_before_its_request() {
    assert_eq!(verdict(&[entry(Call::Read(1), 1, 2), entry(Call::Write(1), 3, 0)]), Verdict::Not);
}

#[test]
fn two_swaps_cannot_both_find_the_old_value() {
    let swaps = [entry(Call::Swap(0, 1), 1, 9), entry(Call::Swap(0, 2), 2, 8)];
    assert_eq!(verdict(&swaps), Verdict::Not);
    let chain = [entry(Call::Swap(2, 1), 1, 9), entry(Call::Swap(0, 2), 2, 8), entry(Call::Read(1), 10, 11)];
    assert_eq!(verdict(&chain), Verdict::Linearizable);
}

#[test]
fn the_example_of_herlihy_and_wing() {
    // Two writes overlap; two later readers must agree which one was last.
    let writes = [entry(Call::Write(1), 1, 5), entry(Call::Write(2), 2, 6)];
    let reads = |first, second| [entry(Call::Read(first), 7, 8), entry(Call::Read(second), 9, 10)];
    assert_eq!(verdict(&[&writes[..], &reads(1, 1)].concat()), Verdict::Linearizable);
    assert_eq!(verdict(&[&writes[..], &reads(2, 2)].concat()), Verdict::Linearizable);
    assert_eq!(verdict(&[&writes[..], &reads(1, 2)].concat()), Verdict::Not);
}

#[test]
fn the_search_gives_up_at_its_limit() {
    let mut history: Vec<Entry<Call>> = (1..=20).map(|value| entry(Call::Write(value), 1, 100)).collect();
    history.push(entry(Call::Read(99), 101, 102));
    assert_eq!(search(&history, 0, 1000), Verdict::Unknown);
}

/// A long history with as many concurrent clients as a real run is checked quickly.
#[test]
fn a_long_history_with_many_clients_is_no_problem() {
    let mut history = Vec::new();
    for round in 0..100_u64 {
        let start = round * 100;
        for client in 0..6_u64 {
            let value = u8::try_from((round * 6 + client) % 250 + 1).unwrap();
            history.push(entry(Call::Write(value), start + client, start + 50 + client));
        }
        let last = u8::try_from((round * 6 + 3) % 250 + 1).unwrap();
        history.push(entry(Call::Read(last), start + 60, start + 70));
    }
    assert_eq!(verdict(&history), Verdict::Linearizable);
}
