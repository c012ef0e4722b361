//! Clients that send without reading replies: the server serves them, and buffers as much as the directives allow.

use std::assert_matches;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use crate::harness::server::{UNDER_SMALL_RLIMIT, info};
use crate::harness::{Client, Server, TIMEOUT, Value, wait_for, wire};

const MB: usize = 1024 * 1024;

/// The value of a field of the client with this name in CLIENT LIST; `None` if there is no such client.
fn field(control: &mut Client, name: &str, field: &str) -> Option<u64> {
    let list = control.run("CLIENT LIST").text();
    let line = list.lines().find(|line| line.contains(&format!(" name={name} ")))?;
    let value = line.split(' ').find_map(|pair| pair.strip_prefix(field)?.strip_prefix('='));
    Some(value.unwrap_or_else(|| panic!("no {field} in {line}")).parse().expect("a number"))
}

/// A client with a name.
fn named(server: &Server, name: &str) -> Client {
    let mut client = server.client();
    assert_eq!(client.run(&format!("CLIENT SETNAME {name}")), Value::ok());
    client
}

/// Waits until the server has closed the client with this name.
fn closed(control: &mut Client, name: &str) {
    wait_for("a client to be closed", || field(control, name, "id").is_none().then_some(()));
}

/// Sends an argument, or as much of it as the server reads. The command stays incomplete.
fn send_part(client: &mut Client, bytes: usize) {
    let _ = client.send(format!("*2\r\n${bytes}\r\n").as_bytes()).and_then(|()| client.send(&vec![b'v'; bytes]));
}

#[test]
fn a_client_may_send_everything_before_it_reads_anything() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let value = Value::Bulk(vec![b'v'; 100]);
    assert_eq!(client.call(&[b"SET", b"key", &[b'v'; 100]]), Value::ok());
    client.send(&wire::encode(&[b"GET", b"key"]).repeat(200_000)).expect("the server reads on");
    for _ in 0..200_000 {
        assert_eq!(client.reply().expect("a reply"), value);
    }
    // A large reply, followed by a large command.
    let (read, written) = (vec![b'r'; 5 * MB], vec![b'w'; 30 * MB]);
    assert_eq!(client.call(&[b"SET", b"read", &read]), Value::ok());
    let both = [wire::encode(&[b"GET", b"read"]), wire::encode(&[b"SET", b"written", &written])].concat();
    client.send(&both).expect("the server reads on");
    assert_eq!(client.reply().expect("a reply"), Value::Bulk(read));
    assert_eq!(client.reply().expect("a reply"), Value::ok());
    assert_eq!(client.run("STRLEN written"), Value::Integer(30 * 1024 * 1024));
}

#[test]
fn a_transaction_may_be_long() {
    const COUNT: usize = 600_000;
    let server = Server::start(&[]);
    let mut client = server.client();
    let increments = wire::encode(&[b"INCR", b"n"]).repeat(COUNT);
    let all = [wire::encode(&[b"MULTI"]), increments, wire::encode(&[b"EXEC"])].concat();
    client.send(&all).expect("the server reads on");
    assert_eq!(client.reply().expect("a reply"), Value::ok());
    for _ in 0..COUNT {
        assert_eq!(client.reply().expect("a reply").text(), "QUEUED");
    }
    let replies = client.reply().expect("a reply").elements();
    assert_eq!((replies.len(), replies.last()), (COUNT, Some(&Value::Integer(600_000))));
}

#[test]
fn a_command_may_have_more_than_a_million_words() {
    let server = Server::start(&["--client-query-buffer-limit", "1mb"]);
    let mut client = server.client();
    let members: Vec<String> = (0..1_100_000).map(|member| member.to_string()).collect();
    let words: Vec<&[u8]> = [&b"SADD"[..], b"set"].into_iter().chain(members.iter().map(String::as_bytes)).collect();
    assert_eq!(client.call(&words), Value::Integer(1_100_000));
    assert_eq!(client.run("SCARD set"), Value::Integer(1_100_000));
}

