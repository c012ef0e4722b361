//! `admin-port`: the service of `proto/admin.proto`, with gRPC's standard services for health and reflection.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use admin_api::{Cluster, Empty, Event};
use futures_util::future::LocalBoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::codegen::Service as _;
use tonic::{Request, Response, Status};
use tonic_health::ServingStatus;

use crate::caller::Caller;
use crate::generated::admin_server::{Admin, AdminServer, SERVICE_NAME};
use crate::{Host, REQUEST_BYTES_MAX, Stream};

/// The maximum number of concurrent calls on one connection.
const CALLS_MAX: u32 = 16;
/// How often the event stream and the health stream poll for changes.
const POLL_EVERY: Duration = Duration::from_millis(500);
/// An unauthenticated connection accepts no further calls after this time, and is closed after twice this time. So
/// unauthenticated connections cannot fill the port.
const UNAUTHENTICATED_TIMEOUT: Duration = Duration::from_secs(10);
/// How often an idle connection is pinged.
const PING_EVERY: Duration = Duration::from_secs(20);

/// Serves one connection until it ends.
pub fn serve(stream: Box<dyn Stream>, host: Box<dyn Host>) -> LocalBoxFuture<'static, ()> {
    Box::pin(serve_connection(stream, host))
}

async fn serve_connection(stream: Box<dyn Stream>, host: Box<dyn Host>) {
    let caller = Arc::new(Caller::new(host));
    let admin = AdminServer::new(Calls(Arc::clone(&caller))).max_decoding_message_size(REQUEST_BYTES_MAX);
    let (reporter, health) = tonic_health::server::health_reporter();
    let health = health.max_decoding_message_size(REQUEST_BYTES_MAX);
    let route = hyper::service::service_fn(move |request: hyper::Request<Incoming>| {
        const VALID: &str = "the descriptors are generated";
        // Require the gRPC content type. A web page cannot send this type to another site, so it cannot make calls with
        // the operator's certificate.
        let is_grpc =
            request.headers().get("content-type").is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
        match request.uri().path().split('/').nth(1).filter(|_| is_grpc) {
            Some(SERVICE_NAME) => admin.clone().call(request),
            Some("grpc.health.v1.Health") => health.clone().call(request),
            Some("grpc.reflection.v1.ServerReflection") => reflection().build_v1().expect(VALID).call(request),
            Some("grpc.reflection.v1alpha.ServerReflection") => {
                reflection().build_v1alpha().expect(VALID).call(request)
            }
            _ => Box::pin(async {
                Ok(Status::unimplemented("This port has the gRPC service cairn.admin.v1.Admin").into_http())
            }),
        }
    });
    let mut options = http2::Builder::new(TokioExecutor::new());
    options.timer(TokioTimer::new()).keep_alive_interval(PING_EVERY).max_concurrent_streams(CALLS_MAX);
    let mut connection = pin!(options.serve_connection(TokioIo::new(stream), route));
    let serving = async {
        let mut is_warned = false;
        while tokio::time::timeout(UNAUTHENTICATED_TIMEOUT, &mut connection).await.is_err() {
            if !caller.is_logged_in() {
                if std::mem::replace(&mut is_warned, true) {
                    return;
                }
                connection.as_mut().graceful_shutdown();
            }
        }
    };
    let reporting = async {
        let mut last_state = None;
        loop {
            let state = if caller.host.is_serving() { ServingStatus::Serving } else { ServingStatus::NotServing };
            if last_state.replace(state) != Some(state) {
                reporter.set_service_status("", state).await;
                reporter.set_service_status(SERVICE_NAME, state).await;
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
    };
    tokio::select! {
        biased;
        () = reporting => (),
        () = serving => (),
    }
}

fn reflection() -> tonic_reflection::server::Builder<'static> {
    tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(include_bytes!("generated/descriptors.bin"))
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

#[derive(Clone)]
struct Calls(Arc<Caller>);

impl Calls {
    async fn ask<T: DeserializeOwned>(&self, name: &str, request: &Request<impl Serialize>) -> Result<T, Status> {
        let internal = |why: serde_json::Error| Status::internal(why.to_string());
        let authorization = request.metadata().get("authorization").map_or(&[][..], |value| value.as_bytes());
        let answer =
            self.0.call(authorization, name, &serde_json::to_vec(request.get_ref()).map_err(internal)?).await?;
        serde_json::from_slice(&answer).map_err(internal)
    }

    /// Streams events by polling. Each poll is a separate ADMIN command, so the stream ends when its user loses the
    /// permission.
    async fn follow(&self, request: Request<Empty>) -> Result<BoxStream<'static, Result<Event, Status>>, Status> {
        let listed = |events: Vec<Event>| stream::iter(events.into_iter().map(Ok::<_, Status>));
        let first: Cluster = self.ask("EVENTS", &request).await?;
        let present = listed(admin_api::events(None, &first));
        let later = stream::try_unfold((self.clone(), request, first), move |(calls, request, before)| async move {
            tokio::time::sleep(POLL_EVERY).await;
            let now: Cluster = calls.ask("EVENTS", &request).await?;
            Ok::<_, Status>(Some((listed(admin_api::events(Some(&before), &now)), (calls, request, now))))
        });
        Ok(present.chain(later.try_flatten()).boxed())
    }
}

/// Implements each unary call as the ADMIN subcommand with the same name.
macro_rules! calls {
    ($($name:ident($request:ident) -> $answer:ident;)*) => {
        #[tonic::async_trait]
        impl Admin for Calls {
            type EventsStream = BoxStream<'static, Result<Event, Status>>;

            async fn events(&self, request: Request<Empty>) -> Result<Response<Self::EventsStream>, Status> {
                self.follow(request).await.map(Response::new)
            }

            $(async fn $name(&self, request: Request<admin_api::$request>) -> Result<Response<admin_api::$answer>, Status> {
                self.ask(&stringify!($name).replace('_', ""), &request).await.map(Response::new)
            })*
        }
    };
}

calls! {
    status(Empty) -> Cluster;
    history(HistoryRequest) -> Timeline;
    activity(Empty) -> RecentActivity;
    hot_keys(KeysRequest) -> Keys;
    big_keys(KeysRequest) -> Keys;
    check(CheckRequest) -> CheckResult;
    join(JoinRequest) -> Outcome;
    drain(NodeRequest) -> Outcome;
    remove(NodeRequest) -> Outcome;
    replace(ReplaceRequest) -> Outcome;
    failover(NodeRequest) -> Outcome;
    restart(NodeRequest) -> Outcome;
    resync(NodeRequest) -> Outcome;
    recover(NodeRequest) -> Outcome;
    move_slots(MoveSlotsRequest) -> Outcome;
    rebalance(ClusterRequest) -> Outcome;
    backup(ClusterRequest) -> Outcome;
    import(ImportRequest) -> Outcome;
    cancel(CancelRequest) -> Outcome;
    users(Empty) -> UserList;
    set_user(UserRequest) -> Outcome;
    delete_user(UserRequest) -> Outcome;
    settings(SettingsRequest) -> SettingList;
    set(SetRequest) -> Outcome;
}
