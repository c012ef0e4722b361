//! Finds this node in `initial-members`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _, UdpSocket};
use std::time::Duration;

use anyhow::bail;
use node::config::{Member, Settings};

use crate::process::systemd;

/// How long a start waits for DNS. Kubernetes caches an answer for 30 s.
const RESOLVED_WITHIN: Duration = Duration::from_secs(120);
const RESOLVE_EVERY: Duration = Duration::from_millis(500);

/// Finds this node's index in `initial-members`: the member with this node's `port` and an address of this machine. If
/// several match, for example on loopback, the one that `bind` names is chosen.
pub(crate) fn local_index(settings: &Settings) -> anyhow::Result<usize> {
    find(settings, |member| addresses(member).into_iter().any(is_local))
}

/// Like [`local_index`], but waits while a listed name that may be this node's does not resolve. A new pod's name appears
/// in DNS a while after its start. In that time the name may also still have the address of the previous pod.
pub(crate) async fn await_local_index(settings: &Settings) -> anyhow::Result<usize> {
    let is_name = |member: &&Member| member.port == settings.client_port() && member.host.parse::<IpAddr>().is_err();
    let may_appear = settings.initial_members.iter().any(|member| is_name(&member));
    let until = tokio::time::Instant::now() + RESOLVED_WITHIN;
    let mut is_logged = false;
    loop {
        match local_index(settings) {
            Err(why) if may_appear && why.is::<NotListed>() && tokio::time::Instant::now() < until => {
                if !std::mem::replace(&mut is_logged, true) {
                    tracing::warn!("{why}. Waiting up to {RESOLVED_WITHIN:?} for DNS");
                    systemd::tell(
                        settings.supervised,
                        "STATUS=waiting until this node's name in initial-members resolves",
                    );
                }
                tokio::time::sleep(RESOLVE_EVERY).await;
            }
            Err(why) if !may_appear => bail!(systemd::BadConfiguration(why.to_string())),
            found => return found,
        }
    }
}

/// Whether `bind` covers this node's address in `initial-members`. If it has none, any address but loopback counts.
pub(crate) fn is_bound(settings: &Settings) -> bool {
    let listed = local_index(settings).map(|index| addresses(&settings.initial_members[index]));
    let covers =
        |ip: &IpAddr| ip.is_unspecified() || listed.as_ref().map_or_else(|_| !ip.is_loopback(), |own| own.contains(ip));
    settings.bind.iter().any(|address| {
        address.host.ends_with('*') || addresses(&Member { host: address.host.clone(), port: 0 }).iter().any(covers)
    })
}

/// No member has this node's port and an address of this machine.
#[derive(Debug)]
struct NotListed(String);

impl std::fmt::Display for NotListed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

fn find(settings: &Settings, is_here: impl Fn(&Member) -> bool) -> anyhow::Result<usize> {
    let bound = |member: &Member| settings.bind.iter().any(|address| address.host == member.host);
    let candidates: Vec<usize> = (0..settings.initial_members.len())
        .filter(|index| settings.initial_members[*index].port == settings.client_port())
        .filter(|index| bound(&settings.initial_members[*index]) || is_here(&settings.initial_members[*index]))
        .collect();
    let named: Vec<usize> =
        candidates.iter().copied().filter(|index| bound(&settings.initial_members[*index])).collect();
    match (&named[..], &candidates[..]) {
        ([index], _) | ([], [index]) => Ok(*index),
        ([], []) => bail!(NotListed(format!(
            "initial-members does not list this node: none of {} is an address of this machine with port {}",
            list(settings),
            settings.client_port()
        ))),
        _ => bail!(
            "initial-members lists this machine and port {} more than once among {}: name this node's address in bind",
            settings.client_port(),
            list(settings)
        ),
    }
}

fn list(settings: &Settings) -> String {
    settings.initial_members.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

/// Resolves a member's host to IP addresses; empty if the name cannot be resolved now.
fn addresses(member: &Member) -> Vec<IpAddr> {
    let found = (member.host.as_str(), member.port).to_socket_addrs();
    found.map(|all| all.map(|at| at.ip()).collect()).unwrap_or_default()
}

/// Whether this machine has the address. The test is to bind a socket to it. If the system allows binding to any
/// address, the route is checked too.
fn is_local(ip: IpAddr) -> bool {
    UdpSocket::bind(SocketAddr::new(ip, 0)).is_ok() && (!binds_any(ip) || is_own_route(ip))
}

/// Whether `ip_nonlocal_bind` is set, as on machines with floating addresses.
fn binds_any(ip: IpAddr) -> bool {
    let family = if ip.is_ipv4() { "ipv4" } else { "ipv6" };
    let set = std::fs::read_to_string(format!("/proc/sys/net/{family}/ip_nonlocal_bind"));
    set.is_ok_and(|set| set.trim() != "0")
}

/// Whether the system chooses this address as the source for packets to the same address. This only queries the route;
/// nothing is sent.
fn is_own_route(ip: IpAddr) -> bool {
    let any: IpAddr = if ip.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let source = UdpSocket::bind(SocketAddr::new(any, 0)).and_then(|socket| {
        // Any port will do, because connecting a datagram socket sends nothing.
        socket.connect(SocketAddr::new(ip, 9))?;
        socket.local_addr()
    });
    ip.is_loopback() || source.is_ok_and(|source| source.ip() == ip)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(port: u16, bind: &[&str], members: &[(&str, u16)]) -> Settings {
        let mut settings = Settings::defaults();
        settings.port = port;
        settings.bind =
            bind.iter().map(|host| node::config::BindAddress { host: (*host).to_owned(), optional: false }).collect();
        settings.initial_members =
            members.iter().map(|(host, port)| Member { host: (*host).to_owned(), port: *port }).collect();
        settings
    }

    #[test]
    fn bind_must_cover_the_address_that_peers_use() {
        let covers = |members| {
            ["*", "0.0.0.0", "127.0.0.2", "127.0.0.1"].map(|bind| is_bound(&settings(7000, &[bind], members)))
        };
        assert_eq!(covers(&[("127.0.0.2", 7000)]), [true, true, true, false]);
        assert_eq!(covers(&[]), [true, true, false, false]);
    }

    #[test]
    fn a_node_finds_itself() {
        let local = [("127.0.0.1", 7000), ("127.0.0.1", 7001), ("127.0.0.1", 7002)];
        assert_eq!(local_index(&settings(7001, &["127.0.0.1"], &local)).unwrap(), 1);
        assert_eq!(local_index(&settings(7002, &["*"], &local)).unwrap(), 2);
        assert!(local_index(&settings(7003, &["127.0.0.1"], &local)).is_err());
        let by_address = [("127.0.0.1", 7000), ("127.0.0.2", 7000), ("192.0.2.1", 7000)];
        assert_eq!(local_index(&settings(7000, &["127.0.0.2"], &by_address)).unwrap(), 1);
        let error = local_index(&settings(7000, &["*"], &by_address)).unwrap_err().to_string();
        assert!(error.contains("more than once"), "{error}");
        assert_eq!(local_index(&settings(7000, &["*"], &[("localhost", 7000), ("192.0.2.1", 7000)])).unwrap(), 0);
    }
}
