//! The health service of one listener, over the statuses of tonic's `HealthReporter`. Source: gRPC's `health.proto`.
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

/// Time after which a watch looks for an unknown service again. The reporter does not announce new services.
const UNKNOWN_SERVICE_INTERVAL: Duration = Duration::from_secs(1);

/// Longest name of a service in a watch, which keeps that name for as long as it is open.
const SERVICE_NAME_BYTES_MAX: usize = 1024;

/// Sets the services that have no status yet to `SERVING`.
pub(super) async fn start_serving(reporter: &HealthReporter, names: &[&str]) {
    let statuses = HealthService::from_health_reporter(reporter.clone());
    for name in names {
        if statuses.check(request_for(name)).await.is_err() {
            reporter.set_service_status(name, tonic_health::ServingStatus::Serving).await;
        }
    }
}

/// Returns a function that is false while a service, or with "" the whole server, is `NOT_SERVING`. It never waits.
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
    /// The services that only the other listener has.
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
    /// The reporter cannot list its names, so these are the whole server and the listener's services.
    names: Arc<[&'static str]>,
}

/// `HealthListResponse`.
#[derive(Message)]
struct Listed {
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
            let mut listed = Listed::default();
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
            // A stop ends this stream when it has nothing ready, so it must not yield to the runtime before its last status.
            let status = tokio::task::coop::unconstrained(watch.next_change()).await;
            Some((Ok(response_of(status)), watch))
        });
        Ok(Response::new(statuses.boxed()))
    }
}

/// One call of `Watch`.
struct StatusWatch {
    health: ListenerHealth,
    service: String,
    /// `None` while the service is unknown.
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
