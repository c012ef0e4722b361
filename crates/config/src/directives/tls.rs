//! The directives for TLS and for the secret that peers share, and the checks between them.
//!
//! The names of protocols and ciphers are checked here. Files are checked by the server, which reads them.

use super::ciphers;
use crate::params::{DirectiveScope, Param, ParamKind};
use crate::settings::Settings;

/// The TLS settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// The file with the certificate of this node, followed by the intermediate certificates.
    pub cert_file: String,
    /// The file with the private key of `cert_file`.
    pub key_file: String,
    /// The password of `key_file`; empty: none.
    pub key_file_pass: String,
    /// The file with the trusted CA certificates.
    pub ca_cert_file: String,
    /// A directory with files of trusted CA certificates.
    pub ca_cert_dir: String,
    /// The file with certificate revocation lists; empty: none.
    pub crl_file: String,
    /// Whether clients must present a certificate.
    pub auth_clients: ClientCertificate,
    /// Which field of a client certificate holds the user name.
    pub user: CertificateUser,
    /// The certificate that this node presents to other servers; empty: `cert_file`.
    pub client_cert_file: String,
    /// The file with the private key of `client_cert_file`.
    pub client_key_file: String,
    /// The password of `client_key_file`; empty: none.
    pub client_key_file_pass: String,
    /// The ciphers of TLS 1.2, as they were written. Use [`Tls::tls12_ciphers`] to read them.
    pub ciphers: String,
    /// The TLS versions, as they were written; empty: all that are supported.
    pub protocols: Vec<String>,
    /// The ciphers of TLS 1.3, in order, as they were written; empty: all.
    pub ciphersuites: Vec<String>,
    /// Whether the server's order of preference decides the cipher.
    pub prefers_server_ciphers: bool,
    /// `tls-session-caching`: whether clients can resume a TLS session.
    pub caches_sessions: bool,
    /// `tls-cluster`. Use [`Settings::encrypts_peers`] to read it.
    pub cluster: bool,
    /// `tls-replication`.
    pub replication: bool,
    /// `tls-proxy`.
    pub proxy: bool,
    /// `tls-sentinel`.
    pub sentinel: bool,
    /// `tls-http`.
    pub http: bool,
    /// `tls-admin`.
    pub admin: bool,
}

impl Tls {
    /// The selected TLS 1.2 ciphers in order, by their OpenSSL names.
    pub fn tls12_ciphers(&self) -> Vec<&'static str> {
        ciphers::chosen(&self.ciphers)
    }
}

/// Whether clients must present a certificate. The variants are in the order of the directive's values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientCertificate {
    /// Clients are not asked for a certificate.
    No,
    /// Clients must present a certificate.
    #[default]
    Yes,
    /// Clients may present a certificate.
    Optional,
}

impl ClientCertificate {
    const WORDS: &[&str] = &["no", "yes", "optional"];
    const ALL: [Self; 3] = [Self::No, Self::Yes, Self::Optional];
}

/// Which field of a client certificate holds the user name. The variants are in the order of the directive's values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CertificateUser {
    /// The common name of the subject.
    CommonName,
    /// A URI among the subject alternative names.
    Uri,
    /// A certificate does not log the client in.
    #[default]
    Off,
}

impl CertificateUser {
    const WORDS: &[&str] = &["CN", "URI", "off"];
    const ALL: [Self; 3] = [Self::CommonName, Self::Uri, Self::Off];
}

/// The versions of TLS that are supported.
const PROTOCOLS: &[&str] = &["TLSv1.2", "TLSv1.3"];
/// The ciphers of TLS 1.3 that are supported.
const CIPHERSUITES: &[&str] = &["TLS_AES_256_GCM_SHA384", "TLS_AES_128_GCM_SHA256", "TLS_CHACHA20_POLY1305_SHA256"];

pub(crate) const PORT: Param = Param::new(
    "tls-port",
    DirectiveScope::Node,
    ParamKind::Integer { min: 0, max: 65_535, get: |s| s.tls_port.into(), set: |s, v| s.tls_port = v as u16 },
    "0",
    "TCP port for TLS clients, in addition to port; 0 for none.",
);

pub(crate) const CERT_FILE: Param = text(
    "tls-cert-file",
    |s| &s.tls.cert_file,
    |s, v| s.tls.cert_file = v,
    "PEM file with the certificate that this node presents to clients and peers, followed by the intermediate \
     certificates. The node reloads the file when it changes.",
);

pub(crate) const KEY_FILE: Param = text(
    "tls-key-file",
    |s| &s.tls.key_file,
    |s, v| s.tls.key_file = v,
    "PEM file with the private key of tls-cert-file. Change both with one CONFIG SET.",
);

pub(crate) const KEY_FILE_PASS: Param = text(
    "tls-key-file-pass",
    |s| &s.tls.key_file_pass,
    |s, v| s.tls.key_file_pass = v,
    "The password of tls-key-file; empty for none.",
)
.secret();

pub(crate) const CA_CERT_FILE: Param = text(
    "tls-ca-cert-file",
    |s| &s.tls.ca_cert_file,
    |s, v| s.tls.ca_cert_file = v,
    "PEM file with the CA certificates that verify clients and peers.",
);

