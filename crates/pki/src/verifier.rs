//! The certificate verifier for rustls: accepts or refuses the peer of a connection.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::authorities::Authorities;
use crate::certificate::Certificate;
use crate::identity::Identity;
use crate::limits::{AuthorityFault, Purpose};
use crate::presented::Presented;
use crate::provider::ALGORITHMS;

/// The role that the peer must have. If its certificate has an extended key usage, that must allow the role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    /// A client with a certificate.
    Client,
    /// A client with or without a certificate.
    OptionalClient,
    /// A server with any name, as in Redis, because nodes change their addresses. A node presents its server
    /// certificate in both directions, so a client-only certificate is refused.
    Node,
    /// A server whose certificate is valid for the host that was dialled.
    Host,
}

/// Verifies the certificates of one kind of peer against the trusted CAs.
#[derive(Debug)]
pub struct Verifier {
    authorities: Arc<Authorities>,
    peer: Peer,
}

impl Verifier {
    /// Accepts peers of this kind whose certificate one of these CAs has signed.
    pub fn new(authorities: &Arc<Authorities>, peer: Peer) -> Arc<Self> {
        Arc::new(Self { authorities: Arc::clone(authorities), peer })
    }

    /// The intermediate certificates whose expiry ends the validity of this identity. A file may have others too, such
    /// as an obsolete cross-signature. If these authorities never accept the identity, only its issuer counts.
    pub fn needed_intermediates(&self, identity: &Identity) -> Vec<Certificate> {
        let is_needed = |(position, certificate): &(usize, Certificate)| {
            let last = u64::try_from(certificate.not_after).unwrap_or(0);
            !self.accepts(identity, last + 1) && (*position == 1 || self.accepts(identity, last))
        };
        let chain = identity.chain.iter().enumerate().skip(1);
        let intermediates = chain.filter_map(|(position, der)| Some((position, Certificate::read(der)?)));
        intermediates.filter(is_needed).map(|(_, certificate)| certificate).collect()
    }

    /// Whether a peer with this identity would be accepted at a time, in seconds since 1970. Checks no host name.
    pub fn accepts(&self, identity: &Identity, seconds: u64) -> bool {
        let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let chain = identity.chain.split_first();
        chain.is_some_and(|(shown, intermediates)| self.verify_client_cert(shown, intermediates, now).is_ok())
    }

    /// Why a CA does not vouch for this identity, although it has signed it.
    pub fn authority_fault(&self, identity: &Identity, now: UnixTime) -> Option<AuthorityFault> {
        let (shown, intermediates) = identity.chain.split_first()?;
        match self.verify_client_cert(shown, intermediates, now) {
            Err(Error::InvalidCertificate(CertificateError::Other(other))) => other.0.downcast_ref().copied(),
            _ => None,
        }
    }

    fn purpose(&self) -> Purpose {
        match self.peer {
            Peer::Client | Peer::OptionalClient => Purpose::Client,
            Peer::Node | Peer::Host => Purpose::Server,
        }
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let checks_name = self.peer != Peer::Node;
        let end_entity = if checks_name { Presented::of_host(shown) } else { Presented::new(shown) };
        self.authorities.verify(&end_entity, intermediates, self.purpose(), now)?;
        if checks_name {
            verify_server_name(&ParsedCertificate::try_from(&end_entity.der)?, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, &Presented::new(shown).der, signed, &ALGORITHMS)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, &Presented::new(shown).der, signed, &ALGORITHMS)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.peer != Peer::OptionalClient
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.authorities.subjects()
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.authorities.verify(&Presented::new(shown), intermediates, self.purpose(), now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls12_signature(self, message, shown, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls13_signature(self, message, shown, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}
