//! What a node needs from outside, so that the same node runs on a machine and in the simulator.

use std::future::Future;
use std::io;
use std::pin::Pin;

use raft::{Clock, LogStore, Transport};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};

/// Everything outside of itself that a node uses, as types.
pub trait Platform: 'static {
    /// Stores the Raft log and snapshots.
    type LogStore: LogStore;
    /// Sends messages to other nodes.
    type Transport: Transport;
    /// The clock.
    type Clock: Clock;
    /// The source of random numbers.
    type Random: Random;
    /// Runs tasks.
    type Threads: Threads;
    /// An accepted connection on its way to its I/O thread.
    type Socket: Socket;
    /// One end of a pipe, as a connection.
    fn pipe(end: DuplexStream) -> Self::Socket;
    /// How much of its log a replica keeps.
    const LOG_BOUNDS: LogBounds = LogBounds { tail_bytes_max: 8 << 20, snapshot_log_bytes: 64 << 20 };
}

/// How much of its log a replica keeps; see [`raft::GroupConfig`]. The simulator keeps less, so that short runs also
/// take snapshots.
#[derive(Clone, Copy, Debug)]
pub struct LogBounds {
    /// Bytes at the end of the log that stay in memory.
    pub tail_bytes_max: usize,
    /// Bytes of log after which a snapshot is taken.
    pub snapshot_log_bytes: u64,
}

/// A source of random numbers: the operating system's in production, seeded in the simulator.
pub trait Random: Clone + Send + Sync + 'static {
    /// The next 64 random bits.
    fn next_u64(&self) -> u64;
}

/// An accepted connection, before its I/O thread takes it.
pub trait Socket: Send + 'static {
    /// The byte stream that the connection's task reads and writes.
    type Stream: AsyncRead + AsyncWrite + Unpin + 'static;
    /// Makes it a byte stream, which may take a handshake. Called on the I/O thread that will own the stream.
    fn open(self) -> impl Future<Output = io::Result<Self::Stream>>;
    /// Connects to the client port of another server (`host:port`), for MIGRATE. Called on the I/O thread that will own
    /// the stream.
    fn connect(address: String) -> impl Future<Output = io::Result<Self::Stream>>;
    /// Whether the client uses TLS. It is told the ports for that.
    fn is_encrypted(&self) -> bool {
        false
    }
    /// The users whom the client's certificate names. The first that exists is logged in.
    fn certified_users(_: &Self::Stream) -> &[String] {
        &[]
    }
    /// The name in the client's certificate; empty if it has shown none.
    fn certificate_name(_: &Self::Stream) -> &str {
        ""
    }
    /// Lines of INFO about the certificates of this process.
    fn certificates() -> Vec<(&'static str, String)> {
        Vec::new()
    }
}

impl Socket for std::net::TcpStream {
    type Stream = tokio::net::TcpStream;

    async fn open(self) -> io::Result<Self::Stream> {
        self.set_nonblocking(true)?;
        self.set_nodelay(true)?;
        tokio::net::TcpStream::from_std(self)
    }

    async fn connect(address: String) -> io::Result<Self::Stream> {
        let stream = tokio::net::TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }
}

impl Socket for DuplexStream {
    type Stream = Self;

    async fn open(self) -> io::Result<Self::Stream> {
        Ok(self)
    }

    async fn connect(_: String) -> io::Result<Self::Stream> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// A file that takes the place of another one when it is complete. Without [`Self::keep`] it disappears.
pub trait NewFile: io::Write + Send {
    /// Syncs it, and gives it its name. Fails if less than `free_bytes_min` would be free on its disk afterwards.
    fn keep(self: Box<Self>, free_bytes_min: u64) -> io::Result<()>;
}

/// Creates a file in the data directory, given its name. The calls block.
pub type CreateFile = dyn Fn(&str) -> io::Result<Box<dyn NewFile>> + Send + Sync;

/// A file that keeps nothing, where nobody reads it.
#[derive(Clone, Copy, Debug)]
pub struct NoFile;

impl io::Write for NoFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl NewFile for NoFile {
    fn keep(self: Box<Self>, _free_bytes_min: u64) -> io::Result<()> {
        Ok(())
    }
}

/// The free space on the disk of the data directory, without what the log store keeps in reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// How many bytes snapshots may use now.
    pub free_bytes: u64,
    /// How many bytes unfinished snapshots have used so far.
    pub unfinished_bytes: u64,
    /// The log waits for free space: no write is acknowledged until there is some.
    pub is_full: bool,
}

/// A thread of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeThread {
    /// Runs connections, from accept to close; numbered from 0.
    Io(usize),
    /// Runs openraft's tasks for all groups, the peers' streams, and timers.
    Raft,
    /// Runs entries on the keyspace of a replica; numbered from 0.
    Apply(usize),
    /// Runs one slow script that only reads; numbered from 0.
    Script(usize),
    /// Encodes snapshots and frees large values, so that no other thread has to wait.
    Reclaim,
    /// Writes one file of Redis; numbered from 0.
    Save(usize),
    /// Loads files of Redis.
    Load,
    /// Answers Sentinel clients.
    Sentinel,
    /// Answers operators: gRPC, HTTP, and what other nodes ask for them.
    Admin,
}

/// The work of a [`NodeThread`]. It is created on that thread and never leaves it.
pub type ThreadMain = Box<dyn FnOnce() -> Pin<Box<dyn Future<Output = ()>>> + Send>;

/// Runs the threads of a node.
pub trait Threads: Clone + Send + Sync + 'static {
    /// How many I/O threads there are.
    fn io_threads(&self) -> usize;
    /// Starts a thread with its work. Called once for each thread.
    fn start(&self, thread: NodeThread, main: ThreadMain) -> io::Result<()>;
}
