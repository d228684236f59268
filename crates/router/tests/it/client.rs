//! The typed client, and its example.
use std::{
    collections::{BTreeMap, BTreeSet},
    future::{pending, ready},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use futures_util::future::{BoxFuture, join_all};
use proconsul_msgpack::{GoStr, Value};
use proconsul_netrpc::Server;
use proconsul_router::{
    Area, Balance, BuildError, Cause, Client, ClientBuilder, Destination, DialError, Dialler, Io, Policy, Request,
    Route, RouteError, RpcMethod, Transport,
};
use serde::de::IgnoredAny;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, duplex},
    net::TcpListener,
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};
use tower::{ServiceExt, limit::ConcurrencyLimitLayer};

#[path = "../../examples/three_servers.rs"]
#[expect(dead_code, reason = "the test has its own main")]
mod three_servers;

const SEC: Duration = Duration::from_secs(1);

/// Serves a session. `calls` counts the runs of `Test.Slow` and `Test.Elect`.
async fn serve(name: String, calls: Arc<AtomicUsize>, io: impl Io + 'static) {
    let elections = Arc::clone(&calls);
    let server = Server::builder()
        .method("Status.Peers", move |_, _: IgnoredAny| ready(Ok(vec![name.clone()])))
        .method("Status.Leader", async |_, _: IgnoredAny| Ok("leader"))
        .method("Status.Ping", async |_, _: IgnoredAny| Ok(()))
        .method("Test.Codes", async |_, _: IgnoredAny| Ok(BTreeMap::from([(7, "seven")])))
        .method("Test.City", async |_, _: IgnoredAny| Ok(GoStr::from(&b"Z\xfcrich"[..])))
        .method("Test.Elect", move |_, error: String| {
            ready(if elections.fetch_add(1, SeqCst) < 3 { Err(error.into()) } else { Ok(true) })
        })
        .method("Test.Slow", move |_, _: IgnoredAny| {
            calls.fetch_add(1, SeqCst);
            async {
                sleep(20 * SEC).await;
                Ok(true)
            }
        })
        .method("Test.Wait", async |_, query: BTreeMap<String, u64>| {
            sleep(Duration::from_nanos(query["MaxQueryTime"])).await;
            Ok(true)
        })
        .build();
    let _end = server.serve_session(io, std::net::SocketAddr::from(([127, 0, 0, 1], 1))).await;
}

/// Servers in memory, of any name. A server whose name begins with `crashes` loses each connection after a second.
#[derive(Clone, Default)]
struct InMemory(Arc<AtomicUsize>);

impl Dialler for InMemory {
    fn dial<'a>(&'a self, server: &'a str, _: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        let (here, there) = duplex(64 * 1024);
        let lifetime = if server.starts_with("crashes") { SEC } else { 3600 * SEC };
        tokio::spawn(timeout(lifetime, serve(server.to_owned(), Arc::clone(&self.0), there)));
        Box::pin(ready(Ok(Box::new(here) as Box<dyn Io>)))
    }
}

fn builder(servers: &[&str]) -> ClientBuilder {
    proconsul_testkit::ensure_seeded();
    Client::builder().servers(servers).dialler(InMemory::default()).balance(Balance::FirstListed)
}

async fn name(client: &Client) -> String {
    client.read::<Vec<String>>("Status.Peers", &()).await.unwrap().concat()
}

/// Serves connections that begin with `byte`, until `killed` has its name. It then closes all connections, but keeps its port.
async fn listen(host: &str, byte: u8, mut killed: watch::Receiver<String>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let name = format!("{host}:{}", listener.local_addr().unwrap().port());
    let own = name.clone();
    tokio::spawn(async move {
        let serving = async {
            let mut sessions = JoinSet::new();
            while let Ok((mut io, _)) = listener.accept().await {
                if io.read_u8().await.ok() == Some(byte) {
                    sessions.spawn(serve(own.clone(), Arc::default(), io));
                }
            }
            pending::<()>().await;
        };
        tokio::select! {
            () = serving => {}
            _ = killed.wait_for(|name| *name == own) => {}
        }
        while listener.accept().await.is_ok() {}
    });
    name
}

