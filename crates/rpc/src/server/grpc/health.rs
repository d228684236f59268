//! The gRPC health service of one listener, as specified by gRPC's `health.proto`. It reports the statuses of tonic's `HealthReporter`.
use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use futures_util::{
    FutureExt, StreamExt,
    stream::{self, BoxStream},
};
use http_body::Frame;
use http_body_util::StreamBody;
use proconsul_grpc_server::Handler;
use proconsul_types::Stop;
use prost::Message;
use tokio::sync::watch;
use tonic::{Request, Response, Status, body::Body, codegen::BoxFuture};
use tonic_health::{
    pb::{
        HealthCheckRequest, HealthCheckResponse,
        health_check_response::ServingStatus,
        health_server::{Health, HealthServer},
    },
    server::{HealthReporter, HealthService, WatchStream},
};

/// How often a watch of an unknown service checks whether the service has appeared. Polling is needed because the reporter does not
/// announce new services.
const UNKNOWN_SERVICE_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum length of the service name in a `Watch` request. The name stays in memory for as long as the watch is open.
const SERVICE_NAME_BYTES_MAX: usize = 1024;

/// Sets the gRPC health status to `SERVING` for each service that has no status yet.
pub(super) async fn start_serving(reporter: &HealthReporter, names: &[&str]) {
    let statuses = HealthService::from_health_reporter(reporter.clone());
    for name in names {
        if statuses.check(request_for(name)).await.is_err() {
            reporter.set_service_status(name, tonic_health::ServingStatus::Serving).await;
        }
    }
}

/// Returns a non-blocking function that takes a service name, and returns false while that service is `NOT_SERVING`. The empty name stands
/// for the whole server.
pub(crate) fn overall_health(reporter: &HealthReporter) -> impl Fn(&str) -> bool + Send + Sync + use<> {
    let statuses = HealthService::from_health_reporter(reporter.clone());
    move |service| {
        let checked = tokio::task::coop::unconstrained(statuses.check(request_for(service))).now_or_never();
        !matches!(checked, Some(Ok(response)) if response.get_ref().status() == ServingStatus::NotServing)
    }
}

#[derive(Clone)]
pub(super) struct ListenerHealth {
    statuses: Arc<HealthService>,
    /// The services that only the server's other listener serves. This listener reports them as unknown.
    hidden: Arc<[&'static str]>,
    stop: watch::Receiver<Stop>,
}

impl ListenerHealth {
    pub(super) fn new(reporter: &HealthReporter, hidden: Arc<[&'static str]>, stop: watch::Receiver<Stop>) -> Self {
        Self { statuses: Arc::new(HealthService::from_health_reporter(reporter.clone())), hidden, stop }
    }

    fn is_stopping(&self) -> bool {
        *self.stop.borrow() != Stop::No
    }
}

/// Adds the method `List` to tonic's generated server, which lacks it.
pub(super) struct ListingHealth {
    server: HealthServer<ListenerHealth>,
    health: ListenerHealth,
    /// The service names that the health RPC `List` reports: the empty name for the whole server, and this listener's services. They are
    /// stored here because tonic's `HealthReporter` cannot list its names.
    names: Arc<[&'static str]>,
}

/// The message `HealthListResponse` of `health.proto`.
#[derive(Message)]
struct HealthListResponse {
    #[prost(btree_map = "string, message", tag = 1)]
    statuses: BTreeMap<String, HealthCheckResponse>,
}

impl ListingHealth {
    pub(super) fn new(health: ListenerHealth, services: &[&'static str]) -> Self {
        Self { server: HealthServer::new(health.clone()), health, names: [&[""], services].concat().into() }
    }
}

impl Handler for ListingHealth {
    fn call(&self, request: http::Request<Body>) -> BoxFuture<http::Response<Body>, Infallible> {
        if request.uri().path() != "/grpc.health.v1.Health/List" {
            return Handler::call(&self.server, request);
        }
        let (health, names) = (self.health.clone(), Arc::clone(&self.names));
        // The request has no fields, so it is not read.
        Box::pin(async move {
            let mut listed = HealthListResponse::default();
            for name in names.iter() {
                let status = health.check(request_for(name)).await.ok();
                listed.statuses.extend(status.map(|status| (String::from(*name), status.into_inner())));
            }
            let message = [&[0][..], &(listed.encoded_len() as u32).to_be_bytes(), &listed.encode_to_vec()].concat();
            let trailers = [(Status::GRPC_STATUS, 0.into())].into_iter().collect();
            let frames = [Frame::data(bytes::Bytes::from(message)), Frame::trailers(trailers)];
            let mut response =
                http::Response::new(Body::new(StreamBody::new(stream::iter(frames.map(Ok::<_, Status>)))));
            response.headers_mut().insert(http::header::CONTENT_TYPE, tonic::metadata::GRPC_CONTENT_TYPE);
            Ok(response)
        })
    }
}

#[tonic::async_trait]
impl Health for ListenerHealth {
    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn check(&self, request: Request<HealthCheckRequest>) -> Result<Response<HealthCheckResponse>, Status> {
        let is_hidden = self.hidden.contains(&request.get_ref().service.as_str());
        match self.statuses.check(request).await.ok().filter(|_| !is_hidden) {
            Some(_) if self.is_stopping() => Ok(Response::new(response_of(ServingStatus::NotServing))),
            Some(response) => Ok(response),
            None => Err(Status::not_found("service not registered")),
        }
    }