pub(crate) const CA_CERT_DIR: Param = text(
    "tls-ca-cert-dir",
    |s| &s.tls.ca_cert_dir,
    |s, v| s.tls.ca_cert_dir = v,
    "Directory with PEM files of CA certificates, used like tls-ca-cert-file.",
);

pub(crate) const CRL_FILE: Param = text(
    "tls-crl-file",
    |s| &s.tls.crl_file,
    |s, v| s.tls.crl_file = v,
    "File with certificate revocation lists. New connections with a certificate in them are refused. The node reloads \
     the file when it changes.",
);

pub(crate) const AUTH_CLIENTS: Param = Param::new(
    "tls-auth-clients",
    DirectiveScope::Node,
    ParamKind::Choice {
        words: ClientCertificate::WORDS,
        get: |s| s.tls.auth_clients as usize,
        set: |s, v| s.tls.auth_clients = ClientCertificate::ALL[v],
    },
    "yes",
    "Whether a client certificate on the TLS port is required (yes), optional, or not requested (no).",
);

pub(crate) const AUTH_CLIENTS_USER: Param = Param::new(
    "tls-auth-clients-user",
    DirectiveScope::Node,
    ParamKind::Choice {
        words: CertificateUser::WORDS,
        get: |s| s.tls.user as usize,
        set: |s, v| s.tls.user = CertificateUser::ALL[v],
    },
    "off",
    "Authenticates a client as the user that its certificate names, in the common name (CN) or in a URI.",
);

pub(crate) const PROTOCOL_VERSIONS: Param = Param::new(
    "tls-protocols",
    DirectiveScope::Node,
    ParamKind::Words {
        usage: "version ...",
        get: |s| vec![s.tls.protocols.join(" ")],
        set: |s, words| {
            let words: Vec<&str> = words.iter().copied().filter(|word| !word.is_empty()).collect();
            known(&words, PROTOCOLS, "versions").map(|versions| s.tls.protocols = versions)
        },
    },
    "",
    "Versions of TLS: TLSv1.2, TLSv1.3, or both, which is the default.",
);

pub(crate) const CIPHERSUITE_LIST: Param = Param::new(
    "tls-ciphersuites",
    DirectiveScope::Node,
    ParamKind::Words {
        usage: "name:name:...",
        get: |s| vec![s.tls.ciphersuites.join(":")],
        set: |s, words| {
            let names: Vec<&str> =
                words.iter().flat_map(|word| word.split(':')).filter(|name| !name.is_empty()).collect();
            known(&names, CIPHERSUITES, "ciphers").map(|names| s.tls.ciphersuites = names)
        },
    },
    "",
    "TLS 1.3 cipher suites, separated by colons; all by default.",
);

pub(crate) const CLIENT_CERT_FILE: Param = text(
    "tls-client-cert-file",
    |s| &s.tls.client_cert_file,
    |s, v| s.tls.client_cert_file = v,
    "PEM file with the client certificate for connections to other servers, as for MIGRATE; empty means tls-cert-file. \
     Connections to peers always use tls-cert-file.",
);

pub(crate) const CLIENT_KEY_FILE: Param = text(
    "tls-client-key-file",
    |s| &s.tls.client_key_file,
    |s, v| s.tls.client_key_file = v,
    "PEM file with the private key of tls-client-cert-file.",
);

pub(crate) const CLIENT_KEY_FILE_PASS: Param = text(
    "tls-client-key-file-pass",
    |s| &s.tls.client_key_file_pass,
    |s, v| s.tls.client_key_file_pass = v,
    "The password of tls-client-key-file; empty for none.",
)
.secret();

pub(crate) const PREFER_SERVER_CIPHERS: Param = flag(
    "tls-prefer-server-ciphers",
    |s| s.tls.prefers_server_ciphers,
    |s, v| s.tls.prefers_server_ciphers = v,
    "no",
    "Prefer this node's order of ciphers to the client's.",
);

pub(crate) const SESSION_CACHING: Param = flag(
    "tls-session-caching",
    |s| s.tls.caches_sessions,
    |s, v| s.tls.caches_sessions = v,
    "yes",
    "Let clients resume a TLS session, which is faster than a full handshake.",
);

pub(crate) const CLUSTER: Param = flag(
    "tls-cluster",
    |s| s.tls.cluster,
    |s, v| s.tls.cluster = v,
    "no",
    "Use only TLS between nodes. First give every node its certificate: a node with a certificate accepts peers with \
     and without TLS.",
);

pub(crate) const REPLICATION: Param = flag(
    "tls-replication",
    |s| s.tls.replication,
    |s, v| s.tls.replication = v,
    "no",
    "The same as tls-cluster, because replication and the cluster bus share their connections.",
);

pub(crate) const CLUSTER_SECRET: Param = Param::new(
    "cluster-secret",
    DirectiveScope::Node,
    ParamKind::Bytes { get: |s| &s.cluster_secret, set: |s, v| s.cluster_secret = v },
    "",
    "The shared secret that authenticates peers; empty means masterauth. After CONFIG SET the previous secret is \
     accepted for another hour.",
)
.secret();

