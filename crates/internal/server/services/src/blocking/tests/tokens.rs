//! Queries with different tokens share an evaluation exactly if their permissions agree.
use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    task::{Poll, Waker},
    time::Duration,
};

use proconsul_msgpack::GoStr;
use proconsul_netrpc::{Answer, Call, Fault, HandlerFuture, Parked};
use proconsul_state::{Entry, Snapshot, WatchSet, acl::ANONYMOUS_SECRET};
use proconsul_structs::{
    Method, Token,
    acl::{AclPolicy, AclPolicyBatchSetRequest},
    kvs::{DirEntry, IndexedDirEntries, KeyRequest},
    methods::kvs::List,
    query::{QueryMeta, QueryOptions},
};
use proconsul_types::CallInfo;
use tokio::time::{Instant, advance};

use super::server::{Server, settle};
use crate::{
    Access, Authorizer, Authorizers, Context, Rights, Services, View,
    blocking::{Found, Query, query, shared::into_bytes},
    call::Methods,
    stub,
};

/// Keys of the list, of which only the last is secret.
const KEYS: usize = 20;

/// Every token may read `app/`. Only tokens whose secret begins with `admin` may read `app/secret`.
struct ByName;

struct Reader {
    is_admin: bool,
}

impl Authorizers for ByName {
    fn of(&self, token: Option<&Token>) -> Result<Rights, Fault> {
        let is_admin = token.is_some_and(|token| token.reveal().as_bytes().starts_with(b"admin"));
        Ok(Rights::new(Arc::new(Reader { is_admin })))
    }
}

impl Authorizer for Reader {
    fn allows(&self, access: Access<'_>) -> bool {
        self.is_admin || access != Access::KeyRead(&"app/secret".into())
    }

    fn accessor(&self) -> Option<GoStr> {
        None
    }
}

/// Lists the keys that the caller may read, and counts its evaluations. `meanwhile` runs after each.
struct CountedList {
    evaluations: Arc<AtomicUsize>,
    meanwhile: Box<dyn Fn() + Send + Sync>,
}

impl Query for CountedList {
    type Method = List;

    fn is_shareable(&self) -> bool {
        true
    }

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &KeyRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedDirEntries>, Fault> {
        self.evaluations.fetch_add(1, SeqCst);
        let (index, mut entries) = at.kv_list(&request.key, watches);
        let results_filtered_by_acls =
            rights.filter(&mut entries, |rights, one| rights.allows(Access::KeyRead(&one.key)));
        let entries = Some(entries.iter().map(|entry| DirEntry::clone(entry)).collect());
        let query_meta = QueryMeta { index, results_filtered_by_acls, ..QueryMeta::default() };
        (self.meanwhile)();
        Ok(Found { something: true, also: None, reply: IndexedDirEntries { entries, query_meta } })
    }
}

struct World {
    server: Server,
    evaluations: Arc<AtomicUsize>,
}

/// Number of keys in a reply, and whether it says that it was filtered.
type Seen = (usize, bool);

fn seen(bytes: &[u8]) -> Seen {
    let reply: IndexedDirEntries = proconsul_msgpack::from_slice(bytes).unwrap();
    (reply.entries.unwrap_or_default().len(), reply.query_meta.results_filtered_by_acls)
}

impl World {
    /// If `is_busy`, another key is written during each evaluation.
    fn new(is_busy: bool) -> Self {
        let mut server = Server::new();
        let plain = stub::over(Arc::clone(&server.context.store), Arc::clone(&server.context.lot));
        let context = Arc::new(Context { authorizers: Arc::new(ByName), ..plain });
        let (evaluations, writer) = (Arc::<AtomicUsize>::default(), server.writer.clone());
        let meanwhile = Box::new(move || _ = is_busy.then(|| writer.set(&format!("other/{}", writer.index()), "1")));
        server.methods = Methods::new(&Services::around(&context));
        server.methods.add::<List>(query(&context, CountedList { evaluations: Arc::clone(&evaluations), meanwhile }));
        (1..KEYS).for_each(|key| server.writer.set(&format!("app/{key}"), "1"));
        server.writer.set("app/secret", "1");
        Self { server, evaluations }
    }

    fn call(&self, token: &str, past: u64) -> Answer {
        self.call_with(QueryOptions { token: Token::new(token), min_query_index: past, ..QueryOptions::default() })
    }

    fn call_with(&self, query_options: QueryOptions) -> Answer {
        let request = KeyRequest { key: "app/".into(), query_options, ..KeyRequest::default() };
        let body = proconsul_msgpack::to_vec(&request).unwrap();
        let (peer, received) = (([127, 0, 0, 1], 1).into(), Instant::now().into());
        let info = CallInfo { method: List::ROW, method_index: List::INDEX, peer, received, deadline: None };
        let mut future = HandlerFuture::from(self.server.methods.attempt(Call::new(info, &body)));
        match Future::poll(Pin::new(&mut future), &mut std::task::Context::from_waker(Waker::noop())) {
            Poll::Ready(answer) => answer.unwrap(),
            Poll::Pending => panic!("a query is answered or parked in its turn"),
        }
    }

