//! TLS: real clients, certificates that are replaced or have faults, and a cluster that switches to it while it works.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, also in its helpers")]

mod authorities;
mod defaults;
mod next_start;
mod sentinel;

use std::fs;
use std::process::Stdio;

use redis::{ClientTlsConfig, Commands, Connection, TlsCertificates};
use rustix::process::Signal;

use crate::harness::load::Load;
use crate::harness::nodes::{Nodes, address};
use crate::harness::server::{CAIRN, answers, free_port};
use crate::harness::tools::{redis_cli, run_python};
use crate::harness::{Client, Directory, Server, Value, outside_program, wait_for};
use crate::operations::admin_cli::Admin;

/// A certificate authority and the certificates that it has signed. openssl creates the files.
pub(crate) struct Authority(Directory, &'static str);

impl Authority {
    /// With certificates for the names `server` and `client`.
    pub(crate) fn new() -> Self {
        Self::for_hosts("IP:127.0.0.1,DNS:localhost")
    }

    /// The same with certificates that are valid for these hosts only.
    pub(crate) fn for_hosts(hosts: &'static str) -> Self {
        let authority = Self(Directory::new(), hosts);
        let own =
            ["-x509", "-days", "30", "-out", &authority.path("ca.crt"), "-addext", "keyUsage=critical,keyCertSign"];
        authority.request("ca", &own);
        ["server", "client"].iter().for_each(|name| authority.sign(name, name, &[]));
        authority
    }

    pub(crate) fn path(&self, file: &str) -> String {
        self.0.join(file).into_os_string().into_string().expect("the target directory is text")
    }

    fn openssl(&self, arguments: &[&str]) {
        let output = outside_program("openssl").args(arguments).current_dir(self.0.path()).output().expect("openssl");
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Creates a new key, and the request or certificate that the options describe.
    fn request(&self, name: &str, options: &[&str]) {
        let (subject, key) = (format!("/CN={name}"), self.path(&format!("{name}.key")));
        let new = ["req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-subj", &subject];
        self.openssl(&[&new[..], &["-keyout", &key], options].concat());
    }

    /// Writes a new certificate and its key to `file.crt` and `file.key`.
    fn sign(&self, file: &str, name: &str, options: &[&str]) {
        let certificate = format!("{file}.crt.new");
        let signed =
            ["-x509", "-CA", "ca.crt", "-CAkey", "ca.key", "-days", "10", "-addext", "basicConstraints=CA:FALSE"];
        let named = ["-addext", &format!("subjectAltName={}", self.1), "-out", &certificate];
        self.request(name, &[&signed[..], &named, options].concat());
        // Writes the key BEFORE the certificate, so that a server never finds a new certificate with an old key for
        // long.
        if file != name {
            fs::rename(self.path(&format!("{name}.key")), self.path(&format!("{file}.key"))).expect("it was written");
        }
        fs::rename(self.path(&certificate), self.path(&format!("{file}.crt"))).expect("it was written");
    }

    /// The flags with which redis-cli shows this certificate.
    fn flags(&self, name: &str) -> Vec<String> {
        let [ca, certificate, key] =
            ["ca.crt", &format!("{name}.crt"), &format!("{name}.key")].map(|file| self.path(file));
        ["--tls", "--cacert", &ca, "--cert", &certificate, "--key", &key].map(str::to_owned).to_vec()
    }

    /// Runs a script in redis-cli.
    fn redis_cli(&self, port: u16, name: &str, script: &str) -> String {
        let flags = self.flags(name);
        redis_cli(port, &flags.iter().map(String::as_str).collect::<Vec<_>>(), script)
    }

    fn redis_rs(&self, port: u16) -> Connection {
        let [ca, certificate, key] =
            ["ca.crt", "client.crt", "client.key"].map(|file| fs::read(self.path(file)).unwrap());
        let client_tls = Some(ClientTlsConfig { client_cert: certificate, client_key: key });
        let certificates = TlsCertificates { client_tls, root_cert: Some(ca) };
        let client = redis::Client::build_with_tls(format!("rediss://127.0.0.1:{port}"), certificates).unwrap();
        client.get_connection().unwrap()
    }

    /// Starts a server that has a certificate.
    fn server(&self) -> Server {
        self.server_with(&[])
    }

    /// The same, with further arguments.
    pub(crate) fn server_with(&self, further: &[&str]) -> Server {
        let [certificate, key, ca] = ["server.crt", "server.key", "ca.crt"].map(|file| self.path(file));
        let files = ["--tls-cert-file", &certificate, "--tls-key-file", &key, "--tls-ca-cert-file", &ca];
        Server::start(&[&files[..], further].concat())
    }
}

/// Opens a port for clients with TLS on a running server.
fn open_tls(client: &mut Client) -> u16 {
    wait_for("a free port", || {
        let port = free_port();
        let reply = client.run(&format!("CONFIG SET tls-port {port}"));
        assert!(reply == Value::ok() || reply.text().contains("is taken"), "{reply:?}");
        (reply == Value::ok()).then_some(port)
    })
}

fn serial(client: &mut Client) -> String {
    let info = client.run("INFO tls").text();
    info.lines()
        .find_map(|line| line.strip_prefix("tls_server_cert_serial:").map(str::to_owned))
        .expect("a field of INFO")
}

#[test]
#[ignore = "needs OpenSSL, Python and redis-cli"]
fn real_clients_use_tls() {
    let authority = Authority::new();
    let server = authority.server();
    let mut plain = server.client();
    let port = open_tls(&mut plain);
    assert_eq!(authority.redis_cli(port, "client", "SET a b\nGET a\n"), "OK\n\"b\"\n");
    for version in ["-tls1_2", "-tls1_3"] {
        assert_eq!(s_client(&authority, port, version, "PING\r\nQUIT\r\n"), "+PONG\r\n+OK\r\n", "{version}");
    }
    run_python("tls.py", port, &[&authority.path("")]);
    let mut redis_rs = authority.redis_rs(port);
    assert_eq!(redis_rs.get::<_, String>("a").unwrap(), "b");
    users(&authority, port, &mut plain);
    new_certificates(&authority, server, redis_rs, plain);
}

#[test]
#[ignore = "needs OpenSSL and redis-cli"]
fn every_port_can_have_tls() {
    let authority = Authority::new();
    let [proxy, sentinel, http] = [(); 3].map(|()| free_port());
    let flags = format!(
        "--proxy-port {proxy} --sentinel-port {sentinel} --http-port {http} --tls-proxy yes --tls-sentinel yes --tls-http yes"
    );
    let server = authority.server_with(&flags.split(' ').collect::<Vec<_>>());
    assert_eq!(authority.redis_cli(proxy, "client", "SET a b\n"), "OK\n");
    let master = authority.redis_cli(sentinel, "client", "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster\n");
    assert!(master.contains(&server.port.to_string()), "{master}");
    let page =
        s_client(&authority, http, "-tls1_3", "GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    assert!(page.starts_with("HTTP/1.1 200"), "{page}");
    for port in [proxy, sentinel, http] {
        let mut plain = Client::connect(port);
        plain.send(b"GET /healthz HTTP/1.1\r\n\r\n").unwrap();
        const ALERT: u8 = 21;
        assert!(plain.until_closed().unwrap_or_default().first().is_none_or(|first| *first == ALERT), "{port}");
    }
}

/// What `openssl s_client` prints for this input.
fn s_client(authority: &Authority, port: u16, version: &str, input: &str) -> String {
    let mut command = outside_program("openssl");
    let address = format!("127.0.0.1:{port}");
    command.args(["s_client", "-quiet", "-verify_return_error", version, "-connect", &address]);
    command.args(["-CAfile", "ca.crt", "-cert", "client.crt", "-key", "client.key"]).current_dir(authority.0.path());
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    std::io::Write::write_all(&mut child.stdin.take().unwrap(), input.as_bytes()).unwrap();
    String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap()
}

/// A certificate replaces the password of the user that it names.
fn users(authority: &Authority, port: u16, plain: &mut Client) {
    authority.sign("user", "default", &[]);
    assert_eq!(plain.run("CONFIG SET requirepass secret tls-auth-clients-user CN"), Value::ok());
    assert_eq!(authority.redis_cli(port, "user", "PING\n"), "PONG\n");
    let refused = authority.redis_cli(port, "client", "PING\n");
    assert!(refused.contains("NOAUTH"), "{refused}");
    assert_eq!(plain.run("CONFIG SET requirepass "), Value::ok());
}

/// New files are used by new connections, and the earlier connections stay.
fn new_certificates(authority: &Authority, mut server: Server, mut earlier: Connection, mut plain: Client) {
    let mut last = serial(&mut plain);
    for cause in ["a file that changes", "SIGHUP", "CONFIG SET"] {
        authority.sign("server", "renewed", &[]);
        match cause {
            "SIGHUP" => server.process().signal(Signal::HUP),
            "CONFIG SET" => {
                let files = format!(
                    "tls-cert-file {} tls-key-file {}",
                    authority.path("server.crt"),
                    authority.path("server.key")
                );
                assert_eq!(plain.run(&format!("CONFIG SET {files}")), Value::ok());
                assert_ne!(serial(&mut plain), last, "at once");
            }
            _ => {}
        }
        last = wait_for(cause, || Some(serial(&mut plain)).filter(|serial| *serial != last));
        assert_eq!(earlier.get::<_, String>("a").unwrap(), "b", "{cause}");
    }
    // A truncated file changes nothing, and the log says what is wrong with it.
    let (path, whole) = (authority.path("server.crt"), fs::read(authority.path("server.crt")).unwrap());
    fs::write(&path, &whole[..whole.len() / 2]).unwrap();
    server.process().signal(Signal::HUP);
    let told = format!(
        "the earlier certificates and revocation lists stay in use: tls-cert-file {path}, line 1: the CERTIFICATE that begins here has no end"
    );
    wait_for("the fault in the log", || server.process().output().contains(&told).then_some(()));
    assert_eq!(serial(&mut plain), last);
    let mut has_status = |status| plain.run("INFO tls").text().contains(&format!("cairn_tls_files_status:{status}"));
    assert!(has_status("err"));
    fs::write(&path, whole).unwrap();
    wait_for("the repair", || has_status("ok").then_some(()));
}

#[test]
#[ignore = "needs OpenSSL and redis-cli"]
fn certificates_with_faults_are_refused() {
    let authority = Authority::new();
    authority.request("old", &["-out", "old.csr"]);
    authority.openssl(&[
        "x509", "-req", "-in", "old.csr", "-CA", "ca.crt", "-CAkey", "ca.key", "-days", "-1", "-out", "old.crt",
    ]);
    authority.openssl(&["pkey", "-in", "server.key", "-aes256", "-passout", "pass:secret", "-out", "locked.key"]);
    fs::write(authority.path("no.crt"), "-----BEGIN CERTIFICATE-----\nMIIB\n?\n").unwrap();
    let server = authority.server();
    let mut client = server.client();
    let port = open_tls(&mut client);
    let last = serial(&mut client);
    for (certificate, key, password, told) in [
        ("gone.crt", "server.key", "", "gone.crt: No such file"),
        ("no.crt", "server.key", "", "no.crt, line 3: '?' is no character of base64"),
        ("server.key", "server.key", "", "there is no certificate in it"),
        ("server.crt", "client.key", "", "client.key: this private key does not belong to the certificate in"),
        (
            "server.crt",
            "locked.key",
            "",
            "locked.key, line 1: the key is protected by a password: set tls-key-file-pass",
        ),
        ("server.crt", "locked.key", "wrong", "tls-key-file-pass is not the password of this key"),
        ("old.crt", "old.key", "", "old.crt: the certificate expired on"),
    ] {
        let [certificate, key] = [certificate, key].map(|file| authority.path(file));
        let words =
            ["CONFIG", "SET", "tls-cert-file", &certificate, "tls-key-file", &key, "tls-key-file-pass", password];
        let reply = client.call(&words.map(str::as_bytes));
        assert!(reply.is_error("ERR CONFIG SET failed (possibly related to argument 'tls-"), "{reply:?}");
        assert!(reply.text().contains(told), "{told}: {reply:?}");
        assert_eq!(serial(&mut client), last, "nothing has changed");
    }
    assert_eq!(authority.redis_cli(port, "client", "PING\n"), "PONG\n");
    let key = authority.path("locked.key");
    assert_eq!(client.run(&format!("CONFIG SET tls-key-file {key} tls-key-file-pass secret")), Value::ok());
    assert_eq!(authority.redis_cli(port, "client", "PING\n"), "PONG\n");

    // The same file is also refused at startup.
    let arguments = ["--tls-port", "1", "--tls-auth-clients", "no", "--tls-cert-file", &authority.path("no.crt")];
    let arguments = [&arguments[..], &["--tls-key-file", &key]].concat().into_iter().map(str::to_owned).collect();
    let mut refused = Server::launch(CAIRN, free_port(), Directory::new(), arguments);
    assert!(!refused.process().end().success());
    let said = refused.process().output();
    assert!(said.contains("tls-cert-file") && said.contains("no.crt, line 3: '?' is no character"), "{said}");
}

#[test]
#[ignore = "needs OpenSSL"]
fn the_status_reports_a_reload_with_the_wrong_authority_or_an_expired_certificate() {
    let (authority, other) = (Authority::new(), Authority::new());
    let ports = [(); 3].map(|()| free_port());
    let [certificate, key, ca] = ["server.crt", "server.key", "ca.crt"].map(|file| authority.path(file));
    let servers = ports.map(|port| {
        let flags = format!(
            "--tls-cert-file {certificate} --tls-key-file {key} --tls-ca-cert-file {ca} --tls-cluster yes \
             --admin-port {} --initial-members {}",
            free_port(),
            ports.map(address).join(" ")
        );
        Server::launch(CAIRN, port, Directory::new(), flags.split(' ').map(str::to_owned).collect())
    });
    ports.iter().for_each(|port| wait_for("a server that answers", || answers(*port).then_some(())));
    let admin = Admin::of(&servers);
    admin.await_well();
    let trust = |authority: &Authority| {
        let reply = servers[0].client().run(&format!("CONFIG SET tls-ca-cert-file {}", authority.path("ca.crt")));
        assert_eq!(reply, Value::ok());
    };
    trust(&other);
    admin.await_status(5, "none of its CAs has signed its certificate");
    // That node and the third one could not elect a leader together.
    let may_stop = || admin.run(&format!("ok-to-stop {}", address(ports[1]))).0 == 0;
    wait_for("a refusal", || (!may_stop()).then_some(()));
    trust(&authority);
    admin.await_well();

    // The nodes keep their certificate, but a restart would load the expired one.
    let valid = fs::read(&certificate).unwrap();
    authority.openssl(&["req", "-new", "-key", "server.key", "-subj", "/CN=server", "-out", "old.csr"]);
    authority.openssl(&[
        "x509", "-req", "-in", "old.csr", "-CA", "ca.crt", "-CAkey", "ca.key", "-days", "-1", "-out", "old.crt",
    ]);
    fs::rename(authority.path("old.crt"), &certificate).unwrap();
    wait_for("the problem", || admin.run("status").1.contains("are not valid today").then_some(()));
    fs::write(&certificate, valid).unwrap();
    admin.await_well();
}

/// Nodes of a running cluster get certificates, then TLS among themselves, then new certificates, and one of them dies.
/// They answer all the time.
pub(crate) fn switch_to_tls(nodes: &mut Nodes) {
    let authority = Authority::new();
    let (all, ports): (Vec<usize>, Vec<u16>) = nodes.list.iter().map(|node| node.port).enumerate().unzip();
    // One slot, so that no writer is redirected more than once.
    let load = Load::start("{foo}", &ports, 4);
    let [certificate, key, ca] = ["server.crt", "server.key", "ca.crt"].map(|file| authority.path(file));
    let files = format!("tls-cert-file {certificate} tls-key-file {key} tls-ca-cert-file {ca}");
    for pairs in [files.as_str(), "tls-cluster yes"] {
        for &at in &all {
            assert_eq!(nodes.client(at).run(&format!("CONFIG SET {pairs}")), Value::ok(), "{pairs}");
        }
    }
    let tls_ports: Vec<u16> = all.iter().map(|&at| open_tls(&mut nodes.client(at))).collect();
    all.iter().for_each(|&at| assert_eq!(nodes.client(at).run("CONFIG REWRITE"), Value::ok()));
    authority.sign("server", "renewed", &[]);

    // All links reconnect at once, so on a busy machine the shard may elect another master.
    let master = wait_for("a redirection to a TLS port", || {
        let master = nodes.master_of(0, "foo");
        let other = all.iter().copied().find(|at| *at != master).expect("there are several");
        let to_master = format!("127.0.0.1:{}", tls_ports[master]);
        authority.redis_cli(tls_ports[other], "client", "GET foo\n").contains(&to_master).then_some(master)
    });
    nodes.list[master].kill();
    let before = load.acknowledged();
    wait_for("writes after the death of a master", || (load.acknowledged() > before + 100).then_some(()));
    nodes.list[master].restart();
    nodes.await_whole();
    let master = nodes.master_of(0, "foo");
    load.finish().check(&mut nodes.client(master));
}

#[test]
#[ignore = "needs OpenSSL and redis-cli"]
fn a_certificate_logs_in_on_the_sentinel_port() {
    let (authority, port) = (Authority::new(), free_port());
    let flags = format!("--sentinel-port {port} --tls-sentinel yes --tls-auth-clients-user CN");
    let server = authority.server_with(&flags.split(' ').collect::<Vec<_>>());
    authority.sign("stranger", "stranger", &[]);
    let mut plain = server.client();
    assert_eq!(plain.run("ACL SETUSER client on +ping"), Value::ok());
    let refused = authority.redis_cli(port, "client", "SENTINEL RESET *\n");
    assert!(refused.contains("NOPERM"), "{refused}");
    assert_eq!(plain.run("CONFIG SET requirepass secret"), Value::ok());
    assert_eq!(authority.redis_cli(port, "client", "PING\n"), "PONG\n");
    assert!(authority.redis_cli(port, "stranger", "PING\n").contains("NOAUTH"));
}
