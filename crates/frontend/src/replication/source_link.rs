//! The connection to the source of REPLICAOF. On it, this node speaks Redis's replication protocol as a replica.

use std::io;
use std::time::Duration;

use config::Settings;
use import::Delimiter;
use platform::{Connect, DynStream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// How long the source may be silent: its PINGs come every 10 s. // redis: repl-timeout
pub(crate) const SILENT_MAX: Duration = Duration::from_secs(60);
pub(crate) const SILENT: &str = "it was silent for 60 s";
/// How many bytes are read at once.
const BLOCK_BYTES: usize = 256 << 10;
/// The longest line of a reply.
const LINE_BYTES_MAX: usize = 64 << 10;
/// The most values in a reply to HELLO, which lists the modules of a server.
const HELLO_ITEMS_MAX: usize = 10_000;

/// The credentials with which the node logs in to the source.
pub(crate) struct Login {
    pub(crate) user: String,
    pub(crate) password: Vec<u8>,
}

impl Login {
    /// Takes the credentials from `masteruser` and `masterauth`.
    pub(crate) fn of(settings: &Settings) -> Self {
        let user = String::from_utf8_lossy(&settings.replication.master_user).into_owned();
        Self { user, password: settings.masterauth.clone() }
    }
}

/// The reply to PSYNC.
pub(crate) enum PsyncReply {
    /// `+FULLRESYNC`: an RDB file follows, and then the replication stream starting at `offset`.
    Full { id: String, offset: u64 },
    /// `+CONTINUE`: only the replication stream follows, possibly under a new replication id.
    Partial { id: Option<String> },
}

/// A buffered connection to the source.
pub(crate) struct SourceLink {
    stream: DynStream,
    unread: Vec<u8>,
    /// The buffer for the next socket read.
    block: Vec<u8>,
}

impl SourceLink {
    /// Connects and logs in.
    pub(crate) async fn open(connect: Connect, address: String, login: &Login) -> io::Result<Self> {
        let connecting = tokio::time::timeout(SILENT_MAX, connect(address));
        let stream = connecting.await.map_err(|_| io::Error::other("it does not answer"))??;
        let mut link = Self { stream, unread: Vec::new(), block: vec![0; BLOCK_BYTES] };
        // Ignore the reply: the source may require a login first.
        link.ask(&[b"PING"]).await?;
        if !login.password.is_empty() {
            let words = [b"AUTH", login.user.as_bytes(), &login.password[..]];
            let words = if login.user.is_empty() { &[b"AUTH", &login.password[..]][..] } else { &words[..] };
            refuse_error(link.ask(words).await?)?;
        }
        Ok(link)
    }

    /// Asks the source for its major version with HELLO, which needs no ACL permission. Returns `None` if the source
    /// does not know HELLO, which came with Redis 6.
    pub(crate) async fn major_version(&mut self) -> io::Result<Option<u32>> {
        let (mut line, mut left) = (self.ask(&[b"HELLO", b"2"]).await?, 0_usize);
        let (mut major, mut is_version) = (None, false);
        for _ in 0..HELLO_ITEMS_MAX {
            match line.split_at_checked(1) {
                Some(("*", count)) => left = left.saturating_add(count.parse().unwrap_or(0)),
                Some(("$", length)) if length.parse::<usize>().is_ok_and(|length| length > 0) => {
                    let text = self.line().await?;
                    major = major.or_else(|| text.split('.').next().filter(|_| is_version)?.parse().ok());
                    is_version = text == "version";
                }
                _ => (),
            }
            let Some(rest) = left.checked_sub(1) else { return Ok(major) };
            (line, left) = (self.line().await?, rest);
        }
        Err(io::Error::other("its reply to HELLO has no end"))
    }

    /// The directives with which the source gives new keys other options than Cairn does. Empty if it refuses CONFIG.
    pub(crate) async fn other_defaults(&mut self) -> io::Result<Vec<&'static str>> {
        let mut others = Vec::new();
        for (name, ours) in commands::MODULES.iter().flat_map(|module| module.redis_gaps.defaults) {
            match &*self.ask(&[b"CONFIG", b"GET", name.as_bytes()]).await? {
                "*2" => drop(self.bulk().await?),
                "*0" => continue,
                refusal => {
                    tracing::info!("the master's defaults for filters and time series are unknown: {refusal}");
                    break;
                }
            }
            let theirs = self.bulk().await?;
            let is_same_number = theirs.parse::<f64>().is_ok_and(|number| Ok(number) == ours.parse());
            if !theirs.eq_ignore_ascii_case(ours) && !is_same_number {
                tracing::warn!("the master has {name} '{theirs}', but new keys get '{ours}' here");
                others.push(*name);
            }
        }
        Ok(others)
    }

    /// Reads a bulk string of one line.
    async fn bulk(&mut self) -> io::Result<String> {
        if matches!(&*self.line().await?, "$0" | "$-1") { Ok(String::new()) } else { self.line().await }
    }

    /// Sends the REPLCONF handshake: announces this replica's client address and its capabilities.
    pub(crate) async fn introduce(&mut self, settings: &Settings) -> io::Result<()> {
        let announced = &settings.replication;
        let port = if announced.announce_port == 0 { settings.client_port() } else { announced.announce_port };
        refuse_error(self.ask(&[b"REPLCONF", b"listening-port", port.to_string().as_bytes()]).await?)?;
        if let Some(host) = announced.announced_host() {
            refuse_error(self.ask(&[b"REPLCONF", b"ip-address", host.as_bytes()]).await?)?;
        }
        refuse_error(self.ask(&[b"REPLCONF", b"capa", b"eof", b"capa", b"psync2"]).await?)?;
        // Only Valkey knows `REPLCONF version`. Without it, Valkey does not send hash fields with TTLs.
        self.ask(&[b"REPLCONF", b"version", b"9.1.0"]).await.map(drop)
    }

    /// Sends PSYNC. Asks to resume after the position `known`, or for a full copy if that is `None`.
    pub(crate) async fn synchronize(&mut self, known: Option<&(String, u64, u8)>) -> io::Result<PsyncReply> {
        let (id, next) = match known {
            Some((id, offset, _)) => (id.as_str(), (offset + 1).to_string()),
            None => ("?", "-1".to_owned()),
        };
        let line = self.ask(&[b"PSYNC", id.as_bytes(), next.as_bytes()]).await?;
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["+FULLRESYNC", id, offset] => {
                // An offset of Redis is signed, which leaves room to add the length of the stream.
                let offset = offset.parse::<i64>().ok().and_then(|offset| u64::try_from(offset).ok());
                let offset = offset.ok_or_else(|| io::Error::other(format!("it has no offset: {line}")))?;
                Ok(PsyncReply::Full { id: id.to_owned(), offset })
            }
            ["+CONTINUE", id] => Ok(PsyncReply::Partial { id: Some(id.to_owned()) }),
            ["+CONTINUE"] => Ok(PsyncReply::Partial { id: None }),
            _ => Err(io::Error::other(format!("it refuses PSYNC: {line}"))),
        }
    }

    /// Reads the line before the RDB file, which has the file's length or its EOF marker.
    pub(crate) async fn transfer(&mut self) -> io::Result<Delimiter> {
        let line = self.line().await?;
        Delimiter::parse(&line).ok_or_else(|| io::Error::other(format!("it sends no data: {line}")))
    }

    /// Checks the EOF marker after the whole RDB file was read. `behind` holds the bytes that have arrived after the
    /// file's end.
    pub(crate) async fn end_transfer(&mut self, delimiter: &Delimiter, behind: &[u8]) -> io::Result<()> {
        let Delimiter::Mark(mark) = delimiter else { return Ok(()) };
        let mut rest = behind.to_vec();
        rest.append(&mut self.unread);
        while rest.len() < mark.len() {
            rest.extend_from_slice(&self.take(None).await?);
        }
        self.unread = rest.split_off(mark.len());
        if rest == *mark { Ok(()) } else { Err(io::Error::other("the end of its data is not where it should be")) }
    }

    /// Returns the next received bytes, at most `bytes_max`. Reads from the socket if none are buffered.
    pub(crate) async fn take(&mut self, bytes_max: Option<u64>) -> io::Result<Vec<u8>> {
        if self.unread.is_empty() {
            self.read().await?;
        }
        let count = bytes_max.and_then(|max| usize::try_from(max).ok()).unwrap_or(usize::MAX).min(self.unread.len());
        let rest = self.unread.split_off(count);
        Ok(std::mem::replace(&mut self.unread, rest))
    }

    /// Sends an empty line as a keepalive while this node loads the RDB file.
    pub(crate) async fn keep_alive(&mut self) -> io::Result<()> {
        self.write(b"\n").await
    }

    /// Sends REPLCONF ACK: tells the source up to which offset its stream is safe here.
    pub(crate) async fn acknowledge(&mut self, offset: u64) -> io::Result<()> {
        let mut command = Vec::new();
        resp::write_command(&mut command, [b"REPLCONF", &b"ACK"[..], offset.to_string().as_bytes()]);
        self.write(&command).await
    }

    /// Sends a command, and returns the first line of its reply.
    pub(crate) async fn ask(&mut self, words: &[&[u8]]) -> io::Result<String> {
        let mut command = Vec::new();
        resp::write_command(&mut command, words);
        self.write(&command).await?;
        self.line().await
    }

    /// Reads the next non-empty line. The source sends empty lines as keepalives while it prepares an RDB file.
    pub(crate) async fn line(&mut self) -> io::Result<String> {
        loop {
            if let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                let rest = self.unread.split_off(end + 1);
                let line = std::mem::replace(&mut self.unread, rest);
                let line = String::from_utf8_lossy(line.trim_ascii()).into_owned();
                if !line.is_empty() {
                    return Ok(line);
                }
            } else if self.unread.len() > LINE_BYTES_MAX {
                return Err(io::Error::other("it sends a line without an end: is it a server?"));
            } else {
                self.read().await?;
            }
        }
    }

    /// Reads more bytes into `unread`. Cancel-safe: if the future is dropped, nothing is lost.
    async fn read(&mut self) -> io::Result<()> {
        let reading = tokio::time::timeout(SILENT_MAX, self.stream.read(&mut self.block)).await;
        match reading.map_err(|_| io::Error::other(SILENT))?? {
            0 => Err(io::Error::other("it has closed the connection")),
            count => {
                self.unread.extend_from_slice(&self.block[..count]);
                Ok(())
            }
        }
    }

    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let writing = tokio::time::timeout(SILENT_MAX, self.stream.write_all(bytes)).await;
        writing.map_err(|_| io::Error::other("it does not read"))?
    }
}

fn refuse_error(line: String) -> io::Result<()> {
    if line.starts_with('-') { Err(io::Error::other(line)) } else { Ok(()) }
}
