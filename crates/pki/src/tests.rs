//! Certificates and keys that the `openssl` command has made.

mod chains;
mod files;
mod limits;
#[path = "../../../tests/harness/outside.rs"]
mod outside;

use std::path::PathBuf;
use std::process::Output;

use crate::{Certificate, FileCertificate, read_certificates};

/// The options of `openssl req` for a key that is quick to make.
const P256: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256";
const P521: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-521";

/// A directory in which openssl runs. It is removed at the end.
struct Directory(PathBuf);

impl Directory {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("cairn-pki-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    fn path(&self, file: &str) -> PathBuf {
        self.0.join(file)
    }

    fn try_shell(&self, line: &str) -> Output {
        outside::outside_program("sh").args(["-c", line]).current_dir(&self.0).output().unwrap()
    }

    fn shell(&self, line: &str) {
        let output = self.try_shell(line);
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Writes `name.crt` and `name.key`. Unless the options say otherwise, it is self-signed and says `CA:TRUE`.
    fn request(&self, name: &str, key: &str, options: &str) {
        self.shell(&format!(
            "openssl req -x509 -days 9 -nodes {key} -subj /CN={name} -keyout {name}.key -out {name}.crt {options}"
        ));
    }

    /// Writes a certificate of version 3 with `CA:FALSE`.
    fn leaf(&self, name: &str, issuer: &str, options: &str) {
        let signed = format!("-CA {issuer}.crt -CAkey {issuer}.key -addext basicConstraints=CA:FALSE {options}");
        self.request(name, P256, &signed);
    }

    /// Writes a certificate of version 1, which is the default of `openssl x509 -req` before OpenSSL 3.2.
    fn version_1(&self, name: &str, key: &str, issuer: &str) {
        self.shell(&format!("openssl req -nodes {key} -subj /CN={name} -keyout {name}.key -out {name}.csr"));
        let signed = format!("-in {name}.csr -CA {issuer}.crt -CAkey {issuer}.key -days 9 -out {name}.crt");
        if !self.try_shell(&format!("openssl req -x509v1 -config /dev/null {signed}")).status.success() {
            self.shell(&format!("openssl x509 -req {signed}"));
        }
        assert_eq!(self.certificate(name).certificate.version, 1);
    }

    fn certificate(&self, name: &str) -> FileCertificate {
        read_certificates(&self.path(&format!("{name}.crt"))).unwrap().remove(0)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

#[test]
#[ignore = "needs OpenSSL"]
fn a_certificate_says_who_it_is_for() {
    let files = Directory::new("names");
    let uris = "subjectAltName=DNS:a.example,URI:urn:user:one,URI:urn:user:two";
    files.request("alice", P256, &format!("-addext {uris} -set_serial 0x80ab01"));
    let Certificate { serial, common_name, version, uris, not_before, not_after, .. } =
        files.certificate("alice").certificate;
    assert_eq!((serial.as_str(), common_name.as_str(), version), ("80AB01", "alice", 3));
    assert_eq!(uris, ["urn:user:one", "urn:user:two"]);
    assert_eq!(not_after - not_before, 9 * 86_400);
    assert!((not_before..not_after).contains(&rustls::pki_types::UnixTime::now().as_secs().try_into().unwrap()));
    // A certificate with two common names is ambiguous.
    files.request("bob", P256, "-subj /CN=bob/CN=alice");
    assert_eq!(files.certificate("bob").certificate.common_name, "");
}
