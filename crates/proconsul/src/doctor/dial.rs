//! Makes the connections of the plan and records their outcomes. Judging them is left to the diagnosis.
use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proconsul_tls::{
    in_words,
    internal::{proves_tls12, proves_tls13, tls_error},
};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, ProtocolVersion, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    pki_types::{CertificateDer, ServerName, UnixTime},
    sign::{CertifiedKey, SingleCertAndKey},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf},
    net::TcpStream,
    sync::Semaphore,
    task::JoinSet,
    time::timeout,
};
use tokio_rustls::TlsConnector;

use super::{
    facts::{End, NoTls, Outcome, Probe, Request, Tls, Unconnected, Way},
    reading::{OtherProtocol, answer},
};

/// Connections open at once: well below the number that a server allows one client.
pub(super) const PROBES_AT_ONCE: usize = 4;

/// Shortest wait on a route that stays silent when it is reached; longer where the round trip is long.
pub(super) const QUIET_MIN: Duration = Duration::from_millis(400);

/// Round trips that this wait lasts at least.
const QUIET_ROUND_TRIPS: u32 = 4;

/// Divisor of `--timeout`: the wait lasts at least this fraction of it, so a longer timeout also lengthens the wait.
const QUIET_TIMEOUT_DIVISOR: u32 = 8;

/// Pause between a TLS handshake and the request, in which the server may send an alert; two round trips are added. With TLS 1.3
/// a server checks the client's certificate only after the handshake; if it closes with unread bytes, its alert is lost.
const PAUSE_AFTER_HANDSHAKE: Duration = Duration::from_millis(10);

/// Most bytes of an answer that are read.
pub(super) const ANSWER_BYTES_MAX: usize = 4096;

/// First bytes from the server that are kept below TLS, to name the protocol if it is not TLS.
const TAPPED_BYTES: usize = 64;

/// Settings that all connections share.
#[derive(Clone, Debug)]
pub(super) struct Dialer {
    pub(super) client: Option<Arc<CertifiedKey>>,
    /// Server name (SNI) of handshakes after a type byte; `native_name` is the SNI of handshakes with ALPN.
    pub(super) server_name: ServerName<'static>,
    pub(super) native_name: ServerName<'static>,
    pub(super) timeout: Duration,
}

impl Dialer {
    /// Makes these connections, a few at a time, and returns their outcomes in the same order.
    pub(super) async fn probe_all(&self, probes: Vec<(Probe, SocketAddr)>) -> Vec<(Probe, Outcome)> {
        let places = Arc::new(Semaphore::new(PROBES_AT_ONCE));
        let mut tasks = JoinSet::new();
        for (at, (probe, address)) in probes.into_iter().enumerate() {
            let (dialer, places) = (self.clone(), Arc::clone(&places));
            tasks.spawn(async move {
                let _place = places.acquire_owned().await;
                (at, probe, dialer.one(&probe, address).await)
            });
        }
        let mut done = tasks.join_all().await;
        done.sort_by_key(|(at, ..)| *at);
        done.into_iter().map(|(_, probe, outcome)| (probe, outcome)).collect()
    }

    async fn one(&self, probe: &Probe, address: SocketAddr) -> Outcome {
        let began = Instant::now();
        let tcp = match timeout(self.timeout, TcpStream::connect(address)).await {
            Err(_) => return Outcome::Unconnected(Unconnected::Late),
            Ok(Err(error)) => return Outcome::Unconnected(unconnected(&error)),
            Ok(Ok(tcp)) => tcp,
        };
        let round_trip = began.elapsed();
        let quiet =
            QUIET_MIN.max(round_trip * QUIET_ROUND_TRIPS).max(self.timeout / QUIET_TIMEOUT_DIVISOR).min(self.timeout);
        let pause = (PAUSE_AFTER_HANDSHAKE + round_trip * 2).min(self.timeout);
        // On failure, small writes are only sent later.
        let _delayed = tcp.set_nodelay(true);
        let request = probe.byte.into_iter().chain(probe.request.bytes()).collect::<Vec<u8>>();
        match probe.way {
            Way::Plain => self.exchange(probe, tcp, &request, Waits { pause: Duration::ZERO, quiet }, None).await,
            Way::TypeByte(byte) => self.handshake(probe, tcp, Some(byte), &[], &request, Waits { pause, quiet }).await,
            Way::Native(name) => {
                self.handshake(probe, tcp, None, name.as_bytes(), &request, Waits { pause, quiet }).await
            }
        }
    }

