//! The data types and commands that modules add.

mod arrays_and_vectors;
mod defaults;
mod every_type;
mod inexact;
mod json;
mod loaded;
mod probabilistic;
mod search;
mod search_copies;
mod search_libraries;
mod search_lifetimes;
mod timeseries;

use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::tools::run_python;
use crate::harness::{Client, Server};

/// Runs a program on one server, in a cluster and through the proxy, with both protocols. The server has the
/// `loadmodule` line of a stock configuration.
fn run_redis_py(program: &str, library: &str) {
    let server = Server::start(&["--loadmodule", &format!("/usr/lib/redis/modules/{library}")]);
    let nodes = Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}")]);
    for (port, mode) in [(server.port, "server"), (nodes.list[0].port, "cluster"), (nodes.proxy_port(0), "proxy")] {
        for protocol in ["2", "3"] {
            run_python(program, port, &[mode, protocol]);
        }
    }
}

#[track_caller]
fn run_all(client: &mut Client, lines: &[&str]) {
    for line in lines {
        let reply = client.run(line);
        assert!(!reply.is_error(""), "{line}: {reply:?}");
    }
}

#[track_caller]
fn refuses(client: &mut Client, line: &str, why: &str) {
    let reply = client.run(line);
    assert!(reply.is_error("") && reply.text().contains(why), "{:.80}: {:.80}", line, reply.text());
}