#[tokio::test]
async fn the_example_loses_no_call_when_its_server_is_killed() {
    for (kind, byte, host) in [("consul", 4, "127.0.0.1"), ("nomad", 3, "localhost")] {
        let (kill, killed) = watch::channel(String::new());
        let mut arguments = vec![kind.to_owned()];
        for _ in 0..3 {
            arguments.push(listen(host, byte, killed.clone()).await);
        }
        let (report, mut replies) = watch::channel(Vec::new());
        let killing = async {
            let first: String =
                replies.wait_for(|all| !all.is_empty()).await.map(|all| String::clone(&all[0])).unwrap();
            kill.send_replace(first.clone());
            replies.wait_for(|all| all.iter().filter(|name| **name != first).count() >= 3).await.unwrap();
        };
        tokio::select! {
            ended = three_servers::run(&arguments, |names| report.send_modify(|all| all.extend(names))) => panic!("{ended:?}"),
            () = killing => {}
        }
    }
}

#[test]
fn the_readme_leads_with_the_example() {
    let program = include_str!("../../README.md").split("```").nth(1).unwrap().strip_prefix("rust,no_run").unwrap();
    assert!(include_str!("../../examples/three_servers.rs").replace("pub(crate) ", "").ends_with(program));
}

struct Slow<const IS_READ: bool>;

impl<const IS_READ: bool> RpcMethod for Slow<IS_READ> {
    type Request = ();
    type Reply = bool;
    const NAME: &'static str = "Test.Slow";
    const IS_READ_ONLY: bool = IS_READ;
}

#[tokio::test(start_paused = true)]
async fn a_read_that_was_lost_is_sent_again_and_a_write_is_not() {
    let servers = InMemory::default();
    let client = || builder(&["crashes", "b"]).dialler(servers.clone()).build().unwrap();
    for result in [client().write("Test.Slow", &()).await, client().call::<Slow<false>>(&()).await] {
        let error = result.unwrap_err();
        assert!(error.may_have_run() && error.server() == Some("crashes"), "{error}");
    }
    assert_eq!(servers.0.load(SeqCst), 2);
    assert!(client().read::<bool>("Test.Slow", &()).await.unwrap());
    assert!(client().call::<Slow<true>>(&()).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_read_that_crashes_its_servers_runs_three_times_and_refusals_do_not_count() {
    let servers = InMemory::default();
    let names = ["crashes-1", "crashes-2", "crashes-3", "crashes-4", "crashes-5", "crashes-6"];
    let client = builder(&names).dialler(servers.clone()).build().unwrap();
    assert!(client.read::<bool>("Test.Slow", &()).await.unwrap_err().may_have_run());
    assert_eq!(servers.0.load(SeqCst), 3);
    // The fourth attempt succeeds.
    assert!(builder(&["a"]).build().unwrap().read::<bool>("Test.Elect", "No cluster leader").await.unwrap());
}

#[tokio::test]
async fn the_error_of_a_wrong_port_or_setting_names_the_mistake() {
    let error_at = async |address| {
        let client = Client::builder().servers([address]).retry_for(SEC / 10).build().unwrap();
        client.read::<()>("Status.Ping", &()).await.unwrap_err().to_string()
    };
    let other_byte = listen("127.0.0.1", 3, watch::Sender::default().subscribe()).await;
    let error = error_at(other_byte).await;
    assert!(["RPC port", "type byte", "TLS"].iter().all(|part| error.contains(part)), "{error}");

    // Like Go's HTTP server, this one says nothing before the end of the request line.
    let http = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = http.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let mut open = Vec::new();
        while let Ok((mut io, _)) = http.accept().await {
            while io.read_u8().await.is_ok_and(|byte| byte != b'\n') {}
            drop(io.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await);
            open.push(io);
        }
    });
    let error = error_at(address).await;
    assert!(error.contains("this is an HTTP port: give the server's RPC port"), "{error}");
}

/// Accepts each connection at once, as the kernel of a paused process does, and serves it after this time.
struct Paused(Duration);

