//! The services that streams and the HTTP client call, each with its routing and its picker.
use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{Stream, StreamExt};
use parking_lot::Mutex;
use proconsul_rpc::{Balance, PickedAttempt, PickedRequest, ServerPicker, SplitHeaders};
use tokio::{
    sync::{OnceCell, watch},
    task::JoinSet,
    time::{Instant, timeout},
};

use crate::{
    Error, Mesh,
    http_client::pools::Pools,
    identity::ClientTls,
    lookup::{
        Endpoint, Routing,
        upstream::{self, Selection},
    },
};

/// Time for which a stream or a request is tried, also while no instance is listed. A client holds a call for as long.
pub(crate) const HOLD: Duration = Duration::from_secs(7);

/// Pause after every instance has failed, unless the list changes.
const ROUND_PAUSE: Duration = Duration::from_secs(1);

/// Time after its last use at which a service without instances is no longer watched. Other services stay, so that their last
/// instances can be called while the agent is down.
const UPSTREAM_IDLE_MAX: Duration = Duration::from_secs(600);

/// Most services that are watched without an open stream. The names may come from URLs that others choose.
const UPSTREAMS_MAX: usize = 1024;

/// The services by name.
#[derive(Default)]
pub(crate) struct Upstreams(Mutex<HashMap<String, Entry>>);

struct Entry {
    used: Instant,
    /// It is empty until the first lookup has succeeded.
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
    fn cell_of(&self, service: &str) -> Arc<OnceCell<Arc<Upstream>>> {
        let mut all = self.0.lock();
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

/// One service. Its watches end when this is dropped.
pub(crate) struct Upstream {
    service: String,
    pub(crate) tls: Arc<ClientTls>,
    pub(crate) pools: Pools,
    /// The picker changes only while this is locked, so a pick and the routing always belong together.
    pub(crate) routing: watch::Sender<Routing>,
    picker: ServerPicker,
    /// Warns that the connector ignores the header changes of splits.
    pub(crate) header_warning: std::sync::Once,
    follower: Mutex<JoinSet<()>>,
}

impl Mesh {
    pub(crate) async fn upstream(&self, service: &str) -> Result<Arc<Upstream>, Error> {
        self.upstreams.cell_of(service).get_or_try_init(|| Box::pin(self.follow(service))).await.cloned()
    }

    async fn follow(&self, service: &str) -> Result<Arc<Upstream>, Error> {
        let selection = Selection::of(service.to_owned());
        let mut lists = upstream::follow(&self.agent, selection, Some(self.identity.datacenter())).await?;
        let tls = Arc::new(ClientTls::new(&self.identity)?);
        let upstream = Arc::new(Upstream {
            service: service.to_owned(),
            pools: Pools::new(Arc::clone(&tls)),
            tls,
            routing: watch::Sender::default(),
            picker: ServerPicker::new(Balance::RoundRobin),
            header_warning: std::sync::Once::new(),
            follower: Mutex::default(),
        });
        upstream.set_routing(lists.next().await.unwrap_or_default());
        upstream.follower.lock().spawn(keep_current(Arc::downgrade(&upstream), lists));
        Ok(upstream)
    }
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
        let named = |endpoint: &Endpoint| (endpoint.address, endpoint.to_string());
        let splits: Vec<_> = new.splits.iter().map(|split| split.map(named)).collect();
        self.routing.send_modify(|routing| {
            self.picker.set_named_splits(&splits);
            self.pools.keep_only(&new);
            *routing = new;
        });
    }
}

/// The attempts of one stream or request. Each round tries every instance once.
pub(crate) struct Attempts<'u> {
    upstream: &'u Upstream,
    routing: watch::Receiver<Routing>,
    round: PickedRequest,
    first_failure: Option<Instant>,
    /// The state of the latest attempt.
    cause: Option<String>,
}

/// The picker's choice for one attempt.
pub(crate) struct Attempt {
    pub(crate) picked: PickedAttempt,
    pub(crate) endpoint: Endpoint,
    pub(crate) headers: Option<Arc<SplitHeaders>>,
    /// The service's protocol is `http2` or `grpc`.
    pub(crate) is_http2: bool,
}

impl<'u> Attempts<'u> {
    pub(crate) fn new(upstream: &'u Upstream) -> Self {
        let (routing, round) = (upstream.routing.subscribe(), upstream.picker.request(None));
        Self { upstream, routing, round, first_failure: None, cause: None }
    }

    /// Waits for an instance to try.
    ///
    /// # Errors
    /// The first failure is [`HOLD`] ago, or the request's split keeps its share and has no further instance.
    pub(crate) async fn next(&mut self) -> Result<Attempt, Error> {
        while self.first_failure.is_none_or(|failed| failed.elapsed() < HOLD) {
            match self.next_of_round() {
                Some(attempt) => return Ok(attempt),
                None => self.await_round().await?,
            }
        }
        Err(self.unreachable())
    }

    /// Returns an instance that this round has not tried.
    pub(crate) fn next_of_round(&mut self) -> Option<Attempt> {
        let routing = self.routing.borrow_and_update();
        let picked = self.round.next_attempt()?;
        let split = routing.splits.get(self.round.split())?;
        let mut endpoints =
            split.priorities.iter().flat_map(|priority| &priority.servers).map(|(endpoint, _)| endpoint);
        let endpoint = endpoints.find(|it| it.address == picked.address() && it.to_string() == picked.name())?.clone();
        Some(Attempt { picked, endpoint, headers: split.headers.clone(), is_http2: routing.is_http2 })
    }

    /// Pauses, and begins the next round.
    pub(crate) async fn await_round(&mut self) -> Result<(), Error> {
        // A new round draws a new split, which would give this split's calls to the others.
        if let Some(error) = self.round.error_of_split() {
            self.cause.get_or_insert_with(|| error.to_string());
            return Err(self.unreachable());
        }
        self.first_failure.get_or_insert_with(Instant::now);
        let _either = timeout(ROUND_PAUSE, self.routing.changed()).await;
        self.round = self.upstream.picker.request(None);
        Ok(())
    }

    pub(crate) fn failed(&mut self, cause: String) {
        tracing::debug!(cause, "an instance cannot be reached");
        self.first_failure.get_or_insert_with(Instant::now);
        self.cause = Some(cause);
    }

    /// Notes a dial that has begun, for the error of a stream whose time runs out.
    pub(crate) fn dialling(&mut self, endpoint: &Endpoint) {
        self.cause = Some(format!("{} does not respond", endpoint.address));
    }

    pub(crate) fn unreachable(&self) -> Error {
        let cause = self.cause.as_deref().unwrap_or("none is listed as healthy").to_owned();
        Error::Unreachable { service: self.upstream.service.clone(), cause }
    }
}
