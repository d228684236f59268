//! Serves one connection: the TLS handshake, then HTTP/1 or HTTP/2.
mod head; // finds the head of an HTTP/1 request
mod http1; // HTTP/1, without buffers while idle or blocked
mod http2; // HTTP/2
mod stream; // a socket with the bytes that were read ahead

use std::{future::poll_fn, io, pin::pin, sync::Arc, time::SystemTime};

pub use head::check_head;
use proconsul_budget::Account;
use rustls::ServerConfig;
pub(crate) use stream::Stream;
use tokio_rustls::TlsAcceptor;

use crate::{
    clients::{Admission, Peer},
    state::State,
};

/// First byte of a TLS ClientHello.
const TLS_HANDSHAKE_RECORD: u8 = 0x16;

const PLAINTEXT_ON_HTTPS: &str = "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";

/// Serves a connection until it closes. Its calls share one account of the work budget.
pub(crate) async fn serve(state: Arc<State>, admission: Admission, stream: Stream, tls: Option<Arc<ServerConfig>>) {
    let mut account = Account::default();
    let connection = &admission.connection;
    let mut serving = pin!(async move {
        let stream = match tls {
            None => stream,
            // Boxed, so that the task of an open connection has no room for a handshake.
            Some(config) => match Box::pin(accept_tls_in_time(&state, stream, config)).await {
                Ok(stream) => stream,
                Err(error) => {
                    let error = proconsul_tls::io_in_words(&error);
                    return tracing::debug!(from = %Peer(connection.peer), %error, "TLS handshake error");
                }
            },
        };
        if let Some(stream) = http1::serve(&state, connection, stream).await {
            Box::pin(http2::serve(&state, connection, stream)).await;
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

async fn accept_tls_in_time(state: &State, stream: Stream, config: Arc<ServerConfig>) -> io::Result<Stream> {
    let accepted = tokio::time::timeout(state.settings.https_handshake_timeout, accept_tls(stream, config)).await;
    accepted.unwrap_or_else(|_| {
        crate::clients::count_rejection("handshake_time");
        Err(io::Error::new(io::ErrorKind::TimedOut, "no request within limits.https_handshake_timeout"))
    })
}

/// Completes the handshake, and waits for the first byte of a request.
async fn accept_tls(mut stream: Stream, config: Arc<ServerConfig>) -> io::Result<Stream> {
    stream.read_ahead().await?;
    if stream.input().first() != Some(&TLS_HANDSHAKE_RECORD) {
        stream.reject(PLAINTEXT_ON_HTTPS).await;
        return Err(io::Error::other("the client does not speak TLS"));
    }
    let tls = match TlsAcceptor::from(config).accept(stream).into_fallible().await {
        Ok(tls) => tls,
        Err((error, stream)) => {
            // The alert has been written. In TLS 1.3 the client is sending its request meanwhile, and would report a reset of
            // the connection instead of the alert.
            stream.reject("").await;
            return Err(error);
        }
    };
    proconsul_tls::check_resumed(tls.get_ref().1, SystemTime::now()).map_err(io::Error::other)?;
    let mut stream = Stream::new(tls);
    stream.read_ahead().await?;
    Ok(stream)
}
