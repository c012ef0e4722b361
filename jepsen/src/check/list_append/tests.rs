use crate::check::Checked;
use crate::history::from_lines;

fn checked(lines: &[&str]) -> Checked {
    super::check(&from_lines(lines).iter().collect::<Vec<_>>())
}

fn kinds(lines: &[&str]) -> Vec<&'static str> {
    checked(lines).kinds
}

#[test]
fn a_strictly_serializable_history_passes() {
    let history = [
        "0 9 T x=1 y -> [1, [2]]",
        "1 8 T y=2 y x -> [1, [2], []]",
        "2 3 T x=3 -> unknown",
        "4 5 T x=4 -> refused",
        "10 11 T x y=5 y=6 -> [[1], 2, 3]",
        "12 13 T y=7 -> unknown",
        "14 15 T x y -> [[1, 3], [2, 5, 6]]",
    ];
    assert_eq!(kinds(&history), [""; 0]);
}

#[test]
fn writes_in_two_orders_are_g0() {
    assert_eq!(
        kinds(&["0 9 T x=1 y=2 -> [1, 2]", "0 9 T x=3 y=4 -> [2, 1]", "10 11 T x y -> [[1, 3], [4, 2]]"]),
        ["G0"]
    );
    assert_eq!(kinds(&["0 1 T x=1 -> [2]", "2 3 T x=2 -> [1]", "4 5 T x -> [[2, 1]]"]), ["G0-realtime"]);
}

#[test]
fn a_read_of_a_refused_write_is_g1a() {
    assert_eq!(kinds(&["0 1 T x=1 -> refused", "2 3 T x -> [[1]]"]), ["G1a"]);
}

#[test]
fn a_read_of_half_a_transaction_is_g1b() {
    assert_eq!(kinds(&["0 9 T x=1 x=2 -> [1, 2]", "2 3 T x -> [[1]]"]), ["G1b"]);
}

#[test]
fn transactions_that_read_each_other_are_g1c() {
    assert_eq!(kinds(&["0 9 T x=1 y -> [1, [2]]", "0 9 T y=2 x -> [1, [1]]"]), ["G1c"]);
    assert_eq!(kinds(&["0 1 T x -> [[1]]", "2 3 T x=1 -> [1]"]), ["G1c-realtime"]);
}

#[test]
fn one_missed_write_is_g_single() {
    assert_eq!(kinds(&["0 9 T x=1 y=2 -> [1, 1]", "0 9 T x y -> [[1], []]"]), ["G-single"]);
    assert_eq!(kinds(&["0 1 T x=1 -> [1]", "2 3 T x -> [[]]", "4 5 T x -> [[1]]"]), ["G-single-realtime"]);
}

#[test]
fn write_skew_is_g2() {
    assert_eq!(kinds(&["0 9 T x y=1 -> [[], 1]", "0 9 T y x=2 -> [[], 1]"]), ["G2"]);
    assert_eq!(kinds(&["0 9 T x y=1 -> [[], 1]", "1 2 T x=2 -> [1]", "3 4 T y -> [[]]"]), ["G2-realtime"]);
}

#[test]
fn a_lost_append_is_shown_without_the_transactions_in_between() {
    let checked = checked(&["0 1 T x=1 -> [1]", "2 3 T y=2 -> [1]", "4 5 T y -> [[2]]", "6 7 T x -> [[]]"]);
    let cycle = &checked.examples[0];
    assert_eq!(cycle.text, "These transactions form a cycle: 1 missed a write of 2; 2 was answered before 1 was sent.");
    assert_eq!(cycle.operations.iter().map(|operation| operation.client).collect::<Vec<_>>(), [3, 0]);
}

#[test]
fn lists_that_no_order_explains_are_found() {
    let writes = ["0 9 T x=1 -> unknown", "0 9 T x=2 -> unknown"];
    let with = |reads: &[&str]| kinds(&[&writes, reads].concat());
    assert_eq!(with(&["1 9 T x -> [[1]]", "1 9 T x -> [[2]]"]), ["incompatible-order"]);
    assert_eq!(with(&["1 9 T x -> [[1, 1]]"]), ["twice"]);
    assert_eq!(with(&["1 9 T x -> [[7]]"]), ["never-written"]);
    assert_eq!(with(&["1 9 T x=3 x -> [1, []]"]), ["internal"]);
    assert_eq!(with(&["1 9 T x x -> [[], [1]]"]), ["internal"]);
}
