//! Three simulated servers on one state store. Sessions take the place of connections, and fail as the router's real ones do.
use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proconsul_msgpack::from_slice;
use proconsul_mux::{
    Route,
    driver::dial::{Cause as DialCause, DialError, Step},
};
use proconsul_netrpc::{Answer, Reply, encoded};
use proconsul_router::{
    Area, Cause, Connect, Io, PING_TIMEOUT, Peer, ServerMeta, Session, SessionRequest, internal::SILENCE,
};
use proconsul_services::{
    Appended, Context, Features, Leadership, LeadershipFacts, Log, Services,
    blocking::{ParkedQueries, QueryTimes},
    call::Methods,
};
use proconsul_state::{Entry, Snapshot, Store};
use proconsul_structs::{METHODS, catalog::RegisterRequest, methods};
use proconsul_types::{CallInfo, WireText};
use serde_json::{Value, json};
use tokio::{sync::watch, time::timeout_at};

use super::*;
use crate::remote::{
    RemoteSettings,
    encoded::{QueryKey, index_of},
};

pub(super) const SERVERS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Up,
    /// Connections are closed and refused.
    Down,
    /// Connections stand, and nothing is read.
    Frozen,
    /// Calls are handled, and the connection closes before the reply.
    LosesReplies,
    /// Stale reads see the state of the last [`Cluster::save`].
    Lags,
    /// Calls fail with this text.
    Refuses(&'static str),
}

#[derive(Clone)]
pub(super) struct Cluster(Arc<State>);

struct State {
    log: Arc<InstantLog>,
    methods: Methods,
    features: Features,
    saved: Mutex<Option<(Snapshot, Arc<Methods>)>>,
    conditions: watch::Sender<[Condition; SERVERS]>,
    /// Method and request of each call that a server has handled.
    handled: Mutex<Vec<(&'static str, Vec<u8>)>>,
    /// The server that last received a call.
    last_called: AtomicUsize,
    /// Calls that the servers have received, without pings.
    calls: AtomicUsize,
}

/// A log that applies at once.
struct InstantLog {
    store: Arc<Store>,
    index: AtomicU64,
    /// Notified of every change. The value counts restores. Each blocking query holds a receiver.
    changes: watch::Sender<u64>,
}

impl Log for InstantLog {
    fn append(&self, entry: Entry) -> Appended {
        let outcome = self.store.apply(self.index.fetch_add(1, Relaxed) + 1, &entry).outcome;
        self.changes.send_modify(|_| ());
        Appended::Done(Ok(outcome))
    }
}

impl Leadership for InstantLog {
    fn facts(&self) -> LeadershipFacts {
        LeadershipFacts { leader: "127.0.0.1:1".into(), ..LeadershipFacts::default() }
    }

    fn leads(&self) -> bool {
        true
    }
}

fn server_over(store: Store, features: &Features) -> (Arc<InstantLog>, Methods) {
    let store = Arc::new(store);
    let log = Arc::new(InstantLog { store: Arc::clone(&store), index: 10.into(), changes: watch::Sender::new(0) });
    let parked_queries = ParkedQueries::new(Arc::clone(&store), QueryTimes::default());
    let context = Context::new("dc1".into(), store, parked_queries, Arc::clone(&log) as _, Arc::clone(&log) as _);
    (log, Methods::standard(&Services::new(context, features.clone()), None))
}

/// Converts JSON with the wire's field names into a structure.
macro_rules! typed {
    ($($json:tt)+) => {
        proconsul_msgpack::from_slice(&proconsul_msgpack::to_vec(&serde_json::json!($($json)+)).unwrap()).unwrap()
    };
}
pub(super) use typed;

impl Cluster {
    pub(super) fn new() -> Self {
        Self::with(Features::default())
    }

    pub(super) fn with(features: Features) -> Self {
        let (log, methods) = server_over(Store::new(), &features);
        Self(Arc::new(State {
            log,
            methods,
            features,
            saved: Mutex::default(),
            conditions: watch::Sender::new([Condition::Up; SERVERS]),
            handled: Mutex::default(),
            last_called: AtomicUsize::new(0),
            calls: AtomicUsize::new(0),
        }))
    }

