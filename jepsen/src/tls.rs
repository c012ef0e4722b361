//! The certificates of a run. All nodes and clients share one certificate and one CA.

use std::path::{Path, PathBuf};

use crate::cluster::Cluster;
use crate::network::HOSTS;
use crate::problem::{Outcome, Problem};
use crate::programs::{self, run, shell};

/// How long the first certificate lasts.
const FIRST_DAYS: u64 = 100;
/// The directives and their files, which all nodes share.
pub(crate) const FILES: [(&str, &str); 3] =
    [("tls-cert-file", "node.crt"), ("tls-key-file", "node.key"), ("tls-ca-cert-file", "ca.crt")];

/// The directory of [`FILES`].
pub(crate) fn directory(cluster: &Cluster) -> PathBuf {
    cluster.directory.join("tls")
}

/// Fails if the run cannot use TLS.
pub(crate) fn check(cluster: &Cluster) -> Outcome {
    cluster.expect_cairn()?;
    cluster.network.expect_processes()?;
    programs::find("openssl", "openssl").map(drop)
}

/// Creates the first certificate unless there is one, and makes the nodes use TLS between each other.
pub(crate) fn prepare(cluster: &mut Cluster) -> Outcome {
    let tls = directory(cluster);
    if tls.exists() {
        return Ok(());
    }
    issue(cluster, FIRST_DAYS)?;
    run(shell("cp authority.crt ca.crt; mv new.key node.key; mv new.crt node.crt").current_dir(&tls))?;
    for extras in &mut cluster.extras {
        extras.arguments.extend(["--tls-cluster".to_owned(), "yes".to_owned()]);
        extras
            .arguments
            .extend(FILES.iter().flat_map(|(name, file)| [format!("--{name}"), tls.join(file).display().to_string()]));
    }
    Ok(())
}

/// Creates a new CA, `new.key`, and `new.crt` signed by that CA.
pub(crate) fn issue(cluster: &Cluster, days: u64) -> Outcome {
    let tls = &directory(cluster);
    let addresses =
        (0..HOSTS).map(|node| format!("IP:{}", cluster.network.address(node).ip())).collect::<Vec<_>>().join(",");
    std::fs::create_dir_all(tls).map_err(|error| Problem::at(tls, &error))?;
    let request = format!("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days {days}");
    let script = format!(
        "{request} -subj /CN=authority-{days} -addext keyUsage=critical,keyCertSign \
             -keyout authority.key -out authority.crt\n\
         {request} -subj /CN=node -CA authority.crt -CAkey authority.key -addext basicConstraints=critical,CA:FALSE \
             -addext subjectAltName=DNS:node,{addresses} -keyout new.key -out new.crt"
    );
    run(shell(&script).current_dir(tls)).map(drop)
}

/// Reads the current files, for a new connection of a client.
pub(crate) fn of_client(directory: &Path) -> std::io::Result<redis::TlsCertificates> {
    let [certificate, key, authorities] = FILES.map(|(_, file)| std::fs::read(directory.join(file)));
    let client_tls = redis::ClientTlsConfig { client_cert: certificate?, client_key: key? };
    Ok(redis::TlsCertificates { client_tls: Some(client_tls), root_cert: Some(authorities?) })
}
