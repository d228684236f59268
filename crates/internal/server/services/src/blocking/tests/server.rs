//! Server with one query of the test's own, and a connection that records its answers.
use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    task::{Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use proconsul_netrpc::{
    Answer, Call, Fault, HandlerFuture, Park, Parked, Reply,
    internal::{SendAnswer, reply_to},
};
use proconsul_state::{Entry, Snapshot, Store, WatchSet};
use proconsul_structs::{
    GoDuration, Method,
    kvs::{DirEntry, IndexedDirEntries, KeyRequest, KvOp, KvsRequest},
    methods::kvs::Get,
    query::{QueryMeta, QueryOptions},
};
use proconsul_types::CallInfo;
use tokio::{task::yield_now, time::Instant};

use crate::{
    Context, Leadership, LeadershipFacts, Services, View,
    blocking::{Counts, Found, PARKED_MAX, ParkedQueries, Query, QueryTimes, query},
    call::Methods,
    stub,
};

/// Wait that outlasts every test.
pub(super) const LONG: Duration = Duration::from_secs(300);
/// Turns of the executor after which everything possible has happened.
const TURNS: usize = 50;
/// Turns after which a test gives up: an evaluator yields once per few entries, so a thousand are plenty.
const TURNS_MAX: usize = 1_000;

/// Connection that records its answers.
#[derive(Default)]
pub(super) struct Inbox(pub(super) Mutex<Vec<(u64, Result<Bytes, Fault>)>>);

impl SendAnswer for Inbox {
    fn send(&self, slot: u64, answer: Result<Bytes, Fault>) {
        self.0.lock().push((slot, answer));
    }
}

/// Evaluation of a test's query, in place of a real method's.
pub(super) type Evaluate =
    dyn Fn(&KeyRequest, &Snapshot, &mut WatchSet) -> Result<Found<IndexedDirEntries>, Fault> + Send + Sync;

struct TestQuery(Box<Evaluate>);

impl Query for TestQuery {
    type Method = Get;

    fn evaluate(
        &self,
        View { at, .. }: View<'_>,
        request: &KeyRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedDirEntries>, Fault> {
        (self.0)(request, at, watches)
    }
}

/// Reads one key, as `KVS.Get` does.
pub(super) fn one_key(
    request: &KeyRequest,
    at: &Snapshot,
    watches: &mut WatchSet,
) -> Result<Found<IndexedDirEntries>, Fault> {
    let read = at.kv_get(&request.key, watches).expect("the tests name a key");
    Ok(Found {
        something: read.entry.is_some(),
        also: None,
        reply: IndexedDirEntries {
            entries: read.entry.map(|entry| vec![DirEntry::clone(entry)]),
            query_meta: meta(read.index()),
        },
    })
}

fn meta(index: u64) -> QueryMeta {
    QueryMeta { index, ..QueryMeta::default() }
}

/// Writes to the store as the log would, without a method's handler.
#[derive(Clone)]
pub(super) struct Writer {
    pub(super) store: Arc<Store>,
    pub(super) index: Arc<AtomicU64>,
}

impl Writer {
    pub(super) fn apply(&self, op: KvOp, key: &str, value: &str) {
        let dir_ent = DirEntry { key: key.into(), value: Some(Bytes::from(value.to_owned())), ..DirEntry::default() };
        let index = self.index.fetch_add(1, SeqCst) + 1;
        let applied =
            self.store.apply(index, &Entry::Kvs(Box::new(KvsRequest { op, dir_ent, ..KvsRequest::default() })));
        assert!(!applied.changes.is_empty(), "a write of a test changes something");
    }

    pub(super) fn set(&self, key: &str, value: &str) {
        self.apply(KvOp::Set, key, value);
    }

    pub(super) fn delete(&self, key: &str) {
        self.apply(KvOp::Delete, key, "");
    }

    pub(super) fn index(&self) -> u64 {
        self.store.snapshot().index
    }
}

/// A leader, until a test sets `is_behind`.
#[derive(Default)]
pub(super) struct Role {
    pub(super) is_behind: AtomicBool,
}

impl Leadership for Role {
    fn facts(&self) -> LeadershipFacts {
        LeadershipFacts { leader: "127.0.0.1:8300".into(), ..Default::default() }
    }

    fn leads(&self) -> bool {
        !self.is_behind_leader()
    }

    fn is_behind_leader(&self) -> bool {
        self.is_behind.load(SeqCst)
    }
}

/// Server with one method and one connection, whose evaluator runs.
pub(super) struct Server {
    pub(super) context: Arc<Context>,
    pub(super) role: Arc<Role>,
    pub(super) writer: Writer,
    pub(super) inbox: Arc<Inbox>,
    pub(super) methods: Methods,
    pub(super) evaluator: tokio::task::JoinHandle<()>,
}

/// Result of a call.
pub(super) enum CallOutcome {
    Answered(Answered),
    Parked(Box<dyn Parked>),
}

/// Index and value of an answer, or the text of the fault.
pub(super) type Answered = Result<(u64, Option<String>), String>;

impl Server {
    pub(super) fn new() -> Self {
        Self::with_query(|_| Box::new(one_key), PARKED_MAX)
    }

    pub(super) fn with_query(ask: impl FnOnce(Writer) -> Box<Evaluate>, parked_max: usize) -> Self {
        let store = Arc::new(Store::new());
        let parked_queries = ParkedQueries::bounded(Arc::clone(&store), QueryTimes::default(), parked_max);
        store.follow(&parked_queries);
        let writer = Writer { store: Arc::clone(&store), index: Arc::default() };
        let evaluator = tokio::spawn(Arc::clone(&parked_queries).run());
        let role = Arc::new(Role::default());
        let context = Arc::new(Context { leadership: Arc::clone(&role) as _, ..stub::over(store, parked_queries) });
        let mut methods = Methods::new(&Services::around(&context));
        methods.add::<Get>(query(&context, TestQuery(ask(writer.clone()))));
        // Every table has been written to: an index of zero would be answered as one.
        writer.set("warm", "1");
        Self { context, role, writer, inbox: Arc::default(), methods, evaluator }
    }

    pub(super) fn counts(&self) -> Counts {
        self.context.lot.counts()
    }

    /// Calls the method, up to the point where the call would be parked.
    pub(super) fn look(
        &self,
        key: &str,
        past: u64,
        wait: Duration,
        deadline: Option<Instant>,
    ) -> Result<Answer, Fault> {
        let request = KeyRequest {
            key: key.into(),
            query_options: QueryOptions {
                min_query_index: past,
                max_query_time: GoDuration::from(wait),
                ..QueryOptions::default()
            },
            ..KeyRequest::default()
        };
        let body = proconsul_msgpack::to_vec(&request).unwrap();
        let info = CallInfo {
            method: Get::ROW,
            method_index: Get::INDEX,
            peer: ([127, 0, 0, 1], 1).into(),
            received: Instant::now().into(),
            deadline: deadline.map(Into::into),
        };
        let mut future = HandlerFuture::from(self.methods.attempt(Call::new(info, &body)));
        match Future::poll(Pin::new(&mut future), &mut std::task::Context::from_waker(Waker::noop())) {
            Poll::Ready(answer) => answer,
            Poll::Pending => panic!("a query is answered or parked in its turn"),
        }
    }

    pub(super) fn park(&self, slot: u64, park: Box<dyn Park>) -> Box<dyn Parked> {
        park.park(reply_to(Arc::clone(&self.inbox) as _, slot))
    }

    pub(super) fn ask_until(
        &self,
        slot: u64,
        key: &str,
        past: u64,
        wait: Duration,
        deadline: Option<Instant>,
    ) -> CallOutcome {
        match self.look(key, past, wait, deadline) {
            Ok(Answer::Later(park)) => CallOutcome::Parked(self.park(slot, park)),
            Ok(Answer::Now(Reply::Value(value))) => {
                let mut bytes = Vec::new();
                value.encode(&mut bytes).unwrap();
                CallOutcome::Answered(read(&Ok(bytes.into())))
            }
            Ok(Answer::Now(Reply::Encoded(bytes))) => CallOutcome::Answered(read(&Ok(bytes))),
            Err(fault) => CallOutcome::Answered(Err(fault.to_string())),
        }
    }

    /// Calls the method, and expects the call to be parked.
    pub(super) fn wait_for(&self, slot: u64, key: &str, past: u64) -> Box<dyn Parked> {
        match self.ask_until(slot, key, past, LONG, None) {
            CallOutcome::Parked(hold) => hold,
            CallOutcome::Answered(answer) => panic!("{key} past {past} is answered at once: {answer:?}"),
        }
    }

    /// Calls the method, and expects an answer at once.
    pub(super) fn ask(&self, key: &str, past: u64) -> Answered {
        match self.ask_until(0, key, past, LONG, None) {
            CallOutcome::Parked(_) => panic!("{key} past {past} is parked"),
            CallOutcome::Answered(answer) => answer,
        }
    }

    /// Answers so far, in the order of slots.
    pub(super) fn answers(&self) -> Vec<(u64, Answered)> {
        let mut answers: Vec<_> = self.inbox.0.lock().iter().map(|(slot, answer)| (*slot, read(answer))).collect();
        answers.sort_by_key(|(slot, _)| *slot);
        answers
    }

    /// Waits until there are this many answers in all.
    pub(super) async fn answered(&self, count: usize) -> Vec<(u64, Answered)> {
        for _ in 0..TURNS_MAX {
            if self.inbox.0.lock().len() >= count {
                break;
            }
            yield_now().await;
        }
        let answers = self.answers();
        assert_eq!(answers.len(), count, "{answers:?}");
        answers
    }
}

fn read(answer: &Result<Bytes, Fault>) -> Answered {
    let bytes = answer.as_ref().map_err(ToString::to_string)?;
    let reply: IndexedDirEntries = proconsul_msgpack::from_slice(bytes).unwrap();
    assert!(reply.query_meta.known_leader);
    let value = |entry: &DirEntry| String::from_utf8(entry.value.clone().unwrap_or_default().to_vec()).unwrap();
    Ok((reply.query_meta.index, reply.entries.and_then(|entries| entries.first().map(value))))
}

pub(super) fn found(index: u64, value: &str) -> Answered {
    Ok((index, Some(value.to_owned())))
}

pub(super) fn absent(index: u64) -> Answered {
    Ok((index, None))
}

/// Lets the evaluator finish its work. The paused clock stands still meanwhile.
pub(super) async fn settle() {
    for _ in 0..TURNS {
        yield_now().await;
    }
}
