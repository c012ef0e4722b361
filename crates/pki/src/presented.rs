//! A certificate that the peer presents, in a form that webpki parses.
//!
//! webpki refuses five things that OpenSSL accepts. So webpki gets a copy of the certificate
//! that differs only as follows:
//!
//! | the certificate | the copy |
//! | --- | --- |
//! | is of version 1 | is of version 3 |
//! | says `CA:TRUE`, and its key usage allows signatures | has no basic constraints, so it cannot be an issuer |
//! | names its host only in the common name | has that name as its alternative name, so name constraints apply to it |
//! | has URIs or email addresses, which a CA may constrain | lacks them; `name_constraints.rs` checks those of the original |
//! | has critical extensions about policies, which OpenSSL does not evaluate for Redis | lacks them |
//!
//! webpki checks the copy like any certificate: chain, validity, constraints, extended key usage and critical
//! extensions. It verifies the issuer's signature over the bytes of the original. Only the last row applies to
//! intermediate certificates.

use std::net::IpAddr;

use pkcs8::ObjectIdentifier;
use pkcs8::der::asn1::AnyRef;
use pkcs8::der::{Decode as _, Encode as _, Tag, TagNumber, Tagged as _};
use rustls::pki_types::{AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm};

use crate::certificate::Certificate;
use crate::fields::{ALTERNATIVE_NAMES, BASIC_CONSTRAINTS, Fields, KeyUsage};
use crate::name_constraints::UNKNOWN_TO_WEBPKI;
use crate::provider::ALGORITHMS;

/// The tags of a host name and of an IP address among alternative names.
const DNS_NAME: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber(2) };
const IP_ADDRESS: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber(7) };

const POLICY_EXTENSIONS: &[ObjectIdentifier] = &[
    ObjectIdentifier::new_unwrap("2.5.29.32"), // certificatePolicies
    ObjectIdentifier::new_unwrap("2.5.29.33"), // policyMappings
    ObjectIdentifier::new_unwrap("2.5.29.36"), // policyConstraints
    ObjectIdentifier::new_unwrap("2.5.29.54"), // inhibitAnyPolicy
];

/// A peer's certificate, together with the copy that webpki verifies.
pub(crate) struct Presented<'a> {
    /// The certificate as the peer presented it.
    pub(crate) original: &'a [u8],
    /// The copy; or the original, if no copy is needed or none can be made.
    pub(crate) der: CertificateDer<'a>,
    /// The `tbs` of the copy, and that of the original.
    signed: Option<(Vec<u8>, Vec<u8>)>,
}

impl<'a> Presented<'a> {
    /// Prepares a certificate for verification that ignores the host name.
    pub(crate) fn new(original: &'a [u8]) -> Self {
        Self::with_names(original, None)
    }

    /// Prepares a certificate for host name verification. The common name applies only if the certificate has no
    /// alternative names.
    pub(crate) fn of_host(original: &'a [u8]) -> Self {
        Self::with_names(original, common_name_as_alternative(original).as_deref())
    }

    /// Prepares an intermediate certificate.
    pub(crate) fn of_intermediate(original: &'a [u8]) -> Self {
        let copy = Fields::parse(original).and_then(|mut fields| {
            fields.remove_critical(POLICY_EXTENSIONS).then(|| Self::of_fields(original, &fields))?
        });
        copy.unwrap_or_else(|| Self::unchanged(original))
    }

    fn with_names(original: &'a [u8], names: Option<&[u8]>) -> Self {
        Self::copy(original, names).unwrap_or_else(|| Self::unchanged(original))
    }

    fn unchanged(original: &'a [u8]) -> Self {
        Self { original, der: original.into(), signed: None }
    }

    fn copy(original: &'a [u8], names: Option<&[u8]>) -> Option<Self> {
        let mut fields = Fields::parse(original)?;
        let is_authority = fields.is_authority() == Some(true);
        let alternatives = fields.extension(ALTERNATIVE_NAMES);
        let reduced = alternatives.and_then(reduced_names);
        let names = if alternatives.is_some() { reduced.as_deref() } else { names };
        let had_policies = fields.remove_critical(POLICY_EXTENSIONS);
        if fields.version.is_some() && !is_authority && names.is_none() && !had_policies {
            return None;
        }
        if is_authority {
            if fields.allows(KeyUsage::DigitalSignature) == Some(false) {
                return None;
            }
            fields.remove_extension(BASIC_CONSTRAINTS);
        }
        if let Some(names) = names {
            fields.remove_extension(ALTERNATIVE_NAMES);
            if !names.is_empty() {
                fields.add_extension(&ALTERNATIVE_NAMES, names)?;
            }
        }
        Self::of_fields(original, &fields)
    }

    fn of_fields(original: &'a [u8], fields: &Fields<'_>) -> Option<Self> {
        let (der, tbs) = fields.encode()?;
        Some(Self { original, der: der.into(), signed: Some((tbs, fields.signed_bytes()?)) })
    }

    /// The algorithms with which webpki has to verify the chain of this end entity.
    pub(crate) fn algorithms<'b>(&'b self, intermediates: &'b [Presented<'b>]) -> Vec<OverOriginal<'b>> {
        let signed: Vec<_> = intermediates.iter().chain([self]).filter_map(|each| each.signed.as_ref()).collect();
        ALGORITHMS.all.iter().map(|&algorithm| OverOriginal { algorithm, signed: signed.clone() }).collect()
    }
}

/// Alternative names without those of [`UNKNOWN_TO_WEBPKI`], if there are such. Empty if no name is left.
fn reduced_names(extension: &[u8]) -> Option<Vec<u8>> {
    let names = Vec::<AnyRef<'_>>::from_der(extension).ok()?;
    let (removed, kept): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| UNKNOWN_TO_WEBPKI.contains(&name.tag()));
    removed.first()?;
    if kept.is_empty() { Some(Vec::new()) } else { kept.to_der().ok() }
}

/// The value of an extension `subjectAltName` that holds the common name.
fn common_name_as_alternative(der: &[u8]) -> Option<Vec<u8>> {
    let name = Certificate::read(der)?.common_name;
    let (tag, bytes) = match name.parse() {
        Ok(IpAddr::V4(address)) => (IP_ADDRESS, address.octets().to_vec()),
        Ok(IpAddr::V6(address)) => (IP_ADDRESS, address.octets().to_vec()),
        Err(_) if name.is_empty() => return None,
        Err(_) => (DNS_NAME, name.into_bytes()),
    };
    [AnyRef::new(tag, &bytes).ok()?].to_der().ok()
}

/// An algorithm that verifies a copy's signature against the bytes of the original, and all other signatures as
/// usual.
#[derive(Debug)]
pub(crate) struct OverOriginal<'a> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    signed: Vec<&'a (Vec<u8>, Vec<u8>)>,
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(&self, public_key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let message =
            self.signed.iter().find(|(copy, _)| copy == message).map_or(message, |(_, original)| &original[..]);
        self.algorithm.verify_signature(public_key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
