//! Servers that leave while they are called, over memory: the pool, the session and the net/rpc server as they are.
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::BoxFuture;
use proconsul_mux::{Route, driver::dial::DialError};
use proconsul_netrpc::{
    Dispatch, Registry,
    server::{Connection, End, Limits, Server, Stop},
    waiting,
};
use proconsul_router::{Connect, Io, Outgoing, Peer, PoolOptions, RpcSession, RpcSessionOptions, Session};
use proconsul_types::{CallInfo, Listener, MethodRow};
use tokio::{
    sync::watch,
    task::{JoinHandle, JoinSet},
    time::sleep,
};

use crate::unlisted::{Unlisted, WRITE};

static METHODS: [MethodRow; 1] = [MethodRow::bare("Test.Call")];

/// Connects to a server in memory, and remembers the connections that are open.
#[derive(Clone)]
struct Memory {
    server: Server<Dispatch>,
    connections: Arc<Mutex<Vec<Served>>>,
}

/// A connection of the server, and the task that serves it.
type Served = (Arc<Connection>, JoinHandle<Result<(), End>>);

impl Connect for Memory {
    fn connect<'a>(&'a self, _: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>> {
        let (here, there) = tokio::io::duplex(64 * 1024);
        let connection = Connection::new(([127, 0, 0, 1], 0).into());
        let task = tokio::spawn(self.server.session(there, Arc::clone(&connection)));
        self.connections.lock().unwrap().push((connection, task));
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
    let pool = Unlisted::new(net.clone(), PoolOptions::default());
    let (name, address) = ("server-1".into(), ([10, 0, 0, 1], 8300).into());
    let to = Arc::new(Peer { datacenter: "dc1".into(), name, address, use_tls: false });

    let mut callers = JoinSet::new();
    let mut answered = Vec::new();
    for caller in 0..8_u8 {
        let (pool, to) = (pool.clone(), Arc::clone(&to));
        let (count, counted) = watch::channel(0_u32);
        answered.push(counted);
        callers.spawn(async move {
            while !count.is_closed() {
                // Some callers are answered at once, others after a millisecond.
                let body = [caller % 2];
                let call = Outgoing { body: &body, ..WRITE };
                let answer = pool.call(&to, call).await;
                assert!(answer.is_ok(), "caller {caller}: {answer:?}");
                count.send_modify(|count| *count += 1);
            }
        });
    }
    // An attempt that was not read is resent only twice. So the server leaves once during a call at
    // most: the second response after a connection has closed belongs to a call that began on its successor.
    for _ in 0..40 {
        for counted in &mut answered {
            let before = *counted.borrow();
            counted.wait_for(|count| *count >= before + 2).await.expect("every call is answered");
        }
        let (connection, task) = net.connections.lock().unwrap().pop().expect("the calls had a connection");
        connection.stop(Stop::Drain);
        task.await.unwrap().expect("the connection is drained");
    }
    drop(answered);
    callers.join_all().await;
}
