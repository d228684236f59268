//! Ports, Unix sockets and TLS.
use std::{fs, net::SocketAddr, os::unix::fs::PermissionsExt, path::Path, sync::Arc, time::Duration};

use proconsul_tls::create::{self, CaRequest, CertRequest, Kind, Pair};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UnixStream},
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::fixture::{Client, FakeServer, get, http2, http2_request, put};
use crate::{Address, Endpoint, Http, HttpPorts, Network, Settings, clients::Clients, connection, state::State};

const FREE_PORT: Address = Address::Tcp(SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 0));

async fn serve(settings: &Settings) -> (Arc<FakeServer>, Http) {
    let (server, agent) = FakeServer::start().await;
    (server, HttpPorts::bind(settings).unwrap().serve(agent, settings.clone()))
}

async fn connect(http: &Http) -> std::io::Result<TcpStream> {
    let Address::Tcp(address) = http.endpoints()[0].address else { panic!("not a TCP listener") };
    TcpStream::connect(address).await
}

#[test]
fn a_taken_port_is_an_error() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoints = vec![Endpoint::http(Address::Tcp(taken.local_addr().unwrap())), Endpoint::http(FREE_PORT)];
    let settings = Settings { endpoints, ..Settings::default() };
    assert!(HttpPorts::bind(&settings).unwrap_err().to_string().contains("free the address"));
}

#[tokio::test]
async fn a_client_at_its_connection_limit_gets_429_until_a_reload_raises_it() {
    let mut settings =
        Settings { endpoints: vec![Endpoint::http(FREE_PORT)], max_conns_per_client: 1, ..Settings::default() };
    let (_, http) = serve(&settings).await;
    let mut first = Client::new(connect(&http).await.unwrap());
    assert_eq!(first.read_key("a").await, "200 a by default");
    assert_eq!(
        Client::new(connect(&http).await.unwrap()).read_key("a").await,
        "429 Your IP is issuing too many concurrent connections, please rate limit your calls\n"
    );
    settings.max_conns_per_client = 2;
    http.reload(&settings).unwrap();
    assert_eq!(Client::new(connect(&http).await.unwrap()).read_key("a").await, "200 a by default");
}

#[tokio::test]
async fn stopping_finishes_a_write_and_closes_the_rest() {
    let (server, http) = serve(&Settings { endpoints: vec![Endpoint::http(FREE_PORT)], ..Settings::default() }).await;
    let [mut writer, mut idle] = [connect(&http).await, connect(&http).await].map(|tcp| Client::new(tcp.unwrap()));
    assert_eq!(idle.read_key("a").await, "200 a by default");
    writer.send(&put("slow", 0)).await;
    server.until_waiting(1).await;
    tokio::join!(http.stop(), async { server.release() });
    assert_eq!([writer.response().await, idle.response().await], ["200 true", ""]);

    let (server, http) = serve(&Settings { endpoints: vec![Endpoint::http(FREE_PORT)], ..Settings::default() }).await;
    let mut watcher = Client::new(connect(&http).await.unwrap());
    watcher.send(&get("a", "&index=1")).await;
    server.until_waiting(1).await;
    http.stop().await;
    assert_eq!(watcher.response().await, "");
}

#[tokio::test]
async fn a_unix_socket_has_its_mode_and_is_outside_every_network() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("http.sock");
    let mut settings = Settings { endpoints: vec![Endpoint::http(Address::Unix(path.clone()))], ..Settings::default() };
    settings.allow_write_from = vec![Network::parse("0.0.0.0/0").unwrap()];
    settings.unix_sockets.mode = "0620".into();
    fs::write(&path, "precious").unwrap();
    assert!(HttpPorts::bind(&settings).is_err());
    fs::remove_file(&path).unwrap();
    drop(std::os::unix::net::UnixListener::bind(&path).unwrap());

    let (_, http) = serve(&settings).await;
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o620);
    let mut client = Client::new(UnixStream::connect(&path).await.unwrap());
    assert_eq!(client.read_key("a").await, "200 a by default");
    client.send(&put("a", 0)).await;
    assert_eq!(client.response().await, "403 Access is restricted");
    http.stop().await;
    assert!(!path.exists());
}

