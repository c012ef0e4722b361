//! A node that was down while the users changed refuses the former logins from its first connection on.

use crate::harness::nodes::Nodes;
use crate::harness::trio::Trio;
use crate::harness::{Client, Server, TIMEOUT, Value, wait_for, wire};

/// Changes the users while the last node is down. Only the first node runs when it starts again.
fn first_login_is_refused(nodes: &mut [Server]) {
    let change = |node: &Server, line| wait_for(line, || (!node.client().run(line).is_error("")).then_some(()));
    change(&nodes[0], "ACL SETUSER ann on >pw +@all");
    wait_for("a login", || (nodes[nodes.len() - 1].client().run("AUTH ann pw") == Value::ok()).then_some(()));
    let [informed, others @ .., restarted] = nodes else { panic!("there are several nodes") };
    restarted.kill();
    change(informed, "ACL DELUSER ann");
    change(informed, "ACL SETUSER default >secret");
    others.iter_mut().for_each(Server::kill);
    restarted.relaunch();
    // The port is open long before the node accepts, so these commands wait for it.
    let mut client = wait_for("a connection", || Client::try_connect(wire::local(restarted.port), TIMEOUT).ok());
    assert!(client.run("CONFIG GET masterauth").is_error("NOAUTH"));
    assert!(client.run("AUTH ann pw").is_error("WRONGPASS"));
    assert_eq!(client.run("AUTH secret"), Value::ok());
}

#[test]
fn in_a_cluster() {
    first_login_is_refused(&mut Nodes::create(3, 0).list);
}

#[test]
fn on_a_replicated_server() {
    first_login_is_refused(&mut Trio::start(&[]).nodes);
}
