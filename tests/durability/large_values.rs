//! Large values stay in the journal's segments, unless the directory must remain readable for the previous release.

use std::fs;

use crate::harness::{Client, Server, Value, wait_for};

fn segment_count(server: &Server) -> usize {
    fs::read_dir(server.directory().join("data/journal")).expect("a journal").count()
}

#[test]
fn hold_formats_keeps_the_layout_of_the_directory() {
    let mut server = Server::start(&["--hold-formats", "yes"]);
    let (mut client, mut count) = (server.client(), 0_u8);
    let mut set_next = |client: &mut Client| {
        assert_eq!(client.call(&[b"SET", &[count], &vec![count; 100_000]]), Value::ok());
        count = count.wrapping_add(1);
    };
    (0..=u8::MAX).for_each(|_| set_next(&mut client));
    assert_eq!(segment_count(&server), 2);

    assert_eq!(client.run("CONFIG SET hold-formats no"), Value::ok());
    wait_for("a third segment", || {
        set_next(&mut client);
        (segment_count(&server) > 2).then_some(())
    });
    (0..100).for_each(|_| set_next(&mut client));
    server.kill();
    server.restart();
    let mut client = server.client();
    for key in 0..=u8::MAX {
        assert!(client.call(&[b"GET", &[key]]) == Value::Bulk(vec![key; 100_000]), "key {key}");
    }
}
