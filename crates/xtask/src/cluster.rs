//! `cluster`: starts a cluster on this machine to try things out. redis-cli forms it, as a user would do.
//!
//! Each run begins with an empty cluster, whose data is below the target directory. The nodes are in the task's process
//! group, so Ctrl-C stops them too, cleanly.

use std::num::NonZeroU16;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use clap_builder::{ArgMatches, arg, value_parser};

use crate::authority::Authority;
use crate::bench::client::{Reply, ask_once};
use crate::bench::clock;
use crate::bench::server::{PEER_PORT_OFFSET, Scratch, Server, info_number, is_free};
use crate::options::value;
use crate::stage::{Error, Outcome, not_started};
use crate::tree::Tree;

/// The TLS port is this much higher than the plaintext client port.
const TLS_PORT_OFFSET: u16 = 100;
/// redis-cli needs at least this many masters.
const MASTERS_MIN: u16 = 3;
/// More servers would overload a machine.
const NODES_MAX: u16 = 64;
/// The number of voters of a shard, if there are enough nodes.
const VOTERS: u64 = 3;
/// How long a new cluster may take until every shard has its voters. They are placed after 3 s without changes.
const WHOLE_WITHIN: Duration = Duration::from_secs(60);
/// How often running nodes are checked.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// The parsed command line.
#[derive(Debug, PartialEq, Eq)]
struct Options {
    nodes: u16,
    replicas: u16,
    port: NonZeroU16,
    tls: bool,
}

/// Starts a cluster and runs it until Ctrl-C.
pub(crate) fn cluster(tree: &Tree, matches: &ArgMatches) -> Outcome {
    let options = options(matches)?;
    let binary = tree.build("release")?;
    let scratch = Scratch::in_place(tree, "cluster")?;
    let mut nodes = start(&scratch, &binary, &options)?;
    let said = form(&nodes, options.replicas)?;
    println!("{said}");
    wait_until_whole(&nodes)?;
    let port = options.port;
    println!("{} nodes, ports {port} to {}. In another terminal:\n", options.nodes, last_port(&options));
    println!("  redis-cli -c -p {port}\n  redis-cli --cluster check 127.0.0.1:{port}");
    if options.tls {
        let authority = scratch.path().join("ca.crt");
        println!("  redis-cli -c -p {} --tls --cacert {}", port.get() + TLS_PORT_OFFSET, authority.display());
    }
    println!();
    println!("Data and logs: {}. Ctrl-C stops all of them.", scratch.path().display());
    loop {
        clock::pause(LOOK_EVERY);
        nodes.iter_mut().try_for_each(Server::expect_running)?;
    }
}

fn start(scratch: &Scratch, binary: &Path, options: &Options) -> Outcome<Vec<Server>> {
    let ports = options.port.get()..=last_port(options);
    // Another server on the port would answer instead of the node.
    if let Some(taken) = ports.clone().find(|&port| !is_free(port) || !is_free(port + PEER_PORT_OFFSET)) {
        let message = format!("port {taken} or {} is taken: choose others by --port", taken + PEER_PORT_OFFSET);
        return Err(Error::Failed(message));
    }
    let mut nodes = ports.map(|port| scratch.cluster_node(binary, port)).collect::<Outcome<Vec<Server>>>()?;
    if options.tls {
        let authority = Authority::create(scratch.path())?;
        for node in &mut nodes {
            let mut flags = authority.flags(node.port() + TLS_PORT_OFFSET);
            flags.extend(["--tls-cluster".into(), "yes".into()]);
            node.add_flags(flags);
        }
    }
    nodes.iter_mut().try_for_each(Server::spawn)?;
    nodes.iter_mut().try_for_each(Server::wait_until_ready)?;
    Ok(nodes)
}

fn last_port(options: &Options) -> u16 {
    options.port.get() + options.nodes - 1
}

