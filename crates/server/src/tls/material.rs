//! Makes what rustls needs out of the files and names in the directives about TLS, or says which of them is wrong.
//!
//! ```text
//! tls-cert-file, tls-key-file ──> Identity ──┬──> clients        ServerConfig; asks as tls-auth-clients says
//! tls-ca-cert-file, tls-ca-cert-dir ─> roots ┴──> peers          ServerConfig and ClientConfig; both ends must be nodes
//! ```
//! All or nothing: after an error there is no part of the new material.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use node::config::{ClientCertificate, Settings, Tls};
use pkcs8::EncryptedPrivateKeyInfo;
use pkcs8::pkcs5::Error;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};

use super::certificate::Certificate;
use super::files::{Files, files};
use super::pem::{self, Flaw, Section};
use super::verifier::NodeVerifier;
use crate::telemetry::utc;

/// A directive, and what is wrong with its value.
pub(super) type Refusal = (&'static str, String);

const CERT_FILE: &str = "tls-cert-file";
const KEY_FILE: &str = "tls-key-file";
const CLIENT_CERT_FILE: &str = "tls-client-cert-file";
const CA_FILE: &str = "tls-ca-cert-file";
const CA_DIR: &str = "tls-ca-cert-dir";

/// See the module.
pub(crate) struct Material {
    /// For connections of clients.
    pub(super) clients: Arc<ServerConfig>,
    /// For connections between nodes; `None` without an authority.
    pub(super) peers: Option<Peers>,
    /// For connections to other servers; `None` without an authority.
    pub(super) outgoing: Option<Arc<ClientConfig>>,
    /// The certificate of this node.
    pub(super) own: Certificate,
    /// The one that other servers are shown, if it is not the same.
    pub(super) for_servers: Option<Certificate>,
    /// That of the authority that expires first; `None` without one.
    pub(super) authority: Option<Certificate>,
    /// What it was made of.
    pub(super) files: Files,
}

/// The two ends of a connection between nodes.
pub(super) struct Peers {
    pub(super) accept: Arc<ServerConfig>,
    pub(super) dial: Arc<ClientConfig>,
}

impl Material {
    /// Reads the files of these settings.
    pub(super) fn load(settings: &Settings) -> Result<Self, Refusal> {
        let tls = &settings.tls;
        // BEFORE they are read: a change in between is noticed later.
        let files = files(tls);
        let provider = provider(tls);
        let (own, identity) = identity(&Pair::own(tls), &provider)?;
        let for_servers = Pair::for_servers(tls).map(|pair| self::identity(&pair, &provider)).transpose()?;
        let (for_servers, identity_for_servers) = for_servers.unzip();
        let authorities = authorities(tls)?;
        let mut roots = RootCertStore::empty();
        for Authority { directive, place, der, .. } in &authorities {
            let added = roots.add(CertificateDer::from(der.as_slice()));
            added.map_err(|why| (*directive, format!("{place}: it cannot be an authority: {why}")))?;
        }
        let authority = authorities.into_iter().map(|authority| authority.certificate).min_by_key(|it| it.not_after);
        let roots = Arc::new(roots);
        let (versions, resolver) = (versions(tls), Arc::new(SingleCertAndKey::from(identity)));
        let wrong = |why: rustls::Error| ("tls-protocols", why.to_string());
        let serving = || ServerConfig::builder_with_provider(Arc::clone(&provider)).with_protocol_versions(&versions);

        let verifier = match tls.auth_clients {
            ClientCertificate::No => WebPkiClientVerifier::no_client_auth(),
            asked => {
                let builder = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
                let may_lack = asked == ClientCertificate::Optional;
                let built = if may_lack { builder.allow_unauthenticated().build() } else { builder.build() };
                built.map_err(|why| (CA_FILE, why.to_string()))?
            }
        };
        let mut clients =
            serving().map_err(wrong)?.with_client_cert_verifier(verifier).with_cert_resolver(resolver.clone());
        clients.ignore_client_order = tls.prefers_own_ciphers;
        clients.session_storage = Arc::new(NoServerSessionStorage {});
        if tls.caches_sessions {
            // The client keeps the session, encrypted with a key that only this node has.
            clients.ticketer = ring::Ticketer::new().map_err(|why| ("tls-session-caching", why.to_string()))?;
        } else {
            clients.send_tls13_tickets = 0;
        }

        let (peers, outgoing) = if roots.is_empty() {
            (None, None)
        } else {
            let verifier = Arc::new(NodeVerifier::new(roots, &provider));
            let accept = serving().map_err(wrong)?.with_client_cert_verifier(verifier.clone());
            let mut accept = accept.with_cert_resolver(resolver.clone());
            accept.session_storage = Arc::new(NoServerSessionStorage {});
            accept.send_tls13_tickets = 0;
            let dial = |shown| {
                let dial = ClientConfig::builder_with_provider(Arc::clone(&provider)).with_protocol_versions(&versions);
                let dial = dial.map_err(wrong)?.dangerous().with_custom_certificate_verifier(verifier.clone());
                let mut dial = dial.with_client_cert_resolver(shown);
                dial.resumption = rustls::client::Resumption::disabled();
                Ok::<_, Refusal>(Arc::new(dial))
            };
            let nodes = dial(resolver)?;
            let outgoing = match identity_for_servers {
                Some(identity) => dial(Arc::new(SingleCertAndKey::from(identity)))?,
                None => Arc::clone(&nodes),
            };
            (Some(Peers { accept: Arc::new(accept), dial: nodes }), Some(outgoing))
        };
        Ok(Self { clients: Arc::new(clients), peers, outgoing, own, for_servers, authority, files })
    }

    /// Whether the node's certificate is valid now.
    pub(super) fn check_dates(&self, settings: &Settings, now: i64) -> Result<(), Refusal> {
        let Certificate { not_before, not_after, .. } = self.own;
        let why = match (now < not_before, now > not_after) {
            (true, _) => format!("the certificate is valid only from {} on", moment(not_before)),
            (_, true) => format!("the certificate expired on {}", moment(not_after)),
            (false, false) => return Ok(()),
        };
        Err((CERT_FILE, format!("{}: {why}", settings.tls.cert_file)))
    }
}

#[expect(
    deprecated,
    reason = "the provider that replaces it takes minutes to build, and is wanted for post-quantum keys only"
)]
pub(super) fn provider(tls: &Tls) -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider { cipher_suites: ciphers(tls), ..ring::default_provider() })
}

