//! Python libraries that are built on search: redisvl, `LangGraph`, langchain-redis and redis-om.

use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::tools::{end_working, run_python, start_working};
use crate::harness::{Directory, Server, wait_for};

/// A key in the slot that has the checkpoints of one interrupted run.
const KEY: &str = "{shop}";

#[test]
#[ignore = "needs Python"]
fn libraries_search_on_one_server_in_a_cluster_and_through_the_proxy() {
    let server = Server::start(&[]);
    let nodes = Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}")]);
    let (cluster, proxy) = (nodes.list[0].port.to_string(), nodes.proxy_port(0).to_string());
    // One process for all three, as the imports take longer than the work.
    run_python("search_libraries.py", server.port, &["server", &cluster, "cluster", &proxy, "proxy"]);
}

#[test]
#[ignore = "needs Python"]
fn libraries_find_everything_and_a_run_resumes_after_a_master_is_killed() {
    let mut nodes = Nodes::create_with(6, 1, &[&format!("proxy-port {FREE_PORT}"), "cluster-node-timeout 2000"]);
    let (master, directory) = (nodes.master_of(0, KEY), Directory::new());
    let survivors: Vec<usize> = (0..nodes.list.len()).filter(|&at| at != master).collect();
    // The node that will die comes first.
    let ports = std::iter::once(&master).chain(&survivors).map(|&at| nodes.list[at].port);
    let working = start_working(&["search_failover.py"], ports, &directory);
    let port = nodes.list[master].port;
    nodes.list[master].kill();
    for at in survivors {
        wait_for("another master", || (nodes.master_of(at, KEY) != master).then_some(()));
        // Until then, CLUSTER SLOTS lists the dead node as a replica, and redisvl may send FT.INFO there.
        let has_failed = || nodes.known(at).iter().any(|node| node.port == port && node.is("fail"));
        wait_for("a node that is shown as failed", || has_failed().then_some(()));
    }
    end_working(working);
}
