//! An open connection gets no new calls once a new handshake would refuse its peer.
use std::{
    fs,
    sync::Arc,
    time::{Duration, SystemTime},
};

use proconsul_mux::{
    Route,
    driver::dial::{Via, dial},
};
use proconsul_netrpc::client::Client as Caller;
use proconsul_rpc::{
    Certificates, Client, Server,
    rustls::{
        ClientConfig, RootCertStore, ServerConfig,
        crypto::aws_lc_rs::default_provider,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
        server::WebPkiClientVerifier,
    },
};
use proconsul_tls::{
    Dial,
    create::{self, CaRequest, CertRequest, Kind, Pair},
};
use proconsul_yamux::{Connection, Side};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::fixture::*;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Lifetime of a certificate that a test outlives. The first calls have to precede its end, also on a starved machine.
const BRIEF: Duration = Duration::from_secs(15);

struct Authority(Pair);

impl Authority {
    fn new() -> Self {
        Self(create::ca(&CaRequest { now: SystemTime::now() - 2 * DAY, ..CaRequest::default() }).unwrap())
    }

    /// Issues a certificate that serves both sides.
    fn issue(&self, lifetime: Duration) -> Pair {
        let now = SystemTime::now() + lifetime - DAY;
        let request = CertRequest { kind: Kind::Server { node: None }, days: 1, now, ..CertRequest::default() };
        create::cert(&request, &self.0.cert_pem, &self.0.key_pem).unwrap()
    }

    fn in_memory(&self, lifetime: Duration) -> Certificates {
        let own = self.issue(lifetime);
        Certificates::from_pem(&self.0.cert_pem, own.cert_pem, own.key_pem)
    }

    /// Writes or replaces the files in `folder`.
    fn in_files(&self, folder: &TempDir, lifetime: Duration) -> Certificates {
        let (ca, own, pair) = (folder.path().join("ca.pem"), folder.path().join("own.pem"), self.issue(lifetime));
        fs::write(&ca, &self.0.cert_pem).unwrap();
        fs::write(&own, pair.cert_pem + &pair.key_pem).unwrap();
        Certificates::from_files(ca, &own, &own)
    }

    fn for_rustls(&self, lifetime: Duration) -> (ServerConfig, ClientConfig) {
        let der = |pair: &Pair| CertificateDer::from_pem_slice(pair.cert_pem.as_bytes()).unwrap();
        let (mut roots, own) = (RootCertStore::empty(), self.issue(lifetime));
        roots.add(der(&self.0)).unwrap();
        let key = || PrivateKeyDer::from_pem_slice(own.key_pem.as_bytes()).unwrap();
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone().into(), default_provider().into())
            .build()
            .unwrap();
        let server = ServerConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(verifier)
            .with_single_cert(vec![der(&own)], key());
        let client = ClientConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_client_auth_cert(vec![der(&own)], key());
        (server.unwrap(), client.unwrap())
    }
}

/// A server and its client.
struct Link {
    node: Arc<Node>,
    server: Server,
    client: Client,
}

impl Link {
    async fn new(of_server: Certificates, of_client: Certificates) -> Self {
        let node = Node::new("alpha");
        let server = node.builder().tls(of_server).bind(ANY_PORT).await.unwrap();
        let client = Client::builder().servers([server.address()]).tls(of_client).hold(Duration::ZERO);
        let link = Self { node, server, client: client.build().await.unwrap() };
        assert_eq!(link.calls().await, [true; 2]);
        link
    }

    /// Makes a call by net/rpc and one by gRPC, and returns which have succeeded.
    async fn calls(&self) -> [bool; 2] {
        let by_netrpc = LaboratoryClient::new(&self.client).sleep(Duration::ZERO).await.is_ok();
        [by_netrpc, query::<String>(self.client.channel(), "name").await.is_ok()]
    }

    async fn until_refused(&self) {
        until(async || self.calls().await == [false; 2]).await;
    }

    fn connections(&self) -> Vec<u64> {
        self.server.connections().entries().iter().map(|entry| entry.id()).collect()
    }
}

