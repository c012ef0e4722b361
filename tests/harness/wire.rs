//! A client on a bare socket. It keeps the bytes of every reply, which a library would hide.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::TIMEOUT;

/// One reply, of either protocol.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Value {
    /// `+`
    Simple(String),
    /// `-`
    Error(String),
    /// `:`
    Integer(i64),
    /// `$`, and `=` with its three letters in front
    Bulk(Vec<u8>),
    /// `_`, `$-1`, `*-1`
    Null,
    /// `*`, `>`
    Array(Vec<Self>),
    /// `~`
    Set(Vec<Self>),
    /// `%`
    Map(Vec<(Self, Self)>),
    /// `,`, `#`, `(` as they are written
    Other(String),
}

impl Value {
    /// A bulk string.
    pub(crate) fn bulk(text: &str) -> Self {
        Self::Bulk(text.as_bytes().to_vec())
    }

    /// `+OK`
    pub(crate) fn ok() -> Self {
        Self::Simple("OK".into())
    }

    /// The text of a string, error or number, for messages and searches.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Simple(text) | Self::Error(text) | Self::Other(text) => text.clone(),
            Self::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            Self::Integer(number) => number.to_string(),
            Self::Null => "(nil)".into(),
            Self::Array(_) | Self::Set(_) | Self::Map(_) => format!("{self:?}"),
        }
    }

    /// Whether it is an error that begins with `prefix`.
    pub(crate) fn is_error(&self, prefix: &str) -> bool {
        matches!(self, Self::Error(text) if text.starts_with(prefix))
    }

    /// The elements of an array, set or flattened map.
    pub(crate) fn elements(&self) -> Vec<Self> {
        match self {
            Self::Array(elements) | Self::Set(elements) => elements.clone(),
            Self::Map(pairs) => pairs.iter().flat_map(|(key, value)| [key.clone(), value.clone()]).collect(),
            _ => Vec::new(),
        }
    }
}

/// A connection.
pub(crate) struct Client {
    stream: TcpStream,
    input: Vec<u8>,
    at: usize,
    /// The port and the log of the server, while nothing has been sent. See [`Self::to_server`].
    server: Option<(u16, PathBuf)>,
}

impl Drop for Client {
    /// Closing the descriptor is not enough: a process that another test is starting holds a copy until its `exec`.
    fn drop(&mut self) {
        let _ = self.stream.shutdown(std::net::Shutdown::Write);
    }
}

impl Client {
    /// Connects, or returns the error.
    pub(crate) fn try_connect(address: SocketAddr, timeout: Duration) -> io::Result<Self> {
        Self::over(TcpStream::connect_timeout(&address, timeout)?, timeout)
    }

