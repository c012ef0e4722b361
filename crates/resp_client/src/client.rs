//! An asynchronous connection to a server.

use std::time::Duration;

use resp::Value;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use crate::error::Error;
use crate::input::Input;

/// The least room for one read of a reply, and of a file or a replication stream.
const REPLY_READ_BYTES: usize = 8 << 10;
const BULK_READ_BYTES: usize = 256 << 10;
const LINE_BYTES_MAX: usize = 64 << 10;

/// A byte stream to a server.
pub trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// What a client puts up with.
#[derive(Clone, Copy)]
pub struct Limits {
    /// How long the server may be silent while the client reads.
    pub read_timeout: Option<Duration>,
    /// How long the server may need to take one write.
    pub write_timeout: Option<Duration>,
    /// The longest reply.
    pub reply_bytes_max: usize,
}

/// A connection to a server. The methods that only read are cancel-safe: if a future is dropped, nothing is lost.
pub struct Client<S> {
    stream: S,
    input: Input,
    limits: Limits,
}

impl<S: Stream> Client<S> {
    /// Uses a connected stream.
    pub fn new(stream: S, limits: Limits) -> Self {
        Self { stream, input: Input::default(), limits }
    }

    /// The stream.
    pub const fn stream(&self) -> &S {
        &self.stream
    }

    /// Sends a command, and returns its reply.
    pub async fn call(&mut self, words: &[&[u8]]) -> Result<Value, Error> {
        self.send(words).await?;
        self.reply().await
    }

    /// Sends a command.
    pub async fn send(&mut self, words: &[&[u8]]) -> Result<(), Error> {
        let mut command = Vec::new();
        resp::write_command(&mut command, words);
        self.write(&command).await
    }

    /// Sends bytes as they are.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let written = within(self.limits.write_timeout, self.stream.write_all(bytes)).await;
        written.map_err(|_| Error::NotReading)?.map_err(Error::Io)
    }

    /// Reads the next reply or Pub/Sub message. An error reply is [`Error::Refused`].
    pub async fn reply(&mut self) -> Result<Value, Error> {
        loop {
            match self.input.take_reply().map_err(|_| Error::Malformed)? {
                Some(Value::Error(line)) => return Err(Error::Refused(String::from_utf8_lossy(&line).into_owned())),
                Some(value) => return Ok(value),
                None if self.input.unread().len() > self.limits.reply_bytes_max => return Err(Error::TooLong),
                None => self.read(REPLY_READ_BYTES).await?,
            }
        }
    }

    /// Reads the next line that has text.
    pub async fn line(&mut self) -> Result<String, Error> {
        loop {
            match self.input.take_line() {
                Some(line) => return Ok(line),
                None if self.input.unread().len() > LINE_BYTES_MAX => return Err(Error::Malformed),
                None => self.read(REPLY_READ_BYTES).await?,
            }
        }
    }

    /// Reads the bytes that arrive next, up to `count_max`.
    pub async fn bytes(&mut self, count_max: u64) -> Result<Vec<u8>, Error> {
        loop {
            match self.input.take_bytes(count_max) {
                Some(bytes) => return Ok(bytes),
                None => self.read(BULK_READ_BYTES).await?,
            }
        }
    }

    /// Returns bytes of [`Self::bytes`] that belong to what follows.
    pub fn put_back(&mut self, bytes: &[u8]) {
        self.input.buffer().splice(..0, bytes.iter().copied());
    }

    async fn read(&mut self, room_bytes: usize) -> Result<(), Error> {
        let buffer = self.input.buffer();
        buffer.reserve(room_bytes);
        let read = within(self.limits.read_timeout, self.stream.read_buf(buffer)).await;
        match read.map_err(Error::Silent)?.map_err(Error::Io)? {
            0 => Err(Error::Closed),
            _ => Ok(()),
        }
    }
}

/// The error is the time that has passed.
async fn within<T>(timeout: Option<Duration>, work: impl Future<Output = T>) -> Result<T, Duration> {
    match timeout {
        Some(time) => tokio::time::timeout(time, work).await.map_err(|_| time),
        None => Ok(work.await),
    }
}
