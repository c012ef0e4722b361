//! The command line of `cairn-admin module`. The comments here are its help.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// A subcommand of `module`.
#[derive(Subcommand, Clone)]
pub enum ModuleCommand {
    /// Compile a module that is written in C for Redis or Valkey to WebAssembly
    Build(BuildArguments),
    /// Print redismodule.h, which is also valkeymodule.h
    Header,
    /// Load a module from this machine into all nodes, or replace an earlier version
    Load {
        /// The result of `module build`
        file: PathBuf,
        /// The arguments of RedisModule_OnLoad. Write -- before them if one begins with a minus
        #[arg(value_name = "ARGUMENT")]
        arguments: Vec<String>,
        /// The client port of a node with enable-module-command. If omitted, the node of --host supplies one
        #[arg(long, value_name = "URL")]
        into: Option<String>,
    },
}

/// The arguments of `module build`.
#[derive(Args, Clone)]
pub struct BuildArguments {
    /// C files, or object files and archives for wasm32-wasi
    #[arg(required = true, value_name = "SOURCE")]
    pub sources: Vec<PathBuf>,
    /// The file to write. By default, the first source with the extension wasm
    #[arg(long, short, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// The size of the C stack in KiB. A larger stack makes each command slower
    #[arg(long, default_value_t = 32, value_name = "SIZE", value_parser = clap::value_parser!(u32).range(4..=8192))]
    pub stack_kb: u32,
    /// The compiler
    #[arg(long, env = "CAIRNADMIN_CLANG", default_value = "clang", value_name = "PROGRAM")]
    pub clang: PathBuf,
    /// Further flags for the compiler, such as -I and -D
    #[arg(last = true, value_name = "FLAG")]
    pub flags: Vec<String>,
}
