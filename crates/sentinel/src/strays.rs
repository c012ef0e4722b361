//! Finds *strays*: Sentinels that have stopped watching a master, but still answer clients under its name. A stray has
//! been pointed at another server, or cannot log in, so its clients may get a wrong address.

use std::collections::BTreeMap;

use adapters::sentinel::{Master, PeerSentinel};
use config::Member;
use platform::Connect;
use resp::Value;

use crate::link::Link;

/// A Sentinel publishes a hello message every two seconds. It is asked once it has been silent for this long.
const SILENT_MS: u64 = 10_000;

/// One stray for each master that has any.
pub(crate) async fn find(connect: Connect, connect_plain: Connect, masters: &[Master]) -> BTreeMap<String, Member> {
    let mut strays = BTreeMap::new();
    for master in masters {
        // A Sentinel that has lost its file returns with another id.
        let is_heard = |other: &PeerSentinel| other.at.silent_ms < SILENT_MS;
        let address = |other: &PeerSentinel| Member { host: other.at.host.clone(), port: other.at.port };
        let heard: Vec<Member> = master.sentinels.iter().filter(|other| is_heard(other)).map(address).collect();
        for at in master.sentinels.iter().map(address).filter(|at| !heard.contains(at)) {
            let link = match Link::connect(connect, at.to_string()).await {
                Err(_) => Link::connect(connect_plain, at.to_string()).await,
                connected => connected,
            };
            if let Ok(link) = link
                && names_a_master(link, &master.name).await
            {
                strays.insert(master.name.clone(), at);
                break;
            }
        }
    }
    strays
}

/// Whether the Sentinel gives clients an address for this name. One that wants a login is assumed to do so.
async fn names_a_master(mut link: Link, name: &str) -> bool {
    match link.call(&[b"SENTINEL", b"GET-MASTER-ADDR-BY-NAME", name.as_bytes()]).await {
        Ok(reply) => matches!(reply, Value::Array(_)),
        Err(why) => why.starts_with("NOAUTH"),
    }
}
