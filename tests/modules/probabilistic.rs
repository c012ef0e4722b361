//! Filters and sketches on a running server. The replies of each command are in the golden scripts of the crate
//! `probabilistic`.

use super::{refuses, run_redis_py};
use crate::harness::{Server, Value};

#[test]
#[ignore = "needs Python"]
fn redis_py_uses_filters_and_sketches_on_one_server_in_a_cluster_and_through_the_proxy() {
    run_redis_py("probabilistic.py", "redisbloom.so");
}

#[test]
fn each_type_has_its_acl_category_and_a_merge_checks_its_sources() {
    let server = Server::start(&[]);
    let mut client = server.client();
    for line in ["CMS.INITBYDIM shared 10 2", "CMS.INITBYDIM secret 10 2", "CMS.INITBYDIM mine 10 2"] {
        assert_eq!(client.run(line), Value::ok());
    }
    assert_eq!(client.run("ACL SETUSER ann on >secret ~mine* %R~shared +@cms +@bloom"), Value::ok());
    assert_eq!(client.run("AUTH ann secret"), Value::ok());
    assert_eq!(client.run("CMS.MERGE mine 1 shared"), Value::ok());
    assert_eq!(client.run("BF.ADD mine:filter a"), Value::Integer(1));
    for line in ["CMS.MERGE mine 2 shared secret", "CMS.MERGE shared 1 mine", "CF.ADD mine:other a"] {
        assert!(client.run(line).is_error("NOPERM"), "{line}");
    }
}

#[test]
fn sizes_past_the_limits_are_refused_and_change_nothing() {
    let server = Server::start(&["--enable-debug-command", "yes"]);
    let client = &mut server.client();
    assert_eq!(client.run("BF.RESERVE bloom 1e-300 100 EXPANSION 32768"), Value::ok());
    let digest = client.run("DEBUG DIGEST");
    let items: Vec<String> = (0..101).map(|number| number.to_string()).collect();
    refuses(client, &format!("BF.MADD bloom {}", items.join(" ")), "beyond 500 MiB");
    for line in [
        "BF.RESERVE new 1e-300 1073741824",
        "BF.INSERT new CAPACITY 1073741824 ITEMS a",
        "CF.RESERVE new 1073741824",
        "CF.INSERT new CAPACITY 1073741824 ITEMS a",
        "CMS.INITBYDIM new 4000000000 1000",
        "CMS.INITBYPROB new 1e-12 0.01",
        "TOPK.RESERVE new 10 4000000000 7 0.9",
        "TOPK.RESERVE new 4000000000",
    ] {
        refuses(client, line, "Insufficient memory");
    }
    refuses(client, "TDIGEST.CREATE new COMPRESSION 1000000000000", "at most 100000");
    assert_eq!(client.run("DEBUG DIGEST"), digest);
}
