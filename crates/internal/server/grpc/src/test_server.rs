//! Server for tests: a store, and a log that applies its entries at once.
use std::{future::ready, sync::Arc, time::Duration};

use parking_lot::Mutex;
use proconsul_netrpc::Fault;
use proconsul_services::{
    Appended, Context, Leadership, LeadershipFacts, Log, SoleServer,
    blocking::{ParkedQueries, QueryTimes},
};
use proconsul_state::{Entry, Store};
use proconsul_types::{GrpcListener, WireText};
use tonic::{Status, body::Body, codegen::BoxFuture};

use crate::{CallKind, Cluster, Forwarded, Handler, LeaderForwarding};

/// Log of one server, without replication.
struct LocalLog {
    store: Arc<Store>,
    last: Mutex<u64>,
}

impl Log for LocalLog {
    fn append(&self, entry: Entry) -> Appended {
        let mut last = self.last.lock();
        *last += 1;
        let outcome = self.store.apply(*last, &entry).outcome;
        drop(last);
        // The outcome is late, as with a real log, so that concurrent writers interleave.
        Appended::Pending(Box::pin(async move {
            tokio::task::yield_now().await;
            Ok(outcome)
        }))
    }
}

/// Leader of the cluster: this server, or the server at an address.
#[derive(Clone, Copy)]
enum Leader {
    Here,
    /// This server, as far as it knows.
    Deposed,
    At(&'static str),
}

impl Leadership for Leader {
    fn facts(&self) -> LeadershipFacts {
        match self {
            Self::Here | Self::Deposed => LeadershipFacts::default(),
            Self::At(address) => LeadershipFacts { leader: (*address).into(), ..LeadershipFacts::default() },
        }
    }

    fn leads(&self) -> bool {
        matches!(self, Self::Here | Self::Deposed)
    }

    fn confirm(&self) -> Option<BoxFuture<(), Fault>> {
        matches!(self, Self::Deposed).then(|| Box::pin(ready(Err(WireText::NO_LEADER.into()))) as BoxFuture<(), Fault>)
    }
}

fn server(leader: Leader) -> Arc<Context> {
    let store = Arc::new(Store::new());
    let parked_queries = ParkedQueries::new(Arc::clone(&store), QueryTimes::default());
    let log = Arc::new(LocalLog { store: Arc::clone(&store), last: Mutex::new(10) });
    Arc::new(Context::new("dc1".into(), store, parked_queries, log, Arc::new(leader)))
}

/// Leader with an empty store.
pub(crate) fn context() -> Arc<Context> {
    server(Leader::Here)
}

/// Follower of the leader at this address.
pub(crate) fn following(leader: &'static str) -> Arc<Context> {
    server(Leader::At(leader))
}

/// Leader that no quorum confirms.
pub(crate) fn deposed() -> Arc<Context> {
    server(Leader::Deposed)
}

/// Peerings of a server with these features. No leader task runs.
pub(crate) fn peers(context: &Context, features: proconsul_services::Features) -> Arc<crate::peers::Peers> {
    let waiters = Arc::<proconsul_services::ReadWaiters>::default();
    context.store.follow(&waiters);
    crate::peers::Peers::new(&proconsul_services::Services::new(context.clone(), features), &waiters)
}

/// Channel to one surface of a leader; `None`: there is no leader.
struct Channel<H>(GrpcListener, Option<H>);

impl<H: Handler + Clone + 'static> LeaderForwarding for Channel<H> {
    fn forward(
        &self,
        surface: GrpcListener,
        kind: CallKind,
        request: http::Request<Body>,
    ) -> futures_util::future::BoxFuture<'_, Forwarded> {
        assert_eq!(surface, self.0);
        if let Some((_, method)) = request.uri().path().split_once(".ForwardingService/") {
            assert_eq!(kind == CallKind::Write, matches!(method, "Write" | "Delete"), "{method}");
        }
        Box::pin(async move {
            Forwarded::Response(match &self.1 {
                Some(leader) => leader.call(request).await.unwrap(),
                None => Status::unknown(WireText::NO_LEADER.to_string()).into_http(),
            })
        })
    }
}

/// Cluster whose leader answers on this surface.
pub(crate) fn cluster(
    context: &Arc<Context>,
    surface: GrpcListener,
    leader: Option<impl Handler + Clone + 'static>,
) -> Cluster {
    Cluster::with_forwarding(
        Arc::new(SoleServer::new(context, "id", "")),
        Arc::new(Channel(surface, leader)),
        Duration::from_secs(1),
    )
}