/// `21 Nov 2026 22:36:04 UTC` from seconds since 1970.
fn moment(seconds: i64) -> String {
    let moment = utc(u64::try_from(seconds).unwrap_or(0) * 1000);
    format!("{} UTC", moment.split('.').next().unwrap_or(&moment))
}

/// The ciphers in the order in which they are preferred.
fn ciphers(tls: &Tls) -> Vec<SupportedCipherSuite> {
    let (new, old): (Vec<_>, Vec<_>) =
        ring::DEFAULT_CIPHER_SUITES.iter().copied().partition(|suite| suite.tls13().is_some());
    let named = |name: &String| {
        // rustls calls TLS_AES_128_GCM_SHA256 TLS13_AES_128_GCM_SHA256.
        let rest = name.strip_prefix("TLS_").unwrap_or(name);
        new.iter().copied().find(|suite| format!("{:?}", suite.suite()).ends_with(rest))
    };
    let chosen =
        if tls.ciphersuites.is_empty() { new.clone() } else { tls.ciphersuites.iter().filter_map(named).collect() };
    // OpenSSL calls TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 ECDHE-RSA-AES128-GCM-SHA256.
    let plain = |name: &str| name.replace("TLS_", "").replace("WITH", "").replace(['_', '-'], "");
    let called = |name: &'static str| {
        old.iter().copied().find(move |suite| plain(&format!("{:?}", suite.suite())).starts_with(&plain(name)))
    };
    chosen.into_iter().chain(tls.old_ciphers().into_iter().filter_map(called)).collect()
}