/// A CA with a certificate for the server and one for a client.
struct Authority {
    ca: Pair,
    server: Pair,
    client: Pair,
}

impl Authority {
    fn new() -> Self {
        let ca = create::ca(&CaRequest::default()).unwrap();
        let sign =
            |kind| create::cert(&CertRequest { kind, ..CertRequest::default() }, &ca.cert_pem, &ca.key_pem).unwrap();
        Self { server: sign(Kind::Server { node: None }), client: sign(Kind::Client), ca }
    }

    /// Writes the server's files, and returns settings that demand a client certificate.
    fn install(&self, dir: &Path) -> Settings {
        let write = |name: &str, pem: &str| fs::write(dir.join(name), pem).map(|()| dir.join(name)).ok();
        let mut settings = Settings { endpoints: vec![Endpoint::https(FREE_PORT)], ..Settings::default() };
        settings.tls.ca_file = write("ca.pem", &self.ca.cert_pem);
        settings.tls.cert_file = write("cert.pem", &self.server.cert_pem);
        settings.tls.key_file = write("key.pem", &self.server.key_pem);
        settings.tls.verify_incoming = true;
        settings
    }

    async fn dial(
        &self,
        http: &Http,
        identity: Option<&Pair>,
        protocol: &str,
    ) -> std::io::Result<TlsStream<TcpStream>> {
        let certificate = |pair: &Pair| CertificateDer::from_pem_slice(pair.cert_pem.as_bytes()).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(certificate(&self.ca)).unwrap();
        let builder = ClientConfig::builder_with_provider(Arc::clone(proconsul_tls::provider()));
        let builder = builder.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
        let mut config = match identity {
            None => builder.with_no_client_auth(),
            Some(pair) => {
                let key = PrivateKeyDer::from_pem_slice(pair.key_pem.as_bytes()).unwrap();
                builder.with_client_auth_cert(vec![certificate(pair)], key).unwrap()
            }
        };
        config.alpn_protocols = vec![protocol.into()];
        TlsConnector::from(Arc::new(config))
            .connect("server.dc1.consul".try_into().unwrap(), connect(http).await?)
            .await
    }

    /// True if a client that trusts this CA and has this identity can read a key.
    async fn is_served(&self, http: &Http, identity: Option<&Pair>) -> bool {
        let Ok(tls) = self.dial(http, identity, "http/1.1").await else { return false };
        let mut client = Client::new(tls);
        // In TLS 1.3 a client learns of its rejection only after its handshake, when it reads.
        client.send(&get("a", "")).await;
        client.response().await == "200 a by default"
    }
}

#[tokio::test]
async fn https_demands_a_certificate_of_its_ca_and_a_reload_replaces_the_ca() {
    let (dir, old, new) = (tempfile::tempdir().unwrap(), Authority::new(), Authority::new());
    let settings = old.install(dir.path());
    let (_, http) = serve(&settings).await;
    assert!(old.is_served(&http, Some(&old.client)).await);
    assert!(!old.is_served(&http, None).await);
    assert!(!old.is_served(&http, Some(&new.client)).await);
    let mut plain = Client::new(connect(&http).await.unwrap());
    assert_eq!(plain.read_key("a").await, "400 Client sent an HTTP request to an HTTPS server.\n");

    let tls = old.dial(&http, Some(&old.client), "h2").await.unwrap();
    assert_eq!(tls.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
    assert_eq!(http2(tls).await.send_request(http2_request("GET", "a")).await.unwrap().status(), 200);

    fs::write(dir.path().join("key.pem"), "broken").unwrap();
    assert!(http.reload(&settings).unwrap_err().to_string().starts_with("tls.https: "));
    assert!(old.is_served(&http, Some(&old.client)).await);
    http.reload(&new.install(dir.path())).unwrap();
    assert!(new.is_served(&http, Some(&new.client)).await);
    assert!(!new.is_served(&http, Some(&old.client)).await);
}

#[tokio::test]
async fn a_reload_closes_the_connections_that_it_would_refuse() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new());
    let (strict, mut lenient) = (authority.install(dir.path()), authority.install(dir.path()));
    lenient.tls.verify_incoming = false;
    let (_, http) = serve(&lenient).await;
    let open = async |identity| {
        let mut client = Client::new(authority.dial(&http, identity, "http/1.1").await.unwrap());
        assert_eq!(client.read_key("a").await, "200 a by default");
        client
    };
    let mut anonymous = open(None).await;
    http.reload(&strict).unwrap();
    assert_eq!(anonymous.response().await, "");

    let mut known = open(Some(&authority.client)).await;
    http.reload(&strict).unwrap();
    assert_eq!(known.read_key("a").await, "200 a by default");
    http.reload(&Authority::new().install(dir.path())).unwrap();
    assert_eq!(known.response().await, "");
}

