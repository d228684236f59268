//! Server for tests, with a log that applies at once.
use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::{Duration, Instant},
};

use proconsul_msgpack::Value;
use proconsul_netrpc::{
    Answer, Call, Dispatch, Fault, Parked, Registry, Reply,
    internal::{SendAnswer, reply_to},
};
use proconsul_services::{
    AllowAll, Appended, Authorizers, Consensus, Context, Entrance, Features, Leadership, LeadershipFacts, Log,
    SESSION_TTL_MIN, Services, SessionClock, SoleServer,
    blocking::{Counts, ParkedQueries, QueryTimes},
    gossip::Gossip,
};
use proconsul_state::{Entry, Outcome, Store};
use proconsul_structs::{METHODS, methods};
use proconsul_types::{CallInfo, Listener};
use tokio::sync::mpsc;
use tower_service::Service;

/// Longest time that a test waits for an answer that is due at once.
const ANSWER_TIME: Duration = Duration::from_secs(30);

/// Turns of the executor after which everything possible has happened.
const TURNS: usize = 100;

/// Capacity for answers: more than any test has calls waiting at once.
const ANSWERS_MAX: usize = 100_000;

type Sent = (u64, Result<Vec<u8>, Fault>);

/// Connection that forwards its answers to the test.
struct Inbox(mpsc::Sender<Sent>);

impl SendAnswer for Inbox {
    fn send(&self, slot: u64, answer: Result<bytes::Bytes, Fault>) {
        self.0.try_send((slot, answer.map(|bytes| bytes.to_vec()))).expect("a test reads its answers");
    }
}

struct ImmediateLog {
    store: Arc<Store>,
    index: AtomicU64,
    slow: bool,
}

impl Log for ImmediateLog {
    fn append(&self, entry: Entry) -> Appended {
        // A test may have replaced the state with a later snapshot.
        self.index.fetch_max(self.store.snapshot().index, SeqCst);
        let index = self.index.fetch_add(1, SeqCst) + 1;
        let outcome: Result<Outcome, Fault> = Ok(self.store.apply(index, &entry).outcome);
        if self.slow {
            let future = async move {
                tokio::task::yield_now().await;
                outcome
            };
            return Appended::Pending(Box::pin(future) as Pin<Box<_>>);
        }
        Appended::Done(outcome)
    }
}

struct SingleServer;

impl Leadership for SingleServer {
    fn facts(&self) -> LeadershipFacts {
        LeadershipFacts { leader: "127.0.0.1:8300".into(), peers: vec!["127.0.0.1:8300".into()], ..Default::default() }
    }

    fn leads(&self) -> bool {
        true
    }
}

pub(crate) enum Called {
    Replied(Vec<u8>),
    Refused(Fault),
    /// Handle of a parked call. Dropping it ends the wait.
    Parked(Box<dyn Parked>),
}

impl Called {
    pub(crate) fn replied(self) -> Vec<u8> {
        match self {
            Self::Replied(reply) => reply,
            Self::Refused(fault) => panic!("refused: {fault}"),
            Self::Parked(_) => panic!("parked"),
        }
    }

    pub(crate) fn refused(self) -> String {
        match self {
            Self::Refused(fault) => fault.to_string(),
            Self::Replied(reply) => panic!("replied: {reply:x?}"),
            Self::Parked(_) => panic!("parked"),
        }
    }
}

pub(crate) struct Server {
    methods: Dispatch,
    context: Arc<Context>,
    sent: tokio::sync::Mutex<mpsc::Receiver<Sent>>,
    inbox: Arc<Inbox>,
    holds: std::sync::Mutex<Vec<Box<dyn Parked>>>,
    evaluator: tokio::task::JoinHandle<()>,
    services: Option<(Arc<Services>, Arc<Entrance>)>,
}

impl Server {
    pub(crate) fn new() -> Self {
        Self::over(false, Listener::Rpc, proconsul_services::register)
    }

    /// Server for the methods of byte 7.
    pub(crate) fn insecure() -> Self {
        Self::over(false, Listener::Insecure, proconsul_services::register_insecure)
    }

