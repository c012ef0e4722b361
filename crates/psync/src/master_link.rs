//! The connection of a replica to its master.

use std::io;

use resp_client::{Client, Error, Stream};

use crate::messages::{Delimiter, PsyncReply};

/// A connection on which this side has introduced itself as a replica. After an error it is unusable.
pub struct MasterLink<S>(Client<S>);

impl<S: Stream> MasterLink<S> {
    /// Announces the replica's client address and its capabilities. The client must be logged in.
    pub async fn introduce(mut client: Client<S>, host: Option<&str>, port: u16) -> io::Result<Self> {
        client.call(&[b"REPLCONF", b"listening-port", port.to_string().as_bytes()]).await?;
        if let Some(host) = host {
            client.call(&[b"REPLCONF", b"ip-address", host.as_bytes()]).await?;
        }
        client.call(&[b"REPLCONF", b"capa", b"eof", b"capa", b"psync2"]).await?;
        // Only Valkey knows `REPLCONF version`. Without it, Valkey does not send hash fields with TTLs.
        match client.call(&[b"REPLCONF", b"version", b"9.1.0"]).await {
            Ok(_) | Err(Error::Refused(_)) => Ok(Self(client)),
            Err(why) => Err(why.into()),
        }
    }

    /// Sends PSYNC. Asks to resume after a replication id and offset, or else for a full copy.
    pub async fn synchronize(&mut self, known: Option<(&str, u64)>) -> io::Result<PsyncReply> {
        let (id, next) = known.map_or(("?", -1), |(id, offset)| (id, i128::from(offset) + 1));
        self.0.send(&[b"PSYNC", id.as_bytes(), next.to_string().as_bytes()]).await?;
        let line = self.0.line().await?;
        PsyncReply::parse(&line).ok_or_else(|| io::Error::other(format!("it refuses PSYNC: {line}")))
    }

    /// Reads the line before the RDB file.
    pub async fn transfer(&mut self) -> io::Result<Delimiter> {
        let line = self.0.line().await?;
        Delimiter::parse(&line).ok_or_else(|| io::Error::other(format!("it sends no data: {line}")))
    }

    /// Checks the mark after the whole RDB file was read. `behind` holds what was taken beyond the file's end.
    pub async fn end_transfer(&mut self, delimiter: &Delimiter, behind: &[u8]) -> io::Result<()> {
        let Delimiter::Mark(mark) = delimiter else { return Ok(()) };
        self.0.put_back(behind);
        let mut found = Vec::new();
        while found.len() < mark.len() {
            found.extend(self.0.bytes((mark.len() - found.len()) as u64).await?);
        }
        if found == *mark { Ok(()) } else { Err(io::Error::other("the end of its data is not where it should be")) }
    }

    /// Reads the next bytes of the file or the stream. Cancel-safe: if the future is dropped, nothing is lost.
    pub async fn take(&mut self, bytes_max: Option<u64>) -> io::Result<Vec<u8>> {
        Ok(self.0.bytes(bytes_max.unwrap_or(u64::MAX)).await?)
    }

    /// Sends an empty line as a keepalive while the replica loads the RDB file.
    pub async fn keep_alive(&mut self) -> io::Result<()> {
        Ok(self.0.write(b"\n").await?)
    }

    /// Tells the master up to which offset its stream is safe here.
    pub async fn acknowledge(&mut self, offset: u64) -> io::Result<()> {
        Ok(self.0.send(&[b"REPLCONF", b"ACK", offset.to_string().as_bytes()]).await?)
    }
}