fn versions(tls: &Tls) -> Vec<&'static SupportedProtocolVersion> {
    let all = [("TLSv1.3", &rustls::version::TLS13), ("TLSv1.2", &rustls::version::TLS12)];
    let is_wanted = |name: &str| tls.protocols.is_empty() || tls.protocols.iter().any(|wanted| wanted == name);
    all.into_iter().filter(|(name, _)| is_wanted(name)).map(|(_, version)| version).collect()
}

/// Reads a PEM file. An error names the file and the line.
fn read(directive: &'static str, path: &str) -> Result<Vec<Section>, Refusal> {
    let refused = |why: String| (directive, format!("{path}{why}"));
    let bytes = fs::read(path).map_err(|why| refused(format!(": {why}")))?;
    pem::sections(&bytes).map_err(|Flaw { line, why }| refused(at(line, &why)))
}

/// What follows the path of a file in a message.
fn at(line: Option<usize>, why: &str) -> String {
    line.map_or_else(|| format!(": {why}"), |line| format!(", line {line}: {why}"))
}

/// A certificate and its private key, as directives name them.
struct Pair<'a> {
    certificate: (&'static str, &'a str),
    key: (&'static str, &'a str),
    password: (&'static str, &'a str),
}

impl<'a> Pair<'a> {
    fn own(tls: &'a Tls) -> Self {
        Self {
            certificate: (CERT_FILE, &tls.cert_file),
            key: (KEY_FILE, &tls.key_file),
            password: ("tls-key-file-pass", &tls.key_file_pass),
        }
    }

    /// `None`: other servers are shown the node's own.
    fn for_servers(tls: &'a Tls) -> Option<Self> {
        let pair = Self {
            certificate: (CLIENT_CERT_FILE, &tls.client_cert_file),
            key: ("tls-client-key-file", &tls.client_key_file),
            password: ("tls-client-key-file-pass", &tls.client_key_file_pass),
        };
        (!tls.client_cert_file.is_empty()).then_some(pair)
    }
}

/// The certificate of this node, and the same with its private key and those that lead to the authority.
fn identity(pair: &Pair<'_>, provider: &CryptoProvider) -> Result<(Certificate, CertifiedKey), Refusal> {
    let (directive, path) = pair.certificate;
    let sections = read(directive, path)?;
    let mut own = None;
    let mut chain = Vec::new();
    for Section { line, bytes, .. } in sections.into_iter().filter(is_certificate) {
        let Some(certificate) = Certificate::read(&bytes) else {
            return Err((
                directive,
                format!("{path}{}", at(Some(line), "the certificate that begins here is damaged")),
            ));
        };
        own = own.or(Some(certificate));
        chain.push(CertificateDer::from(bytes));
    }
    let own = own.ok_or_else(|| (directive, format!("{path}: there is no certificate in it")))?;
    let key = private_key(pair, provider)?;
    if key.public_key().is_some_and(|public| *public != *own.public_key) {
        let (directive, key_path) = pair.key;
        return Err((directive, format!("{key_path}: this private key does not belong to the certificate in {path}")));
    }
    Ok((own, CertifiedKey::new(chain, key)))
}

fn is_certificate(section: &Section) -> bool {
    matches!(section.label.as_str(), "CERTIFICATE" | "X509 CERTIFICATE")
}

