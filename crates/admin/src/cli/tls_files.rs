//! The TLS settings of a client: the CAs that it trusts, and the certificate that it presents. The name of the server
//! is always checked.

use std::io;
use std::path::PathBuf;

use pki::Identity;
use rustls::ClientConfig;

/// The files of `--cacert`, `--crl`, `--cert` and `--key`.
#[derive(Clone, Debug, Default)]
pub struct TlsFiles {
    /// The CA certificates to trust; `None`: those of this machine.
    pub cacert: Option<PathBuf>,
    /// The certificate revocation lists.
    pub crl: Option<PathBuf>,
    /// The client certificate to present.
    pub cert: Option<PathBuf>,
    /// The private key of `cert`, if it is in a separate file.
    pub key: Option<PathBuf>,
}

impl TlsFiles {
    /// Reads the files, and builds the rustls client configuration.
    ///
    /// # Errors
    /// If a file cannot be used. The error names the file.
    pub fn client_config(&self) -> io::Result<ClientConfig> {
        let identity = self.cert.as_ref().map(|file| Identity::load(file, self.key.as_ref().unwrap_or(file), None));
        pki::client_config(self.cacert.as_deref(), self.crl.as_deref(), identity.transpose().map_err(io::Error::other)?)
    }
}