    async fn handshake(
        &self,
        probe: &Probe,
        mut tcp: TcpStream,
        byte: Option<u8>,
        alpn: &[u8],
        request: &[u8],
        waits: Waits,
    ) -> Outcome {
        let seen = Arc::<RecordingVerifier>::default();
        let name = if byte.is_some() { &self.server_name } else { &self.native_name };
        let first = Arc::<Mutex<Vec<u8>>>::default();
        let failed = |why| Outcome::NoTls { why, chain: seen.chain.lock().clone() };
        let config = match self.config(&seen, alpn, probe.certificate) {
            Ok(config) => config,
            Err(error) => return failed(NoTls::Other(in_words(&error))),
        };
        if let Some(byte) = byte
            && tcp.write_all(&[byte]).await.is_err()
        {
            return failed(NoTls::Closed);
        }
        let handshake = TlsConnector::from(config).connect(name.clone(), Tapped { first: Arc::clone(&first), io: tcp });
        let tls = match timeout(self.timeout, handshake).await {
            Err(_) => return failed(NoTls::Silent),
            Ok(Err(error)) => return failed(no_tls(&error, &first.lock())),
            Ok(Ok(tls)) => tls,
        };
        let (_, session) = tls.get_ref();
        let version = match session.protocol_version() {
            Some(ProtocolVersion::TLSv1_2) => "1.2",
            _ => "1.3",
        };
        let alpn = session.alpn_protocol().map(|name| String::from_utf8_lossy(name).into_owned());
        let facts = Tls { version, alpn, chain: seen.chain.lock().clone(), unproven: seen.unproven.lock().clone() };
        self.exchange(probe, tls, request, waits, Some(facts)).await
    }

    fn config(
        &self,
        seen: &Arc<RecordingVerifier>,
        alpn: &[u8],
        certificate: bool,
    ) -> Result<Arc<ClientConfig>, rustls::Error> {
        let builder = ClientConfig::builder_with_provider(Arc::clone(proconsul_tls::provider()))
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::clone(seen) as _);
        let mut config = match &self.client {
            Some(client) if certificate => {
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(client))))
            }
            _ => builder.with_no_client_auth(),
        };
        // A resumed handshake would not show the certificate again.
        config.resumption = rustls::client::Resumption::disabled();
        if !alpn.is_empty() {
            config.alpn_protocols = vec![alpn.to_vec()];
        }
        Ok(Arc::new(config))
    }

    /// Sends the request, and reads until the answer is complete, the server closes, or the time is over.
    async fn exchange<IO: AsyncRead + AsyncWrite + Unpin>(
        &self,
        probe: &Probe,
        mut io: IO,
        request: &[u8],
        waits: Waits,
        tls: Option<Tls>,
    ) -> Outcome {
        let mut bytes = Vec::new();
        let early = timeout(waits.pause, listen(probe, &mut io, &mut bytes)).await;
        // A server that closes before it has read may still have sent its reason, so a failed write does not end the reading.
        let _closed = async {
            io.write_all(request).await?;
            io.flush().await
        }
        .await;
        let limit = if probe.request == Request::Nothing { waits.quiet } else { self.timeout };
        let end = match early {
            Ok(end) => end,
            Err(_) => timeout(limit, listen(probe, &mut io, &mut bytes)).await.unwrap_or(End::Open),
        };
        Outcome::Received { tls, bytes, end }
    }
}

