//! Tells systemd about the state of the server, as sd_notify(3) does.

use std::env;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::time::Duration;

use node::config::Supervised;
use rustix::net::{AddressFamily, SendFlags, SocketAddrUnix, SocketFlags, SocketType, sendto, socket_with};

/// An error at the start that only the operator can mend, so systemd must not restart the server.
#[derive(Debug)]
pub(crate) struct BadConfiguration(pub(crate) String);

impl std::fmt::Display for BadConfiguration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// The variable in which systemd gives the path of its socket.
const VARIABLE: &str = "NOTIFY_SOCKET";

/// How often the status is checked.
const STATUS_EVERY: Duration = Duration::from_secs(1);

/// Sends a state such as `READY=1` to systemd, if the directive `supervised` asks for that.
pub(crate) fn tell(supervised: Supervised, state: &str) {
    let told = match (supervised, env::var_os(VARIABLE)) {
        (Supervised::No | Supervised::Upstart, _) | (Supervised::Auto, None) => return,
        (Supervised::Systemd, None) => {
            Err(io::Error::other(format!("{VARIABLE} is not set; the unit needs Type=notify")))
        }
        (_, Some(socket)) => send(&socket, state),
    };
    if let Err(error) = told {
        tracing::warn!("supervised: systemd cannot be told {state}: {error}");
    }
}

/// Shows in `systemctl status` what the server waits for, as `obstacle` reports it. Never returns.
pub(crate) async fn report_status(supervised: Supervised, obstacle: impl Fn() -> Option<String>) {
    let mut told = String::new();
    while is_parent() && matches!(supervised, Supervised::Systemd | Supervised::Auto) {
        let status = obstacle().unwrap_or_else(|| "Ready to accept connections".to_owned());
        if status != told {
            tell(supervised, &format!("STATUS={status}"));
            told = status;
        }
        tokio::time::sleep(STATUS_EVERY).await;
    }
    std::future::pending().await
}

/// Whether systemd has started this process as a service.
pub(crate) fn is_parent() -> bool {
    env::var_os(VARIABLE).is_some()
}

fn send(socket: &OsStr, state: &str) -> io::Result<()> {
    let address = match socket.as_bytes() {
        // An abstract socket name, which has no file.
        [b'@', name @ ..] => SocketAddrUnix::new_abstract_name(name)?,
        path => SocketAddrUnix::new(path)?,
    };
    let sender = socket_with(AddressFamily::UNIX, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
    sendto(&sender, state.as_bytes(), SendFlags::empty(), &address)?;
    Ok(())
}
