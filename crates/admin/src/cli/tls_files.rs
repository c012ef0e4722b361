//! The TLS of a client: whom it trusts, and which certificate it shows. The name of the server is always checked.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

/// The files of `--cacert`, `--cert` and `--key`.
#[derive(Clone, Debug, Default)]
pub struct TlsFiles {
    /// The authorities to trust; `None`: those of this machine.
    pub cacert: Option<PathBuf>,
    /// The certificate to show.
    pub cert: Option<PathBuf>,
    /// Its private key, if that is in another file.
    pub key: Option<PathBuf>,
}

impl TlsFiles {
    /// Reads the files.
    ///
    /// # Errors
    /// If one cannot be used. The text names it.
    #[allow(deprecated, reason = "ring, as in the server: it builds with a C compiler alone")]
    pub fn client_config(&self) -> io::Result<ClientConfig> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match &self.cacert {
            Some(file) => read::<CertificateDer<'_>>(file, "certificate")?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        if roots.is_empty() {
            return Err(io::Error::other(
                "no certificate authority is known: install ca-certificates, or name a file with one",
            ));
        }
        let builder = ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
        let builder =
            builder.with_safe_default_protocol_versions().expect("ring has them").with_root_certificates(roots);
        let Some(file) = &self.cert else { return Ok(builder.with_no_client_auth()) };
        let key =
            read::<PrivateKeyDer<'_>>(self.key.as_ref().unwrap_or(file), "private key without a password")?.remove(0);
        builder.with_client_auth_cert(read(file, "certificate")?, key).map_err(|why| unusable(file, why))
    }
}

/// All objects of one kind in a PEM file: at least one.
fn read<T: PemObject>(file: &Path, kind: &str) -> io::Result<Vec<T>> {
    let bytes = std::fs::read(file).map_err(|why| unusable(file, why))?;
    let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
    let found: Vec<T> = T::pem_slice_iter(text).collect::<Result<_, _>>().map_err(|why| unusable(file, why))?;
    if found.is_empty() { Err(unusable(file, format!("it has no {kind} in PEM format"))) } else { Ok(found) }
}

fn unusable(file: &Path, why: impl Display) -> io::Error {
    io::Error::other(format!("{}: {why}", file.display()))
}
