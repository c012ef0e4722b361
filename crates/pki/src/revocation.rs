//! Certificate revocation lists (CRLs).
//!
//! ```text
//! CRL    SEQUENCE { tbs, algorithm, signature }
//! tbs    SEQUENCE { version?, algorithm, issuer, this update, next update?, SEQUENCE OF entry?, [0] extensions? }
//! entry  SEQUENCE { serial, date, extensions? }
//! ```
//! Section 5.1 of RFC 5280 has the details. The lists come from the operator, as the CAs do. So their signatures are not
//! checked, and an outdated list still counts. webpki's parser is not used, because it refuses version 1, which
//! `openssl ca -gencrl` writes by default.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use pkcs8::ObjectIdentifier;
use pkcs8::der::asn1::AnyRef;
use pkcs8::der::{Decode as _, Tag, Tagged as _};

use crate::fields::{Fields, has_id};
use crate::file::{about, place};
use crate::pem::{self, Flaw};

/// The extension of an entry whose certificate is from another CA than the list.
const CERTIFICATE_ISSUER: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.29");

/// The serial numbers of the revoked certificates, by the name of their issuer.
#[derive(Debug, Default)]
pub struct Revocations(BTreeMap<Vec<u8>, BTreeSet<Vec<u8>>>);

impl Revocations {
    /// Reads a file with any number of lists in PEM, or with one in DER.
    ///
    /// # Errors
    /// If the file cannot be read, has no list, or has one that is damaged or indirect.
    pub fn read(path: &Path) -> Result<Self, String> {
        let bytes = std::fs::read(path).map_err(|why| about(path, why))?;
        let mut revocations = Self::default();
        if revocations.add(&bytes).is_ok() {
            return Ok(revocations);
        }
        let at = |line: Option<usize>| line.map_or_else(|| path.display().to_string(), |line| place(path, line));
        let mut lists = pem::sections(&bytes).map_err(|Flaw { line, why }| format!("{}: {why}", at(line)))?;
        lists.retain(|section| section.label == "X509 CRL");
        if lists.is_empty() {
            return Err(about(path, "there is no revocation list in it"));
        }
        if let Some(line) = pem::skipped_data(&bytes) {
            return Err(format!(
                "{}: this is not PEM. Convert each list with `openssl crl -in FILE`, and join the results",
                place(path, line)
            ));
        }
        for list in lists {
            revocations.add(&list.bytes).map_err(|why| format!("{}: the list {why}", at(Some(list.line))))?;
        }
        Ok(revocations)
    }

    /// Adds a list in DER.
    ///
    /// # Errors
    /// What is wrong with the list.
    pub fn add(&mut self, der: &[u8]) -> Result<(), &'static str> {
        const DAMAGED: &str = "is damaged";
        let (issuer, entries) = split(der).ok_or(DAMAGED)?;
        let serials = self.0.entry(issuer.to_vec()).or_default();
        for entry in entries {
            let serial = entry.first().filter(|serial| serial.tag() == Tag::Integer).ok_or(DAMAGED)?;
            let extensions = entry.get(2).map(|list| list.decode_as::<Vec<Vec<AnyRef<'_>>>>());
            if extensions.transpose().map_err(|_| DAMAGED)?.iter().flatten().any(|it| has_id(it, CERTIFICATE_ISSUER)) {
                return Err("names certificates of other CAs, which is not supported");
            }
            serials.insert(serial.value().to_vec());
        }
        Ok(())
    }

    /// Whether a list has this certificate.
    pub(crate) fn contains(&self, der: &[u8]) -> bool {
        let fields = (!self.0.is_empty()).then(|| Fields::parse_leniently(der)).flatten();
        fields.is_some_and(|Fields { basic: [serial, _, issuer, ..], .. }| {
            self.0.get(issuer.value()).is_some_and(|serials| serials.contains(serial.value()))
        })
    }
}

/// The name of a list's issuer, and the fields of each entry.
fn split(der: &[u8]) -> Option<(&[u8], Vec<Vec<AnyRef<'_>>>)> {
    let [tbs, _algorithm, _signature] = Vec::<AnyRef<'_>>::from_der(der).ok()?[..] else { return None };
    let fields: Vec<AnyRef<'_>> = tbs.decode_as().ok()?;
    let has_version = fields.first()?.tag() == Tag::Integer;
    let [_algorithm, issuer, this_update, rest @ ..] = &fields[usize::from(has_version)..] else { return None };
    matches!(this_update.tag(), Tag::UtcTime | Tag::GeneralizedTime).then_some(())?;
    let entries = rest.iter().find(|field| field.tag() == Tag::Sequence).map(|entries| entries.decode_as());
    Some((issuer.value(), entries.transpose().ok()?.unwrap_or_default()))
}
