//! The remaining time of keys and hash fields.

use crate::harness::{Server, Value, wait_for};

#[test]
fn ttls_count_down_while_nothing_is_written() {
    let server = Server::start(&[]);
    let client = &mut server.client();
    for line in ["SET key value EX 1000", "HSETEX hash EX 1000 FIELDS 1 field value"] {
        assert!(!client.run(line).is_error(""));
    }
    let has_fallen = |left: &Value| matches!(left, Value::Integer(1..999_900));
    wait_for("lower TTLs", || {
        let field = client.run("HPTTL hash FIELDS 1 field").elements();
        (has_fallen(&client.run("PTTL key")) && has_fallen(&field[0])).then_some(())
    });
}
