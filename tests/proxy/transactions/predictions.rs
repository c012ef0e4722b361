//! The proxy predicts the replies to a script's commands. A wrong prediction changes no result.

use super::cluster;
use crate::proxy::{check, counter, proxied, receive, send};

#[test]
fn a_script_gets_the_real_replies_when_the_usual_ones_change() {
    let nodes = cluster();
    let entry = &nodes.list[0];
    let client = &mut proxied(entry);
    let mut mispredictions = 0;
    let mut run = |script: &str, usual: &str, change: &str| {
        let line = format!(r#"EVAL "redis.call('incr', '{{c}}runs') {script}" 0"#);
        check(client, &["FLUSHALL => OK", "SET {a} 1 => OK"]);
        (0..10).for_each(|_| check(client, &[format!("{line} => {usual}")]));
        send(client, &[change, &line, "MGET {c}runs {c}after"]);
        let replies = [receive(client), receive(client), receive(client)];
        mispredictions += 1;
        assert_eq!(counter(entry, "proxy_script_mispredictions"), mispredictions, "{script}");
        format!("{:.10} {}", replies[1], replies[2])
    };
    assert_eq!(run("return redis.call('get', '{a}')", "1", "SET {a} 2"), "2 [11 (nil)]");

    let branch = "if redis.call('exists', '{b}') == 0 then redis.call('incr', '{c}after') end return 1";
    assert_eq!(run(branch, "1", "SET {b} 1"), "1 [11 10]");

    let failing = "redis.call('hdel', '{b}', 'field') redis.call('incr', '{c}after') return 1";
    assert_eq!(run(failing, "1", "SET {b} 1"), "-WRONGTYPE [11 10]");

    // With the predicted reply the loop would never end.
    let endless = "while true do local a = redis.call('get', '{a}') \
                   if a ~= '1' or redis.call('get', '{c}runs') ~= '11' then return a end end";
    assert_eq!(run(endless, "1", "MSET {a} 0 {b} 1"), "0 [11 (nil)]");
}
