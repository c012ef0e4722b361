//! What a CA certificate says about itself: when it is valid, what it may sign, and how many CAs may stand below it.
//!
//! webpki keeps only the name and the key of a listed certificate. OpenSSL applies these limits to it too (RFC 5280,
//! sections 4.2.1.3, 4.2.1.9, 4.2.1.12 and 6.1.4).

use std::fmt;
use std::ops::RangeInclusive;

use pkcs8::ObjectIdentifier;

use crate::certificate::Certificate;
use crate::fields::{Fields, KeyUsage};

/// The extended key usages that OpenSSL accepts for each purpose. `anyExtendedKeyUsage` is not among them.
const FOR_CLIENTS: &[ObjectIdentifier] = &[ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2")]; // clientAuth
const FOR_SERVERS: &[ObjectIdentifier] = &[
    ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1"),      // serverAuth
    ObjectIdentifier::new_unwrap("1.3.6.1.4.1.311.10.3.3"), // msSGC
    ObjectIdentifier::new_unwrap("2.16.840.1.113730.4.1"),  // nsSGC
];

/// The extensions that OpenSSL accepts as critical in a CA certificate.
const KNOWN_EXTENSIONS: &[ObjectIdentifier] = &[
    ObjectIdentifier::new_unwrap("2.5.29.15"),             // keyUsage
    ObjectIdentifier::new_unwrap("2.5.29.17"),             // subjectAltName
    ObjectIdentifier::new_unwrap("2.5.29.19"),             // basicConstraints
    ObjectIdentifier::new_unwrap("2.5.29.30"),             // nameConstraints
    ObjectIdentifier::new_unwrap("2.5.29.31"),             // crlDistributionPoints
    ObjectIdentifier::new_unwrap("2.5.29.32"),             // certificatePolicies
    ObjectIdentifier::new_unwrap("2.5.29.33"),             // policyMappings
    ObjectIdentifier::new_unwrap("2.5.29.36"),             // policyConstraints
    ObjectIdentifier::new_unwrap("2.5.29.37"),             // extendedKeyUsage
    ObjectIdentifier::new_unwrap("2.5.29.54"),             // inhibitAnyPolicy
    ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.1.7"),     // sbgp-ipAddrBlock
    ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.1.8"),     // sbgp-autonomousSysNum
    ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.48.1.5"),  // noCheck
    ObjectIdentifier::new_unwrap("2.16.840.1.113730.1.1"), // nsCertType
];

/// The extended key usage that a chain must allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Client,
    Server,
}

/// Why a CA does not vouch for a certificate that it has signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthorityFault {
    /// The CA certificate has expired.
    AuthorityExpired,
    /// The CA certificate is not valid yet.
    AuthorityNotValidYet,
    /// Its extended key usage lacks `clientAuth`.
    AuthorityNotForClients,
    /// Its extended key usage lacks `serverAuth`.
    AuthorityNotForServers,
    /// Its extended key usage lacks both.
    AuthorityNotForTls,
    /// Its basic constraints or its key usage do not let it sign certificates.
    EndEntityUsedAsCa,
    /// The chain has more intermediate certificates than its `pathlen` allows.
    PathLenConstraintViolated,
    /// A revocation list has the CA certificate.
    AuthorityRevoked,
    /// The CA certificate has a critical extension that is not known.
    UnknownCriticalExtension,
    /// The name constraints of the CA do not allow a name of the certificate.
    NameConstraintViolation,
}

impl fmt::Display for AuthorityFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::AuthorityExpired => "its CA has expired",
            Self::AuthorityNotValidYet => "its CA is not valid yet",
            Self::AuthorityNotForClients => "the extended key usage of its CA lacks clientAuth",
            Self::AuthorityNotForServers => "the extended key usage of its CA lacks serverAuth",
            Self::AuthorityNotForTls => "the extended key usage of its CA lacks serverAuth and clientAuth",
            Self::EndEntityUsedAsCa => "its issuer lacks CA:TRUE or keyCertSign",
            Self::PathLenConstraintViolated => "its chain is longer than the pathlen of a CA allows",
            Self::AuthorityRevoked => "its CA is revoked",
            Self::UnknownCriticalExtension => "its CA has an unknown critical extension",
            Self::NameConstraintViolation => "the name constraints of its CA do not allow its name",
        })
    }
}

impl std::error::Error for AuthorityFault {}

/// The limits of a listed certificate.
#[derive(Debug)]
pub(crate) struct Limits {
    /// In seconds since 1970.
    validity: RangeInclusive<i64>,
    pub(crate) may_sign: bool,
    is_for_clients: bool,
    is_for_servers: bool,
    /// How many CAs may stand between this one and an end entity.
    path_length: Option<usize>,
    has_unknown_critical: bool,
}

impl Limits {
    /// Returns `None` if the bytes are not a certificate.
    pub(crate) fn read(der: &[u8]) -> Option<Self> {
        let Certificate { not_before, not_after, .. } = Certificate::read(der)?;
        let fields = Fields::parse_leniently(der)?;
        let usage = fields.allows(KeyUsage::KeyCertSign);
        // An X.509 v1 root cannot say that it is a CA.
        let is_old_root = fields.version.is_none() && fields.is_self_issued();
        let is_netscape_root = fields.is_self_issued() && fields.is_netscape_authority();
        let is_implied_authority = is_old_root || is_netscape_root || usage == Some(true);
        let is_authority = fields.is_authority().unwrap_or(is_implied_authority);
        let purposes = fields.purposes();
        let allows = |wanted: &[_]| purposes.as_ref().is_none_or(|all| all.iter().any(|one| wanted.contains(one)));
        Some(Self {
            validity: not_before..=not_after,
            may_sign: is_authority && usage != Some(false),
            is_for_clients: allows(FOR_CLIENTS),
            is_for_servers: allows(FOR_SERVERS),
            path_length: fields.path_length(),
            has_unknown_critical: fields.has_other_critical(KNOWN_EXTENSIONS),
        })
    }

    /// Checks a chain in which `below_count` other CAs stand below this one. `now` is in seconds since 1970.
    pub(crate) fn check(&self, purpose: Purpose, below_count: usize, now: i64) -> Result<(), AuthorityFault> {
        match () {
            () if !self.may_sign => Err(AuthorityFault::EndEntityUsedAsCa),
            () if self.has_unknown_critical => Err(AuthorityFault::UnknownCriticalExtension),
            () if now < *self.validity.start() => Err(AuthorityFault::AuthorityNotValidYet),
            () if now > *self.validity.end() => Err(AuthorityFault::AuthorityExpired),
            () if !self.is_for_clients && !self.is_for_servers => Err(AuthorityFault::AuthorityNotForTls),
            () if purpose == Purpose::Client && !self.is_for_clients => Err(AuthorityFault::AuthorityNotForClients),
            () if purpose == Purpose::Server && !self.is_for_servers => Err(AuthorityFault::AuthorityNotForServers),
            () if self.path_length.is_some_and(|most| below_count > most) => {
                Err(AuthorityFault::PathLenConstraintViolated)
            }
            () => Ok(()),
        }
    }
}