async fn until(mut condition: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !condition().await {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(MINUTE, waiting).await.unwrap();
}

#[tokio::test]
#[ignore = "needs time"]
async fn an_expired_certificate_of_either_side_gets_no_new_calls() {
    let ca = Authority::new();
    let own_server = |lifetime| Certificates::rustls_server(ca.for_rustls(lifetime).0);
    let own_client = |lifetime| Certificates::rustls_client(ca.for_rustls(lifetime).1).domain_name("localhost");
    let links = [
        Link::new(ca.in_memory(DAY), ca.in_memory(BRIEF)).await,
        Link::new(ca.in_memory(BRIEF), ca.in_memory(DAY)).await,
        Link::new(own_server(DAY), own_client(BRIEF)).await,
        Link::new(own_server(BRIEF), own_client(DAY)).await,
    ];
    let lasting = Link::new(own_server(DAY), ca.in_memory(DAY)).await;
    let connections = lasting.connections();
    for link in &links {
        link.until_refused().await;
        until(async || link.connections().is_empty()).await;
    }
    assert_eq!((lasting.calls().await, lasting.connections()), ([true; 2], connections));
}

#[tokio::test]
#[ignore = "needs time"]
async fn a_peer_with_a_renewed_certificate_loses_no_call() {
    let ca = Authority::new();
    let renews = async |is_server: bool| {
        let folder = tempfile::tempdir().unwrap();
        let (renewed, other) = (ca.in_files(&folder, BRIEF), ca.in_memory(DAY));
        let link = if is_server { Link::new(renewed, other).await } else { Link::new(other, renewed).await };
        let first = link.connections();
        let _same_files = ca.in_files(&folder, DAY);
        until(async || {
            assert_eq!(link.calls().await, [true; 2], "the server has renewed: {is_server}");
            link.connections().iter().all(|id| !first.contains(id))
        })
        .await;
    };
    tokio::join!(renews(true), renews(false));
}

#[tokio::test]
#[ignore = "needs time"]
async fn a_removed_ca_stops_new_calls_and_lets_running_ones_finish() {
    let ca = Authority::new();
    let removes = async |is_server: bool| {
        let folder = tempfile::tempdir().unwrap();
        let (changed, other) = (ca.in_files(&folder, DAY), ca.in_memory(DAY));
        let link = if is_server { Link::new(changed, other).await } else { Link::new(other, changed).await };
        let (client, begun) = (LaboratoryClient::new(&link.client), link.node.begun());
        let running = tokio::spawn(async move { client.sleep(BRIEF).await });
        until(async || link.node.begun() > begun).await;
        fs::write(folder.path().join("ca.pem"), Authority::new().0.cert_pem).unwrap();
        link.until_refused().await;
        assert_eq!(running.await.unwrap().unwrap(), "alpha");
    };
    tokio::join!(removes(true), removes(false));
}

#[tokio::test]
#[ignore = "needs time"]
async fn a_stream_that_is_already_open_carries_no_further_call() {
    let (ca, folder, node) = (Authority::new(), tempfile::tempdir().unwrap(), Node::new("alpha"));
    let server = node.builder().tls(ca.in_files(&folder, DAY)).bind(ANY_PORT).await.unwrap();
    let via = Via::TypeByte(Dial { config: ca.for_rustls(DAY).1.into(), name: "localhost".try_into().unwrap() });
    let io = dial(&server.address().to_string(), Route::RpcMulti, &via, MINUTE).await.unwrap();
    // Like Go's clients, this one goes on using its streams after a `GoAway`. A long call keeps the session open.
    let (control, _, driver) = Connection::new(io, Side::Client, Arc::default());
    tokio::spawn(driver);
    let [mut busy, mut reused] = [control.open().await, control.open().await].map(|it| Caller::new(it.unwrap()));
    tokio::spawn(async move { busy.call::<String>("Lab.Sleep", &DAY).await });
    node.until_sleeping(1).await;
    reused.call::<String>("Lab.Sleep", &Duration::ZERO).await.unwrap();

    fs::write(folder.path().join("ca.pem"), Authority::new().0.cert_pem).unwrap();
    until(async || {
        let error = reused.call::<String>("Lab.Sleep", &Duration::ZERO).await.err();
        error.inspect(|error| assert!(error.to_string().contains("no longer accepted"), "{error}")).is_some()
    })
    .await;
    node.until_sleeping(1).await;
}

#[tokio::test]
async fn no_error_and_no_debug_prints_a_private_key() {
    let Pair { cert_pem, key_pem } = Authority::new().issue(DAY);
    let (both, secret) = (format!("{cert_pem}{key_pem}"), key_pem.lines().nth(1).unwrap());
    let without_markers: String = key_pem.lines().filter(|line| !line.starts_with('-')).collect();
    for key in [&key_pem, &both, &without_markers] {
        for certificates in [
            Certificates::server_files("missing.pem", key),
            Certificates::server_files(key, "missing.key"),
            Certificates::from_files(key, "missing.pem", "missing.key"),
        ] {
            assert!(!format!("{certificates:?}").contains(secret));
            let error = Server::builder().tls(certificates).bind(ANY_PORT).await.unwrap_err().to_string();
            assert!(!error.contains(secret) && error.contains("server_pem"), "{error}");
        }
    }
    assert!(!format!("{:?}", Certificates::from_pem(&both, &both, &both)).contains(secret));
}
