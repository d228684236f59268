mod backend; // the typed entry
mod grpc; // gRPC calls for the leader
mod recipe; // a new method, added as the manual says

use std::{
    collections::VecDeque,
    net::SocketAddr,
    sync::atomic::{AtomicBool, Ordering::SeqCst},
};

use parking_lot::Mutex;
use proconsul_msgpack::{Value, from_slice, to_vec};
use proconsul_services::{
    Features, LeadershipFacts, ServerBackend, Services,
    blocking::{ParkedQueries, QueryTimes},
};
use proconsul_state::Store;
use proconsul_structs::{
    Method,
    kvs::{DirEntry, KeyRequest, KvOp, KvsRequest},
    methods,
    query::QueryOptions,
    session::{SessionOp, SessionRequest, SessionSpecificRequest},
};
use proconsul_types::WireText;
use tokio::time::{Instant, sleep, timeout};

use super::*;
use crate::sole_log::SoleLog;

const LEADER: &str = "10.0.0.1:8300";

/// Servers that answer what they are told to, and note who was called.
#[derive(Default)]
struct Script {
    answers: Mutex<VecDeque<Result<Bytes, Fault>>>,
    called: Mutex<Vec<(String, &'static str)>>,
    is_silent: AtomicBool,
}

impl Servers for Script {
    fn probe<'a>(&'a self, _: &'a str, _: SocketAddr) -> BoxFuture<'a, ()> {
        panic!("a server without Raft misses no heartbeats")
    }

    fn send<'a>(&'a self, to: Destination<'a>, call: &'a ForwardedCall) -> BoxFuture<'a, Result<Bytes, ForwardError>> {
        let to = match to {
            Destination::Datacenter(name) => name.to_owned(),
            Destination::Server { address, .. } => address.to_string(),
        };
        let is_silent = self.is_silent.load(SeqCst) && to == LEADER;
        self.called.lock().push((to, call.info.method.name));
        if is_silent {
            return Box::pin(std::future::pending());
        }
        let answer = self.answers.lock().pop_front().unwrap_or_else(|| Ok(call.body.clone()));
        Box::pin(async move { answer.map_err(ForwardError::Failed) })
    }
}

/// Leadership that a test changes.
#[derive(Default)]
struct Role {
    leads: AtomicBool,
    leader: Mutex<GoStr>,
}

impl Leadership for Role {
    fn facts(&self) -> LeadershipFacts {
        LeadershipFacts { leader: self.leader.lock().clone(), ..LeadershipFacts::default() }
    }

    fn leads(&self) -> bool {
        self.leads.load(SeqCst)
    }
}

struct Server {
    others: Arc<Script>,
    role: Arc<Role>,
    forward: Forward,
    backend: ServerBackend,
}

fn server(leads: bool, leader: &'static str) -> Server {
    server_with(leads, leader, |context| context, |_| {})
}

fn server_with(
    leads: bool,
    leader: &'static str,
    adjust: impl FnOnce(proconsul_services::Context) -> proconsul_services::Context,
    register: impl FnOnce(&mut Methods),
) -> Server {
    let store = Arc::new(Store::new());
    let parked_queries = ParkedQueries::new(Arc::clone(&store), QueryTimes::default());
    let log = Arc::new(SoleLog::new(Arc::clone(&store), GoStr::from(LEADER)));
    let role = Arc::new(Role { leads: AtomicBool::new(leads), leader: Mutex::new(leader.into()) });
    let context = proconsul_services::Context::new("dc1".into(), store, parked_queries, log, Arc::clone(&role) as _);
    let mut methods = Methods::standard(&Services::new(adjust(context), Features::default()), None);
    register(&mut methods);
    let methods = Arc::new(methods);
    let others = Arc::new(Script::default());
    let forwarder = Forwarder {
        retry_budget: Mutex::default(),
        abandoned_writes: AbandonedWrites::default(),
        raft: None,
        leader_presence: None,
        acl: None,
        servers: Arc::clone(&others) as _,
        leadership: Arc::clone(&role) as _,
        datacenter: "dc1".into(),
        options: Options { random: || 0, ..Options::default() }.into(),
    };
    let forwarder = Arc::new(forwarder);
    let backend = ServerBackend::connect(&methods, Some(&(Arc::clone(&forwarder) as _)));
    Server { others, role, backend, forward: Forward::new(methods, Some(forwarder)) }
}

