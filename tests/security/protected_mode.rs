//! Clients and members on another host: protected mode, and how a node finds its own address.

use std::process::{Command, Stdio};

use crate::harness::namespace::Namespace;
use crate::harness::server::{CAIRN, Process, command, free_port};
use crate::harness::tools::{python, valkey_binary};
use crate::harness::{Directory, wait_for};

/// An address that is reserved for documentation, so no other machine has it.
const ELSEWHERE: &str = "192.0.2.1";

/// Connects, sends nothing, and prints everything until the connection is closed.
const KNOCK: &str = "import socket, sys
with socket.create_connection((sys.argv[1], int(sys.argv[2])), timeout=60) as peer:
    while data := peer.recv(65536):
        sys.stdout.buffer.write(data)";

/// As [`KNOCK`], but sends PING and QUIT.
const PING: &str = "import socket, sys
with socket.create_connection((sys.argv[1], int(sys.argv[2])), timeout=60) as peer:
    peer.sendall(b'PING\\r\\nQUIT\\r\\n')
    while data := peer.recv(65536):
        sys.stdout.buffer.write(data)";

fn talk(namespace: &Namespace, script: &str, host: &str, port: u16) -> Option<String> {
    let mut command = namespace.command(python());
    command.args(["-c", script, host, &port.to_string()]).stdin(Stdio::null());
    let output = command.output().expect("a Python that starts");
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
#[ignore = "needs namespaces, Python and Valkey"]
fn protected_mode_answers_other_hosts_as_valkey_does() {
    let namespace = Namespace::with_network(&format!("ip link set lo up\nip address add {ELSEWHERE}/32 dev lo"));
    let directory = Directory::new();
    let arguments = ["--bind", "0.0.0.0"].map(String::from);
    let start = |call: &Command, name: &str, port: u16| {
        let mut process = Process::start(namespace.call(call), &directory.join(name));
        wait_for("a server in a namespace", || {
            assert!(process.ended().is_none(), "{name} ended:\n{}", process.output());
            talk(&namespace, PING, "127.0.0.1", port).filter(|said| said.starts_with("+PONG"))
        });
        process
    };
    let (valkey_port, cairn_port, open_port) = (free_port(), free_port(), free_port());
    let mut valkey = Command::new(valkey_binary());
    valkey.args(["--port", &valkey_port.to_string(), "--bind", "0.0.0.0", "--save", ""]);
    let _valkey = start(&valkey, "valkey", valkey_port);
    let _cairn = start(&command(CAIRN, cairn_port, &directory, &arguments), "cairn", cairn_port);

    let expected = talk(&namespace, KNOCK, ELSEWHERE, valkey_port).expect("Valkey's answer");
    assert!(expected.starts_with("-DENIED Running in protected mode"), "{expected}");
    assert_eq!(talk(&namespace, KNOCK, ELSEWHERE, cairn_port).as_deref(), Some(expected.as_str()));

    let open = Directory::new();
    let arguments = ["--bind", "0.0.0.0", "--protected-mode", "no"].map(String::from);
    let _open = start(&command(CAIRN, open_port, &open, &arguments), "open", open_port);
    assert_eq!(talk(&namespace, PING, ELSEWHERE, open_port).as_deref(), Some("+PONG\r\n+OK\r\n"));
}

/// Two more such addresses, which this host does not have either.
const NOWHERE: [&str; 2] = ["192.0.2.2", "192.0.2.3"];

/// Where addresses move between machines, `ip_nonlocal_bind` is set. Then a socket can bind to any address, which does
/// not prove that it is the machine's own.
#[test]
#[ignore = "needs namespaces"]
fn a_machine_whose_sockets_may_have_any_address_finds_itself_among_the_members() {
    let any = "echo 1 > /proc/sys/net/ipv4/ip_nonlocal_bind";
    let namespace = Namespace::with_network(&format!("ip link set lo up\nip address add {ELSEWHERE}/32 dev lo\n{any}"));
    let (port, directory) = (free_port(), Directory::new());
    let members = [NOWHERE[0], ELSEWHERE, NOWHERE[1]].map(|host| format!("{host}:{port}"));
    let arguments: Vec<String> = ["--bind", "0.0.0.0", "--masterauth", "secret", "--initial-members"]
        .map(String::from)
        .into_iter()
        .chain(members)
        .collect();
    let mut process =
        Process::start(namespace.call(&command(CAIRN, port, &directory, &arguments)), &directory.join("log"));
    wait_for("a member that knows which it is", || {
        assert!(process.ended().is_none(), "it ended:\n{}", process.output());
        process.output().contains("replicated, clients on").then_some(())
    });
}
