//! The connection to the client port of a server that is, or is to become, this server's master or replica.

use std::io;
use std::time::Duration;

use config::Settings;
use platform::{Connect, DynStream};
use psync::MasterLink;
use resp::Value;
use resp_client::{Client, Error, Limits, auth_command};

/// How long the source may be silent: its PINGs come every 10 s. // redis: repl-timeout
pub(crate) const SILENT_MAX: Duration = Duration::from_secs(60);
const LIMITS: Limits =
    Limits { read_timeout: Some(SILENT_MAX), write_timeout: Some(SILENT_MAX), reply_bytes_max: 1 << 20 };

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

/// The reply to SHARDJOIN.
pub(crate) struct Invitation {
    /// The peer address of the other server.
    pub(crate) peer: String,
    /// This server's host, as the other server sees it.
    pub(crate) host: String,
}

/// The reply to HELLO. It is empty before Redis 6.
#[derive(Default)]
pub(crate) struct Hello {
    pub(crate) major_version: Option<u32>,
    pub(crate) modules: Vec<String>,
}

/// A connection that has logged in.
pub(crate) struct SourceLink(Client<DynStream>);

impl SourceLink {
    /// Connects and logs in.
    pub(crate) async fn open(connect: Connect, address: String, login: &Login) -> io::Result<Self> {
        let connecting = tokio::time::timeout(SILENT_MAX, connect(address));
        let stream = connecting.await.map_err(|_| io::Error::other("it does not answer"))??;
        let mut link = Self(Client::new(stream, LIMITS));
        // The source may require a login first.
        link.unless_refused(&[b"PING"]).await?;
        if !login.password.is_empty() {
            link.call(&auth_command(&login.user, &login.password)).await?;
        }
        Ok(link)
    }

    /// Connects to a server that is, or was, in this server's shard. Tries `masterauth`, and then the user `default`
    /// with this server's own `requirepass`. `masterauth` may be missing on a former master, may be only the secret of
    /// peers, may have missed a change of the password, or may belong to a user that was lost with the data.
    pub(crate) async fn open_to_member(connect: Connect, address: &str, settings: &Settings) -> io::Result<Self> {
        let login = Login::of(settings);
        let first = Self::open(connect, address.to_owned(), &login).await;
        let may_lack_login = match &first {
            Ok(_) => login.password.is_empty(),
            Err(why) => why.kind() != io::ErrorKind::ConnectionRefused,
        };
        let has_other_user = settings.requirepass.is_empty() && !login.user.is_empty();
        let password = if has_other_user { login.password } else { settings.requirepass.clone() };
        if !may_lack_login || password.is_empty() {
            return first;
        }
        Self::open(connect, address.to_owned(), &Login { user: String::new(), password }).await.or(first)
    }

    pub(crate) async fn call(&mut self, words: &[&[u8]]) -> Result<Value, Error> {
        self.0.call(words).await
    }

    async fn unless_refused(&mut self, words: &[&[u8]]) -> io::Result<Option<Value>> {
        match self.call(words).await {
            Err(Error::Refused(_)) => Ok(None),
            reply => Ok(Some(reply?)),
        }
    }

    /// Sends HELLO, which needs no ACL permission.
    pub(crate) async fn hello(&mut self) -> io::Result<Hello> {
        let Some(reply) = self.unless_refused(&[b"HELLO", b"2"]).await? else { return Ok(Hello::default()) };
        let field = |map: &Value, name: &str| texts(map).into_iter().skip_while(|text| text != name).nth(1);
        let modules = reply.as_array().unwrap_or_default().iter().filter_map(Value::as_array).flatten();
        Ok(Hello {
            major_version: field(&reply, "version").and_then(|version| version.split('.').next()?.parse().ok()),
            modules: modules.filter_map(|module| field(module, "name")).collect(),
        })
    }

    /// The directives with which the source gives new keys other options than Cairn does. Empty if it refuses CONFIG.
    pub(crate) async fn other_defaults(&mut self, config: &config::Config) -> io::Result<Vec<&'static str>> {
        let mut others = Vec::new();
        for name in commands::MODULES.iter().flat_map(|module| module.redis_gaps.defaults) {
            let ours = config.get(&[name.as_bytes()]).pop().map(|(_, value)| value).unwrap_or_default();
            let ours = &*String::from_utf8_lossy(&ours);
            let reply = match self.call(&[b"CONFIG", b"GET", name.as_bytes()]).await {
                Err(Error::Refused(refusal)) => {
                    tracing::info!("the master's defaults for filters and time series are unknown: {refusal}");
                    break;
                }
                reply => reply?,
            };
            let [_, theirs] = &texts(&reply)[..] else { continue };
            let is_same_number = theirs.parse::<f64>().is_ok_and(|number| Ok(number) == ours.parse());
            if !theirs.eq_ignore_ascii_case(ours) && !is_same_number {
                tracing::warn!("the master has {name} '{theirs}', but new keys get '{ours}' here");
                others.push(*name);
            }
        }
        Ok(others)
    }

    /// Sends INFO with these words, and returns the lines of its reply.
    pub(crate) async fn info(&mut self, words: &[&[u8]]) -> io::Result<Vec<String>> {
        let reply = self.call(words).await?;
        Ok(String::from_utf8_lossy(reply.as_bytes().ok_or(Error::Malformed)?).lines().map(str::to_owned).collect())
    }

    /// Sends SHARDJOIN, and returns the invitation; `None` if the other server is not a Cairn server.
    pub(crate) async fn invitation(&mut self) -> io::Result<Option<Invitation>> {
        match self.call(&[b"SHARDJOIN"]).await {
            Err(Error::Refused(why)) if why.starts_with("ERR unknown command") => Ok(None),
            Err(Error::Refused(why)) if why.starts_with("LOADING") => Err(io::Error::other(why)),
            Err(Error::Refused(why)) => Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                format!("it refuses to add this server to its shard: {}", why.trim_start_matches("ERR ")),
            )),
            reply => match <[String; 2]>::try_from(texts(&reply?)) {
                Ok([peer, host]) => Ok(Some(Invitation { peer, host })),
                Err(_) => Err(io::Error::other("its reply to SHARDJOIN is malformed")),
            },
        }
    }

    /// Introduces this server as a replica.
    pub(crate) async fn introduce(self, settings: &Settings) -> io::Result<MasterLink<DynStream>> {
        MasterLink::introduce(self.0, settings.replication.announced_host(), settings.replica_port()).await
    }
}

/// Whether a server runs and would give the same error again. Any other failure may come from a restart.
pub(crate) fn is_refusal(why: &io::Error) -> bool {
    let error = why.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    why.kind() == io::ErrorKind::PermissionDenied
        || matches!(error, Some(Error::Refused(line)) if !line.starts_with("LOADING"))
}

/// The elements of an array. One that is no string counts as empty.
fn texts(reply: &Value) -> Vec<String> {
    let text = |element: &Value| String::from_utf8_lossy(element.as_bytes().unwrap_or_default()).into_owned();
    reply.as_array().unwrap_or_default().iter().map(text).collect()
}
