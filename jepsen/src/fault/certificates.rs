//! Rotates the CA and the certificates of all nodes, in the three steps of docs/tls.md.
//!
//! In a run with this fault the nodes use TLS between each other. Other faults make them reconnect between the steps.

use super::{Area, Effect, Fault, Struck, Victim};
use crate::cluster::Cluster;
use crate::problem::{Outcome, Problem};
use crate::programs::{run, shell};
use crate::tls::{self, FILES};

const DAY_SECONDS: u64 = 86_400;

/// The fault `certificates`: rotates the CA and all certificates.
pub(crate) struct Certificates;

impl Fault for Certificates {
    fn name(&self) -> &'static str {
        "certificates"
    }

    fn area(&self) -> Area {
        Area::Operation
    }

    fn lasts_ms(&self) -> (u64, u64) {
        (500, 2000)
    }

    fn check(&self, cluster: &Cluster) -> Outcome {
        tls::check(cluster)
    }

    fn prepare(&self, cluster: &mut Cluster) -> Outcome {
        tls::prepare(cluster)
    }

    fn strike(&self, cluster: &mut Cluster, victim: Victim) -> Outcome<Struck> {
        let before = seconds_left(cluster, victim.node)?;
        // The new certificate lasts a day longer, which tells the two apart.
        tls::issue(cluster, before / DAY_SECONDS + 2)?;
        step(cluster, "cat authority.crt >> ca.crt")?;
        step(cluster, "mv new.key node.key; mv new.crt node.crt")?;
        Ok(Struck::new("all nodes get a certificate of a new authority".to_owned(), move |cluster| {
            step(cluster, "cp authority.crt new-ca.crt; mv new-ca.crt ca.crt")?;
            let all_have_it =
                cluster.members.iter().all(|&node| seconds_left(cluster, node).is_ok_and(|left| left > before));
            Ok(Effect::new(all_have_it, "all nodes show the new certificate"))
        }))
    }
}

/// Changes the files, and has every node read them.
fn step(cluster: &mut Cluster, change: &str) -> Outcome {
    let tls = tls::directory(cluster);
    run(shell(change).current_dir(&tls))?;
    let paths = FILES.map(|(_, file)| tls.join(file).display().to_string());
    let settings = FILES.iter().zip(&paths).flat_map(|((name, _), path)| [*name, path]);
    let command: Vec<&str> = ["CONFIG", "SET"].into_iter().chain(settings).collect();
    cluster.wait_until("certificates are not taken", |cluster| {
        cluster.members.iter().try_for_each(|&node| cluster.ask(node, &command).map(drop))
    })
}

fn seconds_left(cluster: &Cluster, node: usize) -> Outcome<u64> {
    let left = cluster.field(node, &["INFO", "tls"], "tls_server_cert_expires_in_seconds")?;
    left.parse().map_err(|error| Problem::with("INFO tls", &error))
}
