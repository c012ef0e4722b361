//! Builds the rustls configurations from the TLS directives and their files, or reports which directive is wrong.
//!
//! `tls-cert-file` and `tls-key-file` give the node's identity. `tls-ca-cert-file` and `tls-ca-cert-dir` give the
//! trusted CAs. The configurations use them like this:
//!
//! - Connections from clients use a `ServerConfig`, which asks for a client certificate as `tls-auth-clients` says.
//! - Connections between nodes use a `ServerConfig` and a `ClientConfig`. Both ends must authenticate as nodes.
//! - Connections to other servers use a `ClientConfig`.
//!
//! After an error no new certificate or key is used. New revocation lists apply even then.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use node::config::{ClientCertificate, Settings, Tls};
use pki::{
    Authorities, AuthorityFault, Certificate, FileCertificate, Identity, IdentityError, Password, Peer, Revocations,
    Verifier,
};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};

use super::files::{Files, files};
use crate::process::logging::utc;

/// A directive, and what is wrong with its value.
pub(super) type Refusal = (&'static str, String);

const CERT_FILE: &str = "tls-cert-file";
const KEY_FILE: &str = "tls-key-file";
const CLIENT_CERT_FILE: &str = "tls-client-cert-file";
const CA_FILE: &str = "tls-ca-cert-file";
const CA_DIR: &str = "tls-ca-cert-dir";

/// The rustls configurations and the certificates that the TLS directives specify.
pub(crate) struct TlsMaterial {
    /// For connections of clients.
    pub(super) clients: Arc<ServerConfig>,
    client_verifier: Arc<dyn ClientCertVerifier>,
    /// The trusted CAs and the revocation lists.
    pub(super) roots: Arc<Authorities>,
    /// For connections between nodes; `None` without a trusted CA.
    pub(super) peers: Option<Peers>,
    /// For connections to other servers; `None` without a trusted CA.
    pub(super) outgoing: Option<Arc<ClientConfig>>,
    /// The certificate of this node.
    pub(super) own: Certificate,
    /// The certificate that is presented to other servers, if it differs from `own`.
    pub(super) for_servers: Option<Certificate>,
    /// The CA certificate that expires first, among the trusted ones and the intermediates of this node.
    pub(super) authority: Option<Certificate>,
    /// Whether this node would accept a peer with its own certificate.
    pub(super) trusts_itself: bool,
    /// Why the CA of this node's certificate does not vouch for it.
    pub(super) own_fault: Option<AuthorityFault>,
    /// Names each trusted CA whose own limits refuse some or all of its certificates, and other likely mistakes.
    pub(super) warnings: Vec<String>,
    /// The files from which the material was loaded.
    pub(super) files: Files,
    credentials: Arc<Credentials>,
}

/// The content of all files except the revocation lists.
struct Credentials {
    identity: Identity,
    for_servers: Option<Identity>,
    listed: Vec<Authority>,
}

impl Credentials {
    /// Words the faults of the listed CAs, which come in their order.
    fn authority_warnings(&self, faults: impl Iterator<Item = Option<AuthorityFault>>) -> Vec<String> {
        let warnings = self.listed.iter().zip(faults).filter_map(|((directive, found), fault)| {
            let (place, name) = (&found.place, found.certificate.name());
            // A self-signed certificate of this node is listed only for itself.
            let is_own =
                self.for_servers.iter().chain([&self.identity]).any(|own| own.certificate == found.certificate);
            let fault = fault.filter(|fault| !(is_own && matches!(fault, AuthorityFault::EndEntityUsedAsCa)))?;
            Some(format!("{directive} {place}: a certificate from {name} may be refused, because {fault}"))
        });
        warnings.collect()
    }
}

/// The rustls configurations for accepting and for opening connections between nodes.
pub(super) struct Peers {
    pub(super) accept: Arc<ServerConfig>,
    pub(super) dial: Arc<ClientConfig>,
}

fn unix_now() -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(super::now().unsigned_abs()))
}

fn client_verifier(
    wanted: ClientCertificate,
    roots: &Arc<Authorities>,
) -> Result<Arc<dyn ClientCertVerifier>, Refusal> {
    match wanted {
        ClientCertificate::No => Ok(WebPkiClientVerifier::no_client_auth()),
        _ if roots.is_empty() => Err((CA_FILE, "is not set, but tls-auth-clients needs an authority".to_owned())),
        ClientCertificate::Optional => Ok(Verifier::new(roots, Peer::OptionalClient)),
        _ => Ok(Verifier::new(roots, Peer::Client)),
    }
}

