use std::{future::pending, sync::Arc};

use bytes::Bytes;
use futures_util::{StreamExt, future::BoxFuture, stream};
use proconsul_client::views::{Message, Source, Subscribed};
use proconsul_proto::pbsubscribe::SubscribeRequest;
use proconsul_router::internal::TimeLimits;
use proconsul_structs::health::IndexedCheckServiceNodes;
use tokio::sync::watch;

use super::*;
use crate::remote::{
    RateLimit,
    backend::{Queries, special_path},
    encoded::QueryKey,
    servers::{CallFailure, Request, Servers},
    subscriptions::Subscriptions,
    upstream::Upstream,
};

/// Servers that respond to calls, and whose subscriptions deliver an empty snapshot and then nothing.
struct Stalling {
    servers: Arc<Servers>,
    stalls: watch::Sender<bool>,
}

impl Source for Stalling {
    fn subscribe(&self, _: SubscribeRequest) -> BoxFuture<'static, Result<Subscribed, tonic::Status>> {
        Box::pin(async { Ok(stream::iter([Ok(Message::EndOfSnapshot { index: 1 })]).chain(stream::pending()).boxed()) })
    }
}

impl Upstream for Stalling {
    fn send<'a>(&'a self, request: Request<'a>) -> BoxFuture<'a, Result<Bytes, CallFailure>> {
        self.servers.send(request)
    }

    fn time_limits(&self) -> TimeLimits {
        self.servers.time_limits()
    }

    fn refresh_wait(&self, key: &QueryKey) -> Duration {
        self.servers.refresh_wait(key)
    }

    fn outage_since(&self) -> Option<Instant> {
        None
    }

    fn stalls(&self) -> Option<watch::Receiver<bool>> {
        Some(self.stalls.subscribe())
    }

    fn retry_pause(&self, failures: u32) -> Duration {
        self.servers.retry_pause(failures)
    }

    fn random_fraction(&self) -> f64 {
        0.0
    }
}

/// A server whose first subscription is lost after its empty snapshot, and that does not respond to the next one.
struct SilentAfterLoss;

impl Source for SilentAfterLoss {
    fn subscribe(&self, request: SubscribeRequest) -> BoxFuture<'static, Result<Subscribed, tonic::Status>> {
        if request.index > 0 {
            return Box::pin(pending());
        }
        let loss = stream::once(sleep(SECOND)).map(|()| Err(tonic::Status::unavailable("the connection is lost")));
        Box::pin(async { Ok(stream::iter([Ok(Message::EndOfSnapshot { index: 1 })]).chain(loss).boxed()) })
    }
}

/// Returns the number of instances of `web` in `dc1`, from the cache.
async fn instances(queries: &Queries) -> usize {
    let (datacenter, service_name) = ("dc1".into(), "web".into());
    let request = ServiceSpecificRequest { datacenter, service_name, query_options: cached(), ..Default::default() };
    let call = EncodedCall::new::<health::ServiceNodes>(Origin::local(), &request).unwrap();
    let (path, key, options) = special_path(&call).unwrap();
    let reply = Box::pin(queries.query(path, key, options, call)).await.unwrap();
    from_bytes::<IndexedCheckServiceNodes>(&reply).unwrap().nodes.unwrap_or_default().len()
}

#[tokio::test(start_paused = true)]
async fn blocking_queries_replace_a_subscription_that_another_datacenter_does_not_accept_again() {
    // In the agent's own datacenter, the subscription waits for its server.
    for (own_datacenter, expected) in [("dc1", 0), ("dc2", 1)] {
        let cluster = Cluster::new();
        let remote = cluster.agent();
        let source = Arc::new(Subscriptions { source: SilentAfterLoss, own_datacenter: own_datacenter.into() });
        let queries = Queries::new(remote.0.servers.clone(), &remote.0.tokens, Some(source), RateLimit::NONE);
        assert_eq!(instances(&queries).await, 0);
        cluster.add_web("a");
        sleep(4 * SECOND).await;
        assert_eq!(instances(&queries).await, expected, "{own_datacenter}");
    }
}

#[tokio::test(start_paused = true)]
async fn blocking_queries_keep_an_entry_current_only_while_its_subscription_stalls_and_it_is_read() {
    let cluster = Cluster::new();
    let remote = cluster.agent();
    let upstream = Arc::new(Stalling { servers: Arc::clone(&remote.0.servers), stalls: watch::Sender::new(false) });
    let queries = Queries::new(upstream.clone(), &remote.0.tokens, Some(upstream.clone()), RateLimit::NONE);
    let instances = async || instances(&queries).await;
    assert_eq!(instances().await, 0);
    upstream.stalls.send_replace(true);
    sleep(SECOND).await;
    assert_eq!(cluster.parked(), 0, "nobody has read the entry since the stall began");
    for (node, is_stalled, expected) in [("a", false, 0), ("b", true, 2), ("c", true, 3), ("d", false, 3)] {
        upstream.stalls.send_replace(is_stalled);
        sleep(SECOND).await;
        instances().await;
        cluster.add_web(node);
        sleep(SECOND).await;
        assert_eq!((instances().await, cluster.parked()), (expected, usize::from(is_stalled)), "{node}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_servers_refuse_retries_rarely_until_it_is_read() {
    let cluster = Cluster::new();
    let remote = cluster.agent();
    assert_eq!(web(&remote, cached()).await.unwrap().instances, 0);
    sleep(SECOND).await;
    cluster.set_all(Condition::Down);
    sleep(SECOND).await;
    cluster.set_all(Condition::Refuses("rate limit exceeded, try again later or against a different server"));
    let before = cluster.calls();
    sleep(60 * SECOND).await;
    let attempts = cluster.calls() - before;
    assert!((2..=20).contains(&attempts), "{attempts}");

    cluster.set_all(Condition::Up);
    cluster.add_web("a");
    web(&remote, cached()).await.unwrap();
    sleep(3 * SECOND).await;
    assert_eq!(web(&remote, cached()).await.unwrap().instances, 1);
}

#[tokio::test(start_paused = true)]
async fn an_entry_follows_the_leader_while_the_successor_of_its_server_lags() {
    let cluster = Cluster::new();
    let remote = cluster.agent();
    cluster.add_web("a");
    cluster.save();
    cluster.add_web("b");
    assert_eq!(web(&remote, cached()).await.unwrap().instances, 2);
    sleep(SECOND).await;
    let own = cluster.in_use();
    cluster.set_all(Condition::Lags);
    cluster.set(own, Condition::Down);
    for (node, expected) in [("c", 3), ("d", 4), ("e", 5)] {
        sleep(20 * SECOND).await;
        cluster.add_web(node);
        sleep(SECOND).await;
        assert_eq!(web(&remote, cached()).await.unwrap().instances, expected);
    }
}