    pub(crate) fn with_slow_log() -> Self {
        Self::over(true, Listener::Rpc, proconsul_services::register)
    }

    /// Server that resolves its callers' tokens with these authorizers.
    pub(crate) fn with_rights(authorizers: Arc<dyn Authorizers>) -> Self {
        Self::with(false, Listener::Rpc, proconsul_services::register, authorizers)
    }

    pub(crate) fn insecure_with_rights(authorizers: Arc<dyn Authorizers>) -> Self {
        Self::with(false, Listener::Insecure, proconsul_services::register_insecure, authorizers)
    }

    pub(crate) fn with_gossip(gossip: &Arc<dyn Gossip>, authorizers: Arc<dyn Authorizers>) -> Self {
        let register = |registry: &mut Registry, context: &Arc<Context>| {
            proconsul_services::register_with_gossip(registry, context, gossip);
        };
        Self::with(false, Listener::Rpc, register, authorizers)
    }

    /// Server with ACLs and the service mesh too. No leader task runs.
    pub(crate) fn with_features(features: Features) -> Self {
        let plain = Self::new();
        let services = Services::new((*plain.context).clone(), features);
        let mut registry = Registry::new(&METHODS, Listener::Rpc);
        proconsul_services::register(&mut registry, &services.context);
        services.register(&mut registry, &mut Registry::new(&METHODS, Listener::Insecure));
        let methods = registry.into_service();
        let own = methods.clone();
        let entrance: Arc<Entrance> = Arc::new(move |call| own.clone().call(call));
        services.calls.connect(&entrance);
        Self { methods, context: Arc::clone(&services.context), services: Some((services, entrance)), ..plain }
    }

    /// Services of a server [`with_features`](Self::with_features).
    pub(crate) fn services(&self) -> &Arc<Services> {
        &self.services.as_ref().unwrap().0
    }

    fn over(slow: bool, listener: Listener, register: fn(&mut Registry, &Arc<Context>)) -> Self {
        Self::with(slow, listener, register, Arc::new(AllowAll))
    }

    fn with(
        slow: bool,
        listener: Listener,
        register: impl FnOnce(&mut Registry, &Arc<Context>),
        authorizers: Arc<dyn Authorizers>,
    ) -> Self {
        let store = Arc::new(Store::new());
        let parked_queries = ParkedQueries::new(Arc::clone(&store), QueryTimes::default());
        let session_clock = SessionClock::new(Arc::clone(&store), SESSION_TTL_MIN);
        store.follow(&session_clock);
        store.follow(&parked_queries);
        let log = Arc::new(ImmediateLog { store: Arc::clone(&store), index: AtomicU64::new(10), slow });
        let evaluator = tokio::spawn(Arc::clone(&parked_queries).run());
        tokio::spawn(Arc::clone(&session_clock).run(Arc::clone(&log) as Arc<dyn Log>));
        let context = Context::new("dc1".into(), store, parked_queries, log, Arc::new(SingleServer))
            .with_authorizers(authorizers)
            .with_session_clock(session_clock);
        let context = Arc::new(context);
        let mut registry = Registry::new(&METHODS, listener);
        register(&mut registry, &context);
        if listener == Listener::Rpc {
            let consensus: Arc<dyn Consensus> = Arc::new(SoleServer::new(&context, "id", "1.21.4"));
            proconsul_services::register_consensus(&mut registry, &context, &consensus);
        }
        let (sender, sent) = mpsc::channel(ANSWERS_MAX);
        Self {
            methods: registry.into_service(),
            context,
            sent: sent.into(),
            inbox: Arc::new(Inbox(sender)),
            holds: Default::default(),
            evaluator,
            services: None,
        }
    }

    pub(crate) fn registry(&self) -> Arc<Registry> {
        self.methods.registry()
    }

    /// Makes one call, and parks it if the method asks for that.
    pub(crate) async fn call(&self, name: &str, body: &[u8]) -> Called {
        self.call_until(name, body, None).await
    }

