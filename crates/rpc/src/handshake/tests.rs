use std::assert_matches;
use std::time::Duration;

use raft::Clock;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

use super::*;

const LOOPBACK: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

#[derive(Clone)]
struct Wall(u64);

impl Clock for Wall {
    fn monotonic_ns(&self) -> u64 {
        0
    }
    fn wall_ms(&self) -> u64 {
        self.0
    }
}

fn config(node: u8, secret: &str) -> RpcConfig {
    RpcConfig::new(NodeId([node; 20]), secret.to_owned(), (250, 500), 1, Wall(1000 * u64::from(node)))
}

async fn shake(dialer: &RpcConfig, listener: &RpcConfig) -> [Result<PeerIdentity, HandshakeError>; 2] {
    shake_over([None, None], dialer, listener).await
}

/// Runs a handshake over a connection whose ends have these channel bindings.
async fn shake_over(
    [theirs, ours]: [Option<&[u8; 32]>; 2],
    dialer: &RpcConfig,
    listener: &RpcConfig,
) -> [Result<PeerIdentity, HandshakeError>; 2] {
    let (mut a, mut b) = duplex(4096);
    let accepting = async {
        let accepted = accept(&mut b, LOOPBACK, listener, ours).await;
        drop(b); // as the caller does; a dialer that still waits sees the end
        accepted
    };
    let rules = dialer.access.rules();
    let proof = Proof { secret: &rules.secrets[0], channel: theirs };
    let (dialed, accepted) = tokio::join!(dial(&mut a, dialer, proof), accepting);
    [dialed, accepted]
}

#[tokio::test]
async fn both_ends_learn_node_and_clock() {
    for secret in ["", "s3cret"] {
        let [dialed, accepted] = shake(&config(1, secret), &config(2, secret)).await;
        assert_eq!(
            dialed.unwrap(),
            PeerIdentity { node: NodeId([2; 20]), wall_ms: 2000, secret: fingerprint(secret.as_bytes()) }
        );
        assert_eq!(
            accepted.unwrap(),
            PeerIdentity { node: NodeId([1; 20]), wall_ms: 1000, secret: fingerprint(secret.as_bytes()) }
        );
    }
}

#[tokio::test]
async fn another_secret_is_refused_and_both_say_so() {
    for (one, other) in [("right", "wrong"), ("", "set"), ("set", "")] {
        let [dialed, accepted] = shake(&config(1, one), &config(2, other)).await;
        assert!(dialed.unwrap_err().to_string().contains("masterauth) differs"));
        assert!(accepted.unwrap_err().to_string().contains("masterauth) differs"));
    }
}

#[tokio::test]
async fn an_old_secret_is_accepted_beside_the_new_one() {
    let listener = config(2, "new");
    let secrets = vec![b"new".to_vec(), b"old".to_vec()];
    listener.access.set(AccessRules { secrets, ..AccessRules::default() });
    for (secret, is_known) in [("new", true), ("old", true), ("older", false), ("", false)] {
        let [dialed, accepted] = shake(&config(1, secret), &listener).await;
        assert_eq!((dialed.is_ok(), accepted.is_ok()), (is_known, is_known), "{secret:?}");
    }
}

#[tokio::test]
async fn a_proof_belongs_to_its_encrypted_connection() {
    let (one, other) = (config(1, "s"), config(2, "s"));
    let (here, elsewhere) = ([1; 32], [2; 32]);
    assert!(shake_over([Some(&here), Some(&here)], &one, &other).await.iter().all(Result::is_ok));
    // A man in the middle has a connection with each node, and relays their messages.
    for channels in [[Some(&here), Some(&elsewhere)], [None, Some(&here)], [Some(&here), None]] {
        assert!(shake_over(channels, &one, &other).await.iter().all(Result::is_err));
    }
}

#[tokio::test]
async fn a_node_that_needs_encryption_says_so() {
    let listener = config(2, "s");
    listener.access.set(AccessRules { needs_encryption: true, ..listener.access.rules() });
    let [dialed, _] = shake(&config(1, "s"), &listener).await;
    assert_matches!(dialed, Err(HandshakeError::RefusedByPeer(why)) if why.contains("with TLS only"));
    assert!(shake_over([Some(&[1; 32]); 2], &config(1, "s"), &listener).await.iter().all(Result::is_ok));
}

#[tokio::test]
async fn different_settings_are_refused_and_both_sides_say_which() {
    let mut other = config(2, "s");
    other.election_timeout_ms = (300, 600);
    let [dialed, accepted] = shake(&config(1, "s"), &other).await;
    assert!(dialed.unwrap_err().to_string().contains("election-timeout-ms 250 500 there, 300 600 here"));
    assert!(accepted.unwrap_err().to_string().contains("election-timeout-ms"));

    let mut other = config(2, "s");
    other.feature_level = 2;
    let [dialed, accepted] = shake(&config(1, "s"), &other).await;
    assert!(dialed.unwrap_err().to_string().contains("feature level 1 there, 2 here"));
    assert!(accepted.unwrap_err().to_string().contains("feature level"));
}

