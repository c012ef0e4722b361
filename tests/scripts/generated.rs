//! Thousands of small programs from a grammar (`generated.grammar`) run on a real valkey-server and on Cairn, with equal
//! replies. They aim at the places where Luau differs from Lua 5.1.
//!
//! `CAIRN_TEST_SEED=7` generates other programs.

use std::collections::BTreeMap;

use super::differences;
use crate::harness::tools::Valkey;
use crate::harness::{Client, Server, Value, wire};

const PROGRAMS: usize = 4000;
/// The number of programs in one transaction. Sent alone, each new script would be its own log entry.
const BATCH: usize = 100;
/// From this depth on, each rule gives its first alternative.
const DEPTH_MAX: usize = 6;

/// Begins each program. `show` tells the type and all digits of each value.
const PRELUDE: &str = "\
    local third, stamp, zero, huge, word, fields, nothing = 1 / 3, 1766285000123456, tonumber('0'), math.huge, 'word', {price = 0.1 + 0.2} \
    local function id(...) return ... end \
    local function pack(...) return {...} end \
    local function old(...) return arg end \
    local function filled(n) local t = {} for i = 1, n do t[i] = i end return t end \
    local function show(...) \
      local shown = {} \
      for i = 1, select('#', ...) do \
        local v = select(i, ...) \
        shown[i] = {type(v), type(v) == 'number' and ('%.17g'):format(v) or type(v) ~= 'table' and type(v) ~= 'function' and v} \
      end \
      return shown \
    end ";

/// Parts of programs that only Luau runs, each with a part of Valkey's error.
const ONLY_LUAU: [(&str, &str); 15] = [
    ("local a = 1 a ", "'=' expected near"),
    ("return 7 // 2", "Error compiling"),
    ("return `a`", "Error compiling"),
    ("do continue end", "Error compiling"),
    ("local a: number", "Error compiling"),
    ("type T = number", "Error compiling"),
    ("(1 :: any)", "Error compiling"),
    ("return if true", "Error compiling"),
    ("function f<T>", "Error compiling"),
    ("@native", "Error compiling"),
    ("1_000", "malformed number near '1_000'"),
    ("0b11", "malformed number near '0b11'"),
    ("[[", "nesting of [[...]] is deprecated"),
    ("for k, v in {} do", "attempt to call a table value"),
    ("bit32.band", "nonexistent global variable 'bit32'"),
];

struct Generator {
    rules: BTreeMap<&'static str, Vec<&'static str>>,
    state: u64,
}

impl Generator {
    fn new(seed: u64) -> Self {
        let mut rules = BTreeMap::from([("lf", vec!["\n"]), ("cr", vec!["\r"]), ("nul", vec!["\0"])]);
        for paragraph in include_str!("generated.grammar").split("\n\n").skip(1) {
            let mut lines = paragraph.lines();
            rules.insert(lines.next().expect("a rule has a name").trim_matches(['[', ']']), lines.collect());
        }
        Self { rules, state: seed }
    }

    fn expand(&mut self, rule: &str, depth: usize, program: &mut String) {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let alternatives = self.rules.get(rule).unwrap_or_else(|| panic!("there is no rule {rule}"));
        let chosen = if depth < DEPTH_MAX { (self.state >> 33) as usize % alternatives.len() } else { 0 };
        let mut parts = alternatives[chosen].split('$');
        program.extend(parts.next());
        for part in parts {
            if let Some(rest) = part.strip_prefix('.') {
                program.push_str(rest);
                continue;
            }
            let (name, rest) = part.split_at(part.bytes().take_while(u8::is_ascii_lowercase).count());
            self.expand(name, depth + 1, program);
            program.push_str(rest);
        }
    }

    fn program(&mut self) -> String {
        let mut program = String::new();
        self.expand("program", 0, &mut program);
        program
    }
}

/// Runs the programs in one transaction, and returns their replies.
fn run(client: &mut Client, programs: &[String]) -> Vec<Value> {
    assert_eq!(client.run("MULTI"), Value::ok());
    let encode = |program: &String| wire::encode(&[b"EVAL", format!("{PRELUDE}{program}").as_bytes(), b"0"]);
    client.send(&programs.iter().flat_map(encode).collect::<Vec<u8>>()).expect("the server reads");
    for _ in programs {
        client.reply().expect("the command is queued");
    }
    let reply = client.run("EXEC");
    let replies = reply.elements();
    assert_eq!(replies.len(), programs.len(), "{reply:?}");
    replies
}

/// Whether a reply may depend on the sign of a NaN, which depends on the processor in Valkey.
fn has_nan(reply: &Value) -> bool {
    match reply {
        Value::Array(elements) => elements.iter().any(has_nan),
        Value::Bulk(text) => text.windows(3).any(|word| word.eq_ignore_ascii_case(b"nan")),
        _ => false,
    }
}

#[test]
#[ignore = "needs Valkey"]
fn generated_programs_answer_as_on_valkey() {
    compare_with_valkey(&Server::start(&[]), &ONLY_LUAU);
}

#[test]
#[ignore = "needs Valkey"]
fn generated_programs_answer_as_on_valkey_with_the_formats_of_0_3_0() {
    compare_with_valkey(&Server::start(&["--hold-formats", "0.3.0"]), &[]);
}

fn compare_with_valkey(cairn: &Server, extensions: &[(&str, &str)]) {
    let valkey = Valkey::start(&[]);
    let (mut valkey, mut cairn) = (Client::connect(valkey.port), cairn.client());
    // The first script waits until the new shard accepts entries with scripts.
    assert_eq!(cairn.call(&[b"EVAL", b"return 1", b"0"]), Value::Integer(1));
    let mut generator =
        Generator::new(std::env::var("CAIRN_TEST_SEED").map_or(1, |seed| seed.parse().expect("a number")));
    let (mut different, mut results) = (Vec::new(), 0);
    for _ in 0..PROGRAMS / BATCH {
        let programs: Vec<String> = (0..BATCH).map(|_| generator.program()).collect();
        let (expected, found) = (run(&mut valkey, &programs), run(&mut cairn, &programs));
        for (program, (expected, found)) in programs.iter().zip(expected.iter().zip(&found)) {
            results += usize::from(!expected.is_error(""));
            let is_refused = |error: &str| matches!(expected, Value::Error(text) if text.contains(error));
            if extensions.iter().any(|(part, error)| program.contains(part) && is_refused(error)) {
                continue;
            }
            if !(differences::is_reworded(expected, found) || has_nan(expected) && has_nan(found)) {
                different.push(format!("{program:?}\n    valkey {expected:?}\n    cairn  {found:?}"));
            }
        }
    }
    assert!(different.is_empty(), "{} differences:\n{}", different.len(), different.join("\n"));
    assert!(results > PROGRAMS * 2 / 3, "only {results} programs ran without an error");
}
