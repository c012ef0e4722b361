//! What an operator works with: the tutorial, configuration, start-up, limits, INFO, metrics and `cairn-admin`.

pub(crate) mod admin_cli;
mod blocked_log;
mod config_files;
mod every_write;
mod first_steps;
mod health;
mod info;
mod limits;
mod memory;
pub(crate) mod metrics;
mod misplaced_data;
mod next_start;
mod run_to_completion;
mod slow_commands;
mod startup;
mod tiering;
