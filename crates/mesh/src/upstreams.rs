//! Caches the upstreams, which are the services that this process calls with mTLS streams or the HTTP client. Each is looked up in Consul
//! at its first use, and gets its own load balancer.
use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{Stream, StreamExt};
use http::Uri;
use parking_lot::Mutex;
use proconsul_router::{
    Balance, Directory, Order, Policy, Router, RouterOptions, ServerMeta,
    grpc::Http2Settings,
    internal::{DirectoryExt, HttpChannel},
};
use tokio::{
    sync::{OnceCell, watch},
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use crate::{
    Error, Mesh,
    http_client::pools::{IDLE_TIMEOUT, Pools},
    identity::ClientTls,
    keepalive,
    lookup::{
        Endpoint, Routing,
        upstream::{self, Selection},
    },
};

/// How long opening a stream or sending a request is retried, including the time spent waiting for the service to have an instance. An RPC
/// client retries a call for the same time.
pub(crate) const HOLD: Duration = Duration::from_secs(7);

/// How long a called service without instances may go unused before its watch can be dropped. A service with instances stays cached, so
/// that they can be called while the agent is down.
const UPSTREAM_IDLE_MAX: Duration = Duration::from_secs(600);

/// The maximum number of called services that are cached and watched. It is exceeded only if all of them are in use. The limit is needed
/// because service names may come from untrusted URLs.
const UPSTREAMS_MAX: usize = 1024;

/// Pause before a service is looked up again while the agent is down.
const LOOKUP_PAUSE: Duration = Duration::from_millis(200);

/// The timeout of a service lookup that runs in the background, unless the request's own timeout is longer.
///
/// The lookup continues after the request has timed out, so that later requests can use its result.
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(30);

/// The maximum number of HTTP/2 connections to all instances of one service together.
const CONNECTIONS_MAX: usize = 2048;

/// The upper limit on the time to open an HTTP/2 connection, even if the service's `ConnectTimeout` is longer. It also limits the wait for
/// the server's first frame.
const HTTP2_CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// A placeholder datacenter name under which all instances are given to the load balancer, whatever their real datacenter is.
const DATACENTER: &str = "dc1";

/// Returns the service name in a URL's host. The host is either the plain name, or a Consul DNS name such as `NAME.service.consul`.
pub(crate) fn service_of(url: &Uri) -> Result<&str, Error> {
    let service = url.host().and_then(|host| match host.strip_suffix(".consul").and_then(|it| it.split_once('.')) {
        Some((service, "virtual" | "service" | "connect")) => Some(service),
        Some(_) => None,
        None => Some(host),
    });
    service.ok_or_else(|| Error::Setting("the URL names no service: write it as `http://SERVICE/PATH`".into()))
}

#[derive(Default)]
pub(crate) struct Upstreams {
    by_name: Mutex<HashMap<String, Entry>>,
    /// The service names that are used as label values in metrics. Their number is capped, to limit the metrics' cardinality.
    labelled: Mutex<HashSet<String>>,
}

struct Entry {
    used: Instant,
    /// The service's instances and connections. The cell is empty until the first lookup of the service has succeeded.
    cell: Arc<OnceCell<Arc<Upstream>>>,
}

impl Entry {
    fn is_in_use(&self) -> bool {
        Arc::strong_count(&self.cell) > 1 || self.cell.get().is_some_and(|upstream| Arc::strong_count(upstream) > 1)
    }

    fn has_instances(&self) -> bool {
        self.cell.get().is_some_and(|upstream| upstream.routing.borrow().endpoints().next().is_some())
    }
}

impl Upstreams {
    /// Returns the metric label value for a service. That is its name for the first [`UPSTREAMS_MAX`] services, and `other` for all later
    /// services.
    pub(crate) fn label_of(&self, service: &str) -> String {
        let mut labelled = self.labelled.lock();
        let has_label = labelled.contains(service) || labelled.len() < UPSTREAMS_MAX && labelled.insert(service.into());
        if has_label { service } else { "other" }.to_owned()
    }

    fn cell_of(&self, service: &str) -> Arc<OnceCell<Arc<Upstream>>> {
        let mut all = self.by_name.lock();
        if let Some(entry) = all.get_mut(service) {
            entry.used = Instant::now();
            return Arc::clone(&entry.cell);
        }
        all.retain(|_, entry| entry.is_in_use() || entry.has_instances() || entry.used.elapsed() < UPSTREAM_IDLE_MAX);
        if all.len() >= UPSTREAMS_MAX {
            let unused = all.iter().filter(|(_, entry)| !entry.is_in_use());
            let least_needed = unused.min_by_key(|(_, entry)| (entry.has_instances(), entry.used));
            if let Some(name) = least_needed.map(|(name, _)| name.clone()) {
                all.remove(&name);
            }
        }
        let cell = Arc::default();
        all.insert(service.to_owned(), Entry { used: Instant::now(), cell: Arc::clone(&cell) });
        cell
    }
}

/// The load balancer and the connections for one called service. The tasks that watch its instances stop when this is dropped.
pub(crate) struct Upstream {
    pub(crate) http: HttpChannel,
    /// Chooses the instance of each request and of each stream.
    router: Router,
    pub(crate) pools: Pools,
    pub(crate) routing: watch::Sender<Routing>,
    /// Ensures that only one warning is logged about per-request settings, such as route matches and header changes, that are ignored when
    /// `Mesh` acts as a connector.
    pub(crate) header_warning: std::sync::Once,
    tasks: Mutex<JoinSet<()>>,
}

impl Mesh {
    /// Returns the cached state for calling `service`, and looks the service up at its first use. If the agent is temporarily unavailable,
    /// as during a restart, the lookup is retried for a few seconds.
    pub(crate) async fn upstream(&self, service: &str) -> Result<Arc<Upstream>, Error> {
        let (cell, began) = (self.upstreams.cell_of(service), Instant::now());
        loop {
            match cell.get_or_try_init(|| Box::pin(self.follow(service))).await {
                Err(Error::NoAgent { .. } | Error::Agent { status: 403 | 500.., .. }) if began.elapsed() < HOLD => {
                    sleep(LOOKUP_PAUSE).await;
                }
                result => return result.cloned(),
            }
        }
    }

    /// Like [`upstream`](Self::upstream), but fails after `limit`. The lookup then continues in the background, because with a short limit
    /// it would otherwise never finish.
    pub(crate) async fn upstream_within(&self, service: &str, limit: Duration) -> Result<Arc<Upstream>, Error> {
        if let Some(upstream) = self.upstreams.cell_of(service).get() {
            return Ok(Arc::clone(upstream));
        }
        let (mesh, name) = (self.clone(), service.to_owned());
        let lookup = tokio::spawn(timeout(limit.max(LOOKUP_TIME_MAX), async move { mesh.upstream(&name).await }));
        let Ok(Ok(Ok(result))) = timeout(limit, lookup).await else {
            let cause = format!("the agent has not listed them within {limit:?}");
            return Err(Error::Unreachable { service: service.to_owned(), cause });
        };
        result
    }

    async fn follow(&self, service: &str) -> Result<Arc<Upstream>, Error> {
        let selection = Selection::of(service.to_owned());
        let mut lists = upstream::follow(&self.agent, selection, Some(self.identity.datacenter())).await?;
        let pools = Pools::new(ClientTls::new(&self.identity)?);
        let (router, http) = http_channel(&pools);
        let upstream = Arc::new(Upstream {
            http,
            router: router.clone(),
            pools: pools.clone(),
            routing: watch::Sender::default(),
            header_warning: std::sync::Once::new(),
            tasks: Mutex::default(),
        });
        upstream.set_routing(lists.next().await.unwrap_or_default());
        let mut tasks = upstream.tasks.lock();
        tasks.spawn(keep_current(Arc::downgrade(&upstream), lists));
        tasks.spawn(async move { router.run().await });
        tasks.spawn(async move {
            loop {
                sleep(IDLE_TIMEOUT).await;
                pools.close_expired();
            }
        });
        drop(tasks);
        Ok(upstream)
    }
}

fn http_channel(pools: &Pools) -> (Router, HttpChannel) {
    // Disable the retry budget in effect. A request is retried only if no server has processed it, so a budget would prevent no overload,
    // and would only delay the dialling of streams.
    let directory = Directory::new(DATACENTER, "", Order::Balanced, fastrand::u64(..))
        .with_balance(Balance::RoundRobin)
        .with_retry_budget(0.0, u32::MAX);
    let mut options = RouterOptions { hold: HOLD, ..RouterOptions::default() };
    options.pool.connections_max = CONNECTIONS_MAX;
    options.pool.connect_timeout = HTTP2_CONNECT_TIMEOUT;
    let router = Router::with_policy(directory, pools.clone(), options, Policy::SERVICE);
    let mut http2 = Http2Settings::default();
    http2.connect_timeout = HTTP2_CONNECT_TIMEOUT;
    http2.watches_health = false;
    http2.keeps_request_authority = true;
    http2.keepalive_for_all_servers = true;
    (http2.keepalive_interval, http2.keepalive_timeout) = (keepalive::INTERVAL, keepalive::TIMEOUT);
    (router.clone(), HttpChannel::new(router, Arc::new(pools.clone()), http2))
}

async fn keep_current(upstream: Weak<Upstream>, mut lists: impl Stream<Item = Routing> + Unpin) {
    while let Some(routing) = lists.next().await
        && let Some(upstream) = upstream.upgrade()
    {
        upstream.set_routing(routing);
    }
}

impl Upstream {
    fn set_routing(&self, new: Routing) {
        let server = |endpoint: &Endpoint| ServerMeta::at(DATACENTER, &endpoint.to_string(), endpoint.address);
        self.pools.set_instances(&new);
        self.router.set_splits(DATACENTER, &Vec::from_iter(new.splits.iter().map(|split| split.map(server))));
        self.routing.send_replace(new);
    }
}
