//! The source of the cache's subscriptions, with a time limit for those that a server forwards to another datacenter.
use std::time::Duration;

use futures_util::future::BoxFuture;
use proconsul_client::views::{Source, Subscribed};
use proconsul_proto::pbsubscribe::SubscribeRequest;
use tokio::time::timeout;
use tonic::Status;

/// Time in which a new subscription must respond. Consul's servers never respond to one for a datacenter that they cannot reach.
pub(crate) const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Fails a subscription that another datacenter does not accept in time, so that blocking queries take its place.
///
/// A view subscribes again by itself when its connection is lost, and then expects no event until something changes. The agent's router
/// notices if its own server is silent. But it cannot see that this server has forwarded the subscription to a server that has paused.
/// Consul's servers send their headers only with the first event. With them, a quiet service is therefore queried for a while after each
/// lost connection, and then gets a new snapshot.
pub(crate) struct Subscriptions<S> {
    pub(crate) source: S,
    pub(crate) own_datacenter: String,
}

impl<S: Source> Source for Subscriptions<S> {
    fn subscribe(&self, request: SubscribeRequest) -> BoxFuture<'static, Result<Subscribed, Status>> {
        if request.datacenter.is_empty() || request.datacenter == self.own_datacenter {
            return self.source.subscribe(request);
        }
        let subscribed = self.source.subscribe(request);
        Box::pin(async move {
            let late = |_| Status::deadline_exceeded("the other datacenter has not accepted the subscription");
            timeout(SUBSCRIBE_TIMEOUT, subscribed).await.map_err(late)?
        })
    }
}