#[tokio::test]
async fn a_client_without_a_certificate_can_finish_its_request_after_the_alert() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new());
    let (_, http) = serve(&authority.install(dir.path())).await;
    let mut tls = authority.dial(&http, None, "h2").await.unwrap();
    assert_eq!(tls.read_u8().await.unwrap_err().to_string(), "received fatal alert: CertificateRequired");
    let (mut tcp, _) = tls.into_inner();
    tcp.read_to_end(&mut Vec::new()).await.unwrap();
    // A closed socket answers the first write with a reset, which fails the next write.
    for _ in 0..8 {
        tcp.write_all(b"the rest of the request").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn the_time_to_read_an_alert_is_limited_but_not_by_the_handshake_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let settings = Authority::new().install(dir.path());
    let tls = proconsul_tls::Tls::load(proconsul_tls::Settings { grpc: settings.tls.clone(), ..Default::default() });
    let tls = tls.unwrap();
    let config = tls.incoming(proconsul_tls::Incoming::Grpc).unwrap();
    let config = Some(connection::Https { config, reloads: tokio::sync::watch::channel(tls).1 });
    let pause = settings.https_handshake_timeout + Duration::from_secs(1);
    let state = Arc::new(State::new(FakeServer::start().await.1, settings));
    let (mut client, server) = tokio::io::duplex(1024);
    tokio::spawn(connection::serve(
        state,
        Clients::new(0, 0).admit(None).unwrap(),
        connection::Stream::new(server),
        config,
    ));
    // A record with an empty ClientHello.
    client.write_all(b"\x16\x03\x01\0\x04\x01\0\0\0").await.unwrap();
    for is_open in [true, false] {
        tokio::time::sleep(pause).await;
        assert_eq!(client.write_all(b"the request").await.is_ok(), is_open);
    }
    assert_eq!(client.read_u8().await.unwrap(), 0x15, "an alert");
}

#[tokio::test]
async fn https_uses_only_the_configured_curves() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new());
    let tls_ecdh_curves = vec![proconsul_tls::Curve::P384];
    let (_, http) = serve(&Settings { tls_ecdh_curves, ..authority.install(dir.path()) }).await;
    let tls = authority.dial(&http, Some(&authority.client), "h2").await.unwrap();
    assert_eq!(tls.get_ref().1.negotiated_key_exchange_group().unwrap().name(), rustls::NamedGroup::secp384r1);
}

#[tokio::test]
async fn changed_certificate_files_are_used_without_a_reload() {
    let (dir, old, new) = (tempfile::tempdir().unwrap(), Authority::new(), Authority::new());
    let (_, http) = serve(&Settings { tls_watch_interval: Some(Duration::ZERO), ..old.install(dir.path()) }).await;
    new.install(dir.path());
    let served = async {
        while !new.is_served(&http, Some(&new.client)).await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), served).await.unwrap();
}

#[tokio::test]
async fn a_silent_https_client_is_closed_at_the_handshake_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let settings =
        Settings { https_handshake_timeout: Duration::from_millis(1), ..Authority::new().install(dir.path()) };
    let (_, http) = serve(&settings).await;
    let mut silent = Client::new(connect(&http).await.unwrap());
    assert_eq!(tokio::time::timeout(Duration::from_secs(60), silent.response()).await.unwrap(), "");
}
