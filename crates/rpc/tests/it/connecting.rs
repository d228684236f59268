//! The wait for a connection at start-up.
use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use proconsul_rpc::{Certificates, Client, ClientBuilder, ConnectError, Incoming, Server, TestCa, internal::ServerExt};
use proconsul_testkit::{PATIENCE, ReservedPort, until};
use tokio::time::{Instant, sleep};

use crate::fixture::*;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub(crate) enum System {
    NetRpc,
    Grpc,
}

pub(crate) const SYSTEMS: [System; 2] = [System::NetRpc, System::Grpc];

impl System {
    pub(crate) async fn wait(self, client: &Client, timeout: Duration) -> Result<(), ConnectError> {
        match self {
            Self::NetRpc => client.wait_for_connection(timeout).await,
            Self::Grpc => client.channel().wait_for_connection(timeout).await,
        }
    }

    pub(crate) async fn name(self, client: &Client) -> Result<String, proconsul_rpc::CallError> {
        match self {
            Self::NetRpc => LaboratoryClient::new(client).name().await,
            Self::Grpc => Ok(query(client.channel(), "name").await?),
        }
    }

    /// Returns the error of a wait on real sockets that is long enough for each server's dial to fail.
    pub(crate) async fn causes(self, client: &Client) -> String {
        let mut timeout = Duration::from_millis(50);
        until("each server has a cause", async || {
            timeout *= 2;
            let error = self.wait(client, timeout).await.unwrap_err();
            error.servers().all(|(_, cause)| cause.is_some()).then(|| error.to_string())
        })
        .await
    }
}

/// Servers by their ports: the ports in `live` reach one server in memory, 1 refuses connections, and all others are silent.
struct Network {
    server: Server,
    live: Mutex<Vec<u16>>,
    dials: AtomicUsize,
    silent: Mutex<Vec<tokio::io::DuplexStream>>,
}

impl Network {
    async fn new(server: proconsul_rpc::ServerBuilder, live: &[u16]) -> Arc<Self> {
        let server = server.in_memory().await.unwrap();
        Arc::new(Self { server, live: Mutex::new(live.into()), dials: 0.into(), silent: Mutex::default() })
    }

    fn client(self: &Arc<Self>, ports: impl IntoIterator<Item = u16>) -> ClientBuilder {
        let network = Arc::clone(self);
        Client::builder().servers(ports.into_iter().map(address)).connect_with(move |address, route| {
            network.dials.fetch_add(1, SeqCst);
            std::future::ready(match address.port() {
                port if network.live.lock().contains(&port) => network.server.connect_in_memory(route),
                1 => Err(io::ErrorKind::ConnectionRefused.into()),
                _ => {
                    let (near, far) = tokio::io::duplex(4096);
                    network.silent.lock().push(far);
                    Ok(near)
                }
            })
        })
    }
}