impl Server {
    async fn call<M: Method<Request: serde::Serialize>>(&mut self, request: &M::Request) -> Result<Value, String> {
        self.call_row(M::ROW, M::INDEX, &to_vec(request).unwrap()).await
    }

    async fn call_row(
        &mut self,
        method: &'static proconsul_types::MethodRow,
        method_index: u16,
        body: &[u8],
    ) -> Result<Value, String> {
        let peer = SocketAddr::from(([127, 0, 0, 1], 1));
        let info = CallInfo { method, method_index, peer, received: std::time::Instant::now(), deadline: None };
        match self.forward.call(Call::new(info, body)).await {
            Ok(Answer::Now(Reply::Encoded(reply))) => Ok(from_slice(&reply).unwrap()),
            Ok(Answer::Now(Reply::Value(reply))) => {
                let mut encoded = Vec::new();
                reply.encode(&mut encoded).unwrap();
                Ok(from_slice(&encoded).unwrap())
            }
            Ok(Answer::Later(_)) => Err("parked".to_owned()),
            Err(fault) => Err(fault.to_string()),
        }
    }

    fn called(&self) -> Vec<(String, &'static str)> {
        std::mem::take(&mut *self.others.called.lock())
    }
}

fn to(server: &str, method: &'static str) -> (String, &'static str) {
    (server.to_owned(), method)
}

fn write(datacenter: &'static str) -> KvsRequest {
    let dir_ent = DirEntry { key: "a".into(), ..DirEntry::default() };
    KvsRequest { datacenter: datacenter.into(), op: KvOp::Set, dir_ent, ..KvsRequest::default() }
}

fn read(allow_stale: bool) -> KeyRequest {
    let query_options = QueryOptions { allow_stale, ..QueryOptions::default() };
    KeyRequest { key: "a".into(), query_options, ..KeyRequest::default() }
}

#[tokio::test(start_paused = true)]
async fn a_call_for_another_datacenter_goes_there_as_it_is() {
    let mut server = server(true, LEADER);
    let body: Value = from_slice(&to_vec(&write("dc2")).unwrap()).unwrap();
    assert_eq!(server.call::<methods::kvs::Apply>(&write("dc2")).await, Ok(body));
    assert_eq!(server.called(), [to("dc2", "KVS.Apply")]);
    server.others.answers.lock().push_back(Err(Fault::answer("rpc error making call: Must provide key")));
    let refused = server.call::<methods::kvs::Apply>(&write("dc2")).await;
    assert_eq!(refused, Err("rpc error making call: Must provide key".to_owned()));
    assert_eq!(server.called().len(), 1, "it is not made again");
    for here in ["", "dc1"] {
        assert!(server.call::<methods::kvs::Apply>(&write(here)).await.is_ok());
    }
    assert_eq!(server.called(), []);
}

#[tokio::test(start_paused = true)]
async fn a_follower_answers_only_those_who_take_old_answers() {
    let mut server = server(false, LEADER);
    server.call::<methods::kvs::Get>(&read(true)).await.unwrap();
    assert_eq!(server.called(), []);
    server.call::<methods::kvs::Get>(&read(false)).await.unwrap();
    server.call::<methods::kvs::Apply>(&write("")).await.unwrap();
    assert_eq!(server.called(), [to(LEADER, "KVS.Get"), to(LEADER, "KVS.Apply")]);
}

#[tokio::test(start_paused = true)]
async fn a_call_waits_for_a_leader_until_the_hold_time_is_over() {
    let mut server = server(false, "");
    let began = Instant::now();
    assert_eq!(server.call::<methods::kvs::Apply>(&write("")).await, Err("No cluster leader".to_owned()));
    let waited = began.elapsed();
    assert_eq!(waited, Options::default().hold * 3 / 2, "as long as Consul's last attempts");

    let role = Arc::clone(&server.role);
    tokio::spawn(async move {
        sleep(Duration::from_millis(10_400)).await;
        *role.leader.lock() = LEADER.into();
    });
    assert!(server.call::<methods::kvs::Apply>(&write("")).await.is_ok());
    assert_eq!(server.called(), [to(LEADER, "KVS.Apply")]);
}

#[tokio::test(start_paused = true)]
async fn a_server_that_becomes_the_leader_answers_itself() {
    let mut server = server(false, "");
    let role = Arc::clone(&server.role);
    tokio::spawn(async move {
        sleep(Duration::from_secs(1)).await;
        role.leads.store(true, SeqCst);
    });
    assert!(server.call::<methods::kvs::Apply>(&write("")).await.is_ok());
    assert_eq!(server.called(), []);
}

