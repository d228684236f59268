//! gRPC calls for other datacenters: one channel for each, on the server port.
use std::{collections::HashMap, convert::Infallible};

use futures_util::future::BoxFuture;
use http::{Request, Response};
use parking_lot::Mutex;
use proconsul_client::grpc::{GrpcChannel, GrpcOptions};
use proconsul_grpc::{OtherDatacenters, UnknownDatacenter};
use proconsul_router::Router;
use proconsul_types::WireText;
use tonic::{Status, body::Body};
use tower_service::Service;

/// Channels to the datacenters that the router knows.
pub(crate) struct GrpcDatacenters {
    router: Router,
    /// Channels by datacenter. They are as many as datacenters are known.
    channels: Mutex<HashMap<Box<str>, GrpcChannel>>,
}

impl GrpcDatacenters {
    pub(crate) fn new(router: Router) -> Self {
        Self { router, channels: Mutex::default() }
    }

    /// Channel to a datacenter; `None`: it is unknown.
    fn channel(&self, datacenter: &str) -> Option<GrpcChannel> {
        let mut channels = self.channels.lock();
        if !self.router.has_datacenter(datacenter) {
            channels.remove(datacenter);
            return None;
        }
        let new = || {
            // The caller decides on retries: its stream begins anew.
            let options = GrpcOptions { retries: false, ..GrpcOptions::default() };
            self.router.consul_grpc(datacenter, options)
        };
        Some(channels.entry(datacenter.into()).or_insert_with(new).clone())
    }
}

impl OtherDatacenters for GrpcDatacenters {
    fn call(&self, datacenter: &str, request: Request<Body>) -> BoxFuture<'static, Result<Response<Body>, Infallible>> {
        let Some(mut channel) = self.channel(datacenter) else {
            let mut response = Status::unknown(WireText::NO_PATH_TO_DATACENTER.to_string()).into_http();
            response.extensions_mut().insert(UnknownDatacenter::default());
            return Box::pin(async move { Ok(response) });
        };
        Box::pin(async move {
            let answered = channel.call(request).await;
            Ok(answered.map_or_else(|status| status.into_http(), |response| response.map(Body::new)))
        })
    }
}
