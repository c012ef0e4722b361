//! A connection to a server that is watched.

use std::net::IpAddr;
use std::time::Duration;

use config::WatchedMaster;
use platform::{Connect, DynStream};
use resp::{Value, parse_reply, write_command};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// How long a server may take to answer.
const ANSWERS_WITHIN: Duration = Duration::from_millis(1000);
/// The maximum size of a reply. It must fit the INFO of a server with many statistics.
const REPLY_BYTES_MAX: usize = 4 << 20;

/// A RESP client connection to a watched server.
pub(crate) struct Link {
    stream: DynStream,
    unread: Vec<u8>,
    /// `sentinel rename-command`: commands, and the names that the server has for them.
    renames: Vec<(String, String)>,
}

impl Link {
    /// Connects to `host:port`, without a login.
    pub(crate) async fn connect(connect: Connect, address: String) -> Result<Self, String> {
        let connecting = tokio::time::timeout(ANSWERS_WITHIN, connect(address)).await;
        let stream = connecting.map_err(|_| "it does not answer")?.map_err(|why| why.to_string())?;
        Ok(Self { stream, unread: Vec::new(), renames: Vec::new() })
    }

    /// Connects to `host:port` and logs in, if there is a password.
    pub(crate) async fn open(connect: Connect, address: String, of: &WatchedMaster) -> Result<Self, String> {
        let WatchedMaster { user, password, .. } = of;
        let mut link = Self { renames: of.renames.clone(), ..Self::connect(connect, address).await? };
        let login = [b"AUTH", user.as_bytes(), password.as_bytes()];
        let login = if user.is_empty() { &[b"AUTH", password.as_bytes()][..] } else { &login[..] };
        if !password.is_empty() {
            link.call(login).await?;
        }
        Ok(link)
    }

    /// The address from which this Sentinel reaches the server.
    pub(crate) fn local_ip(&self) -> Option<IpAddr> {
        self.stream.local_ip()
    }

    /// Sends a command, and returns its reply.
    ///
    /// # Errors
    /// The text of an error reply, or the reason why no reply came. If no reply came, the connection is unusable.
    pub(crate) async fn call(&mut self, words: &[&[u8]]) -> Result<Value, String> {
        self.call_within(words, ANSWERS_WITHIN).await
    }

    /// Like [`Self::call`], with a custom timeout.
    pub(crate) async fn call_within(&mut self, words: &[&[u8]], timeout: Duration) -> Result<Value, String> {
        self.send(words).await?;
        match tokio::time::timeout(timeout, self.next()).await.map_err(|_| "it does not answer")?? {
            Value::Error(why) => Err(String::from_utf8_lossy(&why).into_owned()),
            reply => Ok(reply),
        }
    }

    pub(crate) async fn send(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let (mut command, mut words) = (Vec::new(), words.to_vec());
        if let Some((_, name)) = self.renames.iter().find(|(from, _)| from.as_bytes().eq_ignore_ascii_case(words[0])) {
            words[0] = name.as_bytes();
        }
        write_command(&mut command, words);
        let writing = tokio::time::timeout(ANSWERS_WITHIN, self.stream.write_all(&command)).await;
        writing.map_err(|_| "it does not read")?.map_err(|why| why.to_string())
    }

    /// Reads the next reply or Pub/Sub message. Cancel-safe: if the future is dropped, nothing is lost.
    pub(crate) async fn next(&mut self) -> Result<Value, String> {
        loop {
            if let Some((reply, length)) = parse_reply(&self.unread).map_err(|_| "it does not speak RESP")? {
                self.unread.drain(..length);
                return Ok(reply);
            }
            if self.unread.len() > REPLY_BYTES_MAX {
                return Err("its reply is too long".to_owned());
            }
            if self.stream.read_buf(&mut self.unread).await.map_err(|why| why.to_string())? == 0 {
                return Err("it has closed the connection".to_owned());
            }
        }
    }
}