impl Dialler for Paused {
    fn dial<'a>(&'a self, server: &'a str, _: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        let ((here, there), resumes, name) = (duplex(64 * 1024), sleep(self.0), server.to_owned());
        tokio::spawn(async move {
            resumes.await;
            serve(name, Arc::default(), there).await;
        });
        Box::pin(ready(Ok(Box::new(here) as Box<dyn Io>)))
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_that_is_paused_is_not_taken_for_a_wrong_port() {
    let client = builder(&["a"]).dialler(Paused(35 * SEC)).build().unwrap();
    client.write::<()>("Status.Ping", &()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_write_waits_for_a_leader_unless_the_settings_say_otherwise() {
    let write =
        async |builder: ClientBuilder| builder.build().unwrap().write::<bool>("Test.Elect", "No cluster leader").await;
    assert!(write(builder(&["a"])).await.unwrap());
    let error = write(builder(&["a"]).retry_for(Duration::ZERO)).await.unwrap_err();
    assert_eq!(error.to_string(), "Test.Elect to a failed: it answered: No cluster leader");
    assert!(!error.may_have_run());
    assert_eq!(write(builder(&["a"]).policy(Policy::SERVICE)).await.unwrap_err().answered(), Some("No cluster leader"));
}

#[tokio::test(start_paused = true)]
async fn a_write_that_a_leadership_transfer_has_rejected_is_held_and_has_not_run() {
    let write =
        async |builder: ClientBuilder, error: &str| builder.build().unwrap().write::<bool>("Test.Elect", error).await;
    for (error, is_unapplied) in [
        ("raft apply failed: leadership transfer in progress", true),
        ("rpc error making call: apply failed: leadership transfer in progress", true),
        ("raft apply failed: leadership lost while committing log", false),
        ("raft apply failed: invalid session: leadership transfer in progress", false),
    ] {
        assert_eq!(write(builder(&["a"]), error).await.is_ok(), is_unapplied, "{error}");
        let failure = write(builder(&["a"]).retry_for(Duration::ZERO), error).await.unwrap_err();
        assert_eq!(failure.may_have_run(), !is_unapplied, "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn clients_of_a_service_choose_their_server_at_random_and_starve_none_for_a_slow_read() {
    proconsul_testkit::ensure_seeded();
    let client = || {
        Client::builder().servers(["a", "b", "c"]).dialler(InMemory::default()).policy(Policy::SERVICE).build().unwrap()
    };
    let mut written = BTreeSet::new();
    for _ in 0..20 {
        written.insert(client().write::<Vec<String>>("Status.Peers", &()).await.unwrap());
    }
    assert_eq!(written.len(), 3);

    let client = client();
    client.read::<bool>("Test.Slow", &()).await.unwrap();
    let read = BTreeSet::from([name(&client).await, name(&client).await, name(&client).await]);
    assert_eq!(read.len(), 3);
}

/// Servers that run one call at a time. The server `full` lets no call wait.
struct OneAtATime;

impl Dialler for OneAtATime {
    fn dial<'a>(&'a self, server: &'a str, _: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        let name = server.to_owned();
        let builder = Server::builder().method("Status.Ping", async |_, _: IgnoredAny| Ok(())).method(
            "Test.Store",
            move |_, forwarded: String| {
                let name = name.clone();
                async move {
                    sleep(SEC / 10).await;
                    if forwarded.starts_with("rpc") { Err(forwarded.into()) } else { Ok(name) }
                }
            },
        );
        let waiting_bytes_max = if server == "full" { 0 } else { usize::MAX };
        let server = builder.layer(ConcurrencyLimitLayer::new(1)).waiting_bytes_max(waiting_bytes_max).build();
        let (here, there) = duplex(1 << 20);
        tokio::spawn(async move { server.serve_session(there, std::net::SocketAddr::from(([127, 0, 0, 1], 1))).await });
        Box::pin(ready(Ok(Box::new(here) as Box<dyn Io>)))
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_an_overloaded_server_refuses_has_not_run_and_goes_to_another_server() {
    let large = "x".repeat(70_000);
    let flood = async |client: &Client| join_all((0..6).map(|_| client.write::<String>("Test.Store", &large))).await;
    for policy in [Policy::SERVICE, Policy::CONSUL_NAMED] {
        let client = |servers| Client::builder().servers(servers).dialler(OneAtATime).policy(policy);
        let alone = client(&["full"][..]).build().unwrap();
        let refused = Vec::from_iter(flood(&alone).await.into_iter().filter_map(Result::err));
        assert!(!refused.is_empty() && refused.iter().all(|error| !error.may_have_run()), "{refused:?}");

        let forwarded = alone.write::<String>("Test.Store", refused[0].answered().unwrap()).await.unwrap_err();
        assert!(forwarded.may_have_run(), "a handler that forwards this error has run");

        let both = client(&["full", "idle"][..]).balance(Balance::RoundRobin).build().unwrap();
        assert!(flood(&both).await.iter().all(Result::is_ok), "{policy:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_timeout_applies_to_all_but_blocking_queries() {
    let client = builder(&["a"]).timeout(2 * SEC).build().unwrap();
    let began = Instant::now();
    assert!(client.read::<bool>("Test.Slow", &(7, 0)).await.unwrap_err().is_timeout());
    assert_eq!(began.elapsed().as_secs(), 2);
    assert!(client.read::<bool>("Test.Slow", &BTreeMap::from([("MinQueryIndex", 7)])).await.unwrap());
    client.send(Request::write("Test.Slow", &()).unwrap().timeout(30 * SEC)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_client_is_a_tower_service_and_a_key_keeps_its_server() {
    let client = builder(&["a", "b", "c"]).balance(Balance::RoundRobin).build().unwrap();
    assert_ne!(name(&client).await, name(&client).await);
    let service = client.map_request(|request: Request| request.key("k"));
    let call = async || service.clone().oneshot(Request::read("Status.Peers", &()).unwrap()).await.unwrap();
    assert_eq!(call().await.into_bytes(), call().await.into_bytes());
    assert!(call().await.decode::<u8>().unwrap_err().may_have_run());
}

#[tokio::test(start_paused = true)]
async fn a_removed_server_gets_no_call() {
    let client = builder(&["a", "b"]).build().unwrap();
    assert_eq!(name(&client).await, "a");
    client.set_servers(["b", "c", "d"]).unwrap();
    assert_eq!((&*name(&client).await, &*client.servers()[0].name), ("b", "b"));
    // The router knows each server as `NAME.dc1`, and also by the name that `ServerMeta::at` was given.
    client.router().remove(Area::Lan, "dc1", "b");
    assert_eq!(name(&client).await, "c");
    client.router().failed(Area::Lan, "dc1", "c");
    assert_eq!(name(&client).await, "d");
    for name in ["c.dc1", "d"] {
        client.router().remove(Area::Lan, "dc1", name);
    }
    let error = client.read::<Vec<String>>("Status.Peers", &()).await.unwrap_err();
    assert!(matches!(error.cause(), Cause::NoRoute(_)), "{error}");
}

#[tokio::test(start_paused = true)]
async fn the_last_clone_takes_the_connections_and_the_task_with_it() {
    let client = builder(&["a"]).build().unwrap();
    name(&client).await;
    drop(client);
    sleep(30 * SEC).await;
    assert_eq!(tokio::runtime::Handle::current().metrics().num_alive_tasks(), 0);
}

#[test]
fn settings_that_cannot_work_are_refused() {
    let error = |builder: ClientBuilder| builder.build().unwrap_err();
    assert_eq!(error(Client::builder()), BuildError::NoRuntime);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let _entered = runtime.enter();
    for server in ["localhost", "http://localhost:8500", "::1", ":8300", "127.0.0.1:0"] {
        assert_eq!(error(Client::builder().servers([server])), BuildError::Address(server.into()));
    }
    assert_eq!(error(Client::builder().dialler(Transport::Plain).type_byte(3)), BuildError::DiallerConflict);
    assert_eq!(error(Client::builder().tls_after_byte(4)), BuildError::NoTls);
    assert_eq!(error(Client::builder().datacenter("")), BuildError::EmptyDatacenter);
}

#[tokio::test(start_paused = true)]
async fn a_write_that_consul_or_nomad_could_not_forward_is_retried() {
    for (error, is_retried) in [
        ("rpc error getting client: failed to get conn: dial tcp 127.0.0.1:1: connect: connection refused", true),
        ("rpc error: failed to get conn: dial tcp 127.0.0.1:1: connect: connection refused", true),
        ("rpc error getting client: failed to start stream: session shutdown", true),
        ("rpc error: failed to start stream: session shutdown", true),
        ("rpc error: EOF", false),
    ] {
        let client = builder(&["a"]).build().unwrap();
        assert_eq!(client.write::<bool>("Test.Elect", error).await.is_ok(), is_retried, "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_that_consul_or_nomad_has_forwarded_keeps_its_meaning_at_any_number_of_hops() {
    for (original, is_unapplied) in [
        ("No cluster leader", true),
        ("Not ready to serve consistent reads", true),
        ("apply failed: leadership transfer in progress", true),
        ("EOF", false),
        ("job \"x\" not found: No cluster leader", false),
    ] {
        for (prefix, hops) in ["rpc error making call: ", "rpc error: "].into_iter().flat_map(|it| [(it, 1), (it, 3)]) {
            let error = prefix.repeat(hops) + original;
            let write =
                async |builder: ClientBuilder| builder.build().unwrap().write::<bool>("Test.Elect", &error).await;
            assert_eq!(write(builder(&["a"])).await.is_ok(), is_unapplied, "{error}");
            let failure = write(builder(&["a"]).retry_for(Duration::ZERO)).await.unwrap_err();
            assert_eq!(failure.may_have_run(), !is_unapplied, "{error}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_blocking_query_gets_the_time_that_it_asks_for() {
    let query = |wait: i64| BTreeMap::from([("MinQueryIndex", 7), ("MaxQueryTime", wait)]);
    let client = builder(&["a"]).build().unwrap();
    let twenty_minutes = 1_200_000_000_000;
    assert!(client.read::<bool>("Test.Wait", &query(twenty_minutes)).await.unwrap());
    assert!(client.write::<bool>("Test.Wait", &query(twenty_minutes)).await.unwrap());
    assert!(client.read::<bool>("Test.Slow", &query(i64::MAX)).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn opened_connections_leave_room_for_calls() {
    let client = builder(&["a"]).build().unwrap();
    name(&client).await;
    let open = || client.router().open(Destination::Datacenter("dc1"), Route::InternalGrpc);
    let mut opened = Vec::new();
    let error = loop {
        match open().await {
            Ok(connection) => opened.push(connection),
            Err(error) => break error,
        }
    };
    assert!(matches!(error, RouteError::Call { cause: Cause::TooManyConnections(128), .. }), "{error:?}");
    assert_eq!((opened.len(), &*name(&client).await), (128, "a"));

    let client = builder(&["a"]).opened_max(1).build().unwrap();
    let only = client.open(Route::Snapshot).await.unwrap();
    client.open(Route::Snapshot).await.unwrap_err();
    drop(only);
    client.open(Route::Snapshot).await.unwrap();
}

/// Servers in memory, whose handshake takes this long.
struct SlowDialler(Duration);

impl Dialler for SlowDialler {
    fn dial<'a>(&'a self, server: &'a str, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        Box::pin(async move {
            sleep(self.0).await;
            InMemory::default().dial(server, route).await
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_handshake_has_consuls_time_or_grpcs_or_that_of_the_setting() {
    let of_service = || builder(&["a"]).policy(Policy::SERVICE);
    for (builder, seconds, succeeds) in [
        (builder(&["a"]), 9, true),
        (builder(&["a"]), 11, false),
        (of_service(), 19, true),
        (of_service(), 21, false),
        (builder(&["a"]).connect_timeout(30 * SEC), 29, true),
        (of_service().connect_timeout(SEC), 2, false),
    ] {
        let client = builder.dialler(SlowDialler(seconds * SEC)).build().unwrap();
        assert_eq!(client.read::<()>("Status.Ping", &()).await.is_ok(), succeeds, "{seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_arrives_unchanged_or_its_error_names_the_type_to_use() {
    let client = builder(&["a:1"]).build().unwrap();
    let codes: Value = client.write("Test.Codes", &()).await.unwrap();
    assert_eq!(codes, Value::Pairs(vec![(Value::Int(7), "seven".into())]));
    let error = client.read::<String>("Test.City", &()).await.unwrap_err();
    let text = proconsul_router::ErrorChain(&error).to_string();
    assert!(text.contains("`GoStr` or `Bytes`"), "{text}");
    assert_eq!(client.read::<GoStr>("Test.City", &()).await.unwrap().as_bytes(), b"Z\xfcrich");
}