/// While a command blocks, its connection still sends earlier replies and reads further commands.
#[test]
fn a_client_that_waits_may_send_on() {
    let server = Server::start(&[]);
    let (mut client, mut other) = (server.client(), server.client());
    let big = vec![b'b'; 8 * MB];
    assert_eq!(client.call(&[b"SET", b"big", &big]), Value::ok());
    let get = wire::encode(&[b"GET", b"big"]);
    let set = wire::encode(&[b"SET", b"other", &vec![b'o'; 20 * MB]]);
    for (wait, end, answer) in [
        (&[&b"BLPOP"[..], b"list", b"0"][..], "RPUSH list x", "x"),
        (&[b"SETNX", b"paused", b"x"], "CLIENT UNPAUSE", "1"),
    ] {
        if end == "CLIENT UNPAUSE" {
            assert_eq!(other.run("CLIENT PAUSE 60000 WRITE"), Value::ok());
        }
        // The client reads only after it has sent everything, and only then the wait ends.
        client.send(&[get.clone(), wire::encode(wait), set.clone()].concat()).expect("the server reads on");
        assert!(!other.run(end).is_error(""));
        assert_eq!(client.reply().expect("a reply"), Value::Bulk(big.clone()));
        let waited = client.reply().expect("a reply");
        assert_eq!(waited.elements().last().unwrap_or(&waited).text(), answer);
        assert_eq!(client.reply().expect("a reply"), Value::ok());
    }
}

/// A client may wait for the effect of its own commands before it reads their replies.
#[test]
fn commands_behind_replies_that_nobody_reads_are_run() {
    let server = Server::start(&[]);
    let (mut deaf, mut other) = (server.client(), server.client());
    assert_eq!(other.call(&[b"SET", b"big", &vec![b'b'; 8 * MB]]), Value::ok());
    deaf.send(&[wire::encode(&[b"GET", b"big"]).repeat(3), wire::encode(&[b"SET", b"flag", b"up"])].concat()).unwrap();
    wait_for("the effect of a command", || (other.run("GET flag") == Value::bulk("up")).then_some(()));
    assert_eq!(deaf.reply().expect("a reply"), other.run("GET big"));
}

/// A client that reads its replies costs little memory, however long they are.
#[test]
fn replies_are_made_as_their_client_takes_them() {
    const COUNT: usize = 100;
    let server = Server::start(&[]);
    let (mut client, mut control) = (server.client(), server.client());
    assert_eq!(client.call(&[b"SET", b"big", &vec![b'b'; MB]]), Value::ok());
    client.send(&wire::encode(&[b"GET", b"big"]).repeat(COUNT)).expect("the server reads");
    for _ in 0..COUNT {
        assert_matches!(client.reply().expect("a reply"), Value::Bulk(value) if value.len() == MB);
        let held: usize = info(&mut control, "mem_clients_normal").parse().expect("a number");
        assert!(held < 8 * MB, "{held}");
    }
}

#[test]
fn a_client_that_half_closes_gets_its_replies() {
    let server = Server::start(&[]);
    let mut client = server.client();
    assert_eq!(client.call(&[b"SET", b"big", &vec![b'b'; MB]]), Value::ok());
    let mut stream = std::net::TcpStream::connect(wire::local(server.port)).expect("the server listens");
    std::io::Write::write_all(&mut stream, &wire::encode(&[b"GET", b"big"]).repeat(30)).expect("it reads");
    stream.shutdown(std::net::Shutdown::Write).expect("it is open");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a positive time");
    let mut heard = Vec::new();
    std::io::Read::read_to_end(&mut stream, &mut heard).expect("the server closes");
    assert_eq!(heard.len(), 30 * (MB + b"$1048576\r\n\r\n".len()));
}

