//! A node that was down while users and settings changed has them from its first connection on.

use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::{Client, Server, TIMEOUT, Value, wait_for, wire};

/// Changes the users while the last node is down. Only the first node runs when it starts again.
fn first_login_is_refused(nodes: &mut [Server]) {
    let change = |node: &Server, line| wait_for(line, || (!node.client().run(line).is_error("")).then_some(()));
    change(&nodes[0], "ACL SETUSER ann on >pw +@all");
    wait_for("a login", || (nodes[nodes.len() - 1].client().run("AUTH ann pw") == Value::ok()).then_some(()));
    let [informed, others @ .., restarted] = nodes else { panic!("there are several nodes") };
    restarted.kill();
    change(informed, "ACL DELUSER ann");
    let set = || Client::connect(informed.proxy_port()).run("CONFIG SET audit-log-commands @write");
    wait_for("a shared setting", || (set() == Value::ok()).then_some(()));
    change(informed, "ACL SETUSER default >secret");
    others.iter_mut().for_each(Server::kill);
    restarted.relaunch();
    // The port is open long before the node accepts, so these commands wait for it.
    let mut client = wait_for("a connection", || Client::try_connect(wire::local(restarted.port), TIMEOUT).ok());
    assert!(client.run("CONFIG GET masterauth").is_error("NOAUTH"));
    assert!(client.run("AUTH ann pw").is_error("WRONGPASS"));
    assert_eq!(client.run("AUTH secret"), Value::ok());
    assert_eq!(client.run("CONFIG GET audit-log-commands").elements()[1].text(), "@write");
}

#[test]
fn in_a_cluster() {
    first_login_is_refused(&mut Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}")]).list);
}

#[test]
fn on_a_replicated_server() {
    first_login_is_refused(&mut crate::proxy::trio().nodes);
}
