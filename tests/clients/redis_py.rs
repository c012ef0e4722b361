//! Runs scripts of `tests/python`: redis-py with both protocols, and task queues on a replicated server that loses its
//! leader.

use crate::harness::tools::{end_working, run_python, start_working};
use crate::harness::trio::Trio;
use crate::harness::{Directory, Server};

#[test]
#[ignore = "needs Python"]
fn redis_py_works_with_both_protocols() {
    let server = Server::start(&[]);
    for protocol in ["2", "3"] {
        run_python("client.py", server.port, &[protocol]);
    }
}

#[test]
#[ignore = "needs Python"]
fn redis_py_logs_in() {
    let server = Server::start_with_password("open sesame".replace(' ', "-").as_str(), &[]);
    for protocol in ["2", "3"] {
        run_python("login.py", server.port, &[protocol, "open-sesame"]);
    }
}

#[test]
#[ignore = "needs Python"]
fn the_patterns_of_courses_about_redis_work() {
    let server = Server::start(&[]);
    run_python("patterns.py", server.port, &[]);
}

#[test]
#[ignore = "needs Python"]
fn celery_and_rq_work_on_while_a_leader_is_killed() {
    let mut trio = Trio::start(&[]);
    let directory = Directory::new();
    let scripts = ["celery_tasks.py", "rq_jobs.py"];
    let working = start_working(&scripts, trio.nodes.iter().map(|node| node.port), &directory);
    let leader = trio.leader();
    trio.nodes[leader].kill();
    trio.write_somewhere(&trio.others(leader), &[b"SET", b"key", b"value"]);
    end_working(working);
}