impl TlsMaterial {
    /// Verifies the certificates of a resumed session. Each resumption renews the ticket, which would outlive them.
    pub(super) fn verify_again(&self, chain: &[CertificateDer<'_>]) -> Result<(), rustls::Error> {
        let Some((own, intermediates)) = chain.split_first() else { return Ok(()) };
        self.client_verifier.verify_client_cert(own, intermediates, unix_now()).map(drop)
    }

    /// Reads the certificates and keys that these settings name, and builds the rustls configurations.
    pub(super) fn load(settings: &Settings) -> Result<Self, Refusal> {
        let tls = &settings.tls;
        // Record the files' versions BEFORE reading them, so that a change in between is detected later.
        let files = files(tls);
        let identity = KeyPair::own(tls).load()?;
        let for_servers = KeyPair::for_servers(tls).map(|pair| pair.load()).transpose()?;
        Self::build(settings, Arc::new(Credentials { identity, for_servers, listed: authorities(tls)? }), files)
    }

    /// Keeps the certificates and keys, and reads the revocation lists again.
    pub(super) fn with_new_revocations(&self, settings: &Settings) -> Result<Self, Refusal> {
        // The result matches no state of the files, so that the next change loads them all.
        Self::build(settings, Arc::clone(&self.credentials), Files::new())
    }

    fn build(settings: &Settings, credentials: Arc<Credentials>, files: Files) -> Result<Self, Refusal> {
        let tls = &settings.tls;
        let provider = provider(tls);
        let Credentials { identity, for_servers, listed } = &*credentials;
        let (roots, versions) = (Arc::new(trust_store(tls, listed)?), versions(tls));
        let of_peers = Verifier::new(&roots, Peer::Node);
        let now = unix_now();
        let own_fault = of_peers.authority_fault(identity, now);
        let trusts_itself = of_peers.accepts(identity, now.as_secs());
        let mut warnings = credentials.authority_warnings(roots.faults(now));
        warnings.extend(file_warnings(settings, trusts_itself));
        let intermediates = for_servers.iter().chain([identity]).flat_map(|own| of_peers.needed_intermediates(own));
        let trusted = listed.iter().map(|(_, found)| found.certificate.clone());
        let authority = trusted.chain(intermediates).min_by_key(|it| it.not_after);
        let (for_servers, resolver_for_servers) =
            for_servers.as_ref().map(|it| (it.certificate.clone(), Arc::clone(&it.resolver))).unzip();
        let own = identity.certificate.clone();
        let resolver = Arc::clone(&identity.resolver);
        let wrong = |why: rustls::Error| ("tls-protocols", why.to_string());
        let serving = || ServerConfig::builder_with_provider(Arc::clone(&provider)).with_protocol_versions(&versions);

        let client_verifier = client_verifier(tls.auth_clients, &roots)?;
        let mut clients = serving()
            .map_err(wrong)?
            .with_client_cert_verifier(Arc::clone(&client_verifier))
            .with_cert_resolver(resolver.clone());
        clients.ignore_client_order = tls.prefers_server_ciphers;
        clients.session_storage = Arc::new(NoServerSessionStorage {});
        if tls.caches_sessions {
            // Use session tickets: the client stores the session, encrypted with a key that only this node has.
            clients.ticketer = ring::Ticketer::new().map_err(|why| ("tls-session-caching", why.to_string()))?;
        } else {
            clients.send_tls13_tickets = 0;
        }

        let (peers, outgoing) = if roots.is_empty() {
            (None, None)
        } else {
            let verifier = Verifier::new(&roots, Peer::Node);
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
            let outgoing = match resolver_for_servers {
                Some(resolver) => dial(resolver)?,
                None => Arc::clone(&nodes),
            };
            (Some(Peers { accept: Arc::new(accept), dial: nodes }), Some(outgoing))
        };
        Ok(Self {
            clients: Arc::new(clients),
            client_verifier,
            roots,
            peers,
            outgoing,
            own,
            for_servers,
            authority,
            trusts_itself,
            own_fault,
            warnings,
            files,
            credentials,
        })
    }

    /// Whether a node with this material would accept a peer with the certificate of `other`.
    pub(super) fn accepts(&self, other: &Self) -> bool {
        Verifier::new(&self.roots, Peer::Node).accepts(&other.credentials.identity, unix_now().as_secs())
    }

    /// Fails if the node's certificate has expired or is not valid yet.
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

pub(super) fn provider(tls: &Tls) -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider { cipher_suites: ciphers(tls), ..pki::provider() })
}

/// Formats seconds since 1970 as `21 Nov 2026 22:36:04 UTC`.
fn moment(seconds: i64) -> String {
    let moment = utc(u64::try_from(seconds).unwrap_or(0) * 1000);
    format!("{} UTC", moment.split('.').next().unwrap_or(&moment))
}

/// The ciphers in the order in which they are preferred.
fn ciphers(tls: &Tls) -> Vec<SupportedCipherSuite> {
    let (new, old): (Vec<_>, Vec<_>) =
        ring::DEFAULT_CIPHER_SUITES.iter().copied().partition(|suite| suite.tls13().is_some());
    let named = |name: &String| {
        // Compare without the prefix: the directive says `TLS_AES_128_GCM_SHA256`, but rustls says
        // `TLS13_AES_128_GCM_SHA256`.
        let rest = name.strip_prefix("TLS_").unwrap_or(name);
        new.iter().copied().find(|suite| format!("{:?}", suite.suite()).ends_with(rest))
    };
    let chosen =
        if tls.ciphersuites.is_empty() { new.clone() } else { tls.ciphersuites.iter().filter_map(named).collect() };
    // Normalize both spellings: rustls says `TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256`, but OpenSSL says
    // `ECDHE-RSA-AES128-GCM-SHA256`.
    let plain = |name: &str| name.replace("TLS_", "").replace("WITH", "").replace(['_', '-'], "");
    let called = |name: &'static str| {
        old.iter().copied().find(move |suite| plain(&format!("{:?}", suite.suite())).starts_with(&plain(name)))
    };
    chosen.into_iter().chain(tls.tls12_ciphers().into_iter().filter_map(called)).collect()
}

