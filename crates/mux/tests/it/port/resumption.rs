//! A port resumes no session, so an expired certificate is refused and a renewed one is accepted.
use std::{
    io::{self, Write},
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use proconsul_mux::{
    Match::Byte,
    Port,
    rustls::{
        ALL_VERSIONS, ClientConfig, HandshakeKind, ServerConfig, SignatureScheme, SupportedProtocolVersion,
        client::ResolvesClientCert,
        crypto::aws_lc_rs::Ticketer,
        crypto::aws_lc_rs::default_provider,
        pki_types::{CertificateDer, PrivateKeyDer, UnixTime, pem::PemObject},
        sign::CertifiedKey,
        time_provider::TimeProvider,
    },
    tls::{
        create::{self, CaRequest, CertRequest},
        provider,
    },
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::TlsConnector;

use super::{
    certs::{CERTS, roots, server_config},
    start,
};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The server's clock, in days from now.
#[derive(Debug, Default)]
struct Clock(Mutex<u32>);

impl TimeProvider for Clock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(UNIX_EPOCH.elapsed().unwrap() + DAY * *self.0.lock().unwrap()))
    }
}

/// A client's certificate, which can be renewed.
#[derive(Debug)]
struct Identity(Mutex<Arc<CertifiedKey>>);

impl ResolvesClientCert for Identity {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.lock().unwrap()))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Issues a client's certificate, and appends the certificates in `spare` to its chain.
fn issue(days: u32, spare: &str) -> Arc<CertifiedKey> {
    let request = CertRequest { days, ..CertRequest::default() };
    let pair = create::cert(&request, &CERTS.ca.cert_pem, &CERTS.ca.key_pem).unwrap();
    let chain = CertificateDer::pem_slice_iter((pair.cert_pem + spare).as_bytes()).map(Result::unwrap).collect();
    let key = PrivateKeyDer::from_pem_slice(pair.key_pem.as_bytes()).unwrap();
    Arc::new(CertifiedKey::from_der(chain, key, provider()).unwrap())
}

fn client(version: &'static SupportedProtocolVersion, pair: Arc<CertifiedKey>) -> (Arc<ClientConfig>, Arc<Identity>) {
    let identity = Arc::new(Identity(Mutex::new(pair)));
    let builder = ClientConfig::builder_with_provider(default_provider().into())
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots());
    (Arc::new(builder.with_client_cert_resolver(identity.clone())), identity)
}

/// Starts a port that answers each connection of the byte 1 with this many bytes.
async fn serve(config: ServerConfig, reply_bytes: usize) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut port = Port::new(listener).tls(config);
    let mut route = port.route("reply", [Byte(1)]);
    start(port);
    tokio::spawn(async move {
        while let Some(mut connection) = route.accept().await {
            connection.write_all(&vec![7; reply_bytes]).await.unwrap();
        }
    });
    address
}

/// Returns the kind of handshake with which the client was served. It sends early data if it may.
async fn call(address: SocketAddr, client: &Arc<ClientConfig>, reply_bytes: usize) -> io::Result<HandshakeKind> {
    let (connector, tcp) = (TlsConnector::from(Arc::clone(client)), TcpStream::connect(address).await?);
    let mut tls = connector
        .connect_with("localhost".try_into().unwrap(), tcp, |session| {
            if let Some(mut early) = session.early_data() {
                early.write_all(&[1]).unwrap();
            }
        })
        .await?;
    if !tls.get_ref().1.is_early_data_accepted() {
        tls.write_all(&[1]).await?;
    }
    tls.read_exact(&mut vec![0; reply_bytes]).await?;
    Ok(tls.get_ref().1.handshake_kind().unwrap())
}

#[tokio::test]
async fn a_session_with_an_expired_certificate_leads_to_a_full_handshake() {
    for (version, has_tickets) in ALL_VERSIONS.iter().flat_map(|version| [(version, false), (version, true)]) {
        let (mut config, clock) = (server_config(), Arc::new(Clock::default()));
        config.time_provider = clock.clone();
        if has_tickets {
            config.ticketer = Ticketer::new().unwrap();
        }
        let address = serve(config, 1).await;
        let [(renewing, identity), (negligent, _)] = [(); 2].map(|()| client(version, issue(1, "")));
        for _ in 0..2 {
            assert_eq!(call(address, &renewing, 1).await.unwrap(), HandshakeKind::Full);
            assert_eq!(call(address, &negligent, 1).await.unwrap(), HandshakeKind::Full);
        }
        *identity.0.lock().unwrap() = issue(9, "");
        *clock.0.lock().unwrap() = 2;
        for _ in 0..2 {
            let kind = call(address, &renewing, 1).await.unwrap();
            assert_eq!(kind, HandshakeKind::Full, "{version:?}, tickets: {has_tickets}");
            call(address, &negligent, 1).await.unwrap_err();
        }
    }
}

#[tokio::test]
async fn an_expired_certificate_that_the_path_does_not_need_fails_no_connection() {
    let spare = create::ca(&CaRequest { now: SystemTime::now() - 9 * DAY, days: 1, ..CaRequest::default() }).unwrap();
    let address = serve(server_config(), 1).await;
    for version in ALL_VERSIONS {
        let (client, _) = client(version, issue(9, &spare.cert_pem));
        for _ in 0..3 {
            call(address, &client, 1).await.unwrap();
        }
    }
}

#[tokio::test]
async fn early_data_is_not_offered() {
    let mut config = server_config();
    (config.max_early_data_size, config.send_half_rtt_data) = (1024, true);
    let address = serve(config, 1).await;
    let mut client = Arc::unwrap_or_clone(client(ALL_VERSIONS[0], issue(9, "")).0);
    client.enable_early_data = true;
    let client = Arc::new(client);
    for _ in 0..2 {
        assert_eq!(call(address, &client, 1).await.unwrap(), HandshakeKind::Full);
    }
}

#[tokio::test]
async fn the_smallest_records_carry_a_large_write() {
    let mut config = server_config();
    config.max_fragment_size = Some(32);
    let address = serve(config, 100_000).await;
    for version in ALL_VERSIONS {
        call(address, &client(version, issue(9, "")).0, 100_000).await.unwrap();
    }
}