/// The first private key of its file.
fn private_key(pair: &Pair<'_>, provider: &CryptoProvider) -> Result<Arc<dyn SigningKey>, Refusal> {
    let ((directive, path), (password_directive, password)) = (pair.key, pair.password);
    let sections = read(directive, path)?;
    let Some(section) = sections.into_iter().find(|section| section.label.ends_with("PRIVATE KEY")) else {
        return Err((directive, format!("{path}: there is no private key in it")));
    };
    let refused = |why: &str| (directive, format!("{path}{}", at(Some(section.line), why)));
    if section.has_old_encryption {
        return Err(refused("the key is encrypted in an old way: convert it with openssl pkcs8 -topk8"));
    }
    let key: PrivateKeyDer<'static> = match section.label.as_str() {
        "PRIVATE KEY" => PrivatePkcs8KeyDer::from(section.bytes).into(),
        "RSA PRIVATE KEY" => PrivatePkcs1KeyDer::from(section.bytes).into(),
        "EC PRIVATE KEY" => PrivateSec1KeyDer::from(section.bytes).into(),
        "ENCRYPTED PRIVATE KEY" if password.is_empty() => {
            return Err(refused(&format!("the key is protected by a password: set {password_directive}")));
        }
        "ENCRYPTED PRIVATE KEY" => decrypted(&section.bytes, pair.password).map_err(|why| refused(&why))?,
        other => return Err(refused(&format!("a key of this kind is not supported: {other}"))),
    };
    provider
        .key_provider
        .load_private_key(key)
        .map_err(|why| refused(&format!("the private key cannot be used: {why}")))
}

fn decrypted(bytes: &[u8], (directive, password): (&str, &str)) -> Result<PrivateKeyDer<'static>, String> {
    let damaged = |why: pkcs8::Error| format!("the encrypted key is damaged: {why}");
    let key =
        EncryptedPrivateKeyInfo::try_from(bytes).map_err(damaged)?.decrypt(password).map_err(|why| match why {
            // Bytes that were decrypted with another password are no key.
            pkcs8::Error::EncryptedPrivateKey(Error::DecryptFailed | Error::EncryptFailed) | pkcs8::Error::Asn1(_) => {
                format!("{directive} is not the password of this key")
            }
            why => format!("the key cannot be decrypted: {why}"),
        })?;
    Ok(PrivatePkcs8KeyDer::from(key.as_bytes().to_vec()).into())
}

/// A certificate that may sign others, and where it was found.
struct Authority {
    directive: &'static str,
    place: String,
    der: Vec<u8>,
    certificate: Certificate,
}

/// All authorities of both directives.
fn authorities(tls: &Tls) -> Result<Vec<Authority>, Refusal> {
    let mut found = Vec::new();
    if !tls.ca_cert_file.is_empty() {
        found = authorities_in(CA_FILE, &tls.ca_cert_file)?;
        if found.is_empty() {
            return Err((CA_FILE, format!("{}: there is no certificate in it", tls.ca_cert_file)));
        }
    }
    if !tls.ca_cert_dir.is_empty() {
        let path = &tls.ca_cert_dir;
        let before = found.len();
        for file in files_in(Path::new(path)).map_err(|why| (CA_DIR, format!("{path}: {why}")))? {
            found.extend(authorities_in(CA_DIR, &file)?);
        }
        if found.len() == before {
            return Err((CA_DIR, format!("{path}: there is no file with a certificate in it")));
        }
    }
    Ok(found)
}

fn authorities_in(directive: &'static str, path: &str) -> Result<Vec<Authority>, Refusal> {
    let mut found = Vec::new();
    for Section { line, bytes: der, .. } in read(directive, path)?.into_iter().filter(is_certificate) {
        let place = format!("{path}, line {line}");
        let Some(certificate) = Certificate::read(&der) else {
            return Err((directive, format!("{place}: the certificate that begins here is damaged")));
        };
        found.push(Authority { directive, place, der, certificate });
    }
    Ok(found)
}

/// The files of a directory that contain text with a certificate, in order.
fn files_in(path: &Path) -> std::io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(path)? {
        let path = entry?.path();
        let has_certificate = || {
            let bytes = fs::read(&path).unwrap_or_default();
            bytes.windows(CERTIFICATE_BEGINS.len()).any(|part| part == CERTIFICATE_BEGINS)
        };
        if path.is_file() && has_certificate() {
            names.extend(path.into_os_string().into_string().ok());
        }
    }
    names.sort();
    Ok(names)
}

const CERTIFICATE_BEGINS: &[u8] = b"CERTIFICATE-----";
