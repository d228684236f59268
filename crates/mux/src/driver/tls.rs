//! Performs the server's side of TLS handshakes, and maps a failed handshake to the reason that is recorded for closing the connection.
use std::{
    future::poll_fn,
    io,
    mem::MaybeUninit,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use proconsul_tls::{
    PeerCertificate, Tls, decline_expired_sessions,
    internal::{TlsExt as _, VerifiedPeer, io_in_words, tls_error},
};
use tokio::{
    io::{AsyncRead, ReadBuf},
    time::{Instant as Deadline, timeout_at},
};
use tokio_rustls::rustls::{
    CertificateError, CommonState, Error, HandshakeKind, PeerIncompatible, ProtocolVersion, ServerConfig,
    server::{Accepted, Acceptor},
};

use super::{
    TlsFacts,
    detect::{Failed, first_bytes},
    handshake_queue::HandshakeQueue,
    lingering_close,
    socket::Socket,
    stream::TlsIo,
    tls_stream::TlsStream,
    transport::Transport,
};
use crate::{
    ROUTES, Reason,
    hello::{self, Hello},
};

/// Size of a read while the ClientHello is incomplete.
const HELLO_READ_BYTES: usize = 4096;

/// Lower limit for a configuration's `max_fragment_size`. With smaller records, the per-record overhead would not fit into the buffer
/// that a write encrypts into.
const FRAGMENT_BYTES_MIN: usize = 64;

const TIMED_OUT: Failed = Failed { reason: Reason::TlsTimeout, detail: None };

/// A connection on which a handshake is expected.
pub(super) struct Handshake<'q> {
    transport: Transport,
    /// The bytes that were read so far.
    ahead: BytesMut,
    deadline: Deadline,
    /// The queue that throttles handshakes. With `None`, this handshake starts without waiting.
    queue: Option<&'q HandshakeQueue>,
}

/// A connection whose handshake is complete.
pub(super) struct Established {
    pub(super) io: TlsIo,
    pub(super) facts: TlsFacts,
    pub(super) client: VerifiedPeer,
    /// The handshake's deadline, extended by the time spent in the handshake queue, because the server caused that delay.
    pub(super) deadline: Deadline,
}

/// The result of parsing a client's first TLS message: its ClientHello, or the error and the alert with which rustls rejects the message.
type FirstMessage = Result<Accepted, (io::Error, Vec<u8>)>;

impl<'q> Handshake<'q> {
    pub(super) fn new(
        transport: Transport,
        ahead: Bytes,
        deadline: Deadline,
        queue: Option<&'q HandshakeQueue>,
    ) -> Self {
        Self { transport, ahead: ahead.into(), deadline, queue }
    }

    /// Performs the handshake.
    pub(super) async fn accept(self, config: Arc<ServerConfig>) -> Result<Established, Failed> {
        let mut this = self.until_tls().await?;
        // The SNI name is only recorded here, and does not affect the configuration. If the first message is not a valid ClientHello,
        // `finish` reports the error.
        let sni = this.first_message().await?.ok().and_then(|hello| server_name(&hello));
        this.finish(config, sni).await
    }

    /// Like [`accept`](Self::accept), for a gRPC port, which serves a single protocol.
    ///
    /// If the client offers only unknown ALPN names, the handshake succeeds without ALPN. Consul negotiates no ALPN name on this port,
    /// so such clients can connect to Consul. A client whose SNI is the server name for cluster peering gets the TLS configuration for
    /// peering.
    pub(super) async fn accept_any_name(
        self,
        config: Arc<ServerConfig>,
        tls: Option<&Tls>,
    ) -> Result<Established, Failed> {
        let mut this = self.until_tls().await?;
        let chosen = this.first_message().await?.map(|hello| {
            let sni = server_name(&hello);
            let mut config = tls.and_then(|tls| tls.incoming_peering(sni.as_deref())).unwrap_or(config);
            let ours = |name: &[u8]| config.alpn_protocols.iter().any(|ours| ours == name);
            let others_alone = hello.client_hello().alpn().is_some_and(|mut names| !names.any(ours));
            if others_alone {
                Arc::make_mut(&mut config).alpn_protocols.clear();
            }
            (config, sni)
        });
        match chosen {
            Ok((config, sni)) => this.finish(config, sni).await,
            Err((error, alert)) => Err(refuse(Socket::new(this.transport), &alert, &error).await),
        }
    }