pub(crate) const CLUSTER_SECRET_OLD: Param = Param::new(
    "cluster-secret-old",
    DirectiveScope::Node,
    ParamKind::Bytes { get: |s| &s.cluster_secret_old, set: |s, v| s.cluster_secret_old = v },
    "",
    "A second secret that is accepted in addition to cluster-secret, while nodes are restarted with a new one.",
)
.secret();

const fn text(
    name: &'static str,
    get: fn(&Settings) -> &str,
    set: fn(&mut Settings, String),
    doc: &'static str,
) -> Param {
    Param::new(name, DirectiveScope::Node, ParamKind::Text { get, set }, "", doc)
}

pub(crate) const fn flag(
    name: &'static str,
    get: fn(&Settings) -> bool,
    set: fn(&mut Settings, bool),
    default: &'static str,
    doc: &'static str,
) -> Param {
    Param::new(name, DirectiveScope::Node, ParamKind::Flag { get, set }, default, doc)
}

/// Looks up each name in `all`, ignoring case, and returns the canonical spellings. Fails if a name is not in `all`.
fn known(names: &[&str], all: &[&str], what: &str) -> Result<Vec<String>, String> {
    let spelled = |name: &&str| {
        let found = all.iter().find(|known| known.eq_ignore_ascii_case(name));
        found
            .map(|known| (*known).to_owned())
            .ok_or_else(|| format!("'{name}' is not supported: the {what} are {}", all.join(", ")))
    };
    names.iter().map(spelled).collect()
}

impl Settings {
    /// Whether this node talks to its peers with TLS only.
    pub fn encrypts_peers(&self) -> bool {
        self.tls.cluster || self.tls.replication
    }

    /// Whether connections to servers that are not peers, such as the target of MIGRATE, use TLS. As in Redis, the TLS
    /// directives for peers decide this.
    pub fn encrypts_outgoing(&self) -> bool {
        self.tls.cluster || self.tls.replication
    }

    /// The name of a directive that requires this node to have a certificate. `None` if the certificate is not used, or
    /// used only when a peer asks for it.
    pub fn needs_certificate(&self) -> Option<&'static str> {
        let users = [
            (self.tls_port != 0, PORT.name),
            (self.tls.cluster, CLUSTER.name),
            (self.tls.replication, REPLICATION.name),
            (self.tls.proxy, "tls-proxy"),
            (self.tls.sentinel, "tls-sentinel"),
            (self.tls.http, "tls-http"),
            (self.tls.admin, "tls-admin"),
            (self.listeners.iter().any(|listener| listener.is_tls), "listener"),
        ];
        users.into_iter().find(|(uses, _)| *uses).map(|(_, name)| name)
    }

    /// The secret with which peers authenticate each other; empty: there is none.
    pub fn peer_secret(&self) -> &[u8] {
        let secrets = [&self.cluster_secret, &self.masterauth, &self.requirepass];
        // A server without peers may have only `requirepass`, which its future replicas will know. So such a server
        // falls back to `requirepass`.
        let count = if self.has_peers() { 2 } else { 3 };
        secrets.into_iter().take(count).find(|secret| !secret.is_empty()).unwrap_or(&self.masterauth)
    }
}

/// Checks that the TLS directives are consistent.
pub(crate) fn check(settings: &Settings) -> Result<(), (&'static str, String)> {
    let Settings { tls, tls_port, .. } = settings;
    let is_taken = *tls_port == settings.port || Some(*tls_port) == settings.peer_port();
    if *tls_port != 0 && (is_taken || settings.listeners.iter().any(|listener| listener.port == *tls_port)) {
        let reason = format!("port {tls_port} is in use already: port, tls-port, listeners and peers need their own");
        return Err((PORT.name, reason));
    }
    let Some(user) = settings.needs_certificate() else { return Ok(()) };
    ciphers::check(settings)?;
    if tls.client_cert_file.is_empty() != tls.client_key_file.is_empty() {
        let reason = "a certificate and its private key belong together: set both, or neither".to_owned();
        return Err((CLIENT_CERT_FILE.name, reason));
    }
    if tls.cert_file.is_empty() || tls.key_file.is_empty() {
        let missing = if tls.cert_file.is_empty() { CERT_FILE.name } else { KEY_FILE.name };
        return Err((user, format!("TLS needs a certificate and its private key: set {missing}")));
    }
    if !tls.ca_cert_file.is_empty() || !tls.ca_cert_dir.is_empty() {
        return Ok(());
    }
    if settings.encrypts_outgoing() {
        let reason =
            "peers must show a certificate: set tls-ca-cert-file or tls-ca-cert-dir to the authority that signs them";
        return Err((user, reason.to_owned()));
    }
    if tls.auth_clients != ClientCertificate::No {
        let reason = "clients are asked for a certificate: set tls-ca-cert-file or tls-ca-cert-dir to the authority that signs \
                      them, or tls-auth-clients to no";
        return Err((user, reason.to_owned()));
    }
    Ok(())
}
