//! The admin thread: serves `admin-port`, `http-port`, and the admin requests of other nodes.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;

use node::config::{Config, Settings};
use node::{Node, NodeThread, OsThreads, Stream as _, Threads as _};
use tokio::io::DuplexStream;

use crate::admin_service::jobs::InstalledBinary;
use crate::net::acceptor::{Activity, Ports, serve_each};
use crate::net::listen;
use crate::net::stream::{ClientIdentity, Socket, Stream};
use crate::serve::protected_mode_refusal;

/// The maximum number of concurrent connections on each port. See [`serve_each`] for further ones.
const CONNECTIONS_MAX: usize = 64;
/// The buffer size of the in-process pipe between an operator's connection and the node, in each direction.
const PIPE_BYTES: usize = 64 * 1024;

/// The listening sockets for operators.
pub(crate) struct OperatorPorts {
    grpc: Ports,
    http: Ports,
}

impl OperatorPorts {
    pub(crate) fn open(settings: &Settings) -> anyhow::Result<Self> {
        Ok(Self {
            grpc: Ports::of(listen::on(settings, "admin-port", settings.admin_port)?, settings.tls.admin),
            http: Ports::of(listen::on(settings, "http-port", settings.http_port)?, settings.tls.http),
        })
    }

    /// Starts the admin thread. A node without admin ports needs the thread too, to answer the admin requests of other
    /// nodes.
    pub(crate) fn serve(self, config: &Config, node: &Node) -> io::Result<()> {
        let (config, node) = (config.clone(), node.clone());
        let work = move || -> Pin<Box<dyn Future<Output = ()>>> {
            Box::pin(async move {
                let (own, programs) = (node.clone(), Box::new(InstalledBinary(config.clone(), node.clone())));
                let connection = move |stream: &Stream, client, activity| {
                    let (users, name) = (stream.certified_users().to_vec(), stream.certificate_name().to_owned());
                    Box::new(OperatorConnection {
                        config: config.clone(),
                        node: node.clone(),
                        client,
                        activity,
                        certified: ClientIdentity { users, name },
                    })
                };
                let http_connection = connection.clone();
                let grpc = serve_each(self.grpc, CONNECTIONS_MAX, move |stream, client, activity| {
                    let host = connection(&stream, client, activity);
                    admin::grpc::serve(Box::new(stream), host)
                });
                let http = serve_each(self.http, CONNECTIONS_MAX, move |stream, client, activity| {
                    let host = http_connection(&stream, client, activity);
                    admin::http::serve(Box::new(stream), host)
                });
                tokio::join!(own.serve_admin_requests(programs), grpc, http);
            })
        };
        OsThreads::new(1, |_| ()).start(NodeThread::Admin, Box::new(work))
    }
}

/// One connection of an operator.
struct OperatorConnection {
    config: Config,
    node: Node,
    client: SocketAddr,
    activity: Activity,
    certified: ClientIdentity,
}

impl admin::Host for OperatorConnection {
    fn connect(&self) -> Result<DuplexStream, &'static str> {
        let (ours, theirs) = tokio::io::duplex(PIPE_BYTES);
        let socket = Socket::Pipe(theirs, Box::new(self.certified.clone()));
        self.node.connect(socket, self.client.to_string(), String::new()).map_err(|(_, why)| why)?;
        Ok(ours)
    }

    fn protected_mode_refusal(&self) -> Option<&'static str> {
        protected_mode_refusal(&self.config.current(), self.node.needs_login(), self.client.ip())
    }

    fn needs_login(&self) -> bool {
        self.node.needs_login()
    }

    fn is_serving(&self) -> bool {
        self.node.is_serving()
    }

    fn check_ready(&self) -> Result<(), String> {
        self.node.check_ready().map_err(|why| why.message().to_owned())
    }

    fn check_redundant(&self) -> Pin<Box<dyn Future<Output = Result<(), String>> + '_>> {
        Box::pin(async { self.node.check_redundant().await.map_err(|why| why.message().to_owned()) })
    }

    fn mark_active(&self) {
        self.activity.mark();
    }

    fn metrics(&self) -> String {
        self.node.metrics()
    }
}