fn versions(tls: &Tls) -> Vec<&'static SupportedProtocolVersion> {
    let all = [("TLSv1.3", &rustls::version::TLS13), ("TLSv1.2", &rustls::version::TLS12)];
    let is_wanted = |name: &str| tls.protocols.is_empty() || tls.protocols.iter().any(|wanted| wanted == name);
    all.into_iter().filter(|(name, _)| is_wanted(name)).map(|(_, version)| version).collect()
}

/// The certificate file, the key file and the key's password, each as a directive's name and value.
struct KeyPair<'a> {
    certificate: (&'static str, &'a str),
    key: (&'static str, &'a str),
    password: (&'static str, &'a str),
}

impl<'a> KeyPair<'a> {
    fn own(tls: &'a Tls) -> Self {
        Self {
            certificate: (CERT_FILE, &tls.cert_file),
            key: (KEY_FILE, &tls.key_file),
            password: ("tls-key-file-pass", &tls.key_file_pass),
        }
    }

    /// The key pair of `tls-client-cert-file`, for connections to other servers; `None` if they use the node's own key
    /// pair.
    fn for_servers(tls: &'a Tls) -> Option<Self> {
        let pair = Self {
            certificate: (CLIENT_CERT_FILE, &tls.client_cert_file),
            key: ("tls-client-key-file", &tls.client_key_file),
            password: ("tls-client-key-file-pass", &tls.client_key_file_pass),
        };
        (!tls.client_cert_file.is_empty()).then_some(pair)
    }

    fn load(&self) -> Result<Identity, Refusal> {
        let password = Password { directive: self.password.0, text: self.password.1 };
        Identity::load(Path::new(self.certificate.1), Path::new(self.key.1), Some(password)).map_err(|why| match why {
            IdentityError::Certificate(why) => (self.certificate.0, why),
            IdentityError::Key(why) => (self.key.0, why),
        })
    }
}

/// A trusted certificate, and the directive that lists it.
type Authority = (&'static str, FileCertificate);

/// Loads the CA certificates of `tls-ca-cert-file` and `tls-ca-cert-dir`.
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

fn file_warnings(settings: &Settings, trusts_itself: bool) -> impl Iterator<Item = String> {
    const UNUSED_LIST: &str =
        "tls-ca-cert-file has a revocation list, which applies only if tls-crl-file names the file too";
    const UNTRUSTED: &str = "a node with these CAs and revocation lists refuses the certificate of tls-cert-file";
    let tls = &settings.tls;
    let has_unused_list = tls.crl_file != tls.ca_cert_file && Revocations::read(Path::new(&tls.ca_cert_file)).is_ok();
    let is_untrusted = settings.encrypts_peers() && !trusts_itself;
    [has_unused_list.then_some(UNUSED_LIST), is_untrusted.then_some(UNTRUSTED)].into_iter().flatten().map(str::to_owned)
}

/// Trusts these CAs, and refuses the certificates in `tls-crl-file`.
fn trust_store(tls: &Tls, listed: &[Authority]) -> Result<Authorities, Refusal> {
    let revocations = match tls.crl_file.as_str() {
        "" => Revocations::default(),
        path => Revocations::read(Path::new(path)).map_err(|why| ("tls-crl-file", why))?,
    };
    let mut roots = Authorities::with_revocations(revocations);
    for (directive, FileCertificate { place, der, .. }) in listed {
        let refusal = |why| (*directive, pki::in_plain_words(&format!("{place}: it cannot be an authority: {why}")));
        roots.add(der).map_err(refusal)?;
    }
    Ok(roots)
}

fn authorities_in(directive: &'static str, path: &str) -> Result<Vec<Authority>, Refusal> {
    let found = pki::read_certificates(Path::new(path)).map_err(|why| (directive, why))?;
    Ok(found.into_iter().map(|certificate| (directive, certificate)).collect())
}

/// Lists the files in a directory that contain a PEM certificate, in order.
fn files_in(path: &Path) -> std::io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(path)? {
        let path = entry?.path();
        let has_certificate = || {
            let bytes = fs::read(&path).unwrap_or_default();
            CERTIFICATE_BEGINS.iter().any(|begin| bytes.windows(begin.len()).any(|part| part == *begin))
        };
        if path.is_file() && has_certificate() {
            names.extend(path.into_os_string().into_string().ok());
        }
    }
    names.sort();
    Ok(names)
}

const CERTIFICATE_BEGINS: [&[u8]; 2] = [b"BEGIN CERTIFICATE-----", b"BEGIN X509 CERTIFICATE-----"];
