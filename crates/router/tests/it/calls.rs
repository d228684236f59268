//! A router that calls servers over TCP.
use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit, with_local_recorder};
use proconsul_mux::Route;
use proconsul_netrpc::{
    Registry,
    server::{Connection, Limits, Server},
    waiting,
};
use proconsul_router::{
    Area, Destination, Directory, Order, Outgoing, RouteError, Router, RouterOptions, ServerMeta, TcpConnect,
};
use proconsul_testkit::ReservedPort;
use proconsul_types::{
    CallInfo, Listener, MethodRow,
    internal::metric::{self, Kind},
};
use tokio::{io::AsyncReadExt, net::TcpListener};

use crate::servers;

static METHODS: [MethodRow; 1] = [MethodRow::bare("Test.Call")];
const READ: Outgoing<'_> =
    Outgoing { method: "Test.Call", body: &[0xc0], repeatable: true, waits: false, timeout: None, caller: None };
const WRITE: Outgoing<'_> = Outgoing { repeatable: false, ..READ };

/// Starts a server whose method answers `true`.
async fn start_server() -> SocketAddr {
    let mut registry = Registry::new(&METHODS, Listener::Rpc);
    registry.insert(0, waiting(async |_: CallInfo, (): ()| Ok(true)));
    let service = registry.into_service();
    let server = Server::new(service.clone(), service.registry(), Limits::default());
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(async move {
        while let Ok((mut io, peer)) = listener.accept().await {
            let server = server.clone();
            tokio::spawn(async move {
                if io.read_u8().await.is_ok_and(|route| route == 4) {
                    let _end = server.session(io, Connection::new(peer)).await;
                }
            });
        }
    });
    address
}

/// A port that refuses connections.
fn refusing_port() -> (ReservedPort, SocketAddr) {
    let port = ReservedPort::new();
    let address = port.address;
    (port, address)
}

/// A router in `dc1` that knows these servers of `dc2`, the first one first.
fn router(servers: &[SocketAddr]) -> Router {
    proconsul_testkit::ensure_seeded();
    let directory = Directory::new("dc1", "own", Order::Balanced, 7);
    let router = Router::new(directory, TcpConnect::new("dc1", None), RouterOptions::default());
    for (number, address) in servers.iter().enumerate() {
        let member = servers::member(Area::Wan, "dc2", &format!("n{number}"), [127, 0, 0, 1], address.port());
        router.upsert(Area::Wan, ServerMeta::of(&member).expect("the tags are those of a server"));
    }
    router
}

#[tokio::test]
async fn a_call_that_was_not_sent_goes_to_another_server() {
    let ((_socket, refuses), works) = (refusing_port(), start_server().await);
    for call in [READ, WRITE] {
        let router = router(&[refuses, works]);
        for _ in 0..5 {
            let answer = router.call(Destination::Datacenter("dc2"), call).await.expect("one of them works");
            assert_eq!(&*answer, [0xc3]);
        }
    }
}

#[tokio::test]
async fn the_leader_is_called_once_and_its_error_reads_as_that_of_consul() {
    let ((_socket, refuses), works) = (refusing_port(), start_server().await);
    let router = router(&[works, refuses]);
    let to = |address| Destination::Server { datacenter: "dc2", address };
    assert!(router.call(to(works), WRITE).await.is_ok());
    let error = router.call(to(refuses), READ).await.expect_err("it refuses connections");
    let text = format!("rpc error getting client: failed to get conn: dial tcp {refuses}: connect: connection refused");
    assert_eq!(error.wire_text().as_str(), text);
    let error = router.call(Destination::Datacenter("dc3"), READ).await.expect_err("it is unknown");
    assert!(matches!(error, RouteError::NoRoute(_)), "{error:?}");
}

#[tokio::test]
async fn a_route_is_opened_to_a_server_that_takes_connections() {
    let ((_socket, refuses), works) = (refusing_port(), start_server().await);
    let opened = router(&[refuses, works]).open(Destination::Datacenter("dc2"), Route::Snapshot).await;
    assert_eq!(opened.expect("one of them works").server.address, works);
}

/// Name, kind and labels of a metric.
type Emitted = (String, Kind, Vec<String>);

/// Remembers which metrics were emitted.
#[derive(Clone, Default)]
struct Seen(Arc<Mutex<BTreeSet<Emitted>>>);

impl Seen {
    fn note(&self, key: &Key, kind: Kind) {
        let labels = key.labels().map(|label| label.key().to_owned()).collect();
        self.0.lock().unwrap().insert((key.name().to_owned(), kind, labels));
    }
}

impl Recorder for Seen {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        self.note(key, Kind::Counter);
        Counter::noop()
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        self.note(key, Kind::Gauge);
        Gauge::noop()
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        self.note(key, Kind::Histogram);
        Histogram::noop()
    }
}

#[test]
fn metrics_are_those_of_the_table() {
    let seen = Seen::default();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    with_local_recorder(&seen, || {
        runtime.block_on(async {
            let router = router(&[start_server().await]);
            router.call(Destination::Datacenter("dc2"), READ).await.expect("it works");
        });
    });
    let rows = [
        metric::ROUTER_CALL,
        metric::ROUTER_FAILED,
        metric::ROUTER_MOVED,
        metric::ROUTER_UNAVAILABLE,
        metric::RPC_CROSS_DC,
    ];
    for row in rows {
        let labels = row.labels.iter().map(ToString::to_string).collect();
        assert!(seen.0.lock().unwrap().contains(&(row.name.to_owned(), row.kind, labels)), "{}", row.name);
    }
}
