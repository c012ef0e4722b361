//! Which files are accepted, and that the command suggested in an error produces an accepted file.

use super::{Directory, P256, P521};
use crate::{Identity, Password};

const PASSWORD_IN: &str = "-passin pass:secret";
const PASSWORD_OUT: &str = "-passout pass:secret";

impl Directory {
    fn load(&self, certificate: &str, key: &str, password: Option<&str>) -> Result<(), String> {
        let password = password.map(|text| Password { directive: "tls-key-file-pass", text });
        Identity::load(&self.path(certificate), &self.path(key), password).map(drop).map_err(|why| why.to_string())
    }

    /// Runs the command at the end of an error message. `options` replace its interactive prompts.
    fn follow_advice(&self, error: &str, options: &str) {
        let (_, command) = error.split_once(" with: ").unwrap_or_else(|| panic!("no command: {error}"));
        self.shell(&format!("{command} {options}"));
    }
}

#[test]
#[ignore = "needs OpenSSL"]
fn encrypted_keys_are_read_with_their_password() {
    let files = Directory::new("encrypted");
    for (kind, key) in [("rsa", "-newkey rsa:2048"), ("ec", P256), ("ec", P521)] {
        files.request("own", key, "");
        let traditional = if kind == "rsa" { "rsa -traditional" } else { "ec" };
        files.shell(&format!("openssl {traditional} -in own.key -out plain.key"));
        assert_eq!(files.load("own.crt", "plain.key", None), Ok(()), "{key}");
        let pkcs8 = ["des3", "des3 -v2prf hmacWithSHA1", "aes256"].map(|cipher| format!("pkcs8 -topk8 -v2 {cipher}"));
        let pem = ["des3", "aes128", "aes192", "aes256"].map(|cipher| format!("{traditional} -{cipher}"));
        for command in pkcs8.iter().chain(&pem) {
            files.shell(&format!("openssl {command} -in own.key -out locked.key {PASSWORD_OUT}"));
            let load = |password| files.load("own.crt", "locked.key", Some(password));
            assert_eq!(load("secret"), Ok(()), "{key}: {command}");
            assert!(load("wrong").unwrap_err().ends_with("tls-key-file-pass is not the password of this key"));
            assert!(load("").unwrap_err().ends_with("protected by a password: set tls-key-file-pass"));
        }
    }
    files.request("other", P521, "");
    assert!(files.load("own.crt", "other.key", None).unwrap_err().contains("does not belong to the certificate"));
    // A tool has no directive for the password.
    files.follow_advice(&files.load("own.crt", "locked.key", None).unwrap_err(), PASSWORD_IN);
    assert_eq!(files.load("own.crt", "locked.key.pem", None), Ok(()));
}

#[test]
#[ignore = "needs OpenSSL"]
fn the_command_in_an_error_converts_the_file() {
    let files = Directory::new("it's converted");
    files.request("own", P256, "");
    let both = format!("{PASSWORD_IN} {PASSWORD_OUT}");
    for command in [
        "pkey -outform DER".to_owned(),
        format!("pkcs8 -topk8 -outform DER {PASSWORD_OUT}"),
        format!("pkcs8 -topk8 -v1 PBE-SHA1-3DES {PASSWORD_OUT}"),
        format!("pkcs8 -topk8 -v1 PBE-MD5-DES -provider default -provider legacy {PASSWORD_OUT}"),
        format!("pkey -camellia256 {PASSWORD_OUT}"),
        format!("ec -camellia256 {PASSWORD_OUT}"),
    ] {
        files.shell(&format!("openssl {command} -in own.key -out odd"));
        files.follow_advice(&files.load("own.crt", "odd", Some("secret")).unwrap_err(), &both);
        assert_eq!(files.load("own.crt", "odd.pem", Some("secret")), Ok(()), "{command}");
    }
    for (command, options) in [
        ("x509 -in own.crt -outform DER", ""),
        ("x509 -in own.crt -addtrust serverAuth", ""),
        ("crl2pkcs7 -nocrl -certfile own.crt", ""),
        ("crl2pkcs7 -nocrl -certfile own.crt -outform DER", ""),
        ("pkcs12 -export -in own.crt -inkey own.key -passout pass:secret", &both),
    ] {
        files.shell(&format!("openssl {command} -out odd"));
        files.follow_advice(&files.load("odd", "own.key", None).unwrap_err(), options);
        assert_eq!(files.load("odd.pem", "own.key", None), Ok(()), "{command}");
    }
    assert_eq!(files.load("odd.pem", "odd.pem", Some("secret")), Ok(()), "PKCS#12 has the key, too");
}

#[test]
#[ignore = "needs OpenSSL"]
fn the_error_for_an_unsupported_key_says_how_to_replace_it() {
    let files = Directory::new("kinds");
    files.request("ed25519", "-newkey ed25519", "");
    assert_eq!(files.load("ed25519.crt", "ed25519.key", None), Ok(()));
    let mut error = String::new();
    for key in ["-newkey rsa:1024", "-newkey ed448", "-newkey ec -pkeyopt ec_paramgen_curve:secp256k1"] {
        files.request("own", key, "");
        error = files.load("own.crt", "own.key", None).unwrap_err();
        assert!(error.contains("of a kind that is not supported"), "{error}");
    }
    files.follow_advice(&error, "-subj /CN=own");
    files.shell("openssl x509 -req -in own.key.csr -CA ed25519.crt -CAkey ed25519.key -out own.crt");
    assert_eq!(files.load("own.crt", "own.key.pem", None), Ok(()));
}
