//! Serves one connection: the TLS handshake, then HTTP/1 or HTTP/2.
mod head; // finds the head of an HTTP/1 request
mod http1; // HTTP/1, without buffers while idle or blocked
mod http2; // HTTP/2
mod incoming; // the body of a request
mod stream; // a socket with the bytes that were read ahead

use std::{
    future::{pending, poll_fn},
    io,
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::future::OptionFuture;
pub use head::check_head;
pub use http2::check_http2_frames;
pub(crate) use incoming::IncomingBody;
use parking_lot::Mutex;
use proconsul_budget::Account;
use proconsul_tls::{
    Incoming, Tls,
    internal::{RecheckExt as _, VerifiedPeer},
};
use rustls::{PeerMisbehaved, ServerConfig};
pub(crate) use stream::Stream;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use crate::{
    clients::{Admission, Connection, Peer},
    state::State,
};

/// First byte of a TLS ClientHello.
const TLS_HANDSHAKE_RECORD: u8 = 0x16;

/// Shortest time between two warnings about handshakes.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

const PLAINTEXT_ON_HTTPS: &str = "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";

/// The TLS of a new HTTPS connection.
pub(crate) struct Https {
    pub(crate) config: Arc<ServerConfig>,
    /// Receives the settings of each reload after `config`.
    pub(crate) reloads: watch::Receiver<Tls>,
}

/// Serves a connection until it closes. Its calls share one account of the work budget.
pub(crate) async fn serve(state: Arc<State>, admission: Admission, stream: Stream, tls: Option<Https>) {
    let mut account = Account::default();
    let connection = &admission.connection;
    let mut serving = pin!(async move {
        let (stream, refused) = match tls {
            None => (stream, None),
            // Boxed, so that the task of an open connection has no room for a handshake.
            Some(Https { config, reloads }) => {
                match Box::pin(accept_tls_in_time(&state, connection, stream, config)).await {
                    Some((stream, client)) => (stream, Some(Box::pin(refused_by_reload(reloads, client, connection)))),
                    None => return,
                }
            }
        };
        tokio::select! {
            biased;
            Some(()) = OptionFuture::from(refused) => {}
            () = async {
                if let Some(stream) = http1::serve(&state, connection, stream).await {
                    Box::pin(http2::serve(&state, connection, stream)).await;
                }
            } => {}
        }
    });
    poll_fn(|cx| {
        let turn = account.begin_turn();
        let polled = serving.as_mut().poll(cx);
        account = turn.end();
        polled
    })
    .await;
}

/// Waits for a reload whose settings would refuse the client. An expiry alone does not count.
async fn refused_by_reload(mut reloads: watch::Receiver<Tls>, client: VerifiedPeer, connection: &Connection) {
    while reloads.changed().await.is_ok() {
        let tls = reloads.borrow_and_update().clone();
        if let Err(error) = client.despite_expiry(|time| tls.recheck_client(Incoming::Grpc, None, &client, time)) {
            let error = proconsul_tls::in_words(&error);
            return tracing::info!(from = %Peer(connection.peer), error, "closing a connection that the reloaded tls.https refuses");
        }
    }
    pending().await
}

/// Logs a failed handshake, and then gives its client the time to read the alert.
async fn accept_tls_in_time(
    state: &State,
    connection: &Connection,
    stream: Stream,
    config: Arc<ServerConfig>,
) -> Option<(Stream, VerifiedPeer)> {
    let mut alerted = None;
    let accepting = accept_tls(stream, config, &mut alerted);
    let error = match tokio::time::timeout(state.settings.https_handshake_timeout, accepting).await {
        Ok(Ok(accepted)) => return Some(accepted),
        Ok(Err(error)) => error,
        Err(_) => {
            crate::clients::count_rejection("handshake_time");
            io::Error::new(io::ErrorKind::TimedOut, "no request within limits.https_handshake_timeout")
        }
    };
    log_failed_handshake(connection, &error);
    alerted?.close_after_alert().await;
    None
}

/// Completes the handshake, and waits for the first byte of a request. A stream on which an alert was written is put in `alerted`.
async fn accept_tls(
    mut stream: Stream,
    config: Arc<ServerConfig>,
    alerted: &mut Option<Stream>,
) -> io::Result<(Stream, VerifiedPeer)> {
    stream.read_ahead().await?;
    if stream.input().first() != Some(&TLS_HANDSHAKE_RECORD) {
        stream.reject(PLAINTEXT_ON_HTTPS).await;
        return Err(io::Error::other("the client does not speak TLS"));
    }
    let tls = TlsAcceptor::from(config).accept(stream).into_fallible().await.map_err(|(error, stream)| {
        *alerted = Some(stream);
        error
    })?;
    let client = VerifiedPeer::of(tls.get_ref().1);
    let mut stream = Stream::new(tls);
    stream.read_ahead().await?;
    Ok((stream, client))
}

/// An invalid server name gets a warning, because Consul serves such a client and its alert does not say why it is refused here.
fn log_failed_handshake(connection: &Connection, error: &io::Error) {
    static WARNED_AT: Mutex<Option<Instant>> = Mutex::new(None);
    let is_invalid_name =
        proconsul_tls::internal::tls_error(error) == Some(&PeerMisbehaved::ServerNameMustContainOneHostName.into());
    let error = proconsul_tls::internal::io_in_words(error);
    if is_invalid_name && WARNED_AT.lock().is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
        *WARNED_AT.lock() = Some(Instant::now());
        tracing::warn!(from = %Peer(connection.peer), %error, "TLS handshake error");
    } else {
        tracing::debug!(from = %Peer(connection.peer), %error, "TLS handshake error");
    }
}