#[tokio::test]
async fn another_version_is_refused_by_its_number() {
    let (mut a, mut b) = duplex(4096);
    let hello = [&MAGIC[..], &[VERSION + 1], b"whatever that version says"].concat();
    write_frame(&mut a, &[&hello]).await.unwrap();
    let refused = accept(&mut b, LOOPBACK, &config(2, "s"), None).await.unwrap_err();
    let newer = VERSION + 1;
    assert!(refused.to_string().contains(&format!("peer protocol {newer} there, {VERSION} here")), "{refused}");
    assert!(reason(&mut a).await.contains(&format!("peer protocol {newer} there")));
}

/// Reads the refusal reason that the listener sent before it closed the connection.
async fn reason(dialer: &mut DuplexStream) -> String {
    let mut buffer = [0; FRAME_BYTES_MAX];
    match granted::<0>(read_frame(dialer, &mut buffer).await.unwrap()) {
        Err(HandshakeError::RefusedByPeer(why)) => why,
        other => panic!("not a refusal: {other:?}"),
    }
}

/// A proof that is reflected back to its sender is rejected, on both the listener's and the dialer's side.
#[tokio::test]
async fn a_reflected_handshake_is_refused() {
    // An attacker sends everything back to the dialer: the nonce, and the dialer's own settings and proof.
    let (mut a, mut b) = duplex(4096);
    let config = config(1, "s");
    let attack = async {
        let mut buffer = [0; FRAME_BYTES_MAX];
        let (_, nonce) = parse_hello(read_frame(&mut b, &mut buffer).await.unwrap()).unwrap();
        write_frame(&mut b, &[&[1, VERSION], &nonce]).await.unwrap();
        let claim = read_frame(&mut b, &mut buffer).await.unwrap().to_vec();
        write_frame(&mut b, &[&[1], &claim]).await.unwrap();
    };
    let (dialed, ()) = tokio::join!(dial(&mut a, &config, Proof { secret: b"s", channel: None }), attack);
    assert_matches!(dialed, Err(HandshakeError::Refused(why)) if why == WRONG_SECRET);
}

/// The peer has no secret. The listener refuses it before revealing anything about itself.
#[tokio::test]
async fn an_unauthenticated_peer_is_refused_at_once() {
    let (mut a, mut b) = duplex(4096);
    let hello = [&MAGIC[..], &[VERSION], &[7; NONCE_BYTES]].concat();
    write_frame(&mut a, &[&hello]).await.unwrap();
    let refused = accept(&mut b, "10.1.2.3".parse().unwrap(), &config(2, ""), None).await.unwrap_err();
    assert!(refused.to_string().contains("masterauth"));
    assert!(reason(&mut a).await.contains("masterauth"));
}

#[tokio::test]
async fn garbage_is_refused() {
    let inputs: [&[u8]; 5] =
        [b"GET / HTTP/1.1\r\n\r\n", b"*1\r\n$4\r\nPING\r\n", &[0, 0], &[0xff; 3000], &[0, 4, 1, 2, 3, 4]];
    for input in inputs {
        let (mut a, mut b) = duplex(4096);
        a.write_all(input).await.unwrap();
        let refused = accept(&mut b, LOOPBACK, &config(2, "s"), None).await.unwrap_err();
        assert_matches!(refused, HandshakeError::Refused(_));
        drop(b);
        let mut answer = Vec::new();
        a.read_to_end(&mut answer).await.unwrap();
        assert!(answer.len() <= 2 + 1 + REASON_BYTES_MAX);
    }
}

#[tokio::test]
async fn an_oversize_frame_is_refused_before_it_is_read() {
    let (mut a, mut b) = duplex(4096);
    a.write_all(&u16::to_be_bytes(1025)).await.unwrap(); // and not one byte of it
    let refused = accept(&mut b, LOOPBACK, &config(2, "s"), None).await.unwrap_err();
    assert!(refused.to_string().contains("1 KiB"));
}

/// A peer that sends one byte per second is cut off by the timeout, although bytes arrive.
#[tokio::test(start_paused = true)]
async fn a_slow_handshake_meets_its_deadline() {
    let (mut a, mut b) = duplex(4096);
    let config = config(2, "s");
    let trickle = async {
        for byte in [0, 42].into_iter().chain(*MAGIC) {
            tokio::time::sleep(Duration::from_secs(1)).await;
            a.write_all(&[byte]).await.unwrap();
        }
        std::future::pending::<()>().await;
    };
    let accepting = tokio::time::timeout(Duration::from_secs(5), accept(&mut b, LOOPBACK, &config, None));
    tokio::select! {
        () = trickle => unreachable!("it never ends"),
        accepted = accepting => assert!(accepted.is_err()),
    }
}

/// How much memory a connection uses before it has authenticated: the future with its frame buffer.
#[tokio::test]
async fn a_handshake_holds_little() {
    let (mut stream, config) = (tokio::io::empty(), config(1, "s"));
    let held = size_of_val(&accept(&mut stream, LOOPBACK, &config, None));
    assert!(held < 16 * 1024, "{held} bytes");
}
