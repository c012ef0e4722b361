//! `diff`: sends random commands to a real valkey-server and to Cairn, more than the test suite has time for.
//!
//! `tests/compare` has the commands and the comparison. This task sets their number, the seed, the families, and
//! whether collections are small at first.

use clap_builder::{ArgMatches, Command, arg, value_parser};

use crate::setup;
use crate::stage::{Outcome, Stages};
use crate::tree::Tree;

/// The environment variable for each option.
const OPTIONS: [(&str, &str); 4] = [
    ("commands", "CAIRN_TEST_COMMANDS"),
    ("seed", "CAIRN_TEST_SEED"),
    ("families", "CAIRN_TEST_FAMILIES"),
    ("thresholds", "CAIRN_TEST_THRESHOLDS"),
];

/// The task and its options.
pub(crate) fn command() -> Command {
    Command::new("diff").about("Send random commands to a real valkey-server and to Cairn, over RESP2 and RESP3").args(
        [
            arg!(--commands <N> "How many for each protocol").value_parser(value_parser!(u64)).default_value("1000000"),
            arg!(--seed <S> "Another run").value_parser(value_parser!(u64)),
            arg!(--families <LIST> "Only these of tests/compare/families, with commas"),
            arg!(--thresholds <WHICH> "least: no collection has a small encoding").value_parser(["usual", "least"]),
        ],
    )
}

/// Runs the comparison as `options` ask for.
pub(crate) fn diff(tree: &Tree, options: &ArgMatches) -> Outcome {
    let mut stages = Stages::new();
    let tools = stages.step("set-up", || setup::set_up(tree))?;
    let mut tests = tree.cargo(["test", "--locked", "--quiet", "--test", "main", "--"]);
    tests.args(["compare::random", "--include-ignored", "--nocapture"]);
    setup::provide(tree, &tools, &mut tests);
    for (option, variable) in OPTIONS {
        tests.envs(options.get_raw(option).into_iter().flatten().map(|value| (variable, value)));
    }
    stages.check("diff", tests);
    stages.finish()
}
