//! Sends arbitrary bytes to the peer port of a node that has a secret, and parses an arbitrary certificate. A peer that
//! does not know the secret is never accepted as a node.
#![no_main]

use std::net::{IpAddr, Ipv4Addr};
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use libfuzzer_sys::fuzz_target;
use raft::{Clock, NodeId};
use rpc::{RpcConfig, greet};

#[derive(Clone)]
struct Stopped;

impl Clock for Stopped {
    fn monotonic_ns(&self) -> u64 {
        0
    }

    fn wall_ms(&self) -> u64 {
        0
    }
}

fuzz_target!(|input: (&[u8], &[u8])| {
    let (sent, file) = input;
    let config = RpcConfig::new(NodeId([1; 20]), "a secret", (250, 500), 1, Stopped);
    let mut stream = tokio::io::join(sent, tokio::io::sink());
    let greeting = pin!(greet(&mut stream, IpAddr::V4(Ipv4Addr::LOCALHOST), &config));
    match greeting.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(proved) => assert!(proved.is_err(), "{proved:?}"),
        Poll::Pending => panic!("neither side of the stream ever waits"),
    }

    let _ = pki::Certificate::read(file);
    let _ = pki::Revocations::default().add(file);
});
