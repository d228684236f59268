//! TLS handshakes and the reasons of failed ones.
use std::{io, sync::Arc, time::SystemTime};

use bytes::{Bytes, BytesMut};
use proconsul_tls::{PeerCertificate, Tls, check_resumed, in_words, io_in_words, tls_error};
use tokio::{
    io::AsyncReadExt,
    net::TcpStream,
    time::{Instant as Deadline, timeout_at},
};
use tokio_rustls::{
    LazyConfigAcceptor, TlsAcceptor,
    rustls::{CertificateError, CommonState, Error, PeerIncompatible, ProtocolVersion, ServerConfig, server::Acceptor},
};

use super::{Rewind, TlsFacts, detect::first_bytes, lingering_close, stream::TlsIo};
use crate::{
    ROUTES, Reason,
    hello::{self, Hello},
};

/// Reason of a failed detection or handshake, with details.
#[derive(Debug)]
pub(super) struct Failed {
    pub(super) reason: Reason,
    pub(super) detail: Option<String>,
}

/// Error of a handshake, with the socket if the client can still be answered.
type HandshakeError = (io::Error, Option<Rewind<TcpStream>>);

/// Performs a handshake until `deadline`.
pub(super) async fn accept(
    config: Arc<ServerConfig>,
    ahead: Bytes,
    tcp: TcpStream,
    deadline: Deadline,
) -> Result<TlsIo, Failed> {
    let (ahead, tcp) = until_hello(ahead, tcp, deadline).await?;
    let handshake = TlsAcceptor::from(config).accept(Rewind::new(ahead, tcp)).into_fallible();
    finish(deadline, async { handshake.await.map_err(|(error, io)| (error, Some(io))) }).await
}

/// As [`accept`], on a port that speaks one protocol. A client that offers only other ALPN names is served without one, because
/// Consul agrees on no name there and such clients connect to it. A client that dials the peering name gets that name's configuration.
pub(super) async fn accept_any_name(
    config: Arc<ServerConfig>,
    tls: &Tls,
    tcp: TcpStream,
    deadline: Deadline,
) -> Result<TlsIo, Failed> {
    let (ahead, tcp) = until_hello(Bytes::new(), tcp, deadline).await?;
    let mut hello = LazyConfigAcceptor::new(Acceptor::default(), Rewind::new(ahead, tcp));
    let handshake = async {
        let start = match (&mut hello).await {
            Ok(start) => start,
            Err(error) => return Err((error, hello.take_io())),
        };
        let mut config = tls.incoming_peering(start.client_hello().server_name()).unwrap_or(config);
        let ours = |name: &[u8]| config.alpn_protocols.iter().any(|ours| ours == name);
        let others_alone = start.client_hello().alpn().is_some_and(|mut names| !names.any(ours));
        if others_alone {
            Arc::make_mut(&mut config).alpn_protocols.clear();
        }
        start.into_stream(config).into_fallible().await.map_err(|(error, io)| (error, Some(io)))
    };
    finish(deadline, handshake).await
}

/// Waits for a handshake until `deadline`. A refused client gets an alert.
async fn finish(
    deadline: Deadline,
    handshake: impl Future<Output = Result<TlsIo, HandshakeError>>,
) -> Result<TlsIo, Failed> {
    match timeout_at(deadline, handshake).await {
        Err(_) => Err(Failed { reason: Reason::TlsTimeout, detail: None }),
        Ok(Ok(io)) => match check_resumed(io.get_ref().1, SystemTime::now()) {
            Ok(()) => Ok(io),
            Err(error) => Err(Failed {
                reason: reason_of(&error),
                detail: Some(format!("resumed session: {}", in_words(&error))),
            }),
        },
        Ok(Err((error, io))) => {
            let reason = reason(&error);
            if let Some(io) = io.filter(|_| reason != Reason::TlsCutOff) {
                lingering_close::close(io, &[]).await;
            }
            Err(Failed { reason, detail: Some(io_in_words(&error)) })
        }
    }
}

/// Reads until a handshake has begun. Other input is refused here, as in Go's TLS.
async fn until_hello(ahead: Bytes, mut tcp: TcpStream, deadline: Deadline) -> Result<(Bytes, TcpStream), Failed> {
    let mut ahead = BytesMut::from(ahead);
    loop {
        let (reason, alert) = match hello::classify(&ahead) {
            Some(Hello::Tls) => return Ok((ahead.freeze(), tcp)),
            Some(Hello::NotTls) => (Reason::TlsNotTls, None),
            Some(Hello::TooOld) => (Reason::TlsVersion, Some(hello::PROTOCOL_VERSION_ALERT)),
            None => match timeout_at(deadline, tcp.read_buf(&mut ahead)).await {
                Ok(Ok(1..)) => continue,
                Ok(Ok(0) | Err(_)) => (Reason::TlsCutOff, None),
                Err(_) => (Reason::TlsTimeout, None),
            },
        };
        if let Some(alert) = alert {
            lingering_close::close(tcp, alert).await;
        }
        return Err(Failed { reason, detail: first_bytes(&ahead) });
    }
}

/// Returns the result of a handshake.
pub(super) fn facts(io: &TlsIo) -> TlsFacts {
    let (_, session) = io.get_ref();
    TlsFacts {
        version: version(session),
        alpn: alpn(session),
        sni: session.server_name().map(Box::from),
        resumed: session.handshake_kind() == Some(tokio_rustls::rustls::HandshakeKind::Resumed),
        certificate: session.peer_certificates().and_then(PeerCertificate::of),
    }
}

/// Returns the agreed version, `1.2` or `1.3`.
pub(super) fn version(session: &CommonState) -> &'static str {
    match session.protocol_version() {
        Some(ProtocolVersion::TLSv1_3) => "1.3",
        Some(ProtocolVersion::TLSv1_2) => "1.2",
        _ => "unknown",
    }
}

/// Returns the agreed ALPN name from the table; no others are offered.
pub(super) fn alpn(session: &CommonState) -> Option<&'static str> {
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