    pub(crate) async fn send(&self, name: &str, argument: &Value) -> Called {
        self.call(name, &proconsul_msgpack::to_vec(argument).unwrap()).await
    }

    async fn call_until(&self, name: &str, body: &[u8], deadline: Option<Instant>) -> Called {
        let method_index = methods::find(name).unwrap();
        let info = CallInfo {
            method: &METHODS[usize::from(method_index)],
            method_index,
            peer: ([127, 0, 0, 1], 1).into(),
            received: Instant::now(),
            deadline,
        };
        match self.methods.clone().call(Call::new(info, body)).await {
            Err(fault) => Called::Refused(fault),
            Ok(Answer::Now(Reply::Encoded(bytes))) => Called::Replied(bytes.to_vec()),
            Ok(Answer::Now(Reply::Value(value))) => {
                let mut bytes = Vec::new();
                value.encode(&mut bytes).unwrap();
                Called::Replied(bytes)
            }
            Ok(Answer::Later(park)) => Called::Parked(park.park(reply_to(Arc::clone(&self.inbox) as _, 0))),
        }
    }

    /// Answer of a call that sees no change until its deadline.
    pub(crate) async fn until_the_end_of_the_wait(&self, name: &str, argument: &Value) -> Value {
        let body = proconsul_msgpack::to_vec(argument).unwrap();
        let soon = Instant::now() + Duration::from_millis(1);
        let Called::Parked(hold) = self.call_until(name, &body, Some(soon)).await else {
            panic!("{name} does not wait");
        };
        let answer = self.answer().await;
        drop(hold);
        answer
    }

    /// Next reply to any parked call.
    pub(crate) async fn answer(&self) -> Value {
        proconsul_msgpack::from_slice(&self.encoded_answer().await).unwrap()
    }

    pub(crate) async fn encoded_answer(&self) -> Vec<u8> {
        let mut sent = self.sent.lock().await;
        let (_, answer) = tokio::time::timeout(ANSWER_TIME, sent.recv()).await.expect("nobody is answered").unwrap();
        answer.unwrap()
    }

    /// Keeps a call parked until [`close`](Self::close).
    pub(crate) fn keep(&self, hold: Box<dyn Parked>) {
        self.holds.lock().unwrap().push(hold);
    }

    pub(crate) fn store(&self) -> &Arc<Store> {
        &self.context.store
    }

    /// Appends an entry that no client could write: imported items come from peering.
    pub(crate) fn log(&self, entry: Entry) {
        match self.context.log.append(entry) {
            Appended::Done(Ok(Outcome::Error(cause))) => panic!("refused: {cause}"),
            Appended::Done(Ok(_)) => {}
            Appended::Done(Err(fault)) => panic!("refused: {fault}"),
            Appended::Pending(_) => panic!("this log is not slow"),
        }
    }

    /// Number of evaluations of parked queries, once all tasks had a turn.
    pub(crate) async fn evaluations(&self) -> u64 {
        self.counts().await.evaluations
    }

    /// Counters of the parked queries, once all tasks had a turn.
    pub(crate) async fn counts(&self) -> Counts {
        for _ in 0..TURNS {
            tokio::task::yield_now().await;
        }
        self.context.lot.counts()
    }

    /// Ends all waits, and expects a reply to each.
    pub(crate) async fn close(&self) {
        self.context.lot.close();
        let waiting = std::mem::take(&mut *self.holds.lock().unwrap());
        for _ in &waiting {
            let (_, answer) = self.sent.lock().await.recv().await.unwrap();
            answer.unwrap();
        }
        assert_eq!(self.context.lot.counts().parked, 0);
    }

    /// Checks that other calls are still served.
    pub(crate) async fn assert_lives(&self) {
        assert!(!self.evaluator.is_finished());
        assert_eq!(self.call("Status.Ping", &[0x80]).await.replied(), [0x80]);
        let nodes = self.call("Catalog.ListNodes", &[0x80]).await.replied();
        assert!(proconsul_msgpack::from_slice::<Value>(&nodes).unwrap().get("Nodes").is_some());
    }
}