    pub(super) fn agent(&self) -> Remote {
        self.agent_with(|_| ())
    }

    /// Starts an agent that knows all servers. These servers have no subscriptions, unless `change` turns them on in vain.
    pub(super) fn agent_with(&self, change: impl FnOnce(&mut RemoteSettings)) -> Remote {
        let mut settings =
            RemoteSettings { use_streaming_backend: false, seed: 1, ..RemoteSettings::new("dc1", "agent") };
        change(&mut settings);
        let remote = Remote::new(&settings, self.clone());
        for port in (1..).take(SERVERS) {
            let server = ServerMeta::at("dc1", &format!("s{port}"), SocketAddr::from(([127, 0, 0, 1], port)));
            remote.router().upsert(Area::Lan, server);
        }
        let running = remote.clone();
        tokio::spawn(async move { running.run().await });
        remote
    }

    pub(super) fn set(&self, server: usize, condition: Condition) {
        self.0.conditions.send_modify(|conditions| conditions[server] = condition);
        self.wake_queries();
    }

    pub(super) fn set_all(&self, condition: Condition) {
        self.0.conditions.send_replace([condition; SERVERS]);
        self.wake_queries();
    }

    /// A server that stops lagging has a new state.
    fn wake_queries(&self) {
        self.0.log.changes.send_modify(|_| ());
    }

    /// Returns the server that last received a call.
    pub(super) fn in_use(&self) -> usize {
        self.0.last_called.load(Relaxed)
    }

    pub(super) fn apply(&self, entry: Entry) {
        drop(self.0.log.append(entry));
    }

    /// Registers an instance of `web` on a node.
    pub(super) fn add_web(&self, node: &str) {
        let service: Value = json!({"ID": "web", "Service": "web"});
        let request: RegisterRequest = typed!({"Node": node, "Address": "192.0.2.1", "Service": service});
        self.apply(Entry::Register(Box::new(request)));
    }

    pub(super) fn save(&self) {
        let snapshot = Snapshot::clone(&self.0.log.store.snapshot());
        let methods = server_over(Store::from_snapshot(snapshot.clone()), &self.0.features).1;
        *self.0.saved.lock() = Some((snapshot, Arc::new(methods)));
    }

    /// Restores the state of the last [`save`](Self::save), which ends all blocking queries.
    pub(super) fn restore(&self) {
        self.0.log.store.replace(self.0.saved.lock().as_ref().unwrap().0.clone());
        self.0.log.changes.send_modify(|restores| *restores += 1);
    }

    pub(super) fn restores(&self) -> u64 {
        *self.0.log.changes.borrow()
    }

    /// Returns the number of blocking queries at the servers.
    pub(super) fn parked(&self) -> usize {
        self.0.log.changes.receiver_count()
    }

    pub(super) fn calls(&self) -> usize {
        self.0.calls.load(Relaxed)
    }

    /// Removes and returns the requests of a method that were handled.
    pub(super) fn take_requests(&self, method: &str) -> Vec<Vec<u8>> {
        self.0.handled.lock().extract_if(.., |(name, _)| *name == method).map(|(_, body)| body).collect()
    }

    fn condition(&self, server: usize) -> Condition {
        self.0.conditions.borrow()[server]
    }

    async fn until(&self, server: usize, holds: impl Fn(Condition) -> bool) {
        self.0.conditions.subscribe().wait_for(|conditions| holds(conditions[server])).await.map(drop).unwrap();
    }

