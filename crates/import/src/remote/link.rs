//! A connection to another server: sends commands, and reads a reply for each.

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, Read, Write};

use resp::Value;
use resp_client::{Input, auth_command};

use crate::error::CopyError;

/// How many bytes are read at once.
const READ_BYTES: usize = 64 << 10;

const NOT_RESP: &str = "its reply is not RESP: is it another service, or does it need TLS?";

/// A byte stream to a server.
pub trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

/// Connects to a server: `host:port`.
pub type Connect = dyn Fn(&str) -> io::Result<Box<dyn Stream>>;

/// Why a call has failed: the server refused the command, or the connection is unusable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The server's error reply. The command had no effect.
    Refused(String),
    /// The connection is lost.
    Lost(String),
}

impl Failure {
    /// The error that names the server and the command.
    pub(crate) fn describe(self, address: &str, command: &[u8]) -> CopyError {
        match self {
            Self::Refused(reply) => {
                CopyError::Refused { address: address.to_owned(), command: command.escape_ascii().to_string(), reply }
            }
            Self::Lost(why) => CopyError::Lost(why),
        }
    }
}

impl From<Failure> for CopyError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Refused(why) => Self::Failed(why),
            Failure::Lost(why) => Self::Lost(why),
        }
    }
}

/// After any other error than a plain refusal, the connection is of no more use.
impl From<CopyError> for Failure {
    fn from(error: CopyError) -> Self {
        Self::Lost(error.to_string())
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Refused(why) | Self::Lost(why)) = self;
        f.write_str(why)
    }
}

/// A blocking connection to one server, with pipelining.
pub struct Link {
    address: String,
    stream: Box<dyn Stream>,
    out: Vec<u8>,
    input: Input,
    database: u8,
    /// Why the connection has failed. A failed connection is never used again, because a late reply would be mistaken
    /// for the reply to the next command.
    failure: Option<(io::ErrorKind, String)>,
    /// The caller's tag for each command that awaits a reply. `None` marks a SELECT that this connection has inserted
    /// itself.
    waiting: VecDeque<Option<u64>>,
}

impl Link {
    /// Connects and logs in.
    ///
    /// # Errors
    /// If the server cannot be reached, or refuses the login.
    pub(crate) fn open(connect: &Connect, address: &str, user: &str, password: &[u8]) -> Result<Self, Failure> {
        let lost = |error| Failure::Lost(format!("{address} cannot be reached: {error}"));
        let stream = connect(address).map_err(lost)?;
        let (out, input, waiting) = (Vec::new(), Input::default(), VecDeque::new());
        let mut link = Self { address: address.to_owned(), stream, out, input, database: 0, failure: None, waiting };
        if !password.is_empty() {
            match link.call(&auth_command(user, password)) {
                Ok(_) => (),
                // Tolerate AUTH on a server without a password. The container image passes the peer secret as the
                // password even if clients need none.
                Err(Failure::Refused(why)) if why.contains("without any password configured") => (),
                Err(Failure::Refused(why)) => {
                    // Cut off the arguments, because the error for an unknown command would repeat the password.
                    let why = why.split(", with args").next().unwrap_or_default();
                    return Err(Failure::Refused(format!("{address} refuses the login: {why}")));
                }
                Err(lost) => return Err(lost),
            }
        }
        Ok(link)
    }

    /// The server's address.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Sends one command and waits for its reply. An error names the server and the command.
    pub(crate) fn ask(&mut self, words: &[&[u8]]) -> Result<Value, CopyError> {
        self.call(words).map_err(|why| why.describe(&self.address, words[0]))
    }

    /// Converts a reply that is an array of strings. Fails for any other reply.
    pub(crate) fn texts(&self, reply: &Value) -> Result<Vec<Vec<u8>>, CopyError> {
        let texts =
            reply.as_array().and_then(|items| items.iter().map(|item| Some(item.as_bytes()?.to_vec())).collect());
        texts.ok_or_else(|| format!("{}: a list of texts was expected", self.address).into())
    }

    /// Selects a database, unless it is selected already.
    pub(crate) fn select(&mut self, database: u8) -> Result<(), CopyError> {
        if self.database != database {
            self.ask(&[b"SELECT", database.to_string().as_bytes()])?;
            self.database = database;
        }
        Ok(())
    }

    /// Asks a node of a Cairn cluster for the databases that its proxy clients have. Other servers ignore or refuse that.
    pub(crate) fn open_proxy_databases(&mut self) -> Result<(), CopyError> {
        match self.call(&[b"CLIENT", b"CAPA", b"proxy-databases"]) {
            Ok(_) | Err(Failure::Refused(_)) => Ok(()),
            Err(Failure::Lost(why)) => Err(CopyError::Lost(why)),
        }
    }

    /// Checks that the server lets this client load modules. Changes nothing.
    ///
    /// # Errors
    /// The server's refusal.
    pub fn check_module_command(&mut self) -> Result<(), Failure> {
        // A permitted client gets as far as the check of the empty code.
        match self.call(&[b"MODULE", b"UPLOAD", b"", b""]) {
            Err(Failure::Refused(why)) if why.starts_with("ERR Error loading the extension") => Ok(()),
            reply => reply.map(drop),
        }
    }

    /// Whether the server is a Cairn node with a `proxy-port`. False if it does not tell.
    pub(crate) fn has_proxy_port(&mut self) -> Result<bool, CopyError> {
        match self.call(&[b"CONFIG", b"GET", b"proxy-port"]) {
            Ok(reply) => Ok(self.texts(&reply).is_ok_and(|texts| texts.get(1).is_some_and(|port| port != b"0"))),
            Err(Failure::Refused(_)) => Ok(false),
            Err(Failure::Lost(why)) => Err(CopyError::Lost(why)),
        }
    }

