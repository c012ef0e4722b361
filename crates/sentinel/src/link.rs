//! A connection to a server that is watched.

use std::net::IpAddr;
use std::time::Duration;

use config::WatchedMaster;
use platform::{Connect, DynStream};
use resp::Value;
use resp_client::{Client, Error, Limits, auth_command};

/// How long a server may take to answer.
const ANSWERS_WITHIN: Duration = Duration::from_millis(1000);
/// A subscriber waits for any time. A reply must fit the INFO of a server with many statistics.
const LIMITS: Limits = Limits { read_timeout: None, write_timeout: Some(ANSWERS_WITHIN), reply_bytes_max: 4 << 20 };

/// A RESP client connection to a watched server.
pub(crate) struct Link {
    client: Client<DynStream>,
    /// `sentinel rename-command`: commands, and the names that the server has for them.
    renames: Vec<(String, String)>,
}

impl Link {
    /// Connects to `host:port`, without a login.
    pub(crate) async fn connect(connect: Connect, address: String) -> Result<Self, String> {
        let connecting = tokio::time::timeout(ANSWERS_WITHIN, connect(address)).await;
        let stream = connecting.map_err(|_| "it does not answer")?.map_err(|why| why.to_string())?;
        Ok(Self { client: Client::new(stream, LIMITS), renames: Vec::new() })
    }

    /// Connects to `host:port` and logs in, if there is a password.
    pub(crate) async fn open(connect: Connect, address: String, of: &WatchedMaster) -> Result<Self, String> {
        let WatchedMaster { user, password, .. } = of;
        let mut link = Self { renames: of.renames.clone(), ..Self::connect(connect, address).await? };
        if !password.is_empty() {
            link.call(&auth_command(user, password.as_bytes())).await?;
        }
        Ok(link)
    }

    /// The address from which this Sentinel reaches the server.
    pub(crate) fn local_ip(&self) -> Option<IpAddr> {
        self.client.stream().local_ip()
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
        let reply = tokio::time::timeout(timeout, self.client.reply()).await.map_err(|_| "it does not answer")?;
        reply.map_err(|why| why.to_string())
    }

    pub(crate) async fn send(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let mut words = words.to_vec();
        if let Some((_, name)) = self.renames.iter().find(|(from, _)| from.as_bytes().eq_ignore_ascii_case(words[0])) {
            words[0] = name.as_bytes();
        }
        self.client.send(&words).await.map_err(|why| why.to_string())
    }

    /// Reads the next reply or Pub/Sub message. Cancel-safe: if the future is dropped, nothing is lost.
    pub(crate) async fn next(&mut self) -> Result<Value, String> {
        match self.client.reply().await {
            Err(Error::Refused(line)) => Ok(Value::Error(line.into())),
            reply => reply.map_err(|why| why.to_string()),
        }
    }
}
