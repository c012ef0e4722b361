//! The local TLS identity: a certificate, its intermediate certificates, and its private key.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer};
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};

use crate::certificate::Certificate;
use crate::encrypted_key::{DecryptError, decrypt_pkcs8, decrypt_traditional};
use crate::file::{about, conversion, place, quoted, read_certificates, sections};
use crate::pem::Section;
use crate::provider::provider;
use crate::secp521r1;

/// A certificate chain with its private key, which this side presents in a handshake.
pub struct Identity {
    /// The end-entity certificate.
    pub certificate: Certificate,
    /// Gives rustls the chain and the key, for a server or a client.
    pub resolver: Arc<SingleCertAndKey>,
    /// The end-entity certificate, followed by the intermediate certificates.
    pub(crate) chain: Vec<CertificateDer<'static>>,
}

/// The password of a private key.
#[derive(Clone, Copy)]
pub struct Password<'a> {
    /// The directive that sets it, for messages.
    pub directive: &'a str,
    /// Empty if it is not set.
    pub text: &'a str,
}

/// Which of the two files is wrong. The text begins with its path.
#[derive(Debug, PartialEq, Eq)]
pub enum IdentityError {
    /// The certificate file.
    Certificate(String),
    /// The key file.
    Key(String),
}

impl Identity {
    /// Reads two PEM files, which may be the same. `password` is `None` if the caller has no option for a password.
    ///
    /// # Errors
    /// If a file cannot be used, or if the key does not match the certificate.
    pub fn load(
        certificate_file: &Path,
        key_file: &Path,
        password: Option<Password<'_>>,
    ) -> Result<Self, IdentityError> {
        let chain = read_certificates(certificate_file).map_err(IdentityError::Certificate)?;
        let Some(certificate) = chain.first().map(|first| first.certificate.clone()) else {
            return Err(IdentityError::Certificate(about(certificate_file, "there is no certificate in it")));
        };
        let key = private_key(key_file, password).map_err(IdentityError::Key)?;
        if key.public_key().is_some_and(|public| *public != *certificate.public_key) {
            let why = format!("this private key does not belong to the certificate in {}", certificate_file.display());
            return Err(IdentityError::Key(about(key_file, why)));
        }
        let chain: Vec<_> = chain.into_iter().map(|found| found.der).collect();
        Ok(Self { certificate, resolver: Arc::new(CertifiedKey::new(chain.clone(), key).into()), chain })
    }
}

impl fmt::Display for IdentityError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Certificate(why) | Self::Key(why)) = self;
        f.write_str(why)
    }
}

impl std::error::Error for IdentityError {}

/// The first private key of a file.
fn private_key(path: &Path, password: Option<Password<'_>>) -> Result<Arc<dyn SigningKey>, String> {
    let Some(section) = sections(path)?.into_iter().find(|section| section.label.ends_with("PRIVATE KEY")) else {
        return Err(about(path, "there is no private key in it"));
    };
    let place = place(path, section.line);
    let bytes = decrypted(path, &section, password).map_err(|why| format!("{place}: {why}"))?;
    let key: Option<PrivateKeyDer<'static>> = match section.label.as_str() {
        "PRIVATE KEY" | "ENCRYPTED PRIVATE KEY" => Some(PrivatePkcs8KeyDer::from(bytes).into()),
        "RSA PRIVATE KEY" => Some(PrivatePkcs1KeyDer::from(bytes).into()),
        "EC PRIVATE KEY" => Some(PrivateSec1KeyDer::from(bytes).into()),
        _ => None,
    };
    let loaded = key.and_then(|key| {
        provider().key_provider.load_private_key(key.clone_key()).ok().or_else(|| secp521r1::signing_key(&key))
    });
    loaded.ok_or_else(|| {
        format!(
            "{place}: the private key is damaged or of a kind that is not supported. Supported are RSA with 2048 to 4096 \
             bits, ECDSA with the named curves P-256, P-384 and P-521, and Ed25519. Make a new key and a request for \
             its certificate with: openssl req -new -newkey rsa:2048 -nodes -keyout {} -out {}",
            quoted(path, ".pem"),
            quoted(path, ".csr")
        )
    })
}

/// The DER of the key in a section.
fn decrypted(path: &Path, section: &Section, password: Option<Password<'_>>) -> Result<Vec<u8>, String> {
    if section.encryption.is_none() && section.label != "ENCRYPTED PRIVATE KEY" {
        return Ok(section.bytes.clone());
    }
    const PROTECTED: &str = "the key is protected by a password";
    let Password { directive, text } = password.ok_or_else(|| conversion(path, PROTECTED, "pkey"))?;
    if text.is_empty() {
        return Err(format!("{PROTECTED}: set {directive}"));
    }
    let decrypted = match &section.encryption {
        Some(header) => decrypt_traditional(header, &section.bytes, text),
        None => decrypt_pkcs8(&section.bytes, text),
    };
    decrypted.map_err(|why| match why {
        DecryptError::Password => format!("{directive} is not the password of this key"),
        DecryptError::Damaged => "the encrypted key is damaged".to_owned(),
        DecryptError::Cipher => conversion(
            path,
            "the key is encrypted with a scheme that is not supported",
            "pkey -provider default -provider legacy -aes256",
        ),
    })
}