    /// Reads until the input is recognizable as a TLS handshake. Input that is not TLS, or whose version is too old, is rejected as
    /// Go's `crypto/tls` rejects it.
    async fn until_tls(mut self) -> Result<Self, Failed> {
        loop {
            let (reason, alert) = match hello::classify(&self.ahead) {
                Some(Hello::Tls) => return Ok(self),
                Some(Hello::NotTls) => (Reason::TlsNotTls, None),
                Some(Hello::TooOld) => (Reason::TlsVersion, Some(hello::PROTOCOL_VERSION_ALERT)),
                None => match timeout_at(self.deadline, poll_fn(|cx| self.poll_read_ahead(cx))).await {
                    Ok(Ok(())) => continue,
                    Ok(Err(_)) => (Reason::TlsCutOff, None),
                    Err(_) => (Reason::TlsTimeout, None),
                },
            };
            if let Some(alert) = alert {
                lingering_close::close(self.transport, alert).await;
            }
            return Err(Failed { reason, detail: first_bytes(&self.ahead) });
        }
    }

    /// Reads until the ClientHello is complete, and parses it with rustls's `Acceptor`, which also limits its length.
    ///
    /// The bytes stay in `ahead`, and the session parses them a second time. That is necessary because rustls's unbuffered API neither
    /// reports the SNI name nor lets the configuration depend on it.
    async fn first_message(&mut self) -> Result<FirstMessage, Failed> {
        let (mut acceptor, mut passed) = (Box::<Acceptor>::default(), 0);
        loop {
            if passed == self.ahead.len() {
                let read = timeout_at(self.deadline, poll_fn(|cx| self.poll_read_ahead(cx))).await;
                read.map_err(|_| TIMED_OUT)?.map_err(|error| failed(&error))?;
            }
            match acceptor.read_tls(&mut &self.ahead[passed..]) {
                Ok(count) => passed += count,
                Err(error) => return Ok(Err((error, Vec::new()))),
            }
            match acceptor.accept() {
                Ok(None) => {}
                Ok(Some(hello)) => return Ok(Ok(hello)),
                Err((error, mut alert)) => {
                    let mut record = Vec::new();
                    // Writing to a `Vec` cannot fail.
                    let _ = alert.write_all(&mut record);
                    return Ok(Err((io::Error::new(io::ErrorKind::InvalidData, error), record)));
                }
            }
        }
    }

    /// Reads from the socket, and appends at least one byte to `ahead`. The read buffer is on the stack, so a client that sends nothing
    /// needs no buffer.
    fn poll_read_ahead(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut space = [MaybeUninit::uninit(); HELLO_READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut space);
        ready!(Pin::new(&mut self.transport).poll_read(cx, &mut buffer))?;
        self.ahead.extend_from_slice(buffer.filled());
        Poll::Ready(match buffer.filled() {
            [] => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "tls handshake eof")),
            _ => Ok(()),
        })
    }

    /// Responds to the first message, and completes the handshake. A refused client gets an alert.
    async fn finish(self, config: Arc<ServerConfig>, sni: Option<Box<str>>) -> Result<Established, Failed> {
        let Self { transport, mut ahead, deadline, queue } = self;
        let mut io = Box::new(TlsStream::new(config, Socket::new(transport)).map_err(|error| failed(&error))?);
        let mut respond = || {
            io.receive_first(&mut std::mem::take(&mut ahead))?;
            // Send as much as the socket accepts without blocking. `poll_handshake` sends the rest.
            let _ = io.poll_send(&mut Context::from_waker(Waker::noop()))?;
            io::Result::Ok(())
        };
        let (mut result, waited) = match queue {
            Some(queue) => queue.run(respond).await,
            None => (respond(), Duration::ZERO),
        };
        let deadline = deadline + waited;
        if result.is_ok() {
            result = timeout_at(deadline, poll_fn(|cx| io.poll_handshake(cx))).await.map_err(|_| TIMED_OUT)?;
        }
        if let Err(error) = result {
            let (socket, alert) = io.into_parts();
            return Err(refuse(socket, &alert, &error).await);
        }
        let session = io.state();
        let facts = TlsFacts {
            version: version(session),
            alpn: alpn(session),
            sni,
            resumed: session.handshake_kind() == Some(HandshakeKind::Resumed),
            certificate: session.peer_certificates().and_then(PeerCertificate::of),
        };
        Ok(Established { client: VerifiedPeer::of(session), io, facts, deadline })
    }
}

