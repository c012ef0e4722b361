//! Dialect V1 never changes, and the dialects do not mix.
//!
//! Each line of `v1.txt` has the steps that a script needs, its reply and the script, separated by tabs. The values
//! come from release 773ccbd, whose log entries must replay to the same data. Never change a line.

use super::host::TestHost;
use super::{MEMORY_BYTES_MAX, escaped, run_of};
use crate::{Code, Dialect, Engine, Halt, Libraries, Run};
use resp::{Protocol, Reply};
use std::collections::BTreeSet;

pub(super) fn outcome(engine: &mut Engine, run: &Run<'_>) -> Result<String, Halt> {
    let mut reply = Reply::new(Protocol::Resp2);
    engine.run(run, &mut TestHost::new(), &mut reply)?;
    Ok(escaped(reply.as_bytes()))
}

fn reply_of(engine: &mut Engine, dialect: Dialect, seed: u64, script: &str) -> String {
    outcome(engine, &Run { dialect, seed, ..run_of(script, script.as_bytes()) }).unwrap()
}

/// Finds the smallest step budget with which a script finishes.
fn steps_needed(engine: &mut Engine, run: &Run<'_>) -> u64 {
    let (mut too_few, mut enough) = (0, run.steps_max);
    while enough - too_few > 1 {
        let steps_max = too_few.midpoint(enough);
        match outcome(engine, &Run { steps_max, ..run.clone() }) {
            Ok(_) => enough = steps_max,
            Err(_) => too_few = steps_max,
        }
    }
    enough
}

#[test]
fn v1_keeps_its_replies_and_its_steps() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let mut changed = Vec::new();
    for line in include_str!("v1.txt").lines() {
        let script = line.splitn(3, '\t').last().unwrap();
        let run = Run { dialect: Dialect::V1, seed: 7, ..run_of(script, script.as_bytes()) };
        let found = format!("{}\t{}\t{script}", steps_needed(&mut engine, &run), outcome(&mut engine, &run).unwrap());
        if found != line {
            changed.push(found);
        }
    }
    assert!(changed.is_empty(), "{} scripts have changed:\n{}\n", changed.len(), changed.join("\n"));
}

#[test]
fn a_compiled_script_belongs_to_one_dialect() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    let script = r"return '\x41'";
    engine.check(script, script.as_bytes(), usize::MAX).unwrap();
    for _ in 0..2 {
        assert_eq!(reply_of(&mut engine, Dialect::V1, 0, script), r"$1\r\nA\r\n");
        assert_eq!(reply_of(&mut engine, Dialect::V2, 0, script), r"$3\r\nx41\r\n");
    }
}

#[test]
fn v2_draws_from_the_seed_of_the_run() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    for script in ["return math.random(2e9)", "return tostring({})"] {
        let seeds = (0..64).map(|bit| 1 << bit).chain([0, 3, 5, 6, 7]);
        let replies: BTreeSet<_> = seeds.map(|seed| reply_of(&mut engine, Dialect::V2, seed, script)).collect();
        assert_eq!(replies.len(), 69, "{script}");
        let again = reply_of(&mut Engine::new(MEMORY_BYTES_MAX), Dialect::V2, 5, script);
        assert_eq!(reply_of(&mut engine, Dialect::V2, 5, script), again);
    }
    let heads =
        (0..1000).filter(|&seed| reply_of(&mut engine, Dialect::V2, seed, "return math.random(2)") == r":1\r\n");
    assert!((440..560).contains(&heads.count()), "consecutive seeds give unrelated numbers");
    let seeded = "math.randomseed(42) return math.random(1000000)";
    assert_eq!(reply_of(&mut engine, Dialect::V2, 9, seeded), r":744526\r\n");
}

#[test]
fn v2_takes_the_same_steps_whatever_ran_before() {
    let script = "local t = {1, nil, 3, nil} for i = 1, 50 do t[#t + 1] = ('%s:%5.2f'):format('a', i / 3):gsub('%d', '%-') end \
                  t[7] = nil return tostring(t):match('^%a+') .. #t";
    let run = run_of(script, script.as_bytes());
    let mut used = Engine::new(MEMORY_BYTES_MAX);
    let steps = steps_needed(&mut used, &run);
    for (steps_max, ends) in [(steps - 1, false), (steps, true)] {
        let run = Run { steps_max, ..run.clone() };
        assert_eq!(outcome(&mut Engine::new(MEMORY_BYTES_MAX), &run).is_ok(), ends);
    }
}

#[test]
fn a_library_of_one_dialect_is_restored_and_runs_in_that_one() {
    let mut engine = Engine::new(MEMORY_BYTES_MAX);
    for (name, body, only_dialect, replies) in [
        ("f", r"return '\x41'", None, ["A", "x41"]),
        ("f", r"return 'a\users'", Some(Dialect::V2), ["ausers", "ausers"]),
        ("f", "return tostring(7 // 2)", Some(Dialect::V1), ["3", "3"]),
        (r"\x66", r"return '\x41'", Some(Dialect::V1), ["A", "A"]),
    ] {
        let code = format!("#!lua name=lib\nredis.register_function('{name}', function() {body} end)");
        let library = engine.restore_library(code.as_bytes()).unwrap();
        assert_eq!(library.only_dialect, only_dialect, "{code}");
        let loaded = engine.load_library(code.as_bytes(), usize::MAX).ok();
        assert_eq!(loaded.as_ref(), Some(&library), "{code}");
        let libraries = Libraries::default().with(library, false).unwrap();
        for (dialect, text) in [(Dialect::V1, replies[0]), (Dialect::V2, replies[1]), (Dialect::V3, replies[1])] {
            let run = Run { code: Code::Function { libraries: &libraries, name: b"f" }, dialect, ..run_of("", b"") };
            assert_eq!(outcome(&mut engine, &run), Ok(format!(r"${}\r\n{text}\r\n", text.len())), "{code}");
        }
    }
    assert!(engine.restore_library(b"#!lua name=lib\nreturn {").is_err());
}