/// Forms a cluster of running nodes. Returns the output of redis-cli.
pub(crate) fn form(nodes: &[Server], replicas: u16) -> Outcome<String> {
    let mut command = Command::new("redis-cli");
    command.args(["--cluster", "create"]).args(nodes.iter().map(|node| format!("127.0.0.1:{}", node.port())));
    command.args(["--cluster-replicas", &replicas.to_string(), "--cluster-yes"]);
    let output = command.output().map_err(|error| not_started(&command, &error))?;
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() && said.contains("[OK] All 16384 slots covered.") {
        return Ok(said);
    }
    Err(Error::Failed(format!("redis-cli formed no cluster ({}):\n{said}", output.status)))
}

/// Waits until every node reports a healthy cluster and every master has its voters. From then on any single node may
/// fail.
pub(crate) fn wait_until_whole(nodes: &[Server]) -> Outcome {
    let is_whole = |node: &Server| {
        let text = |words: &[&str]| match ask_once(node.port(), words) {
            Some(Reply::Bulk(Some(text))) => Some(String::from_utf8_lossy(&text).into_owned()),
            _ => None,
        };
        let is_ok = text(&["CLUSTER", "INFO"])?.contains("cluster_state:ok");
        let voters = info_number(node.port(), "raft", "raft_voters")?;
        (is_ok && voters >= VOTERS).then_some(())
    };
    clock::wait_for("every shard to have its voters", WHOLE_WITHIN, || nodes.iter().try_for_each(is_whole))
}

/// The task and its options.
pub(crate) fn command() -> clap_builder::Command {
    let number = |least: u16, most: u16| value_parser!(u16).range(i64::from(least)..=i64::from(most));
    clap_builder::Command::new("cluster")
        .about("Run a cluster on this machine, formed by redis-cli, until Ctrl-C")
        .args([
            arg!(--nodes <N> "How many nodes").value_parser(number(MASTERS_MIN, NODES_MAX)).default_value("6"),
            arg!(--replicas <N> "How many replicas each master has")
                .value_parser(number(0, NODES_MAX))
                .default_value("1"),
            arg!(--port <P> "The first node's port; the others' follow, the peers' are 10000 above")
                .value_parser(value_parser!(NonZeroU16))
                .default_value("7000"),
            arg!(--tls "TLS between the nodes, and for clients 100 above; with an authority of its own"),
        ])
}

fn options(matches: &ArgMatches) -> Outcome<Options> {
    let options = Options {
        nodes: value(matches, "nodes"),
        replicas: value(matches, "replicas"),
        port: value(matches, "port"),
        tls: matches.get_flag("tls"),
    };
    if options.nodes / (options.replicas + 1) < MASTERS_MIN {
        let (nodes, replicas) = (options.nodes, options.replicas);
        let message =
            format!("{nodes} nodes with {replicas} replicas to a master leave fewer than {MASTERS_MIN} masters");
        return Err(Error::Usage(message));
    }
    if options.port.get().checked_add(options.nodes).is_none_or(|end| end > u16::MAX - PEER_PORT_OFFSET) {
        return Err(Error::Usage(format!("the peers' ports, {PEER_PORT_OFFSET} above, would be too high")));
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn read(words: &[&str]) -> Outcome<Options> {
        options(&crate::cli::parse(&[&["cluster"], words].concat())?.1)
    }

    #[test]
    fn six_nodes_unless_told_otherwise() {
        let options = read(&[]).unwrap();
        assert_eq!((options.nodes, options.replicas, options.port.get()), (6, 1, 7000));
        let options = read(&["--nodes", "9", "--tls", "--replicas", "2", "--port", "8000"]).unwrap();
        assert!(options.tls);
        assert_eq!((options.nodes, options.replicas, last_port(&options)), (9, 2, 8008));
    }

    #[test]
    fn what_forms_no_cluster_is_refused() {
        for words in [
            &["--nodes", "2"][..],
            &["--nodes", "5", "--replicas", "1"],
            &["--nodes"],
            &["--port", "60000"],
            &["--port", "55533", "--nodes", "6"],
            &["--fast"],
        ] {
            assert_matches!(read(words), Err(Error::Usage(_)), "{words:?}");
        }
    }
}
