use super::*;

const CONCURRENT: u64 = 50;

fn append(key: &str, value: u64) -> (String, Access) {
    (key.to_owned(), Access::Append(value, None))
}

fn read(key: &str, values: &[u64]) -> (String, Access) {
    (key.to_owned(), Access::Read(Some(values.to_vec())))
}

fn sent(start: u64, end: u64, outcome: Outcome, accesses: &[(String, Access)]) -> ListTransaction {
    ListTransaction { client: 0, span: Span { start, end }, outcome, accesses: accesses.to_vec() }
}

fn done(start: u64, end: u64, accesses: &[(String, Access)]) -> ListTransaction {
    sent(start, end, Outcome::Done, accesses)
}

/// Verifies a history that ends with these contents of the lists `x` and `y`. Returns the violation, or "".
fn violation(history: &[ListTransaction], x: &[u64], y: &[u64]) -> String {
    let mut transactions = history.to_vec();
    transactions.push(done(100, 101, &[read("x", x), read("y", y)]));
    Appends { transactions }.verify().err().unwrap_or_default()
}

#[test]
fn a_transaction_takes_effect_whole_and_as_its_reply_says() {
    let with = |outcome, x, y| violation(&[sent(1, 2, outcome, &[append("x", 1), append("y", 2)])], x, y);
    assert_eq!(with(Outcome::Done, &[1], &[2]), "");
    assert_eq!(with(Outcome::Unknown, &[1], &[2]), "");
    assert_eq!(with(Outcome::Unknown, &[], &[]), "");
    assert!(with(Outcome::Unknown, &[1], &[]).contains("y has lost 2"));
    assert!(with(Outcome::Done, &[], &[]).contains("x has lost 1"));
    assert!(with(Outcome::Done, &[1, 1], &[2]).contains("more often"));
    assert!(with(Outcome::Refused, &[1], &[2]).contains("refused"));
}

#[test]
fn write_skew_is_a_cycle() {
    let first = done(1, CONCURRENT, &[read("x", &[]), append("y", 1)]);
    let second = |y| done(2, CONCURRENT, &[read("y", y), append("x", 2)]);
    assert_eq!(violation(&[first.clone(), second(&[1])], &[2], &[1]), "");
    assert_eq!(violation(&[first, second(&[])], &[2], &[1]).matches("-rw->").count(), 2);
}

#[test]
fn two_lists_agree_on_the_order_of_their_writers() {
    let writer = |start, x, y| done(start, CONCURRENT, &[append("x", x), append("y", y)]);
    let history = [writer(1, 1, 2), writer(2, 3, 4)];
    assert_eq!(violation(&history, &[3, 1], &[4, 2]), "");
    assert!(violation(&history, &[1, 3], &[4, 2]).contains("-ww->"));
}

#[test]
fn a_read_sees_the_transaction_that_an_earlier_read_has_seen() {
    let writer = done(1, CONCURRENT, &[append("x", 1), append("y", 2)]);
    let history = |start| [writer.clone(), done(2, 4, &[read("x", &[1])]), done(start, 6, &[read("y", &[])])];
    assert_eq!(violation(&history(3), &[1], &[2]), "");
    assert!(violation(&history(5), &[1], &[2]).contains("-real time->"));
}

#[test]
fn a_pipeline_keeps_its_order() {
    let pipeline = [done(1, 2, &[append("x", 1)]), done(1, 2, &[append("x", 2)])];
    assert_eq!(violation(&pipeline, &[1, 2], &[]), "");
    assert!(violation(&pipeline, &[2, 1], &[]).contains("-pipeline->"));
}

#[test]
fn a_transaction_reads_its_own_writes() {
    assert!(violation(&[done(1, 2, &[append("x", 1), read("x", &[])])], &[1], &[]).contains("within"));
}
