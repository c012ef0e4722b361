//! The directives that name a node's location: its availability zone and its host, and the zone for leaders.

use crate::params::Param;
use crate::table::text;

/// The maximum length of a zone or host name in the cluster's metadata.
const BYTES_MAX: usize = 255;

pub(crate) const ZONE: Param = text(
    "availability-zone",
    |s| &s.availability_zone,
    |s, v| s.availability_zone = v,
    "The node's availability zone; empty for none. The voters of a shard are spread over zones, and clients can see \
     each node's zone.",
)
.checked(check_location);

pub(crate) const LEADER_ZONE: Param = text(
    "leader-zone",
    |s| &s.leader_zone,
    |s, v| s.leader_zone = v,
    "The availability-zone in which the masters should be; empty for any. A master elsewhere hands over to a healthy \
     replica in that zone. Use the same value on all nodes.",
)
.checked(check_location);

pub(crate) const HOST: Param = text(
    "cairn-host",
    |s| &s.cairn_host,
    |s, v| s.cairn_host = v,
    "The name of the node's machine, for machines that run several nodes; if empty, the address identifies the \
     machine. The voters of a shard are spread over hosts.",
)
.checked(check_location);

/// Checks a location name. INFO shows the name on one line, so it must have no control characters.
fn check_location(text: &str) -> Result<(), &'static str> {
    if text.len() > BYTES_MAX {
        return Err("Zone and host names have at most 255 bytes");
    }
    if text.contains(char::is_control) { Err("Zone and host names have no control characters") } else { Ok(()) }
}
