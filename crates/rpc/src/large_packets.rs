//! Tests whether large packets reach a peer. A network with a wrong MTU passes handshakes and heartbeats, but no entries.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// From RFC 9113. The test speaks plain HTTP/2, so that every version of the listener answers it.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const ACK: u8 = 1;
/// A receiver must discard a frame of an unknown type.
const UNKNOWN: u8 = 0xfa;
/// More than a jumbo frame holds.
const PADDING_BYTES: u16 = 10_000;

/// Sends padding over an authenticated connection, and waits for the answer to a PING behind it.
pub(crate) async fn send(mut wire: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
    wire.write_all(&[PREFACE, &frame(SETTINGS, 0), &frame(UNKNOWN, PADDING_BYTES), &frame(PING, 8)].concat()).await?;
    wire.flush().await?;
    loop {
        let mut head = [0; 9];
        wire.read_exact(&mut head).await?;
        let [high, middle, low, kind, flags, ..] = head;
        let mut payload = (&mut wire).take(u32::from_be_bytes([0, high, middle, low]).into());
        tokio::io::copy(&mut payload, &mut tokio::io::sink()).await?;
        if kind == PING && flags == ACK {
            return Ok(());
        }
    }
}

/// A frame for the connection as a whole, with a payload of zeros.
fn frame(kind: u8, length: u16) -> Vec<u8> {
    let [high, low] = length.to_be_bytes();
    let mut frame = vec![0, high, low, kind, 0, 0, 0, 0, 0];
    frame.resize(frame.len() + usize::from(length), 0);
    frame
}
