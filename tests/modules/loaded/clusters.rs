//! Modules in a cluster: on all nodes, through the proxy, and while they are replaced.

use super::{Built, greeting, refuses, run_all, tally};
use crate::harness::nodes::{FREE_PORT, Nodes, address};
use crate::harness::wire::encode;
use crate::harness::{Client, Server, Value, wait_for};
use crate::operations::admin_cli::Admin;

/// The keys `a`, `b` and `c` are on three different shards.
#[test]
#[ignore = "needs clang"]
fn a_module_reaches_all_nodes_and_its_commands_cross_shards() {
    let (api, bugs) = (Built::of("api"), Built::of("bugs"));
    let ports = ["admin", "proxy"].map(|name| format!("{name}-port {FREE_PORT}"));
    let mut nodes = Nodes::create_with(
        3,
        0,
        &[&ports[0], &ports[1], "enable-module-command yes", &format!("loadmodule {}", bugs.path)],
    );
    let operator = Admin::of(&nodes.list);
    operator.await_well();
    let sidecar = Server::start(&["--proxy-for", &address(nodes.list[0].port)]);
    operator.does(&format!("module load {} 1 hello", api.path));
    let (proxy, direct) = (&mut sidecar.client(), &mut nodes.client(nodes.master_of(0, "b")));
    run_all(proxy, &["API.ADD 1 a b c", "EVAL redis.call('api.add',1,'a','b') 0", "RENAME c {a}c"]);
    run_all(proxy, &["MULTI", "API.ADD 1 a", "API.CALL v API.ADD 1 b", "EXEC"]);
    assert_eq!(["a", "b", "{a}c"].map(|key| tally(proxy, key)), [3, 3, 1]);
    for (line, why) in [("API.GET a", "MOVED"), ("API.ADD 1 a b", "CROSSSLOT"), ("API.CALL v DEL a", "non local key")] {
        refuses(direct, line, why);
    }
    refuses(proxy, "EVAL redis.call('api.add',1,'a','b')redis.call('bugs.run','c','divide') 0", "divides by zero");
    assert_eq!((tally(proxy, "a"), proxy.run("EXISTS c")), (3, Value::Integer(0)));

    nodes.add();
    nodes.await_answers();
    operator.does(&format!("join {}", address(nodes.list[3].port)));
    operator.await_well();
    let Value::Integer(slot) = direct.run("CLUSTER KEYSLOT a") else { panic!("no slot") };
    operator.does(&format!("move {slot} {}", address(nodes.list[3].port)));
    wait_for("the new route", || (!nodes.client(3).run("EXISTS a").is_error("")).then_some(()));
    assert_eq!(tally(&mut nodes.client(3), "a"), 3);

    refuses(direct, "MODULE UNLOAD api", "api-tally still has");
    run_all(proxy, &["DEL a b {a}c"]);
    wait_for("the removal of the migrated keys", || (direct.run("MODULE UNLOAD api") == Value::ok()).then_some(()));
    refuses(proxy, "GREET 1", "unknown command");
}

#[test]
#[ignore = "needs clang"]
fn replacing_a_module_under_load_loses_and_repeats_nothing() {
    const CALLS: u64 = 400;
    let module = Built::of("api");
    let nodes = Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}"), "enable-module-command yes"]);
    let load = |version: usize| {
        run_all(&mut nodes.client(version % 3), &[&format!("MODULE LOAD {} {version} v{version}", module.path)]);
        (0..3).for_each(|at| assert_eq!(greeting(&mut nodes.client(at)), Some(format!("v{version}"))));
    };
    load(1);
    let proxy = &mut Client::connect(nodes.proxy_port(0));
    let call = |number: u64| encode(&[&b"API.ADD"[..], b"1", b"a", b"b"][..3 + usize::from(number.is_multiple_of(4))]);
    proxy.send(&(0..CALLS).flat_map(call).collect::<Vec<u8>>()).unwrap();
    (2..6).for_each(load);
    for count in 1..=CALLS {
        assert_eq!(proxy.reply().unwrap().elements()[0], Value::bulk(&format!("{count} {count} 0.5 1")));
    }
    assert_eq!(tally(proxy, "b"), CALLS / 4);
}
