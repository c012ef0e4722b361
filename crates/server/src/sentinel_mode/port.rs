//! `sentinel-port`: the node answers as a Sentinel about the masters that it knows, on a dedicated thread.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;

use adapters::sentinel::Process;
use node::config::Config;
use node::tasks::spawn;
use node::{Node, NodeThread, OsThreads, Stream as _, Threads as _};
use raft::Clock;
use sentinel::{RequestOutcome, SentinelRequest, SentinelServer, SentinelState, Watcher};
use tokio::io::AsyncWriteExt as _;

use crate::audit::AuditLog;
use crate::net::acceptor::{Activity, Ports, serve_each};
use crate::net::stream::Stream;
use crate::process::clock::SystemClock;
use crate::serve::protected_mode_refusal;

/// How many connections are accepted beyond `maxclients`, in order to send them an error.
const SURPLUS_MAX: usize = 32;

/// Answers Sentinel commands from the state of a node.
struct NodeWatcher(Node);

/// The error for commands that configure masters. A node derives its masters from its shards, so it has no such
/// settings.
const NOTHING_TO_SET: &str = "ERR This port shows the masters that the node knows: there is nothing to set or to watch";

impl Watcher for NodeWatcher {
    fn watched(&self) -> SentinelState {
        self.0.watched()
    }

    fn is_stopped_by_acl_strict(&self) -> bool {
        self.0.is_stopped_by_acl_strict()
    }

    async fn execute(&self, order: SentinelRequest) -> Result<RequestOutcome, String> {
        match order {
            SentinelRequest::Failover(name) => {
                self.0.replace_master(&name).await.map(|()| RequestOutcome::Ok).map_err(|why| why.to_string())
            }
            // The node caches nothing about masters, so RESET has nothing to clear.
            SentinelRequest::Reset(_) => Ok(RequestOutcome::Count(0)),
            SentinelRequest::Flush => Ok(RequestOutcome::Ok),
            SentinelRequest::ShowSettings(_) => Ok(RequestOutcome::Settings(Vec::new())),
            _ => Err(NOTHING_TO_SET.to_owned()),
        }
    }

    fn receive(&self, _: &str) {}

    fn stop(&self) -> Result<(), &'static str> {
        Err("ERR SHUTDOWN is for the node's own port")
    }
}

/// Starts a thread that serves Sentinel clients on these listeners. Does nothing if there are none.
pub(crate) fn start(listeners: Ports, config: &Config, node: &Node, audit: AuditLog) -> io::Result<()> {
    if listeners.all().next().is_none() {
        return Ok(());
    }
    let (config, node) = (config.clone(), node.clone());
    let work = move || -> std::pin::Pin<Box<dyn Future<Output = ()>>> {
        Box::pin(async move {
            let process = process(config.current().sentinel_port, node.watched().id);
            let server =
                SentinelServer::new(NodeWatcher(node), config.clone(), SystemClock, process, audit.into_recorder());
            serve(listeners, server, config).await;
        })
    };
    OsThreads::new(1, |_| ()).start(NodeThread::Sentinel, Box::new(work))
}

/// The facts about this process that INFO shows.
pub(crate) fn process(port: u16, run_id: String) -> Process {
    Process { run_id, process_id: std::process::id(), port, version: env!("CARGO_PKG_VERSION"), ..Process::default() }
}

/// Serves the clients of a Sentinel forever.
pub(crate) async fn serve<W: Watcher, C: Clock>(listeners: Ports, server: Rc<SentinelServer<W, C>>, config: Config) {
    drop(spawn(Rc::clone(&server).publish_events()));
    let connections_max = config.current().maxclients as usize + SURPLUS_MAX;
    let serve = move |mut stream: Stream, client: SocketAddr, activity: Activity| {
        // A subscriber may stay silent for ever.
        activity.mark();
        let server = Rc::clone(&server);
        let why = protected_mode_refusal(&config.current(), !config.users().needs_no_login(), client.ip());
        let certified = stream.certified_users().to_vec();
        async move {
            match why {
                // A short error fits into the socket's buffer, so this does not wait.
                Some(why) => drop(stream.write_all(format!("-{why}\r\n").as_bytes()).await),
                None => server.serve(stream, client.to_string(), &certified).await,
            }
        }
    };
    serve_each(listeners, connections_max, serve).await;
}
