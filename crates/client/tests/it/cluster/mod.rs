//! The methods of a server over a store, on a paused clock, and links to it that can be cut.
use std::{
    io,
    pin::pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    time::Instant,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proconsul_client::{Client, Dialler, Io, Options};
use proconsul_mux::{
    Route,
    driver::dial::{Cause, DialError, Step},
};
use proconsul_netrpc::{
    Answer, Call, Dispatch, Fault, Registry, Reply,
    internal::{SendAnswer, read_request_header, reply_to, write_error, write_response_header},
};
use proconsul_services::{
    Appended, Context, Leadership, LeadershipFacts, Log, SESSION_TTL_MIN, SessionClock,
    blocking::{ParkedQueries, QueryTimes},
};
use proconsul_state::{Entry, Store};
use proconsul_structs::{METHODS, methods};
use proconsul_types::{CallInfo, Listener};
use proconsul_yamux::{Config, Connection, Side, Stream};
use tokio::{
    io::{AsyncWriteExt, DuplexStream, copy_bidirectional, duplex},
    sync::{oneshot, watch},
};
use tower_service::Service;

use crate::fake_cluster::value;

/// A server without peers: its log applies every entry at once.
pub(crate) struct Cluster {
    methods: Dispatch,
}

struct ImmediateLog {
    store: Arc<Store>,
    parked_queries: Arc<ParkedQueries>,
    session_clock: Arc<SessionClock>,
    index: AtomicU64,
}

impl Log for ImmediateLog {
    fn append(&self, entry: Entry) -> Appended {
        let applied = self.store.apply(self.index.fetch_add(1, SeqCst) + 1, &entry);
        self.session_clock.applied(&applied);
        self.parked_queries.changed(&applied.changes);
        Appended::Done(Ok(applied.outcome))
    }
}

struct SoleLeader;

impl Leadership for SoleLeader {
    fn facts(&self) -> LeadershipFacts {
        LeadershipFacts { leader: "127.0.0.1:8300".into(), ..LeadershipFacts::default() }
    }

    fn leads(&self) -> bool {
        true
    }
}

/// Receives the one answer of a call that waited.
struct OneAnswer(Mutex<Option<oneshot::Sender<Result<Bytes, Fault>>>>);

impl SendAnswer for OneAnswer {
    fn send(&self, _: u64, answer: Result<Bytes, Fault>) {
        let told = self.0.lock().expect("nobody panics with it").take();
        // The caller may have gone.
        let _ = told.expect("one answer").send(answer);
    }
}

impl Cluster {
    pub(crate) fn new() -> Arc<Self> {
        let store = Arc::new(Store::new());
        let parked_queries = ParkedQueries::new(Arc::clone(&store), QueryTimes::default());
        let session_clock = SessionClock::new(Arc::clone(&store), SESSION_TTL_MIN);
        let log: Arc<dyn Log> = Arc::new(ImmediateLog {
            store: Arc::clone(&store),
            parked_queries: Arc::clone(&parked_queries),
            session_clock: Arc::clone(&session_clock),
            index: AtomicU64::new(10),
        });
        tokio::spawn(Arc::clone(&parked_queries).run());
        tokio::spawn(Arc::clone(&session_clock).run(Arc::clone(&log)));
        let context = Context::new("dc1".into(), store, parked_queries, log, Arc::new(SoleLeader))
            .with_session_clock(session_clock);
        let mut registry = Registry::new(&METHODS, Listener::Rpc);
        proconsul_services::register(&mut registry, &Arc::new(context));
        Arc::new(Self { methods: registry.into_service() })
    }

    async fn answer(&self, method: &str, body: &[u8]) -> Result<Bytes, Fault> {
        let method_index = methods::find(method).expect("a method");
        let (peer, received) = (([127, 0, 0, 1], 1).into(), Instant::now());
        let method = &METHODS[usize::from(method_index)];
        let info = CallInfo { method, method_index, peer, received, deadline: None };
        match self.methods.clone().call(Call::new(info, body)).await? {
            Answer::Now(Reply::Encoded(bytes)) => Ok(bytes),
            Answer::Now(Reply::Value(value)) => {
                let mut bytes = Vec::new();
                value.encode(&mut bytes).expect("an answer");
                Ok(bytes.into())
            }
            Answer::Later(park) => {
                let (told, answer) = oneshot::channel();
                let _hold = park.park(reply_to(Arc::new(OneAnswer(Mutex::new(Some(told)))), 0));
                answer.await.expect("every call is answered")
            }
        }
    }

    async fn serve(self: Arc<Self>, io: DuplexStream, link: Link) {
        let (_control, mut incoming, driver) = Connection::new(io, Side::Server, Config::default());
        let accepting = async {
            while let Some(stream) = incoming.accept().await {
                tokio::spawn(Arc::clone(&self).serve_stream(stream, link.clone()));
            }
        };
        let _ = tokio::join!(driver, accepting);
    }

    async fn serve_stream(self: Arc<Self>, mut stream: Stream, link: Link) {
        let mut input = Vec::new();
        while let Some(header) = value(&mut stream, &mut input).await {
            let Some(body) = value(&mut stream, &mut input).await else { return };
            let (header, _) = read_request_header(&header).expect("a header").expect("all of it");
            let method = std::str::from_utf8(&header.method).expect("a name");
            if method == "KVS.Apply" {
                link.stall_if_due().await;
            }
            let mut out = Vec::new();
            let answer = match method == "KVS.Apply" && link.0.rejects_write.swap(false, SeqCst) {
                true => Err(Fault::answer("raft apply failed: leadership transfer in progress")),
                false => self.answer(method, &body).await,
            };
            match answer {
                Ok(reply) => {
                    write_response_header(&mut out, b"", header.seq, &header.method);
                    out.extend_from_slice(&reply);
                }
                Err(fault) => write_error(&mut out, &fault.text, header.seq, &header.method),
            }
            if stream.write_all(&out).await.is_err() {
                return;
            }
        }
    }
}

/// State of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkState {
    /// Bytes arrive.
    Open,
    /// Bytes are held back, and no side is told. New connections are not made.
    Silent,
    /// Connections are closed, and new ones refused.
    Cut,
}

