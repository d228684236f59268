//! gRPC calls for other datacenters: one channel for each, on the server port.
use std::{collections::HashMap, convert::Infallible, sync::Arc};

use futures_util::future::BoxFuture;
use http::{Request, Response};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use proconsul_client::grpc::{GrpcChannel, GrpcOptions};
use proconsul_grpc::{OtherDatacenters, UnknownDatacenter};
use proconsul_router::{DATACENTER_CALLS_MAX, Router};
use proconsul_types::WireText;
use tokio::sync::Semaphore;
use tonic::{Status, body::Body, metadata::MetadataValue};
use tower_service::Service;

/// Most subscriptions that one server forwards to one datacenter. A third of 10,000 agents can each have 30.
const SUBSCRIPTIONS_MAX: usize = 100_000;

/// Channels to the datacenters that the router knows.
pub(crate) struct GrpcDatacenters {
    router: Router,
    subscriptions_max: usize,
    channels: Mutex<HashMap<Box<str>, DatacenterChannel>>,
}

/// A datacenter's channel, and the places of its subscriptions.
type DatacenterChannel = (GrpcChannel, Arc<Semaphore>);

impl GrpcDatacenters {
    pub(crate) fn new(router: Router) -> Self {
        Self { router, subscriptions_max: SUBSCRIPTIONS_MAX, channels: Mutex::default() }
    }

    /// Channel to a datacenter; `None`: it is unknown.
    fn channel(&self, datacenter: &str) -> Option<(GrpcChannel, Arc<Semaphore>)> {
        let mut channels = self.channels.lock();
        if !self.router.has_datacenter(datacenter) {
            channels.remove(datacenter);
            return None;
        }
        let new = || {
            // The caller decides on retries: its stream begins anew.
            let calls_max = self.subscriptions_max + DATACENTER_CALLS_MAX;
            let options = GrpcOptions { retries: false, calls_max, ..GrpcOptions::default() };
            (self.router.consul_grpc(datacenter, options), Arc::new(Semaphore::new(self.subscriptions_max)))
        };
        Some(channels.entry(datacenter.into()).or_insert_with(new).clone())
    }
}

impl OtherDatacenters for GrpcDatacenters {
    fn call(&self, datacenter: &str, request: Request<Body>) -> BoxFuture<'static, Result<Response<Body>, Infallible>> {
        let Some((mut channel, places)) = self.channel(datacenter) else {
            let mut response = Status::unknown(WireText::NO_PATH_TO_DATACENTER.to_string()).into_http();
            response.extensions_mut().insert(UnknownDatacenter::default());
            return Box::pin(async move { Ok(response) });
        };
        let place = request.uri().path().ends_with("/Subscribe").then(|| places.try_acquire_owned()).transpose();
        let Ok(place) = place else {
            let response = too_many_subscriptions(datacenter, self.subscriptions_max).into_http();
            return Box::pin(async move { Ok(response) });
        };
        let hold_place = move |frame| {
            let _place = &place;
            frame
        };
        Box::pin(async move {
            let answered = channel.call(request).await;
            Ok(answered
                .map_or_else(Status::into_http, |response| response.map(|body| Body::new(body.map_frame(hold_place)))))
        })
    }
}

/// The pushback forbids a retry. Consul's agent would otherwise retry in silence, and meanwhile tell its callers that there is no instance.
fn too_many_subscriptions(datacenter: &str, limit: usize) -> Status {
    let text = format!(
        "this server forwards {limit} subscriptions to {datacenter} already: add servers, or watch fewer services there"
    );
    let mut status = Status::resource_exhausted(text);
    status.metadata_mut().insert("grpc-retry-pushback-ms", MetadataValue::from_static("-1"));
    status
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use proconsul_router::{Area, Directory, Order, RouterOptions, ServerMeta, TcpConnect};
    use tonic::Code;

    use super::*;

    #[tokio::test]
    async fn a_subscription_beyond_the_limit_is_refused_at_once_and_for_good() {
        let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let directory = Directory::new("dc1", "own", Order::Balanced, 1);
        let router = Router::new(directory, TcpConnect::new("dc1", None), RouterOptions::default());
        router.upsert(Area::Wan, ServerMeta::at("dc2", "far", silent.local_addr().unwrap()));
        let datacenters = GrpcDatacenters { subscriptions_max: 1, ..GrpcDatacenters::new(router) };
        let call = |path| datacenters.call("dc2", Request::post(path).body(Body::empty()).unwrap());
        let subscribe = || call("/subscribe.StateChangeSubscription/Subscribe");

        let first = subscribe();
        let Ok(refusal) = subscribe().now_or_never().expect("it does not wait");
        assert_eq!(Status::from_header_map(refusal.headers()).unwrap().code(), Code::ResourceExhausted);
        assert_eq!(refusal.headers()["grpc-retry-pushback-ms"], "-1");
        assert!(call("/hashicorp.consul.dns.DNSService/Query").now_or_never().is_none(), "other calls go on");
        drop(first);
        assert!(subscribe().now_or_never().is_none());
    }
}
