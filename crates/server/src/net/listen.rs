//! Opens listening sockets.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use anyhow::{anyhow, bail};
use node::config::{BindAddress, Settings};
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, listen, socket_with, sockopt};

/// Opens the listening sockets of a port; none if it is 0.
pub(crate) fn on(settings: &Settings, directive: &str, port: u16) -> anyhow::Result<Vec<TcpListener>> {
    match port {
        0 => Ok(Vec::new()),
        port => open(&settings.bind, directive, port, settings.tcp_backlog),
    }
}

/// Opens a listening socket for `port` on every address of `bind`. `directive` is the name of the port's directive, for
/// messages.
pub(crate) fn open(
    addresses: &[BindAddress],
    directive: &str,
    port: u16,
    backlog: u32,
) -> anyhow::Result<Vec<TcpListener>> {
    let mut listeners = Vec::new();
    for address in addresses {
        let resolved = match resolve(&address.host, port) {
            Ok(resolved) => resolved,
            Err(_) if address.optional => continue,
            Err(error) => bail!("cannot find the address {} of bind: {error}", address.host),
        };
        for at in resolved {
            match open_one(at, backlog) {
                Ok(listener) => listeners.push(listener),
                Err(error) if address.optional && is_missing(&error) => {}
                Err(error) => return Err(anyhow!(advice(at, directive, &error))),
            }
        }
    }
    if listeners.is_empty() {
        bail!("none of the addresses of bind is on this machine: correct bind, or set port 0 to serve no TCP");
    }
    Ok(listeners)
}

/// Resolves one address of `bind` to socket addresses.
fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    match host {
        "*" => Ok(vec![(Ipv4Addr::UNSPECIFIED, port).into()]),
        "::*" => Ok(vec![(Ipv6Addr::UNSPECIFIED, port).into()]),
        _ => match host.parse::<IpAddr>() {
            Ok(ip) => Ok(vec![(ip, port).into()]),
            // A name may have several addresses. Takes the first of each family, as clients do.
            Err(_) => {
                let all: Vec<SocketAddr> = (host, port).to_socket_addrs()?.collect();
                let first = |v4: bool| all.iter().copied().find(|at| at.is_ipv4() == v4);
                Ok([first(true), first(false)].into_iter().flatten().collect())
            }
        },
    }
}

fn open_one(at: SocketAddr, backlog: u32) -> io::Result<TcpListener> {
    let family = if at.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(family, SocketType::STREAM, flags, None)?;
    // SO_REUSEADDR lets a restarted server bind the port while old connections are still in TIME_WAIT.
    sockopt::set_socket_reuseaddr(&socket, true)?;
    if at.is_ipv6() {
        // IPV6_V6ONLY lets the server bind both `*` and `::*` on the same port.
        sockopt::set_ipv6_v6only(&socket, true)?;
    }
    bind(&socket, &at)?;
    listen(&socket, i32::try_from(backlog).unwrap_or(i32::MAX))?;
    Ok(TcpListener::from(socket))
}

/// Whether the error means that the machine does not have the address.
fn is_missing(error: &io::Error) -> bool {
    // EAFNOSUPPORT means that IPv6 is disabled. It has no stable `ErrorKind`.
    error.kind() == io::ErrorKind::AddrNotAvailable
        || error.raw_os_error() == Some(rustix::io::Errno::AFNOSUPPORT.raw_os_error())
}

/// Builds a one-line message that says why listening has failed, and what to do.
fn advice(at: SocketAddr, directive: &str, error: &io::Error) -> String {
    match error.kind() {
        // Peers find this port by the client port.
        io::ErrorKind::AddrInUse if directive == "cluster-port" => format!(
            "cannot listen on {at} for peers (cluster-port): the port is taken; stop the process that has it, or change \
             the directive port, which is 10000 lower"
        ),
        io::ErrorKind::AddrInUse => {
            format!(
                "cannot listen on {at}: the port is taken; stop the process that has it, or choose another {directive}"
            )
        }
        io::ErrorKind::PermissionDenied => {
            format!("cannot listen on {at}: not permitted; choose a {directive} of 1024 or more")
        }
        io::ErrorKind::AddrNotAvailable => {
            format!(
                "cannot listen on {at}: this machine does not have the address; correct bind, or write -{}",
                at.ip()
            )
        }
        _ => format!("cannot listen on {at}: {error}"),
    }
}

/// Enables TCP keepalive, so that a connection is closed if its client has disappeared.
pub(crate) fn keep_alive(stream: &TcpStream, seconds: u32) -> io::Result<()> {
    /// How many probes may remain unanswered.
    const PROBES: u32 = 3;
    if seconds == 0 {
        return Ok(());
    }
    sockopt::set_socket_keepalive(stream, true)?;
    // The kernel accepts at most 32767 seconds.
    let idle = seconds.min(32_767);
    sockopt::set_tcp_keepidle(stream, Duration::from_secs(idle.into()))?;
    sockopt::set_tcp_keepintvl(stream, Duration::from_secs((idle / PROBES).max(1).into()))?;
    sockopt::set_tcp_keepcnt(stream, PROBES)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(host: &str, optional: bool) -> BindAddress {
        BindAddress { host: host.to_owned(), optional }
    }

    #[test]
    fn a_taken_port_says_what_to_do() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = taken.local_addr().unwrap().port();
        let error = open(&[address("127.0.0.1", false)], "port", port, 16).unwrap_err().to_string();
        assert_eq!(
            error,
            format!(
                "cannot listen on 127.0.0.1:{port}: the port is taken; stop the process that has it, or choose another port"
            )
        );
    }

    #[test]
    fn a_missing_address_is_an_error_unless_optional() {
        // An address from the range for documentation, which no machine has.
        let missing = |optional| address("192.0.2.1", optional);
        let error = open(&[missing(false)], "port", 0, 16).unwrap_err().to_string();
        assert!(error.contains("does not have the address"), "{error}");
        assert_eq!(open(&[address("127.0.0.1", false), missing(true)], "port", 0, 16).unwrap().len(), 1);
        let error = open(&[missing(true)], "port", 0, 16).unwrap_err().to_string();
        assert!(error.contains("none of the addresses"), "{error}");
    }
}