    /// Handles a call as a server does, with blocking.
    async fn handle(&self, server: usize, call: SessionRequest<'_>) -> Result<Bytes, Cause> {
        self.until(server, |condition| condition != Condition::Frozen).await;
        if let Condition::Refuses(text) = self.condition(server) {
            return Err(Cause::from(WireText::other(text)));
        }
        let index = methods::find(call.method()).unwrap();
        let row = &METHODS[usize::from(index)];
        self.0.handled.lock().push((row.name, call.body().to_vec()));
        let options: QueryOptions = from_slice(call.body()).unwrap_or_default();
        if !row.blocking || options.min_query_index == 0 {
            return self.evaluate(server, index, call.body(), options.allow_stale).await;
        }
        let at_once = QueryOptions { min_query_index: 0, ..options.clone() };
        let body = QueryKey::of(row, call.body(), &options).unwrap().request(&at_once);
        let deadline = Instant::now() + options.max_query_time.positive().unwrap();
        let (mut changes, restores) = (self.0.log.changes.subscribe(), self.restores());
        loop {
            self.until(server, |condition| condition != Condition::Frozen).await;
            let reply = self.evaluate(server, index, &body, options.allow_stale).await?;
            if index_of(&reply) > options.min_query_index || Instant::now() >= deadline {
                return Ok(reply);
            }
            let _is_late = timeout_at(deadline, changes.changed()).await;
            // Consul does not evaluate the query again after a restore.
            if self.restores() != restores {
                return Ok(reply);
            }
        }
    }

    async fn evaluate(&self, server: usize, method_index: u16, body: &[u8], is_stale: bool) -> Result<Bytes, Cause> {
        let lags = is_stale && self.condition(server) == Condition::Lags;
        let old = self.0.saved.lock().as_ref().filter(|_| lags).map(|(_, methods)| Arc::clone(methods));
        let (method, peer) = (&METHODS[usize::from(method_index)], Origin::local().peer);
        let info = CallInfo { method, method_index, peer, received: std::time::Instant::now(), deadline: None };
        let attempt = old.as_deref().unwrap_or(&self.0.methods).attempt(proconsul_netrpc::Call::new(info, body));
        match attempt.outcome().await {
            Ok(Answer::Now(Reply::Encoded(reply))) => Ok(reply),
            Ok(Answer::Now(Reply::Value(value))) => Ok(encoded(&*value).unwrap()),
            Ok(Answer::Later(_)) => unreachable!("the request has no index"),
            Err(failure) => Err(Cause::from(WireText::other(failure.to_string()))),
        }
    }
}

impl Connect for Cluster {
    fn connect<'a>(&'a self, to: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>> {
        let server = usize::from(to.address.port() - 1);
        Box::pin(async move {
            if self.condition(server) == Condition::Down {
                let cause = DialCause::Io(io::ErrorKind::ConnectionRefused.into());
                return Err(Arc::new(DialError { server: to.address.to_string(), step: Step::Connect, cause }));
            }
            Ok(Arc::new(Link { cluster: self.clone(), server }) as _)
        })
    }

    /// Returns a connection that the server has closed.
    fn open<'a>(&'a self, _: &'a Peer, _: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>> {
        Box::pin(async { Ok(Box::new(tokio::io::duplex(1).0) as _) })
    }
}

struct Link {
    cluster: Cluster,
    server: usize,
}

impl Session for Link {
    fn send<'a>(&'a self, call: SessionRequest<'a>) -> BoxFuture<'a, Result<Bytes, Cause>> {
        let (cluster, server) = (&self.cluster, self.server);
        if !["Status.Ping", "Status.Leader"].contains(&call.method()) {
            cluster.0.last_called.store(server, Relaxed);
            cluster.0.calls.fetch_add(1, Relaxed);
        }
        let given_up = async move {
            loop {
                cluster.until(server, |condition| condition == Condition::Frozen).await;
                sleep(SILENCE + PING_TIMEOUT).await;
                if cluster.condition(server) == Condition::Frozen {
                    return Cause::Frozen(SILENCE + PING_TIMEOUT);
                }
            }
        };
        Box::pin(async move {
            sleep(Duration::from_millis(1)).await;
            let reply = tokio::select! {
                biased;
                () = cluster.until(server, |condition| condition == Condition::Down) => Err(Cause::ClosedByPeer),
                reply = cluster.handle(server, call) => reply,
                cause = given_up, if call.is_repeatable() => Err(cause),
            };
            if cluster.condition(server) == Condition::LosesReplies { Err(Cause::ClosedByPeer) } else { reply }
        })
    }

    fn is_over(&self) -> bool {
        self.cluster.condition(self.server) == Condition::Down
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}
