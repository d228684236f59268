//! Servers that leave while they are called, over memory: the pool, the session and the net/rpc server as they are.
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::{BoxFuture, join_all};
use proconsul_mux::{Route, driver::dial::DialError};
use proconsul_netrpc::{
    Dispatch, Registry,
    server::{Connection, Limits, Server, Stop},
    waiting,
};
use proconsul_router::{Call, Connect, Io, Peer, Pool, PoolOptions, RpcSession, RpcSessionOptions, Session};
use proconsul_types::{CallInfo, Listener, MethodRow};
use tokio::time::sleep;

static METHODS: [MethodRow; 1] = [MethodRow::bare("Test.Call")];

/// Connects to a server in memory, and remembers the connections that are open.
#[derive(Clone)]
struct Memory {
    server: Server<Dispatch>,
    connections: Arc<Mutex<Vec<Arc<Connection>>>>,
}

impl Connect for Memory {
    fn connect<'a>(&'a self, _: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>> {
        let (here, there) = tokio::io::duplex(64 * 1024);
        let connection = Connection::new(([127, 0, 0, 1], 0).into());
        self.connections.lock().unwrap().push(Arc::clone(&connection));
        tokio::spawn(self.server.session(there, connection));
        Box::pin(
            async move { Ok(Arc::new(RpcSession::start(here, &RpcSessionOptions::default())) as Arc<dyn Session>) },
        )
    }

    fn open<'a>(&'a self, _: &'a Peer, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>> {
        unreachable!("nobody opens {route:?}")
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_write_fails_because_its_server_leaves() {
    let mut registry = Registry::new(&METHODS, Listener::Rpc);
    registry.insert(
        0,
        waiting(async |_: CallInfo, ms: u64| {
            if ms > 0 {
                sleep(Duration::from_millis(ms)).await;
            }
            Ok(true)
        }),
    );
    let service = registry.into_service();
    let server = Server::new(service.clone(), service.registry(), Limits::default());
    let net = Memory { server, connections: Arc::default() };
    let pool = Pool::new(net.clone(), PoolOptions::default());
    let (name, address) = ("server-1".into(), ([10, 0, 0, 1], 8300).into());
    let to = Arc::new(Peer { datacenter: "dc1".into(), name, address, use_tls: false });

    let writes = (0..8_u8).map(|caller| {
        let (pool, to) = (pool.clone(), Arc::clone(&to));
        tokio::spawn(async move {
            for number in 0..500 {
                // Some callers are answered at once, others after a millisecond.
                let body = [caller % 2];
                let call = Call { method: "Test.Call", body: &body, timeout: None, repeatable: false, caller: None };
                let answer = pool.call(&to, call).await;
                assert!(answer.is_ok(), "call {number} of caller {caller}: {answer:?}");
            }
        })
    });
    let writes = join_all(writes.collect::<Vec<_>>());
    let leaves = async {
        loop {
            sleep(Duration::from_millis(5)).await;
            for connection in net.connections.lock().unwrap().drain(..) {
                connection.stop(Stop::Drain);
            }
        }
    };
    tokio::select! {
        written = writes => written.into_iter().for_each(|caller| caller.expect("every call is answered")),
        () = leaves => {}
    }
}
