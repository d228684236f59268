//! Puts a client's verified certificates into the type that tonic's `Request::peer_certs` looks for.
//!
//! That type has no constructor: tonic creates it only from an established tokio-rustls session. The port does not use tokio-rustls
//! sessions, because its own TLS stream needs no buffer while idle. So this module runs a dummy tokio-rustls handshake over an
//! in-memory pipe, in which the client presents the real client's chain. Neither side signs or verifies anything, and the session
//! carries no data. That is safe because the port's real handshake has already verified the chain.
//!
//! tonic has no hook for computing the value on demand, so it must be created in advance. The result is cached, so each distinct chain
//! costs one key exchange.
use std::{
    collections::HashMap,
    io,
    net::Ipv4Addr,
    pin::{Pin, pin},
    sync::{Arc, LazyLock},
    task::{Context, Poll, Waker},
};

use parking_lot::Mutex;
use proconsul_tls::internal::TargetVerifier;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio_rustls::{
    TlsAcceptor, TlsConnector,
    rustls::{
        ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureAlgorithm,
        SignatureScheme,
        client::danger::HandshakeSignatureValid,
        crypto::{CryptoProvider, aws_lc_rs::kx_group::X25519},
        pki_types::{CertificateDer, UnixTime},
        server::{
            NoClientAuth,
            danger::{ClientCertVerified, ClientCertVerifier},
        },
        sign::{CertifiedKey, Signer, SigningKey, SingleCertAndKey},
        version::TLS13,
    },
};
use tonic::transport::server::{Connected, TcpConnectInfo, TlsConnectInfo};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

const PIPE_BYTES: usize = 16 * 1024;

/// Maximum number of certificate chains in the cache. When the cache is full, it is cleared.
const REMEMBERED_CHAINS_MAX: usize = 256;

type Chain = Vec<CertificateDer<'static>>;

/// Number of polls after which the dummy TLS handshake is abandoned. That handshake runs over an in-memory pipe, only to construct tonic's
/// `TlsConnectInfo`.
///
/// Each poll transfers a flight of handshake messages or fills the pipe, so a few polls are enough.
const POLLS_MAX: usize = 64;

/// Cache of the results of the in-memory handshake, keyed by certificate chain.
static REMEMBERED: LazyLock<Mutex<HashMap<Chain, TlsConnectInfo<TcpConnectInfo>>>> = LazyLock::new(Mutex::default);

/// Returns the extension from which tonic's `Request` takes `remote_addr`, `local_addr` and `peer_certs`.
///
/// `chain` is the result of [`Stream::peer_certificates`](super::Stream::peer_certificates), and is not verified again. A chain that is
/// not cached yet costs one key exchange. If `chain` is empty, `peer_certs` returns `None`.
pub fn tls_connect_info(
    addresses: TcpConnectInfo,
    chain: &[CertificateDer<'static>],
) -> TlsConnectInfo<TcpConnectInfo> {
    #[expect(clippy::expect_used, reason = "without a chain, the handshake has no input")]
    let mut info = of_chain(chain).unwrap_or_else(|error| {
        tracing::warn!(%error, "the requests of a connection have no `peer_certs`");
        of_chain(&[]).expect("both ends have the same fixed configuration")
    });
    *info.get_mut() = addresses;
    info
}

fn of_chain(chain: &[CertificateDer<'static>]) -> Result<TlsConnectInfo<TcpConnectInfo>, BoxError> {
    if let Some(info) = REMEMBERED.lock().get(chain) {
        return Ok(info.clone());
    }
    // The client and the server wait only for each other, so polling in a loop completes the handshake without a real waker.
    let mut handshake = pin!(tokio::task::coop::unconstrained(handshake(chain.to_vec())));
    let poll = |_| match handshake.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => Some(result),
        Poll::Pending => None,
    };
    let info = (0..POLLS_MAX).find_map(poll).ok_or("the handshake in memory has stalled")??;
    let mut remembered = REMEMBERED.lock();
    if remembered.len() >= REMEMBERED_CHAINS_MAX {
        remembered.clear();
    }
    remembered.insert(chain.to_vec(), info.clone());
    Ok(info)
}

async fn handshake(chain: Chain) -> Result<TlsConnectInfo<TcpConnectInfo>, BoxError> {
    // The server side needs a certificate even if the client has none. Nothing parses that certificate, so one dummy byte is enough.
    let (chain, verifier): (_, Arc<dyn ClientCertVerifier>) = if chain.is_empty() {
        (vec![CertificateDer::from(vec![0])], Arc::new(NoClientAuth))
    } else {
        (chain, Arc::new(AlreadyVerified))
    };
    let provider =
        Arc::new(CryptoProvider { kx_groups: vec![X25519], ..CryptoProvider::clone(proconsul_tls::provider()) });
    let chain = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, Arc::new(AlreadyVerified))));
    let client = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(TargetVerifier::Skip))
        .with_client_cert_resolver(chain.clone());
    let mut server = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(chain);
    server.send_tls13_tickets = 0;

    let (near, pipe) = tokio::io::duplex(PIPE_BYTES);
    let (_, session) = tokio::try_join!(
        TlsConnector::from(Arc::new(client)).connect(Ipv4Addr::LOCALHOST.into(), near),
        TlsAcceptor::from(Arc::new(server)).accept(AddressedPipe { pipe }),
    )?;
    Ok(session.connect_info())
}

/// A dummy signing key and an accept-all verifier, for the fake TLS handshake over an in-memory pipe that constructs tonic's
/// `TlsConnectInfo`. Never use this type on a real connection.
#[derive(Debug)]
struct AlreadyVerified;

impl SigningKey for AlreadyVerified {
    fn choose_scheme(&self, _: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        Some(Box::new(Self))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ED25519
    }
}

impl Signer for AlreadyVerified {
    fn sign(&self, _: &[u8]) -> Result<Vec<u8>, Error> {
        Ok(vec![0])
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ED25519
    }
}

impl ClientCertVerifier for AlreadyVerified {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("only TLS 1.3 is offered".into()))
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![self.scheme()]
    }
}

/// The server's end of the in-memory pipe. It implements `Connected` so that the result contains a `TcpConnectInfo`, which the caller
/// overwrites with the real connection's addresses.
struct AddressedPipe {
    pipe: DuplexStream,
}

impl Connected for AddressedPipe {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        TcpConnectInfo { local_addr: None, remote_addr: None }
    }
}

impl AsyncRead for AddressedPipe {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_read(cx, into)
    }
}

impl AsyncWrite for AddressedPipe {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.pipe).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_shutdown(cx)
    }
}
