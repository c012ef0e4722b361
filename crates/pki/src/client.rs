//! The TLS configuration of a tool that connects to a host. The host name is always verified.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::ClientConfig;

use crate::authorities::Authorities;
use crate::file::{about, certificate_sections};
use crate::identity::Identity;
use crate::provider::provider;
use crate::revocation::Revocations;
use crate::verifier::{Peer, Verifier};

/// Trusts the CAs in `authorities_file`, or else the system's CAs. Presents `identity` if the server asks for a
/// certificate. Refuses the certificates that `crl_file` lists.
///
/// # Errors
/// If a file cannot be used, or no CA is found.
pub fn client_config(
    authorities_file: Option<&Path>,
    crl_file: Option<&Path>,
    identity: Option<Identity>,
) -> io::Result<ClientConfig> {
    let listed = match authorities_file {
        Some(file) => {
            let sections = certificate_sections(file).map_err(io::Error::other)?;
            if sections.is_empty() {
                return Err(io::Error::other(about(file, "it has no certificate in PEM format")));
            }
            sections.into_iter().map(|section| section.bytes.into()).collect()
        }
        None => rustls_native_certs::load_native_certs().certs,
    };
    let revocations = crl_file.map(Revocations::read).transpose().map_err(io::Error::other)?;
    let mut authorities = Authorities::with_revocations(revocations.unwrap_or_default());
    // A large bundle often has a certificate that cannot be parsed. That one is not trusted.
    listed.iter().for_each(|der| drop(authorities.add(der)));
    if authorities.is_empty() {
        return Err(io::Error::other(
            "no certificate authority is known: install ca-certificates, or name a file with one",
        ));
    }
    let builder = ClientConfig::builder_with_provider(provider().into());
    let builder = builder.with_safe_default_protocol_versions().expect("ring has them").dangerous();
    let builder = builder.with_custom_certificate_verifier(Verifier::new(&Arc::new(authorities), Peer::Host));
    Ok(match identity {
        Some(identity) => builder.with_client_cert_resolver(identity.resolver),
        None => builder.with_no_client_auth(),
    })
}