    /// Sends a command for each key in one pipeline, and returns the replies, error replies included.
    pub(crate) fn ask_for_each(&mut self, command: &[&[u8]], keys: &[Vec<u8>]) -> Result<Vec<Value>, CopyError> {
        keys.iter().for_each(|key| resp::write_command(&mut self.out, [command, &[key]].concat()));
        let replies = self.flush().and_then(|()| keys.iter().map(|_| self.reply()).collect());
        replies.map_err(|error| self.lost(&error))
    }

    /// Builds the message for an I/O error on this connection.
    pub(crate) fn lost(&self, error: &io::Error) -> CopyError {
        let is_closed = matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::UnexpectedEof);
        let why = if is_closed { "the server has closed it".to_owned() } else { error.to_string() };
        CopyError::Lost(format!("the connection to {} is lost: {why}", self.address))
    }

    /// Sends one command and waits for its reply. No other command may be waiting for a reply.
    ///
    /// # Errors
    /// If the server refuses the command, or the connection is lost ([`Failure`]).
    pub fn call(&mut self, words: &[&[u8]]) -> Result<Value, Failure> {
        resp::write_command(&mut self.out, words);
        let replied = self.flush().and_then(|()| self.reply());
        match replied.map_err(|error| self.lost(&error))? {
            Value::Error(line) => Err(Failure::Refused(String::from_utf8_lossy(&line).into_owned())),
            value => Ok(value),
        }
    }

    /// Sends a command whose reply is not RESP. [`Self::line`] and [`Self::bytes`] read it.
    pub(crate) fn send_command(&mut self, words: &[&[u8]]) -> Result<(), CopyError> {
        resp::write_command(&mut self.out, words);
        self.send(&[])
    }

    /// Sends bytes as they are.
    pub(crate) fn send(&mut self, bytes: &[u8]) -> Result<(), CopyError> {
        self.out.extend_from_slice(bytes);
        self.flush().map_err(|error| self.lost(&error))
    }

    /// Reads the next non-empty line.
    pub(crate) fn line(&mut self) -> Result<String, CopyError> {
        loop {
            match self.input.take_line() {
                Some(line) => return Ok(line),
                None if self.input.unread().len() > READ_BYTES => return Err(self.lost(&io::Error::other(NOT_RESP))),
                None => self.read().map_err(|error| self.lost(&error))?,
            }
        }
    }

    /// Reads the next bytes: at least one, and at most `count_max`.
    pub(crate) fn bytes(&mut self, count_max: u64) -> Result<Vec<u8>, CopyError> {
        loop {
            match self.input.take_bytes(count_max) {
                Some(bytes) => return Ok(bytes),
                None => self.read().map_err(|error| self.lost(&error))?,
            }
        }
    }

    /// Queues a command for the next flush, preceded by a SELECT if necessary. [`Self::next`] returns `number` with the
    /// reply.
    pub(crate) fn push(&mut self, database: u8, number: u64, raw: &[u8]) {
        if self.database != database {
            self.database = database;
            resp::write_command(&mut self.out, [b"SELECT", database.to_string().as_bytes()]);
            self.waiting.push_back(None);
        }
        self.out.extend_from_slice(raw);
        self.waiting.push_back(Some(number));
    }

    /// Whether no queued command waits for its reply.
    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// How many bytes wait to be sent.
    pub(crate) fn waiting_bytes(&self) -> usize {
        self.out.len()
    }

    /// Sends the queued commands.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        self.transfer(|link| link.stream.write_all(&link.out).and_then(|()| link.stream.flush()))?;
        self.out.clear();
        self.out.shrink_to(READ_BYTES);
        Ok(())
    }

    /// Reads the next reply, and returns it with the `number` that its command was pushed with. `None` if all replies
    /// have arrived.
    pub(crate) fn next(&mut self) -> Result<Option<(u64, Value)>, CopyError> {
        while let Some(waiting) = self.waiting.pop_front() {
            match (waiting, self.reply().map_err(|error| self.lost(&error))?) {
                (Some(number), value) => return Ok(Some((number, value))),
                (None, Value::Error(line)) => {
                    return Err(format!("{} refuses SELECT: {}", self.address, String::from_utf8_lossy(&line)).into());
                }
                (None, _) => (),
            }
        }
        Ok(None)
    }

    fn reply(&mut self) -> io::Result<Value> {
        loop {
            match self.input.take_reply().map_err(|_| io::Error::other(NOT_RESP))? {
                Some(value) => return Ok(value),
                None => self.read()?,
            }
        }
    }

    fn transfer<T>(&mut self, work: impl FnOnce(&mut Self) -> io::Result<T>) -> io::Result<T> {
        if let Some((kind, why)) = &self.failure {
            return Err(io::Error::new(*kind, why.clone()));
        }
        work(self).inspect_err(|error| self.failure = Some((error.kind(), error.to_string())))
    }

    fn read(&mut self) -> io::Result<()> {
        let mut block = [0; READ_BYTES];
        let count = self.transfer(|link| link.stream.read(&mut block))?;
        self.input.buffer().extend_from_slice(&block[..count]);
        if count == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }
}

/// Parses a reply to SCAN into the cursor and the keys.
pub(crate) fn page_of(page: &Value) -> Option<(Vec<u8>, Vec<Vec<u8>>)> {
    let [cursor, keys] = page.as_array()? else { return None };
    let keys = keys.as_array()?.iter().map(|key| Some(key.as_bytes()?.to_vec())).collect::<Option<_>>()?;
    Some((cursor.as_bytes()?.to_vec(), keys))
}
