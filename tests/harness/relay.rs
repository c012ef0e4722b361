//! A TCP relay to a server on 127.0.0.1, through which a test changes or cuts a client's traffic.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;

use super::wire::local;

/// Gets each piece of the traffic in both directions, and may change it. Returns false to cut that connection.
type Filter = dyn Fn(&mut [u8]) -> bool + Send + Sync;

/// Starts a relay to this port, and returns the relay's port. It serves until the tests end.
pub(crate) fn start(port: u16, filter: impl Fn(&mut [u8]) -> bool + Send + Sync + 'static) -> u16 {
    let listener = TcpListener::bind(local(0)).expect("a free port");
    let (own_port, filter): (u16, Arc<Filter>) = (listener.local_addr().expect("an address").port(), Arc::new(filter));
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(local(port)) else { continue };
            for ends in [[&client, &server], [&server, &client]] {
                let ([from, to], filter) = (ends.map(|end| end.try_clone().expect("a socket")), Arc::clone(&filter));
                std::thread::spawn(move || forward(from, to, &*filter));
            }
        }
    });
    own_port
}

fn forward(mut from: TcpStream, mut to: TcpStream, filter: &Filter) {
    let mut buffer = vec![0; 1 << 20];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        if !filter(&mut buffer[..count]) || to.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    [from, to].into_iter().for_each(|end| drop(end.shutdown(Shutdown::Both)));
}

/// The position of a text in a piece of traffic.
pub(crate) fn find(piece: &[u8], text: &str) -> Option<usize> {
    piece.windows(text.len()).position(|window| window == text.as_bytes())
}