#[test]
fn a_query_buffer_over_its_limit_closes_the_client_only() {
    let mut server = Server::start(&["--client-query-buffer-limit", "1mb"]);
    let mut other = server.client();
    // The arguments are taken out of the buffer one by one.
    let piece = vec![b'x'; 1_000_000];
    assert_eq!(other.call(&[b"DEL", &piece, &piece, &piece, &piece]), Value::Integer(0));
    // As in Redis, commands that MULTI has queued count, and so does an incomplete argument.
    let mut client = server.client();
    client.run("MULTI");
    let queued = (0..20).take_while(|_| client.try_call(&[b"SET", b"k", &piece[..100_000]]).is_ok()).count();
    assert!((10..=11).contains(&queued), "{queued}");
    let mut client = server.client();
    let is_cut = client.try_call(&[b"SET", b"k", &piece.repeat(3)]).is_err();
    assert!(is_cut);
    assert_eq!(other.run("EXISTS k"), Value::Integer(0));
    assert_eq!(info(&mut other, "client_query_buffer_limit_disconnections"), "2");
    let said = server.process().output();
    assert_eq!(said.matches("Closing client that reached max query buffer length: id=").count(), 2, "{said}");
}

#[test]
fn output_over_its_hard_limit_closes_the_client_only() {
    let mut server = Server::start(&["--client-output-buffer-limit", "normal", "100kb", "0", "0"]);
    let mut other = server.client();
    let value = vec![b'v'; 90_000];
    assert_eq!(other.call(&[b"SET", b"k", &value]), Value::ok());
    assert_eq!(other.call(&[b"GET", b"k"]), Value::Bulk(value));
    // Two of these replies are more than the server buffers for one client.
    let mut client = server.client();
    client.send(b"GET k\r\nGET k\r\n").expect("a send");
    assert!(client.until_closed().expect("the server closes").is_empty());
    // Unread replies count as well, however small each of them is.
    assert_eq!(other.call(&[b"CONFIG", b"SET", b"client-output-buffer-limit", b"normal 10mb 0 0"]), Value::ok());
    let mut deaf = named(&server, "deaf");
    deaf.send(&b"GET k\r\n".repeat(1000)).expect("a send");
    closed(&mut other, "deaf");
    assert_eq!(info(&mut other, "client_output_buffer_limit_disconnections"), "2");
    let said = server.process().output();
    assert_eq!(said.matches("closed for overcoming of output buffer limits.").count(), 2, "{said}");
}

#[test]
fn output_over_its_soft_limit_closes_the_client_after_its_time() {
    let server = Server::start(&["--client-output-buffer-limit", "normal", "0", "1mb", "2"]);
    let mut other = server.client();
    assert_eq!(other.call(&[b"SET", b"big", &vec![b'b'; 30 * MB]]), Value::ok());
    // A client that reads in time may get more than the limit.
    assert_matches!(other.run("GET big"), Value::Bulk(value) if value.len() == 30 * MB);
    let mut deaf = named(&server, "deaf");
    let begun = Instant::now();
    deaf.send(b"GET big\r\n").expect("a send");
    closed(&mut other, "deaf");
    assert!(begun.elapsed() > Duration::from_secs(2), "closed after {:?}", begun.elapsed());
    assert_eq!(info(&mut other, "client_output_buffer_limit_disconnections"), "1");
}

#[test]
fn eviction_spares_small_clients_while_large_ones_grow() {
    let server = Server::start(&["--maxmemory-clients", "4mb", "--io-threads", "4"]);
    let mut small: Vec<_> = (0..100).map(|_| server.client()).collect();
    assert!(!small[0].run("SETRANGE value 3000000 x").is_error(""));
    let gets = b"GET value\r\n".repeat(4);
    for _ in 0..40 {
        let mut large = [(); 16].map(|()| server.client());
        large.iter_mut().for_each(|client| client.send(&gets).expect("the server reads"));
        large.iter_mut().for_each(|client| drop(client.reply()));
    }
    assert_ne!(server.info("evicted_clients"), "0");
    small.iter_mut().for_each(|client| assert_eq!(client.run("PING").text(), "PONG"));
}