#[tokio::test(start_paused = true)]
async fn a_write_that_may_have_been_applied_is_not_made_again() {
    let mut server = server(false, LEADER);
    let lost = || Err(Fault::answer("rpc error making call: EOF"));
    server.others.answers.lock().push_back(lost());
    assert_eq!(
        server.call::<methods::kvs::Apply>(&write("")).await,
        lost().map_err(|fault: Fault| fault.to_string()).map(|_: Bytes| Value::Nil)
    );
    assert_eq!(server.called().len(), 1);
    // Nothing was changed by a server that has no leader, nor by a read.
    server.others.answers.lock().push_back(Err(Fault::answer("rpc error making call: No cluster leader")));
    assert!(server.call::<methods::kvs::Apply>(&write("")).await.is_ok());
    assert_eq!(server.called().len(), 2);
    server.others.answers.lock().push_back(lost());
    assert!(server.call::<methods::kvs::Get>(&read(false)).await.is_ok());
    assert_eq!(server.called().len(), 2);
}

#[tokio::test]
async fn a_costly_read_and_a_large_write_leave_the_turn_and_are_answered_alike() {
    let mut server = server(true, LEADER);
    let mut large = write("dc1");
    large.dir_ent.value = Some(vec![b'v'; 64 * 1024].into());
    server.call::<methods::kvs::Apply>(&large).await.unwrap();
    let stored = server.call::<methods::kvs::Get>(&read(false)).await.unwrap();
    assert!(to_vec(&stored).unwrap().len() > 64 * 1024);
    let mut begin = |method, method_index, body: &[u8]| {
        let peer = SocketAddr::from(([127, 0, 0, 1], 1));
        let info = CallInfo { method, method_index, peer, received: std::time::Instant::now(), deadline: None };
        server.forward.call(Call::new(info, body))
    };
    let (get, apply) = (to_vec(&read(false)).unwrap(), to_vec(&large).unwrap());
    assert!(matches!(begin(methods::kvs::Get::ROW, methods::kvs::Get::INDEX, &get), HandlerFuture::Ready(_)));
    assert!(matches!(begin(methods::kvs::Apply::ROW, methods::kvs::Apply::INDEX, &apply), HandlerFuture::Pending(_)));

    let mut filtered = proconsul_structs::query::DcSpecificRequest::default();
    filtered.query_options.filter = vec![r#"Node == "a""#; 500].join(" or ").into();
    let nodes =
        begin(methods::catalog::ListNodes::ROW, methods::catalog::ListNodes::INDEX, &to_vec(&filtered).unwrap());
    assert!(matches!(nodes, HandlerFuture::Pending(_)));
    assert!(matches!(nodes.await, Ok(Answer::Now(Reply::Encoded(_)))));
    filtered.datacenter = "dc2".into();
    server.call::<methods::catalog::ListNodes>(&filtered).await.unwrap();
    assert_eq!(server.called(), [to("dc2", "Catalog.ListNodes")]);
}

#[tokio::test(start_paused = true)]
async fn a_read_at_a_silent_leader_also_asks_its_successor_and_a_write_is_not_given_up() {
    const SUCCESSOR: &str = "10.0.0.2:8300";
    for is_read in [true, false] {
        let mut server = server(false, LEADER);
        server.others.is_silent.store(true, SeqCst);
        let role = Arc::clone(&server.role);
        tokio::spawn(async move {
            sleep(Duration::from_secs(20)).await;
            *role.leader.lock() = SUCCESSOR.into();
        });
        if is_read {
            timeout(Duration::from_secs(21), server.call::<methods::kvs::Get>(&read(false))).await.unwrap().unwrap();
            assert_eq!(server.called(), [to(LEADER, "KVS.Get"), to(SUCCESSOR, "KVS.Get")]);
        } else {
            assert!(timeout(Duration::from_secs(59), server.call::<methods::kvs::Apply>(&write(""))).await.is_err());
            assert_eq!(server.called(), [to(LEADER, "KVS.Apply")]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_keyring_is_forwarded_as_a_write() {
    use proconsul_structs::internal::{KeyringOp, KeyringRequest};
    type Keyring = methods::internal::KeyringOperation;
    let forwarder = server(false, LEADER).forward.forwarder.unwrap();
    for (operation, is_read) in [(KeyringOp::List, true), (KeyringOp::Install, false)] {
        let body = &to_vec(&KeyringRequest { operation, ..KeyringRequest::default() }).unwrap();
        let peer = SocketAddr::from(([127, 0, 0, 1], 1));
        let received = std::time::Instant::now();
        let info = CallInfo { method: Keyring::ROW, method_index: Keyring::INDEX, peer, received, deadline: None };
        assert_eq!(forwarder.forwarded(Call::new(info, body)).is_read(), is_read);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_is_not_held_if_the_leader_reports_a_datacenter_down() {
    let mut server = server(false, LEADER);
    let down = WireText::error_making_call(&WireText::DATACENTER_NOT_AVAILABLE);
    server.others.answers.lock().push_back(Err(down.clone().into()));
    assert_eq!(server.call::<methods::kvs::Get>(&read(false)).await, Err(down.to_string()));
}

/// Gives the server a leader after this time.
fn elect_after(server: &Server, time: Duration) {
    let role = Arc::clone(&server.role);
    tokio::spawn(async move {
        sleep(time).await;
        *role.leader.lock() = LEADER.into();
    });
}

#[tokio::test(start_paused = true)]
async fn a_blocking_query_waits_for_a_leader_as_long_as_it_would_wait_for_a_change() {
    let mut query = read(false);
    query.query_options.min_query_index = 1;
    query.query_options.max_query_time = Duration::from_secs(60).into();
    for (election_seconds, is_served) in [(65, true), (75, false)] {
        let mut server = server(false, "");
        elect_after(&server, Duration::from_secs(election_seconds));
        assert_eq!(server.call::<methods::kvs::Get>(&query).await.is_ok(), is_served);
    }
}

#[tokio::test(start_paused = true)]
async fn a_renewal_and_a_bootstrap_are_made_again_after_a_lost_connection() {
    let mut server = server(false, LEADER);
    let lost = || Err(Fault::answer("rpc error making call: EOF"));
    server.others.answers.lock().push_back(lost());
    server.call::<methods::session::Renew>(&SessionSpecificRequest::default()).await.unwrap();
    assert_eq!(server.called(), [to(LEADER, "Session.Renew"), to(LEADER, "Session.Renew")]);

    type Bootstrap = methods::acl::BootstrapTokens;
    server.others.answers.lock().push_back(lost());
    let peer = SocketAddr::from(([127, 0, 0, 1], 1));
    let received = std::time::Instant::now();
    let info = CallInfo { method: Bootstrap::ROW, method_index: Bootstrap::INDEX, peer, received, deadline: None };
    let forwarder = server.forward.forwarder.as_ref().unwrap();
    let call = forwarder.forwarded(Call::new(info, b"\x80"));
    assert!(forwarder.send_to_leader(&server.forward.methods, &call).await.is_ok());
    assert_eq!(server.called().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_held_write_outlasts_its_client_only_if_it_cannot_overwrite_a_later_one() {
    let mut server = server(false, "");
    elect_after(&server, Duration::from_secs(5));
    let second = Duration::from_secs(1);
    let destroy = SessionRequest { op: SessionOp::Destroy, ..SessionRequest::default() };
    assert!(timeout(second, server.call::<methods::session::Apply>(&destroy)).await.is_err());
    assert!(timeout(second, server.call::<methods::kvs::Apply>(&write(""))).await.is_err());
    sleep(second * 20).await;
    assert_eq!(server.called(), [to(LEADER, "Session.Apply")]);
}

#[tokio::test(start_paused = true)]
async fn writes_without_a_client_are_bounded() {
    let mut server = server(false, "");
    elect_after(&server, Duration::from_secs(1));
    let mut large = write("");
    large.op = KvOp::Cas;
    large.dir_ent.raft_index.modify_index = 7;
    large.dir_ent.value = Some(vec![0; (1 << 20) - 2 * abandoned::TASK_BYTES].into());
    let (body, room) = (to_vec(&large).unwrap(), abandoned::ABANDONED_BYTES_MAX >> 20);
    let peer = SocketAddr::from(([127, 0, 0, 1], 1));
    let received = std::time::Instant::now();
    type Apply = methods::kvs::Apply;
    let info = CallInfo { method: Apply::ROW, method_index: Apply::INDEX, peer, received, deadline: None };
    let forwarder = server.forward.forwarder.take().unwrap();
    for _ in 0..room + 3 {
        let methods = Arc::clone(&server.forward.methods);
        drop(Arc::clone(&forwarder).send(ForwardTarget::Leader, methods, Call::new(info, &body)));
    }
    sleep(Duration::from_secs(20)).await;
    assert_eq!(server.called().len(), room);
}