/// Adapts an application's rustls configuration for a port: disables early data and session resumption, and raises a tiny
/// `max_fragment_size`.
///
/// rustls does not verify the client's certificate again when it resumes a session. It also does not reveal whether a configuration
/// verifies clients, so resumption is disabled for every configuration.
pub fn servable(mut config: ServerConfig) -> ServerConfig {
    config.max_early_data_size = 0;
    config.max_fragment_size = config.max_fragment_size.map(|bytes| bytes.max(FRAGMENT_BYTES_MIN));
    decline_expired_sessions(&mut config);
    config
}

fn server_name(hello: &Accepted) -> Option<Box<str>> {
    hello.client_hello().server_name().map(Box::from)
}

/// Closes the connection of a failed handshake so that the client can read `alert`.
async fn refuse(socket: Socket, alert: &[u8], error: &io::Error) -> Failed {
    let failed = failed(error);
    if matches!(tls_error(error), Some(Error::NoCertificatesPresented | Error::InvalidCertificate(_))) {
        lingering_close::close_after_certificate_alert(socket, alert).await;
    } else if failed.reason != Reason::TlsCutOff {
        lingering_close::close(socket, alert).await;
    }
    failed
}

fn failed(error: &io::Error) -> Failed {
    Failed { reason: reason(error), detail: Some(io_in_words(error)) }
}

/// Returns the agreed version, `1.2` or `1.3`.
pub(super) fn version(session: &CommonState) -> &'static str {
    match session.protocol_version() {
        Some(ProtocolVersion::TLSv1_3) => "1.3",
        Some(ProtocolVersion::TLSv1_2) => "1.2",
        _ => "unknown",
    }
}

/// Returns the negotiated ALPN name if it is in Consul's route table, and `None` otherwise.
fn alpn(session: &CommonState) -> Option<&'static str> {
    let agreed = session.alpn_protocol()?;
    ROUTES.iter().filter_map(|row| row.alpn).find(|name| name.as_bytes() == agreed)
}

/// Returns the reason of a failed handshake.
fn reason(error: &io::Error) -> Reason {
    if let Some(error) = tls_error(error) {
        return reason_of(error);
    }
    match error.kind() {
        io::ErrorKind::UnexpectedEof
        | io::ErrorKind::ConnectionReset
        | io::ErrorKind::ConnectionAborted
        | io::ErrorKind::BrokenPipe
        | io::ErrorKind::TimedOut => Reason::TlsCutOff,
        _ => Reason::TlsFailed,
    }
}

fn reason_of(error: &Error) -> Reason {
    match error {
        Error::InvalidMessage(_) | Error::PeerSentOversizedRecord => Reason::TlsNotTls,
        Error::InappropriateMessage { .. } | Error::InappropriateHandshakeMessage { .. } => Reason::TlsNotTls,
        Error::PeerIncompatible(how) => reason_of_incompatible(how),
        Error::NoApplicationProtocol => Reason::TlsAlpn,
        Error::NoCertificatesPresented => Reason::TlsNoClientCertificate,
        Error::AlertReceived(_) => Reason::TlsRefusedByPeer,
        Error::InvalidCertificate(how) => reason_of_certificate(how),
        _ => Reason::TlsFailed,
    }
}

fn reason_of_incompatible(how: &PeerIncompatible) -> Reason {
    use PeerIncompatible::{
        ServerDoesNotSupportTls12Or13, ServerTlsVersionIsDisabledByOurConfig, SupportedVersionsExtensionRequired,
        Tls12NotOffered, Tls12NotOfferedOrEnabled,
    };
    match how {
        ServerDoesNotSupportTls12Or13
        | ServerTlsVersionIsDisabledByOurConfig
        | SupportedVersionsExtensionRequired
        | Tls12NotOffered
        | Tls12NotOfferedOrEnabled => Reason::TlsVersion,
        _ => Reason::TlsCipher,
    }
}

fn reason_of_certificate(how: &CertificateError) -> Reason {
    use CertificateError::{
        Expired, ExpiredContext, InvalidPurpose, InvalidPurposeContext, NotValidYet, NotValidYetContext, UnknownIssuer,
    };
    match how {
        Expired | ExpiredContext { .. } => Reason::TlsCertificateExpired,
        NotValidYet | NotValidYetContext { .. } => Reason::TlsCertificateNotYetValid,
        UnknownIssuer => Reason::TlsUnknownCa,
        InvalidPurpose | InvalidPurposeContext { .. } => Reason::TlsCertificatePurpose,
        _ => Reason::TlsBadCertificate,
    }
}
