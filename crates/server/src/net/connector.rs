//! Blocking connections to other servers, with or without TLS. Each wait has a timeout.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use admin::cli::Access;
use anyhow::{Context as _, bail};
use import::{Endpoint, Stream};
use node::config::{Config, ServerUrl, Settings, param};
use pki::{Identity, Password};
use rustls::pki_types::ServerName;
use rustls::{CertificateError, ClientConfig, ClientConnection, StreamOwned};

use crate::tls::Tls;

/// How long a node may be silent before a backup asks another one.
pub(crate) const BACKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a server may be silent before a copy gives up. A large value may keep it busy for many seconds.
pub(crate) const COPY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a server may take to accept a connection, and for each step of the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The socket timeout. A longer wait is split into steps of this length, so that it can be reported.
const WAIT_STEP: Duration = Duration::from_secs(1);
/// After this time without an answer, the job prints what it is waiting for.
const REPORT_AFTER: Duration = Duration::from_secs(3);

/// The user name and the password for logging in to another server: `masteruser` and `masterauth`.
pub(crate) fn login(settings: &Settings) -> (String, Vec<u8>) {
    (param("masteruser").map(|row| row.text(settings)).unwrap_or_default(), settings.masterauth.clone())
}

/// Builds the endpoint for a server that the flags of `cairn-admin` name.
pub(crate) fn endpoint(access: &Access, timeout: Duration) -> anyhow::Result<Endpoint> {
    let mut url = ServerUrl::parse(&access.url).map_err(anyhow::Error::msg)?;
    url.uses_tls |= !access.url.contains("://") && access.tls.cacert.is_some();
    if url.user.is_empty() {
        url.user = access.user.clone().unwrap_or_default();
    }
    if url.password.is_empty() {
        url.password = access.password.clone().unwrap_or_default().into_bytes();
    }
    if url.password.is_empty() && !url.user.is_empty() {
        bail!("the user {} has no password for {url}", url.user);
    }
    let tls = url.uses_tls.then(|| access.tls.client_config()).transpose()?;
    Ok(open(url, tls.map(Arc::new), timeout))
}

/// Builds the endpoint for a server that the flags of `cairn-server` name. The TLS directives for peers decide whether
/// a `redis://` URL uses TLS.
pub(crate) fn endpoint_by_directives(
    url: ServerUrl,
    settings: &Settings,
    timeout: Duration,
) -> anyhow::Result<Endpoint> {
    let tls = if url.uses_tls {
        let tls = &settings.tls;
        let [authorities, crl, certificate, key] = [&tls.ca_cert_file, &tls.crl_file, &tls.cert_file, &tls.key_file]
            .map(|path| (!path.is_empty()).then(|| Path::new(path)));
        let password = Password { directive: "tls-key-file-pass", text: &tls.key_file_pass };
        let identity = certificate.map(|file| Identity::load(file, key.unwrap_or(file), Some(password)));
        Some(Arc::new(pki::client_config(authorities, crl, identity.transpose()?)?))
    } else if settings.encrypts_outgoing() {
        let outgoing = Tls::start(&Config::new(settings.clone(), None, false))?.outgoing();
        Some(outgoing.context("TLS needs tls-ca-cert-file or tls-ca-cert-dir")?)
    } else {
        None
    };
    Ok(open(url, tls, timeout))
}

/// Builds the endpoint for a server on this machine, with this password and without TLS.
pub(crate) fn local_endpoint(port: u16, password: &str) -> Endpoint {
    let url = ServerUrl { address: format!("127.0.0.1:{port}"), password: password.into(), ..ServerUrl::default() };
    open(url, None, COPY_TIMEOUT)
}

fn open(
    ServerUrl { address, user, password, .. }: ServerUrl,
    tls: Option<Arc<ClientConfig>>,
    timeout: Duration,
) -> Endpoint {
    let seed = address.clone();
    let connect = move |address: &str| -> io::Result<Box<dyn Stream>> {
        let Some(tls) = &tls else { return Ok(Box::new(Socket::connect(address, timeout)?)) };
        // Cluster nodes name each other by IP address, but often share one certificate for the host name in the URL. So
        // after a name mismatch, retry with that host name.
        let (connection, socket) = match handshake(tls, address, address) {
            Err(error) if is_wrong_name(&error) && address != seed => handshake(tls, address, &seed),
            shaken => shaken,
        }
        .map_err(reworded)?;
        Ok(Box::new(TlsSocket(StreamOwned::new(connection, Socket { timeout, ..socket }))))
    };
    Endpoint { address, user, password, connect: Box::new(connect) }
}

/// Connects to `address`, whose certificate must be valid for the host of `name`.
fn handshake(tls: &Arc<ClientConfig>, address: &str, name: &str) -> io::Result<(ClientConnection, Socket)> {
    let host = hostport::host(name);
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let mut connection = ClientConnection::new(Arc::clone(tls), name).map_err(io::Error::other)?;
    let mut socket = Socket::connect(address, CONNECT_TIMEOUT)?;
    while connection.is_handshaking() {
        connection.complete_io(&mut socket).map_err(|error| match error.kind() {
            ErrorKind::InvalidData if matches!(tls_error(&error), Some(rustls::Error::InvalidMessage(_))) => {
                io::Error::other("this port does not speak TLS")
            }
            ErrorKind::InvalidData => error,
            kind => io::Error::new(kind, format!("no TLS handshake ({error}): does this port have TLS?")),
        })?;
    }
    Ok((connection, socket))
}

fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

fn is_wrong_name(error: &io::Error) -> bool {
    let Some(rustls::Error::InvalidCertificate(why)) = tls_error(error) else { return false };
    matches!(why, CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. })
}

#[expect(clippy::needless_pass_by_value, reason = "the shape that map_err takes")]
fn reworded(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), pki::in_plain_words(&error.to_string()))
}

/// A TLS connection whose errors are in plain words.
struct TlsSocket(StreamOwned<ClientConnection, Socket>);

impl Read for TlsSocket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(reworded)
    }
}

impl Write for TlsSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes).map_err(reworded)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush().map_err(reworded)
    }
}

/// A blocking TCP connection that reports a timeout with a clear error message.
struct Socket {
    stream: TcpStream,
    timeout: Duration,
    address: String,
}

impl Socket {
    fn connect(address: &str, timeout: Duration) -> io::Result<Self> {
        let mut connected = Err(io::Error::other("its name has no address"));
        for address in address.to_socket_addrs()? {
            connected = connected.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT));
        }
        let stream = connected?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(WAIT_STEP))?;
        stream.set_write_timeout(Some(WAIT_STEP))?;
        Ok(Self { stream, timeout, address: address.to_owned() })
    }

    /// Repeats a call until it has transferred something or the timeout is over. Tells the operator about a long wait.
    fn call(&mut self, mut call: impl FnMut(&mut TcpStream) -> io::Result<usize>) -> io::Result<usize> {
        let (mut waited, seconds) = (Duration::ZERO, self.timeout.as_secs());
        while waited < self.timeout {
            match call(&mut self.stream) {
                // Retry after a signal: the job checks for Ctrl-C between its commands.
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) if error.kind() == ErrorKind::WouldBlock => waited += WAIT_STEP,
                done => return done,
            }
            if waited == REPORT_AFTER {
                // Ignore the error: stderr may be closed.
                let _ = writeln!(io::stderr(), "waiting up to {seconds} s for an answer of {}", self.address);
            }
        }
        Err(io::Error::new(ErrorKind::TimedOut, format!("no answer within {seconds} s")))
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.call(|stream| stream.read(buffer))
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.call(|stream| stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
