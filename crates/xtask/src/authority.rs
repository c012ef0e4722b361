//! A certificate authority for servers on this machine. `openssl` makes it, and the certificates that it signs.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::stage::{Error, Outcome, not_started};

/// The directory with the authority (`ca.crt`, `ca.key`) and with a certificate for servers (`server.crt`, `server.key`).
pub(crate) struct Authority(PathBuf);

impl Authority {
    /// Creates a CA in this directory.
    pub(crate) fn create(directory: &Path) -> Outcome<Self> {
        let authority = Self(directory.to_owned());
        authority.certificate("ca", &["-addext", "keyUsage=critical,keyCertSign,cRLSign"])?;
        let (ca, key) = (authority.file("ca.crt"), authority.file("ca.key"));
        let (ca, key) = (ca.to_string_lossy(), key.to_string_lossy());
        let addresses = "subjectAltName=IP:127.0.0.1,DNS:localhost";
        let signed =
            ["-CA", &ca, "-CAkey", &key, "-addext", "basicConstraints=critical,CA:FALSE", "-addext", addresses];
        authority.certificate("server", &signed)?;
        Ok(authority)
    }

    /// One of its files.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// The flags for a server that accepts TLS on this port, from clients with or without a certificate.
    pub(crate) fn flags(&self, tls_port: u16) -> Vec<OsString> {
        let files =
            [("--tls-cert-file", "server.crt"), ("--tls-key-file", "server.key"), ("--tls-ca-cert-file", "ca.crt")];
        let mut flags: Vec<OsString> =
            vec!["--tls-port".into(), tls_port.to_string().into(), "--tls-auth-clients".into(), "optional".into()];
        flags.extend(files.into_iter().flat_map(|(flag, file)| [flag.into(), self.file(file).into()]));
        flags
    }

    fn certificate(&self, name: &str, options: &[&str]) -> Outcome {
        let mut command = Command::new("openssl");
        command.args(["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes"]);
        command.args(["-days", "365", "-subj", &format!("/CN={name}")]).args(options);
        command
            .arg("-out")
            .arg(self.file(&format!("{name}.crt")))
            .arg("-keyout")
            .arg(self.file(&format!("{name}.key")));
        let output = command.stdin(Stdio::null()).output().map_err(|error| not_started(&command, &error))?;
        if output.status.success() {
            return Ok(());
        }
        Err(Error::Failed(format!("openssl made no certificate:\n{}", String::from_utf8_lossy(&output.stderr))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs OpenSSL"]
    fn a_server_gets_all_the_files_that_its_flags_name() {
        let directory = std::env::temp_dir().join(format!("cairn-authority-{}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let authority = Authority::create(&directory).unwrap();
        let flags = authority.flags(7100);
        let files = flags.iter().map(Path::new).filter(|flag| flag.starts_with(&directory));
        assert_eq!(files.filter(|file| file.is_file()).count(), 3, "{flags:?}");
        let verified = Command::new("openssl")
            .args(["verify", "-purpose", "sslserver", "-CAfile"])
            .args([authority.file("ca.crt"), authority.file("server.crt")])
            .output()
            .unwrap();
        assert!(verified.status.success(), "{}", String::from_utf8_lossy(&verified.stderr));
        std::fs::remove_dir_all(&directory).unwrap();
    }
}
