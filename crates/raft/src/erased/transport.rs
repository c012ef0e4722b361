//! The transport between nodes as a trait object.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::ids::NodeId;
use crate::transport::{Class, PeerAddress, PeerLink, Pieces, Traffic, Transport, TransportError};

type Response = Result<Bytes, TransportError>;

/// Any [`Transport`]. Cheap to clone.
#[derive(Clone)]
pub struct DynTransport(Arc<dyn Object>);

impl DynTransport {
    /// Erases the type of `transport`.
    pub fn new(transport: impl Transport) -> Self {
        Self(Arc::new(Erased(transport)))
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default method would hide that of the wrapped transport")]
impl Transport for DynTransport {
    fn request(
        &self,
        to: &PeerAddress,
        class: Class,
        message: Pieces,
        timeout: Duration,
    ) -> impl Future<Output = Response> + Send + use<> {
        self.0.request(to, class, message, timeout)
    }

    fn clock_offsets_ms(&self) -> Vec<i64> {
        self.0.clock_offsets_ms()
    }

    fn links(&self) -> Option<Vec<PeerLink>> {
        self.0.links()
    }

    fn traffic(&self) -> (Traffic, Traffic) {
        self.0.traffic()
    }

    fn rename(&self, id: NodeId) {
        self.0.rename(id);
    }
}

/// The dyn-compatible form of [`Transport`].
trait Object: Send + Sync {
    fn request(
        &self,
        to: &PeerAddress,
        class: Class,
        message: Pieces,
        timeout: Duration,
    ) -> BoxFuture<'static, Response>;
    fn clock_offsets_ms(&self) -> Vec<i64>;
    fn links(&self) -> Option<Vec<PeerLink>>;
    fn traffic(&self) -> (Traffic, Traffic);
    fn rename(&self, id: NodeId);
}

struct Erased<T>(T);

impl<T: Transport> Object for Erased<T> {
    fn request(
        &self,
        to: &PeerAddress,
        class: Class,
        message: Pieces,
        timeout: Duration,
    ) -> BoxFuture<'static, Response> {
        Box::pin(self.0.request(to, class, message, timeout))
    }

    fn clock_offsets_ms(&self) -> Vec<i64> {
        self.0.clock_offsets_ms()
    }

    fn links(&self) -> Option<Vec<PeerLink>> {
        self.0.links()
    }

    fn traffic(&self) -> (Traffic, Traffic) {
        self.0.traffic()
    }

    fn rename(&self, id: NodeId) {
        self.0.rename(id);
    }
}