    /// Sends a blocking query whose index is long past.
    fn ask(&self, token: &str) -> Seen {
        let Answer::Now(reply) = self.call(token, 1) else { panic!("the query of {token} is parked") };
        seen(&into_bytes(reply).unwrap())
    }

    /// Parks 100 queries: the even slots have the tokens of admins, the odd slots the tokens of agents.
    fn park_all(&self) -> Vec<Box<dyn Parked>> {
        let past = self.server.writer.index();
        let park = |slot: u64| {
            let token = format!("{}-{slot}", if slot.is_multiple_of(2) { "admin" } else { "agent" });
            let Answer::Later(park) = self.call(&token, past) else { panic!("the query of {token} is answered") };
            self.server.park(slot, park)
        };
        (0..100).map(park).collect()
    }

    /// Asserts that each of the parked queries got the keys that its token may read.
    async fn assert_answered(&self, keys: usize) {
        settle().await;
        let inbox = self.server.inbox.0.lock();
        assert_eq!(inbox.len(), 100);
        for (slot, answer) in inbox.iter() {
            let expected = if slot.is_multiple_of(2) { (keys, false) } else { (keys - 1, true) };
            assert_eq!(seen(answer.as_ref().unwrap()), expected, "slot {slot}");
        }
    }

    /// Number of evaluations since the last call.
    fn evaluated(&self) -> usize {
        self.evaluations.swap(0, SeqCst)
    }
}

#[tokio::test(start_paused = true)]
async fn a_hundred_tokens_with_two_kinds_of_permissions_cost_two_evaluations() {
    let world = World::new(false);
    let _parked = world.park_all();
    assert_eq!((world.evaluated(), world.server.counts().entries), (2, 100));
    world.server.writer.set("app/new", "1");
    world.assert_answered(KEYS + 1).await;
    assert_eq!(world.evaluated(), 2);
}

#[tokio::test(start_paused = true)]
async fn woken_queries_share_an_evaluation_although_the_store_moves_on() {
    let world = World::new(true);
    let _parked = world.park_all();
    settle().await;
    world.evaluated();
    world.server.writer.set("app/new", "1");
    world.assert_answered(KEYS + 1).await;
    assert_eq!(world.evaluated(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_query_that_arrives_after_a_write_sees_it() {
    let world = World::new(false);
    assert_eq!([world.ask("admin-1"), world.ask("admin-2")], [(KEYS, false); 2]);
    assert_eq!(world.evaluated(), 1);
    world.server.writer.delete("app/1");
    assert_eq!(world.ask("admin-3"), (KEYS - 1, false));
}

#[tokio::test(start_paused = true)]
async fn an_anonymous_caller_is_not_told_what_a_token_with_its_permissions_is_told() {
    let world = World::new(false);
    let replies = ["agent-1", "", ANONYMOUS_SECRET, "agent-2"].map(|token| world.ask(token));
    assert_eq!(replies.map(|(_, is_filtered)| is_filtered), [true, false, false, true]);
    assert_eq!(world.evaluated(), 2);
}

#[tokio::test(start_paused = true)]
async fn an_evaluation_ends_with_its_time_and_with_a_restore() {
    let world = World::new(false);
    world.ask("admin-1");
    advance(Duration::from_millis(51)).await;
    world.ask("admin-2");
    assert_eq!(world.evaluated(), 2);
    let store = &world.server.context.store;
    store.replace(Snapshot { index: store.snapshot().index, ..Snapshot::default() });
    assert!(matches!(world.call("admin-3", 1), Answer::Later(_)), "the restored store has no key, and no index");
}

#[tokio::test(start_paused = true)]
async fn callers_that_allow_not_modified_share_only_with_callers_of_their_index() {
    let world = World::new(false);
    for (token, min_query_index) in [("admin-1", 1), ("admin-2", 2), ("admin-3", 2)] {
        let token = Token::new(token);
        world.call_with(QueryOptions {
            token,
            min_query_index,
            allow_not_modified_response: true,
            ..Default::default()
        });
    }
    assert_eq!(world.evaluated(), 2);
}

#[tokio::test(start_paused = true)]
async fn an_evaluation_from_before_an_acl_write_answers_no_woken_query() {
    let world = World::new(false);
    let _parked = world.park_all();
    let writer = &world.server.writer;
    writer.set("app/new", "1");
    assert_eq!(world.ask("admin-early"), (KEYS + 1, false));
    writer.delete("app/new");
    let policy =
        AclPolicy { id: "00000000-0000-0000-0000-0000000000aa".into(), name: "a".into(), ..AclPolicy::default() };
    let entry = Entry::AclPolicySet(Box::new(AclPolicyBatchSetRequest { policies: Some(vec![policy.into()]) }));
    writer.store.apply(writer.index.fetch_add(1, SeqCst) + 1, &entry);
    world.assert_answered(KEYS).await;
}
