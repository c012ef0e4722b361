//! The command line: the list of tasks. A task with options declares them in its own module.

use clap_builder::{ArgMatches, Command, arg};

use crate::options::binary;
use crate::stage::{Error, Outcome};
use crate::{bench, cluster, diff, jepsen, release, sim, suite};

fn command() -> Command {
    let tasks = [
        Command::new("verify")
            .about("Check formatting, lints, the house rules and the documentation; writes nothing")
            .arg(arg!(--fast "Leave out the documentation")),
        Command::new("fix").about("Write what can be written: formatting, trailing space, the tables in docs/"),
        Command::new("proto").about("Generate the code of the services from proto/"),
        suite::command(),
        cluster::command(),
        Command::new("image")
            .about("Make the container image `cairn`, without a registry")
            .arg(binary("The server to put in (default: the one that was built last)")),
        Command::new("kubernetes").about("Install Kubernetes, Helm and the image `cairn-host` for the long tests"),
        release::command(),
        sim::command(),
        diff::command(),
        jepsen::command(),
        bench::command(),
    ];
    Command::new("xtask")
        .bin_name("cargo xtask")
        .about("The development tasks of this repository")
        .no_binary_name(true)
        .args_override_self(true)
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand_value_name("TASK")
        .subcommand_help_heading("Tasks")
        .subcommands(tasks)
}

/// The name of the task, and its options. If the words ask for help, this prints it and exits.
pub(crate) fn parse(words: &[&str]) -> Outcome<(String, ArgMatches)> {
    match command().try_get_matches_from(words) {
        Ok(mut matches) => Ok(matches.remove_subcommand().expect("clap requires a task")),
        Err(error) if error.use_stderr() => {
            Err(Error::Usage(error.to_string().trim_start_matches("error: ").trim_end().to_owned()))
        }
        Err(help) => help.exit(),
    }
}