/// Link between a client and the server.
#[derive(Clone)]
pub(crate) struct Link(Arc<LinkInner>);

struct LinkInner {
    cluster: Arc<Cluster>,
    state: watch::Sender<LinkState>,
    /// Number of freezes; connections that were made before the last one carry nothing any more.
    frozen: watch::Sender<u64>,
    stalls_at_write: AtomicBool,
    rejects_write: AtomicBool,
}

impl Link {
    pub(crate) fn new(cluster: &Arc<Cluster>) -> Self {
        let cluster = Arc::clone(cluster);
        Self(Arc::new(LinkInner {
            cluster,
            state: watch::Sender::new(LinkState::Open),
            frozen: watch::Sender::new(0),
            stalls_at_write: false.into(),
            rejects_write: false.into(),
        }))
    }

    pub(crate) fn client(&self) -> Client {
        Client::lazy(["server:8300"], self.clone(), Options { random: || 0, ..Options::default() })
    }

    pub(crate) fn set(&self, state: LinkState) {
        self.0.stalls_at_write.store(false, SeqCst);
        self.0.state.send_replace(state);
    }

    /// Lets the server stall when it has read the next write of a key. It applies that write once the link is open
    /// again, whether or not the caller still waits.
    pub(crate) fn stall_at_write(&self) {
        self.0.stalls_at_write.store(true, SeqCst);
    }

    /// Lets the server reject the next write of a key, as Consul does while it transfers its leadership.
    pub(crate) fn transfer_leadership_at_write(&self) {
        self.0.rejects_write.store(true, SeqCst);
    }

    async fn stall_if_due(&self) {
        if self.0.stalls_at_write.load(SeqCst) {
            self.set(LinkState::Silent);
            self.0.state.subscribe().wait_for(|state| *state != LinkState::Silent).await.expect("the link is here");
        }
    }

    /// Stops the connections that exist, without closing them. New ones work.
    pub(crate) fn freeze(&self) {
        self.0.frozen.send_modify(|times| *times += 1);
    }

    /// Carries bytes between the two ends as long as the link is open.
    async fn carry(self, mut client: DuplexStream, mut server: DuplexStream) {
        let (mut state, mut frozen) = (self.0.state.subscribe(), self.0.frozen.subscribe());
        let mut carrying = pin!(copy_bidirectional(&mut client, &mut server));
        loop {
            let now = *state.borrow_and_update();
            tokio::select! {
                changed = state.changed() => if changed.is_err() { return },
                _ = frozen.changed() => return std::future::pending().await,
                _ = &mut carrying, if now == LinkState::Open => return,
                () = std::future::ready(()), if now == LinkState::Cut => return,
            }
        }
    }
}

impl Dialler for Link {
    fn dial<'a>(&'a self, server: &'a str, _: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        Box::pin(async move {
            let mut state = self.0.state.subscribe();
            let state = *state.wait_for(|state| *state != LinkState::Silent).await.expect("the link is here");
            if state == LinkState::Cut {
                let cause = Cause::Io(io::ErrorKind::ConnectionRefused.into());
                return Err(DialError { server: server.to_owned(), step: Step::Connect, cause });
            }
            let ((here, near), (far, there)) = (duplex(64 * 1024), duplex(64 * 1024));
            tokio::spawn(self.clone().carry(near, far));
            tokio::spawn(Arc::clone(&self.0.cluster).serve(there, self.clone()));
            Ok(Box::new(here) as Box<dyn Io>)
        })
    }
}
