//! CPU time that the pool adds to a call: `cargo bench -p proconsul-router --bench pool`.
//!
//! `pool alone` is a pool over a session that answers at once, `session alone` the same without the pool, `router alone` the same with
//! a choice among three servers. The others go to a net/rpc server over memory: on a bare stream, on a session, and through the pool.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a measurement that fails panics")]
use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use criterion::{Criterion, criterion_group, criterion_main};
use futures_util::future::{BoxFuture, ready};
use proconsul_mux::{Route, driver::dial::DialError};
use proconsul_netrpc::{
    Registry,
    client::Client,
    server::{Connection, Limits, Server},
    waiting,
};
use proconsul_router::{
    Area, Call, Cause, Connect, Destination, Directory, Io, Order, Outgoing, Peer, Pool, PoolOptions, Router,
    RouterOptions, RpcSession, RpcSessionOptions, ServerMeta, Session,
};
use proconsul_types::{CallInfo, Listener, MethodRow};
use proconsul_yamux::{Config, Side};
use rustix::time::{ClockId, clock_gettime};
use tokio::{io::DuplexStream, runtime::Runtime, time::timeout};

static METHODS: [MethodRow; 1] = [MethodRow::bare("Test.Call")];
const CALL: Call<'_> = Call { method: "Test.Call", body: &[0xc0], timeout: None, repeatable: true, caller: None };

/// Answers at once.
struct Instantly;

impl Session for Instantly {
    fn call<'a>(&'a self, _: Call<'a>) -> BoxFuture<'a, Result<Bytes, Cause>> {
        Box::pin(ready(Ok(Bytes::from_static(&[0xc3]))))
    }

    fn is_over(&self) -> bool {
        false
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }
}

/// Connects to a server in memory, or to [`Instantly`].
struct Memory {
    has_server: bool,
}

impl Connect for Memory {
    fn connect<'a>(&'a self, _: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>> {
        let session: Arc<dyn Session> = if self.has_server { Arc::new(session()) } else { Arc::new(Instantly) };
        Box::pin(ready(Ok(session)))
    }

    fn open<'a>(&'a self, _: &'a Peer, _: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>> {
        Box::pin(async { Ok(Box::new(server()) as Box<dyn Io>) })
    }
}

/// Starts a server, and returns the connection to it.
fn server() -> DuplexStream {
    let mut registry = Registry::new(&METHODS, Listener::Rpc);
    registry.insert(0, waiting(async |_: CallInfo, (): ()| Ok(true)));
    let service = registry.into_service();
    let server = Server::new(service.clone(), service.registry(), Limits::default());
    let (here, there) = tokio::io::duplex(64 * 1024);
    tokio::spawn(server.session(there, Connection::new(([127, 0, 0, 1], 0).into())));
    here
}

fn session() -> RpcSession {
    RpcSession::start(server(), &RpcSessionOptions::default())
}

/// A router that knows three servers, each of which answers at once.
fn router() -> Router {
    let directory = Directory::new("dc1", "own", Order::Balanced, 7);
    let router = Router::new(directory, Memory { has_server: false }, RouterOptions::default());
    for node in 1..=3 {
        let address = ([10, 0, 0, node], 8300).into();
        router.upsert(Area::Lan, ServerMeta::at("dc1", &format!("server-{node}"), address));
    }
    router
}

/// CPU time of this thread so far, which other programs do not change.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().expect("it is positive")
}

/// Measures the CPU time of calls that follow each other, on both sides.
fn measure(c: &mut Criterion, runtime: &Runtime, name: &str, mut call: impl AsyncFnMut()) {
    c.bench_function(name, |b| {
        b.iter_custom(|times| {
            runtime.block_on(async {
                let began = cpu_time();
                for _ in 0..times {
                    call().await;
                }
                cpu_time() - began
            })
        });
    });
}

fn calls(c: &mut Criterion) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let _inside = runtime.enter();
    let to = Arc::new(Peer {
        datacenter: "dc1".into(),
        name: "server-1".into(),
        address: ([10, 0, 0, 1], 8300).into(),
        use_tls: false,
    });
    let pool = |has_server| Pool::new(Memory { has_server }, PoolOptions::default());
    let limited = Call { timeout: Some(Duration::from_secs(60)), ..CALL };

    let instantly: Arc<dyn Session> = Arc::new(Instantly);
    measure(c, &runtime, "session alone", async || drop(instantly.call(CALL).await));
    let alone = pool(false);
    measure(c, &runtime, "pool alone", async || drop(alone.call(&to, CALL).await.expect("an answer")));
    measure(c, &runtime, "pool alone, with a time limit", async || {
        drop(alone.call(&to, limited).await.expect("an answer"));
    });

    let router = router();
    let outgoing = Outgoing {
        method: CALL.method,
        body: CALL.body,
        repeatable: true,
        timeout: limited.timeout,
        ..Outgoing::default()
    };
    measure(c, &runtime, "router alone", async || {
        drop(router.call(Destination::Datacenter("dc1"), outgoing).await.expect("an answer"));
    });

    let (control, _, driver) = proconsul_yamux::Connection::new(server(), Side::Client, Config::default());
    let _driving = runtime.spawn(driver);
    let mut bare = Client::new(runtime.block_on(control.open()).expect("a stream"));
    measure(c, &runtime, "server, on a bare stream", async || {
        drop(bare.call_raw(CALL.method, CALL.body, None).await.expect("an answer"));
    });
    let session = session();
    measure(c, &runtime, "server, on a session", async || drop(session.call(CALL).await.expect("an answer")));
    measure(c, &runtime, "server, on a session, with a time limit", async || {
        drop(timeout(Duration::from_secs(60), session.call(limited)).await.expect("in time").expect("an answer"));
    });
    let pooled = pool(true);
    measure(c, &runtime, "server, through the pool", async || {
        drop(pooled.call(&to, CALL).await.expect("an answer"));
    });
    measure(c, &runtime, "server, through the pool, with a time limit", async || {
        drop(pooled.call(&to, limited).await.expect("an answer"));
    });
}

criterion_group!(benches, calls);
criterion_main!(benches);
