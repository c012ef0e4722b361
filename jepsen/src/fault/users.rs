//! Revokes the access of the clients' ACL user to the keys of one hash tag, and then restores it.
//!
//! Commands that get `-NOPERM` meanwhile must not have happened. Afterwards every node must have the old rules again,
//! also one that was down or cut off.

use super::{Area, Effect, Fault, Struck, Victim};
use crate::cluster::Cluster;
use crate::problem::{Outcome, Problem};
use crate::view::TAGS;

/// The fault `users`: temporarily revokes an ACL key permission.
pub(crate) struct Users;

impl Fault for Users {
    fn name(&self) -> &'static str {
        "users"
    }

    fn area(&self) -> Area {
        Area::Operation
    }

    fn lasts_ms(&self) -> (u64, u64) {
        (500, 2000)
    }

    fn check(&self, cluster: &Cluster) -> Outcome {
        cluster.expect_cairn()
    }

    fn strike(&self, cluster: &mut Cluster, victim: Victim) -> Outcome<Struck> {
        let tag = victim.tag;
        let patterns: Vec<String> =
            TAGS.iter().filter(|(other, _)| *other != tag).map(|(other, _)| format!("~*{{{other}}}*")).collect();
        // Documents stay readable, because a query omits those that its user may not read.
        let command: Vec<&str> = ["ACL", "SETUSER", "default", "resetkeys", "~search:*"]
            .into_iter()
            .chain(patterns.iter().map(String::as_str))
            .collect();
        cluster.wait_until("a user is not changed", |cluster| cluster.ask(victim.node, &command).map(drop))?;
        let refusing = cluster.members.iter().filter(|&&node| refuses(cluster, node, tag)).count();
        Ok(Struck::new(format!("clients may not use the keys of {{{tag}}}"), move |cluster| {
            let give_back = ["ACL", "SETUSER", "default", "allkeys"];
            cluster.wait_until("a user is not changed", |cluster| cluster.ask(victim.node, &give_back).map(drop))?;
            cluster.wait_until_whole()?;
            cluster.wait_until("a node has old users", |cluster| {
                let behind = cluster.members.iter().find(|&&node| refuses(cluster, node, tag));
                behind.map_or(Ok(()), |node| Err(Problem(format!("node {node} answers NOPERM"))))
            })?;
            Ok(Effect::new(refusing > 0, format!("{refusing} nodes answered NOPERM")))
        }))
    }
}

fn refuses(cluster: &Cluster, node: usize, tag: &str) -> bool {
    cluster.probe(node, tag).is_err_and(|Problem(why)| why.contains("NOPERM"))
}
