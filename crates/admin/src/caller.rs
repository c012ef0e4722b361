//! Converts the admin API calls of one operator's connection into ADMIN commands.

use std::sync::atomic::{AtomicBool, Ordering};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use resp::Value;
use resp_client::{Client, Error, Limits};
use tokio::io::DuplexStream;
use tokio::sync::Mutex;
use tonic::{Code, Status};

use crate::Host;

/// The server is this very node, and its calls have their own timeouts and limits.
const LIMITS: Limits = Limits { read_timeout: None, write_timeout: None, reply_bytes_max: usize::MAX };

type Link = Client<DuplexStream>;

pub(crate) struct Caller {
    pub(crate) host: Box<dyn Host>,
    /// The client connection that the last call used, with the `authorization` header that logged it in. Reusing it
    /// means that a page that polls every second logs in only once.
    idle: Mutex<Option<(Vec<u8>, Link)>>,
    is_logged_in: AtomicBool,
}

impl Caller {
    pub(crate) fn new(host: Box<dyn Host>) -> Self {
        Self { host, idle: Mutex::default(), is_logged_in: AtomicBool::new(false) }
    }

    /// Whether the operator is logged in.
    pub(crate) fn is_logged_in(&self) -> bool {
        self.is_logged_in.load(Ordering::Relaxed)
    }

    /// Makes an admin API call. The request and the result are JSON. `authorization` is the value of that HTTP header,
    /// or empty.
    pub(crate) async fn call(&self, authorization: &[u8], name: &str, request: &[u8]) -> Result<Vec<u8>, Status> {
        self.host.mark_active();
        let command = [b"ADMIN", name.as_bytes(), request];
        let mut idle = self.idle.lock().await.take().filter(|(known, _)| known == authorization);
        if let Some((_, link)) = &mut idle
            && send(link, &command).await.is_err()
        {
            // The node had closed the idle connection, so it has not seen the command.
            idle = None;
        }
        let mut link = match idle {
            Some((_, link)) => link,
            None => {
                let mut link = self.log_in(authorization).await?;
                send(&mut link, &command).await?;
                link
            }
        };
        // Treat the caller as logged in while the call runs. A key search takes long and must not hit the timeout for
        // unauthenticated connections, whereas a refusal comes at once.
        self.is_logged_in.store(true, Ordering::Relaxed);
        let answer = receive(&mut link).await;
        self.is_logged_in
            .store(!answer.as_ref().is_err_and(|why| why.code() == Code::Unauthenticated), Ordering::Relaxed);
        *self.idle.lock().await = Some((authorization.to_vec(), link));
        answer
    }

    async fn log_in(&self, authorization: &[u8]) -> Result<Link, Status> {
        if let Some(why) = self.host.protected_mode_refusal() {
            return Err(status(why));
        }
        let mut link = Client::new(self.host.connect().map_err(Status::resource_exhausted)?, LIMITS);
        if !authorization.is_empty() {
            let malformed = || Status::unauthenticated("The header authorization must be: Basic base64(user:password)");
            let (user, password) = login(authorization).ok_or_else(malformed)?;
            send(&mut link, &[b"AUTH", &user, &password]).await?;
            receive(&mut link).await?;
        }
        Ok(link)
    }
}

/// Parses the user and the password from a Basic `authorization` header.
fn login(authorization: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let (_, encoded) =
        authorization.split_at_checked(6).filter(|(scheme, _)| scheme.eq_ignore_ascii_case(b"Basic "))?;
    let both = BASE64_STANDARD.decode(encoded.trim_ascii()).ok()?;
    let (user, password) = both.split_at(both.iter().position(|&byte| byte == b':')?);
    Some((if user.is_empty() { b"default".to_vec() } else { user.to_vec() }, password[1..].to_vec()))
}

async fn send(link: &mut Link, words: &[&[u8]]) -> Result<(), Status> {
    link.send(words).await.map_err(|_| Status::unavailable("The node has closed the connection"))
}

async fn receive(link: &mut Link) -> Result<Vec<u8>, Status> {
    match link.reply().await {
        Ok(Value::Bulk(answer) | Value::Simple(answer)) => Ok(answer),
        Err(Error::Refused(line)) => Err(status(&line)),
        Err(Error::Closed | Error::Io(_)) => {
            Err(Status::unknown("The node has closed the connection: the call may or may not have been done"))
        }
        _ => Err(Status::internal("The reply of the node cannot be read")),
    }
}

/// Converts an error reply to a gRPC status.
fn status(line: &str) -> Status {
    match line.split_once(' ').unwrap_or_default() {
        ("NOAUTH" | "WRONGPASS", text) => Status::unauthenticated(text),
        ("NOPERM" | "DENIED", text) => Status::permission_denied(text),
        ("LOADING" | "TRYAGAIN" | "CLUSTERDOWN", text) => Status::unavailable(text),
        ("UNCERTAIN", text) => Status::unknown(text),
        _ => Status::failed_precondition(line.trim_start_matches("ERR ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_are_read() {
        let basic = |text: &str| login(format!("basic {}", BASE64_STANDARD.encode(text)).as_bytes());
        assert_eq!(basic("ann:a:b"), Some((b"ann".to_vec(), b"a:b".to_vec())));
        assert_eq!(basic(":x"), Some((b"default".to_vec(), b"x".to_vec())));
        assert_eq!([basic("ann"), login(b"Bearer YTpi"), login(b"Basic !"), login(b"B")], [const { None }; 4]);
    }
}