    async fn watch(&self, request: Request<HealthCheckRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let service = request.into_inner().service;
        if service.len() > SERVICE_NAME_BYTES_MAX {
            return Err(Status::invalid_argument(format!(
                "the name of a service has at most {SERVICE_NAME_BYTES_MAX} bytes"
            )));
        }
        let watch = StatusWatch { health: self.clone(), service, changes: None, last_sent: None };
        let statuses = stream::unfold(watch, |mut watch| async move {
            // During a shutdown, the connection closes this stream as soon as it returns `Pending`. Opt out of tokio's cooperative
            // scheduling, so that a forced yield cannot lose the final `NOT_SERVING`.
            let status = tokio::task::coop::unconstrained(watch.next_change()).await;
            Some((Ok(response_of(status)), watch))
        });
        Ok(Response::new(statuses.boxed()))
    }
}

/// The state of one call of the gRPC health service's `Watch` method.
struct StatusWatch {
    health: ListenerHealth,
    service: String,
    /// The reporter's stream of statuses for the service, or `None` while the service is unknown.
    changes: Option<WatchStream>,
    last_sent: Option<ServingStatus>,
}

impl StatusWatch {
    /// Waits for a status that differs from the last one.
    async fn next_change(&mut self) -> ServingStatus {
        let mut stop = self.health.stop.clone();
        loop {
            let status = tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop != Stop::No) => None,
                status = self.next_report() => Some(status),
            };
            let shown = status.unwrap_or(ServingStatus::NotServing);
            if self.last_sent.replace(shown) != Some(shown) {
                return shown;
            }
            if status.is_none() {
                return std::future::pending().await;
            }
        }
    }

    async fn next_report(&mut self) -> ServingStatus {
        if self.changes.is_none() {
            if self.last_sent.is_some() {
                tokio::time::sleep(UNKNOWN_SERVICE_INTERVAL).await;
            }
            if !self.health.hidden.contains(&self.service.as_str()) {
                self.changes =
                    self.health.statuses.watch(request_for(&self.service)).await.ok().map(Response::into_inner);
            }
        }
        if let Some(changes) = &mut self.changes
            && let Some(Ok(response)) = changes.next().await
        {
            return response.status();
        }
        self.changes = None;
        ServingStatus::ServiceUnknown
    }
}

fn request_for(service: &str) -> Request<HealthCheckRequest> {
    Request::new(HealthCheckRequest { service: service.to_owned() })
}

fn response_of(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}