/// Waits of one connection: `pause` before the request, `quiet` on a route without a request.
#[derive(Clone, Copy)]
struct Waits {
    pause: Duration,
    quiet: Duration,
}

/// Reads until the answer is complete, the bytes are of another protocol, or the server closes.
async fn listen(probe: &Probe, io: &mut (impl AsyncRead + Unpin), bytes: &mut Vec<u8>) -> End {
    let mut piece = [0; 1024];
    loop {
        match io.read(&mut piece).await {
            Ok(0) => return End::Closed,
            Ok(count) => bytes.extend_from_slice(&piece[..count]),
            Err(error) => return ended(&error),
        }
        if bytes.len() >= ANSWER_BYTES_MAX || answer(probe.request, bytes).is_some() || OtherProtocol::is_known(bytes) {
            return End::Open;
        }
    }
}

pub(super) fn unconnected(error: &io::Error) -> Unconnected {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => Unconnected::Refused,
        io::ErrorKind::TimedOut => Unconnected::Late,
        _ => Unconnected::Other(error.to_string()),
    }
}

fn no_tls(error: &io::Error, first: &[u8]) -> NoTls {
    match tls_error(error) {
        None => NoTls::Closed,
        Some(rustls::Error::AlertReceived(alert)) => NoTls::Alert(*alert),
        Some(rustls::Error::InvalidMessage(_)) if !is_record(first) => NoTls::NotTls(first.to_vec()),
        Some(rustls::Error::PeerIncompatible(why)) => NoTls::Incompatible(in_words(&why.clone().into())),
        Some(other) => NoTls::Other(in_words(other)),
    }
}

/// Tells whether the bytes begin with a TLS record.
fn is_record(first: &[u8]) -> bool {
    matches!(first, [0x14..=0x17, 3, ..])
}

fn ended(error: &io::Error) -> End {
    match tls_error(error) {
        None => End::Closed,
        Some(rustls::Error::AlertReceived(alert)) => End::Alert(*alert),
        Some(other) => End::Garbled(in_words(other)),
    }
}

/// Certificate verifier that accepts every chain and records it for the diagnosis. The server still has to prove that it has the
/// certificate's key.
#[derive(Debug, Default)]
struct RecordingVerifier {
    chain: Mutex<Vec<Vec<u8>>>,
    /// Reason why that proof could not be checked on this side.
    unproven: Mutex<Option<String>>,
}

impl RecordingVerifier {
    /// Accepts a proof that cannot be checked on this side, and records why: it is no fault of the server, so the routes are still tried.
    fn accept_unchecked(
        &self,
        proof: Result<HandshakeSignatureValid, rustls::Error>,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        match proof {
            Err(rustls::Error::InvalidCertificate(why)) if why != CertificateError::BadSignature => {
                *self.unproven.lock() = Some(in_words(&why.into()));
                Ok(HandshakeSignatureValid::assertion())
            }
            proof => proof,
        }
    }
}

impl ServerCertVerifier for RecordingVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        *self.chain.lock() = std::iter::once(leaf).chain(between).map(|der| der.to_vec()).collect();
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.accept_unchecked(proves_tls12(message, leaf, signed))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.accept_unchecked(proves_tls13(message, leaf, signed))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        proconsul_tls::provider().signature_verification_algorithms.supported_schemes()
    }
}

/// Stream that keeps a copy of the first bytes received.
struct Tapped<IO> {
    first: Arc<Mutex<Vec<u8>>>,
    io: IO,
}

impl<IO: AsyncRead + Unpin> AsyncRead for Tapped<IO> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.io).poll_read(cx, buf);
        let mut first = self.first.lock();
        let room = TAPPED_BYTES.saturating_sub(first.len());
        if room > 0 {
            first.extend(buf.filled()[before..].iter().take(room));
        }
        polled
    }
}

impl<IO: AsyncWrite + Unpin> AsyncWrite for Tapped<IO> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
