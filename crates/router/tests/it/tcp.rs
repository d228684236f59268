//! Connections over TCP: in clear, in TLS, and through a mesh gateway to another datacenter.
use std::{
    fs,
    net::SocketAddr,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use proconsul_mux::{
    Reason, Route, alpn_names,
    driver::{Accepted, Listener as PortListener, Registry as Connections, Serve, Settings, serve},
};
use proconsul_netrpc::{
    Dispatch, Registry,
    server::{Connection, Limits, Server},
    waiting,
};
use proconsul_router::{
    Call, Cause, Connect, Outgoing, Peer, PoolOptions, TcpConnect,
    internal::{Gateways, INSECURE_METHODS, TcpConnectExt},
};
use proconsul_tls::{
    Policy, Tls,
    create::{self, CaRequest, CertRequest, Kind, Pair},
};
use proconsul_types::{CallInfo, Listener, MethodRow};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
};

use crate::unlisted::{READ, Unlisted};

static METHODS: [MethodRow; 2] =
    [MethodRow::bare("Test.Call"), MethodRow { listener: Listener::Insecure, ..MethodRow::bare("AutoEncrypt.Sign") }];

/// A server port with two methods, which answer `true`.
struct Port {
    rpc: Server<Dispatch>,
    insecure: Server<Dispatch>,
}

impl Serve for Port {
    fn serves(&self, route: Route) -> bool {
        matches!(route, Route::RpcMulti | Route::RpcInsecure)
    }

    async fn serve(&self, accepted: Accepted) -> Reason {
        let connection = Connection::new(accepted.peer);
        // A client that has gone is no failure here.
        let _end = match accepted.route {
            Route::RpcInsecure => self.insecure.clone().single(accepted.io, connection).await,
            _ => self.rpc.clone().session(accepted.io, connection).await,
        };
        Reason::PeerClosed
    }
}

fn start_port(tls: Option<Tls>) -> SocketAddr {
    let service = |listener, index| {
        let mut registry = Registry::new(&METHODS, listener);
        registry.insert(index, waiting(async |_: CallInfo, (): ()| Ok(true)));
        let service = registry.into_service();
        Server::new(service.clone(), service.registry(), Limits::default())
    };
    let port = Port { rpc: service(Listener::Rpc, 0), insecure: service(Listener::Insecure, 1) };
    let listener = PortListener::bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let address = listener.address();
    let settings = Settings { tls, ..Settings::default() };
    tokio::spawn(serve(listener, settings, Connections::new(), port, std::future::pending()));
    address
}

/// Certificates of one CA, for the servers `n1` of two datacenters.
fn certificates(folder: &Path) -> [Tls; 2] {
    let ca = create::ca(&CaRequest::default()).expect("a CA");
    fs::write(folder.join("ca.pem"), &ca.cert_pem).expect("written");
    ["dc1", "dc2"].map(|datacenter| {
        let kind = Kind::Server { node: Some("n1".into()) };
        let request = CertRequest { kind, dc: datacenter.into(), ..CertRequest::default() };
        let Pair { cert_pem, key_pem } = create::cert(&request, &ca.cert_pem, &ca.key_pem).expect("a certificate");
        let [cert, key] = ["cert", "key"].map(|name| folder.join(format!("{datacenter}-{name}.pem")));
        fs::write(&cert, cert_pem).expect("written");
        fs::write(&key, key_pem).expect("written");
        let internal_rpc = Policy {
            ca_file: Some(folder.join("ca.pem")),
            cert_file: Some(cert),
            key_file: Some(key),
            verify_incoming: true,
            verify_outgoing: true,
            verify_server_hostname: true,
            ..Policy::default()
        };
        let (datacenter, node_name, alpn) = (datacenter.to_owned(), "n1".to_owned(), alpn_names(true).collect());
        Tls::load(proconsul_tls::Settings { internal_rpc, datacenter, node_name, alpn, ..Default::default() })
            .expect("it loads")
    })
}

fn peer(datacenter: &str, address: SocketAddr) -> Arc<Peer> {
    Arc::new(Peer { datacenter: datacenter.into(), name: "n1".into(), address, use_tls: true })
}

fn pool(connect: TcpConnect) -> Unlisted {
    Unlisted::new(connect, PoolOptions::default())
}

async fn answers(pool: &Unlisted, to: &Arc<Peer>, method: &str) {
    let answer = pool.call(to, Outgoing { method, ..READ }).await.unwrap_or_else(|cause| panic!("{to}: {cause:?}"));
    assert_eq!(&*answer, [0xc3]);
}

#[tokio::test]
async fn servers_are_called_in_clear() {
    let to = peer("dc1", start_port(None));
    answers(&pool(TcpConnect::new("dc1", None)), &to, "Test.Call").await;
}