#[test]
fn at_the_limit_of_all_clients_the_biggest_is_closed() {
    let mut server = Server::start(&["--maxmemory-clients", "10mb"]);
    let mut control = server.client();
    assert_eq!(control.run("CONFIG GET maxmemory-clients").elements()[1].text(), "10485760");
    let mut clients = Vec::new();
    for (name, size) in [("small", MB), ("middle", 2 * MB), ("big", 4 * MB)] {
        clients.push(named(&server, name));
        send_part(clients.last_mut().expect("just added"), size);
        wait_for("the server to hold it", || field(&mut control, name, "qbuf").filter(|&held| held > size as u64));
    }
    // One more client exceeds the limit, by its input or by replies that it does not read.
    send_part(&mut server.client(), 3 * MB + MB / 2);
    closed(&mut control, "big");
    assert_eq!(info(&mut control, "evicted_clients"), "1");
    assert_eq!(control.call(&[b"SET", b"value", &vec![b'v'; MB]]), Value::ok());
    let mut deaf = named(&server, "deaf");
    deaf.send(&b"GET value\r\n".repeat(100)).expect("a send");
    closed(&mut control, "deaf");
    // A lower limit applies at once, but never to a client that must not be evicted.
    let left = info(&mut control, "evicted_clients");
    let mut kept = named(&server, "kept");
    assert_eq!(kept.run("CLIENT NO-EVICT on"), Value::ok());
    send_part(&mut kept, 3 * MB);
    wait_for("the server to hold it", || field(&mut control, "kept", "tot-mem").filter(|&held| held > 3 * MB as u64));
    assert_eq!(control.run("CLIENT NO-EVICT on"), Value::ok());
    assert_eq!(control.run("CONFIG SET maxmemory-clients 1"), Value::ok());
    for name in ["small", "middle"] {
        assert_eq!(field(&mut control, name, "id"), None, "{name}");
    }
    assert!(field(&mut control, "kept", "id").is_some());
    let evicted = info(&mut control, "evicted_clients").parse::<u32>().expect("a number");
    assert!(evicted > left.parse::<u32>().expect("a number"));
    let said = server.process().output();
    assert_eq!(said.matches("Evicting client: id=").count(), evicted as usize, "{said}");
}

/// Clients that send everything before they read must not block each other.
#[test]
fn many_clients_that_send_first_are_all_served() {
    let server = Server::start(&[]);
    let port = server.port;
    let (done, is_done) = mpsc::sync_channel(8);
    for number in 0..8 {
        let done = done.clone();
        thread::spawn(move || {
            let (mut client, key) = (Client::connect(port), format!("key{number}"));
            let set = wire::encode(&[b"SET", key.as_bytes(), &[b'v'; 2000]]);
            let get = wire::encode(&[b"GET", key.as_bytes()]);
            client.send(&[set, get].concat().repeat(3000)).expect("the server reads on");
            let replies = (0..6000).map(|_| client.reply().expect("a reply"));
            let bytes: usize = replies.map(|reply| reply.text().len()).sum();
            done.send(bytes).expect("the test waits");
        });
    }
    for _ in 0..8 {
        assert_eq!(is_done.recv_timeout(TIMEOUT), Ok(3000 * (2 + 2000)));
    }
}

#[test]
#[ignore = "slow"]
fn writes_resume_although_stuck_clients_have_taken_all_memory() {
    let server = Server::start_program(UNDER_SMALL_RLIMIT, &[]);
    let mut control = server.client();
    let mut is_refused = || control.call(&[b"SET", b"small", &[0; 1000]]).is_error("OOM");
    let transaction = [wire::encode(&[b"MULTI"]), wire::encode(&[b"ECHO", &[0; 10_000]]).repeat(100)].concat();
    let mut stuck = Vec::new();
    while !is_refused() {
        assert!(stuck.len() < 1000, "the memory has a limit");
        let mut client = server.client();
        // The server may close this client.
        drop(client.send(&transaction).and_then(|()| (0..=100).try_for_each(|_| client.reply().map(drop))));
        stuck.push(client);
    }
    wait_for("memory for a large write", || {
        (control.run("SETRANGE large 4000000 x") == Value::Integer(4_000_001)).then_some(())
    });
}