fn address(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

#[tokio::test(start_paused = true)]
async fn a_wait_runs_no_layer_and_no_handler_and_calls_use_its_connection() {
    for system in SYSTEMS {
        let calls = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&calls);
        let count = tower::util::MapRequestLayer::new(move |call: Incoming| {
            counted.fetch_add(1, SeqCst);
            call
        });
        let network = Network::new(Node::new("alpha").builder().layer(count), &[1]).await;
        let client = network.client([1]).build().await.unwrap();
        sleep(SECOND).await;
        assert_eq!(network.dials.load(SeqCst), 0, "a client is lazy");
        system.wait(&client, SECOND).await.unwrap();
        sleep(SECOND).await;
        assert_eq!(calls.load(SeqCst), 0);
        assert_eq!(system.name(&client).await.unwrap(), "alpha");
        assert_eq!((network.dials.load(SeqCst), calls.load(SeqCst)), (1, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn one_connection_is_enough_and_an_existing_one_needs_no_dial() {
    for system in SYSTEMS {
        let network = Network::new(Node::new("alpha").builder(), &Vec::from_iter(1..=20)).await;
        let waiting = network.client(1..=20).build().await.unwrap();
        system.wait(&waiting, SECOND).await.unwrap();
        assert_eq!(network.dials.swap(0, SeqCst), 1);
        let calling = network.client(1..=20).build().await.unwrap();
        system.name(&calling).await.unwrap();
        assert_eq!(network.dials.swap(0, SeqCst), 8);
        system.wait(&calling, Duration::ZERO).await.unwrap();
        assert_eq!(network.dials.load(SeqCst), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn silent_and_refusing_servers_do_not_hide_one_that_works() {
    for system in SYSTEMS {
        for live in [2, 20, 40] {
            let network = Network::new(Server::builder(), &[live]).await;
            system.wait(&network.client(1..=40).build().await.unwrap(), SECOND).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_error_comes_at_the_deadline_and_names_each_servers_cause() {
    for system in SYSTEMS {
        let network = Network::new(Node::new("alpha").builder(), &[]).await;
        let (client, began) = (network.client([1, 2]).build().await.unwrap(), Instant::now());
        let error = system.wait(&client, 10 * SECOND).await.unwrap_err();
        assert_eq!(began.elapsed(), 10 * SECOND);
        let text = error.to_string();
        assert!(text.contains("127.0.0.1:1 failed") && text.contains("connection refused"), "{text}");
        assert!(text.contains("127.0.0.1:2 has not responded"), "{text}");
        assert_eq!(text.contains("`client.channel()`"), matches!(system, System::NetRpc), "{text}");
        // The pauses double from 50 ms to a second, and their jitter takes up to half of that off.
        assert!(network.dials.load(SeqCst) <= 26, "the dials back off");
        network.live.lock().push(1);
        assert_eq!(system.name(&client).await.unwrap(), "alpha");
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_finds_a_server_that_starts_or_is_listed_later() {
    for system in SYSTEMS {
        let network = Network::new(Server::builder(), &[3]).await;
        let client = network.client([1]).hold(Duration::ZERO).build().await.unwrap();
        let start = async {
            sleep(30 * SECOND).await;
            network.live.lock().push(1);
        };
        tokio::join!(system.wait(&client, Duration::MAX), start).0.unwrap();

        let lists = stream::iter([2, 3]).then(async |port| {
            sleep(2 * SECOND).await;
            vec![address(port)]
        });
        let client = network.client([]).discover(lists).start_empty().build().await.unwrap();
        let error = system.wait(&client, SECOND).await.unwrap_err().to_string();
        assert!(error.contains("no server is known"), "{error}");
        system.wait(&client, 4 * SECOND).await.unwrap();
    }
}

#[tokio::test]
async fn any_executor_can_wait() {
    let server = Server::builder().bind(ANY_PORT).await.unwrap();
    let client = Client::connect(server.address()).await.unwrap();
    for system in SYSTEMS {
        let client = client.clone();
        let without_drivers = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (done, result) = tokio::sync::oneshot::channel();
        std::thread::spawn(move || done.send(without_drivers.block_on(system.wait(&client, PATIENCE))));
        result.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn a_wrong_port_or_certificate_is_named_with_its_remedy() {
    let (ca, other_ca, closed) = (TestCa::new().unwrap(), TestCa::new().unwrap(), ReservedPort::new());
    let server = Node::new("alpha").builder().tls(ca.server().unwrap()).bind(ANY_PORT).await.unwrap();
    let to = |address: SocketAddr| Client::builder().servers([address]);
    let anonymous = || Certificates::ca_pem(ca.pem()).server_name("dc1", "consul");
    for system in SYSTEMS {
        for (builder, expected) in [
            (to(closed.address), "is a server running there"),
            (to(server.address()), "uses TLS exactly if the client does"),
            (to(server.address()).tls(other_ca.client("a").unwrap()), "pass the server's CA"),
            // With TLS 1.3, the client's side of this handshake succeeds.
            (to(server.address()).tls(anonymous()), "the peer demands a certificate"),
        ] {
            let error = system.causes(&builder.build().await.unwrap()).await;
            assert!(error.contains(expected), "{error}");
            // Only a server that closes the connection without a word leaves the cause open.
            let has_guesses = error.contains("only gRPC") || error.contains("check that the server is up");
            assert_eq!(has_guesses, expected.contains("uses TLS"), "{error}");
        }
        system.wait(&to(server.address()).tls(ca.client("a").unwrap()).build().await.unwrap(), PATIENCE).await.unwrap();
    }
}

#[tokio::test]
async fn a_tls_client_of_a_full_server_learns_of_the_limit() {
    let ca = TestCa::new().unwrap();
    let server =
        Node::new("alpha").builder().tls(ca.server().unwrap()).connections_max(1).bind(ANY_PORT).await.unwrap();
    let client =
        async || Client::builder().servers([server.address()]).tls(ca.client("a").unwrap()).build().await.unwrap();
    let first = client().await;
    System::NetRpc.name(&first).await.unwrap();
    for system in SYSTEMS {
        let error = system.causes(&client().await).await;
        assert!(error.contains("`connections_max`"), "{error}");
    }
}

#[tokio::test]
async fn a_port_of_the_mux_is_reached_over_tls_once_it_has_the_setting_that_the_error_names() {
    use proconsul_mux::{Match, Port};
    use proconsul_rpc::rustls::{
        ServerConfig,
        crypto::aws_lc_rs::default_provider,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    };

    let [ca, own, _] = crate::tls::issue();
    let chain = vec![CertificateDer::from_pem_slice(own.cert_pem.as_bytes()).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(own.key_pem.as_bytes()).unwrap();
    let tls = ServerConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .unwrap();
    for has_setting in [false, true] {
        let listener = tokio::net::TcpListener::bind(ANY_PORT).await.unwrap();
        let client = Client::builder().servers([listener.local_addr().unwrap()]);
        let client = client.tls(Certificates::ca_pem(&ca.cert_pem).domain_name("localhost")).build().await.unwrap();
        let port = Port::new(listener).tls(tls.clone());
        let mut port = if has_setting { port.tls_after_byte(3) } else { port };
        let server = proconsul_netrpc::Server::builder().method("Lab.Name", async |_, (): ()| Ok("alpha")).build();
        tokio::spawn(port.route("net/rpc", [Match::Byte(4)]).serve(async move |connection| {
            let peer = connection.peer_addr();
            server.serve_session(connection, peer).await
        }));
        tokio::spawn(port.run(std::future::pending::<()>()));
        if has_setting {
            assert_eq!(client.call::<String>("Lab.Name", &()).await.unwrap(), "alpha");
        } else {
            assert!(System::NetRpc.causes(&client).await.contains("`tls_after_byte(3)`"));
        }
    }
}