#[tokio::test]
async fn only_a_silent_server_of_the_own_datacenter_gets_the_local_ping_timeout() {
    let connect = Arc::new(TcpConnect::new("dc1", None).with_local_ping_timeout(Duration::from_secs(600)));
    let port = start_port(None);
    let silent = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = silent.local_addr().expect("an address");
    let read = |datacenter| {
        let connect = Arc::clone(&connect);
        async move {
            let session = connect.connect(&peer(datacenter, address)).await?;
            let read = Call { method: READ.method, body: READ.body, timeout: None, repeatable: true, caller: None };
            session.as_rpc_session().expect("it is over yamux").call(read).await
        }
    };
    let local_call = tokio::spawn(read("dc1"));
    let (mut held, _) = silent.accept().await.expect("a connection");

    // Two calls are given up one after the other, which takes longer than the local call would have without its timeout.
    for datacenter in ["dc2", "dc3"] {
        let given_up = read(datacenter).await;
        assert!(matches!(given_up, Err(Cause::Frozen(_))), "{given_up:?}");
    }
    tokio::spawn(async move { copy_bidirectional(&mut held, &mut TcpStream::connect(port).await?).await });
    assert_eq!(&*local_call.await.expect("no panic").expect("the late reply"), [0xc3]);
}

#[tokio::test]
async fn servers_are_called_in_tls_if_the_settings_say_so() {
    let folder = tempfile::tempdir().expect("a folder");
    let [tls, other] = certificates(folder.path());
    let to = peer("dc1", start_port(Some(tls.clone())));
    let pool = pool(TcpConnect::new("dc1", Some(tls)));
    answers(&pool, &to, "Test.Call").await;
    answers(&pool, &to, INSECURE_METHODS[1]).await;
    let stranger = peer("dc1", start_port(Some(other)));
    let refused = pool.call(&stranger, READ).await;
    assert!(matches!(refused, Err(Cause::Dial(_))), "the certificate is of another datacenter: {refused:?}");
}

/// Gateways of the test, and the results that they were told.
#[derive(Clone, Default)]
struct Doors(Arc<Mutex<(Option<SocketAddr>, Vec<bool>)>>);

impl Gateways for Doors {
    fn pick(&self, datacenter: &str) -> Option<String> {
        assert_eq!(datacenter, "dc2");
        self.0.lock().unwrap().0.map(|address| address.to_string())
    }

    fn dialled(&self, _: &str, reached: bool) {
        self.0.lock().unwrap().1.push(reached);
    }
}

/// A gateway that leads to one server.
async fn start_gateway(to: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = TcpStream::connect(to).await.expect("a connection");
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut server).await });
        }
    });
    address
}

#[tokio::test]
async fn other_datacenters_are_reached_through_gateways_alone() {
    let folder = tempfile::tempdir().expect("a folder");
    let [here, there] = certificates(folder.path());
    let (local, remote) = (start_port(Some(here.clone())), start_port(Some(there)));
    let doors = Doors::default();
    let pool = pool(TcpConnect::new("dc1", Some(here)).through(doors.clone()));
    answers(&pool, &peer("dc1", local), "Test.Call").await;
    // The address of a server behind a gateway leads nowhere from here. This one is in no use: it refuses what is sent to it.
    let to = peer("dc2", local);
    let nowhere = pool.call(&to, READ).await.expect_err("there is no gateway");
    assert!(
        matches!(&nowhere, Cause::Dial(error) if error.server == "a mesh gateway that leads to dc2"),
        "{nowhere:?}"
    );
    doors.0.lock().unwrap().0 = Some(start_gateway(local).await);
    assert!(pool.call(&to, READ).await.is_err(), "the gateway leads to a server of another datacenter");
    doors.0.lock().unwrap().0 = Some(start_gateway(remote).await);
    answers(&pool, &to, "Test.Call").await;
    assert_eq!(doors.0.lock().unwrap().1, [false, true]);
    let insecure = pool.call(&to, Outgoing { method: INSECURE_METHODS[0], ..READ }).await;
    assert!(matches!(insecure, Err(Cause::Dial(_))), "{insecure:?}");
}

#[tokio::test]
async fn the_typed_client_connects_with_a_rustls_configuration_or_with_consuls_settings() {
    let folder = tempfile::tempdir().expect("a folder");
    let [tls, _] = certificates(folder.path());
    let address = start_port(Some(tls.clone()));
    let dial = tls.outgoing(proconsul_tls::Outgoing::TypeByte { dc: "dc1" }).unwrap().unwrap();
    let builder = || proconsul_router::Client::builder().servers([address]).retry_for(Duration::ZERO);
    for (builder, is_served) in [
        (builder().tls(Arc::clone(&dial.config), dial.name.clone()), true),
        (builder().dialler(proconsul_router::Transport::type_byte(tls.clone(), "dc1")), true),
        (builder().tls(Arc::clone(&dial.config), dial.name.clone()).tls_after_byte(4), false),
        (builder(), false),
    ] {
        assert_eq!(builder.build().unwrap().write::<bool>("Test.Call", &()).await.is_ok(), is_served);
    }
}
