//! Certificates and private keys: reads the files that OpenSSL writes, and verifies the peer's certificate.
//!
//! ```text
//! certificate file, key file ──> Identity ──────────────────────> shown to the other side
//! files of authorities ────────> Authorities ──> Verifier ──────> accepts or refuses the other side
//! ```
//! rustls and webpki follow the rules of the public web. Private networks use what OpenSSL generates by default, so
//! this crate adds X.509 v1 and `CA:TRUE` end-entity certificates, encrypted keys, and the curve P-521.
//!
//! What always holds:
//!
//! - webpki verifies every chain, and each chain ends at a certificate that the operator has listed.
//! - Each CA of a chain is within its own limits, also a listed one, and no certificate of the chain is revoked.
//! - The peer proves in the handshake that it has the private key.
//! - The error for a file in another format ends with the `openssl` command that converts it.
//!
//! The crate opens no connections and knows no directives.

mod authorities;
mod certificate;
mod client;
mod encrypted_key;
mod fields;
mod file;
mod identity;
mod limits;
mod name_constraints;
mod pem;
mod presented;
mod provider;
mod revocation;
mod secp521r1;
mod verifier;
mod wording;

pub use authorities::Authorities;
pub use certificate::Certificate;
pub use client::client_config;
pub use file::{FileCertificate, read_certificates};
pub use identity::{Identity, IdentityError, Password};
pub use limits::AuthorityFault;
pub use provider::provider;
pub use revocation::Revocations;
pub use verifier::{Peer, Verifier};
pub use wording::in_plain_words;

#[cfg(test)]
mod tests;