    /// Uses an existing connection.
    pub(crate) fn over(stream: TcpStream, timeout: Duration) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        Ok(Self { stream, input: Vec::new(), at: 0, server: None })
    }

    /// Connects to a port of this machine.
    pub(crate) fn connect(port: u16) -> Self {
        Self::try_connect(local(port), TIMEOUT).unwrap_or_else(|error| panic!("connecting to {port}: {error}"))
    }

    /// Connects to the server that writes this log.
    ///
    /// A master that Sentinels watch disconnects its clients a moment after it has stepped down, and runs no command
    /// that it has not answered by then. If that hits the first [`Self::call`], the client connects again.
    pub(crate) fn to_server(port: u16, log: &Path) -> Self {
        let mut client = Self::connect(port);
        client.server = Some((port, log.to_path_buf()));
        client
    }

    /// Runs a command whose words are separated by single spaces.
    pub(crate) fn run(&mut self, line: &str) -> Value {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        self.call(&words)
    }

    /// Runs a command.
    pub(crate) fn call(&mut self, words: &[&[u8]]) -> Value {
        let first_call = self.server.take();
        let mut reply = self.try_call(words);
        if let Some((port, log)) = first_call
            && reply.as_ref().is_err_and(|error| is_step_down(error, &log))
        {
            *self = Self::connect(port);
            reply = self.try_call(words);
        }
        reply.unwrap_or_else(|error| {
            let line: Vec<_> = words.iter().map(|word| String::from_utf8_lossy(word)).collect();
            panic!("no reply to {:.500}: {error}", line.join(" "))
        })
    }

    /// Runs a command, or returns the error of the connection.
    pub(crate) fn try_call(&mut self, words: &[&[u8]]) -> io::Result<Value> {
        self.send(&encode(words))?;
        self.reply()
    }

    /// Sends bytes as they are.
    pub(crate) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.server = None;
        self.stream.write_all(bytes)
    }

    /// Reads one reply.
    pub(crate) fn reply(&mut self) -> io::Result<Value> {
        Ok(self.raw_reply()?.0)
    }

    /// Reads one reply; returns its bytes as well.
    pub(crate) fn raw_reply(&mut self) -> io::Result<(Value, Vec<u8>)> {
        self.input.drain(..self.at);
        self.at = 0;
        // After a timeout, the next call begins the same reply again.
        let value = self.value().inspect_err(|_| self.at = 0)?;
        Ok((value, self.input[..self.at].to_vec()))
    }

    /// Whether some bytes of a further reply have arrived.
    pub(crate) fn has_input(&mut self) -> bool {
        self.stream.set_nonblocking(true).expect("it is open");
        let has_more = self.at < self.input.len() || self.stream.peek(&mut [0]).is_ok();
        self.stream.set_nonblocking(false).expect("it is open");
        has_more
    }

    /// Tells the server that nothing more will be sent. Replies still arrive.
    pub(crate) fn close_output(&self) {
        self.stream.shutdown(std::net::Shutdown::Write).expect("it is connected");
    }

    /// Reads everything until the server closes the connection.
    pub(crate) fn until_closed(&mut self) -> io::Result<Vec<u8>> {
        let mut rest = self.input.split_off(self.at);
        match self.stream.read_to_end(&mut rest) {
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => Ok(rest),
            other => other.map(|_| rest),
        }
    }

    /// Sets the timeout of every later reply.
    pub(crate) fn set_timeout(&self, timeout: Duration) {
        self.stream.set_read_timeout(Some(timeout)).expect("a positive time");
    }

    fn value(&mut self) -> io::Result<Value> {
        let line = self.line()?;
        let (mark, rest) = line.split_at_checked(1).ok_or_else(|| bad(&line))?;
        Ok(match mark {
            "+" => Value::Simple(rest.into()),
            "-" => Value::Error(rest.into()),
            ":" => Value::Integer(rest.parse().map_err(|_| bad(&line))?),
            "," | "#" | "(" => Value::Other(line),
            "_" => Value::Null,
            "$" | "=" if rest == "-1" => Value::Null,
            "$" | "=" => {
                let length = rest.parse().map_err(|_| bad(&line))?;
                let bytes = self.bytes(length)?;
                self.bytes(2)?;
                Value::Bulk(bytes)
            }
            "*" if rest == "-1" => Value::Null,
            "*" | ">" => Value::Array(self.values(rest)?),
            "~" => Value::Set(self.values(rest)?),
            "%" => {
                let count: usize = rest.parse().map_err(|_| bad(&line))?;
                let pairs = (0..count).map(|_| Ok((self.value()?, self.value()?)));
                Value::Map(pairs.collect::<io::Result<_>>()?)
            }
            _ => return Err(bad(&line)),
        })
    }

    fn values(&mut self, count: &str) -> io::Result<Vec<Value>> {
        let count: usize = count.parse().map_err(|_| bad(count))?;
        (0..count).map(|_| self.value()).collect()
    }

    fn line(&mut self) -> io::Result<String> {
        let mut from = self.at;
        loop {
            if let Some(found) = self.input[from..].windows(2).position(|pair| pair == b"\r\n") {
                let line = String::from_utf8_lossy(&self.input[self.at..from + found]).into_owned();
                self.at = from + found + 2;
                return Ok(line);
            }
            from = self.input.len().saturating_sub(1).max(self.at);
            self.fill()?;
        }
    }

    fn bytes(&mut self, count: usize) -> io::Result<Vec<u8>> {
        while self.input.len() - self.at < count {
            self.fill()?;
        }
        let bytes = self.input[self.at..self.at + count].to_vec();
        self.at += count;
        Ok(bytes)
    }

    fn fill(&mut self) -> io::Result<()> {
        let mut buffer = [0; 16 * 1024];
        let read = loop {
            match self.stream.read(&mut buffer) {
                // A read with a timeout fails in this way after the machine was suspended.
                Err(error) if error.kind() == io::ErrorKind::Interrupted => (),
                read => break read?,
            }
        };
        if read == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.input.extend_from_slice(&buffer[..read]);
        Ok(())
    }
}

/// A command as an array of bulk strings.
pub(crate) fn encode(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

/// A port of this machine.
pub(crate) fn local(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

/// Whether the server with this log has closed a connection because it has stepped down.
fn is_step_down(error: &io::Error, log: &Path) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof)
        && std::fs::read_to_string(log).is_ok_and(|text| text.contains("is the master: disconnecting clients"))
}

fn bad(line: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("not a reply: {line:?}"))
}
