//! Shared HTTP/2 connections to the local Consul agent, which multiplex a process's requests and blocking queries.
//!
//! An agent limits the number of connections from one host, and with HTTP/1 each blocking query occupies a whole connection. proconsul's
//! agent speaks HTTP/2 on every listener, but Consul's agent does so only on HTTPS. So the agent is first probed for HTTP/2 support, on a
//! separate connection that carries no request.
use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use proconsul_rpc::BoxError;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{Instant, timeout},
};

use super::settings::Settings;

/// The maximum number of requests in flight on one HTTP/2 connection. RFC 9113 recommends that a server allows at least this many streams,
/// and the agents of Consul and proconsul both allow 250.
const STREAMS_MAX: usize = 100;

/// The timeout for opening an HTTP/2 connection to the agent, after which a new attempt starts. It is short because all requests wait for
/// that connection.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait before an agent that spoke only HTTP/1 is probed for HTTP/2 again. The agent may have been replaced in the meantime.
const PROBE_INTERVAL: Duration = Duration::from_secs(60);

/// The HTTP/2 keepalive interval, which is also the timeout for the acknowledgement of a keepalive ping.
const KEEPALIVE: Duration = Duration::from_secs(10);

const ALPN: [&str; 2] = ["h2", "http/1.1"];

/// The HTTP/2 client connection preface, including an empty SETTINGS frame.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// A handle to one HTTP/2 connection. Each request in flight holds a clone, so the reference count shows the connection's load.
pub(super) type Sender = Arc<SendRequest<Full<Bytes>>>;

#[derive(Default)]
pub(super) struct Http2Connections {
    open: Mutex<Vec<Sender>>,
    /// The time at which the agent was last found to speak only HTTP/1. The lock lets one task at a time open a connection.
    found_http1: tokio::sync::Mutex<Option<Instant>>,
}

impl Http2Connections {
    /// Returns an open connection that has room for a request.
    pub(super) fn reuse(&self) -> Option<Sender> {
        let mut open = self.open.lock();
        open.retain(|sender| !sender.is_closed());
        open.iter().find(|sender| Arc::strong_count(sender) <= STREAMS_MAX).cloned()
    }

    /// Opens an HTTP/2 connection, or returns the connection that another task has opened in the meantime. Returns `None` if the request
    /// has to use HTTP/1.
    pub(super) async fn open(&self, settings: &Settings) -> Result<Option<Sender>, BoxError> {
        loop {
            let mut found_http1 = self.found_http1.lock().await;
            if let Some(sender) = self.reuse() {
                return Ok(Some(sender));
            }
            if found_http1.is_some_and(|found| found.elapsed() < PROBE_INTERVAL) {
                return Ok(None);
            }
            let opening = async {
                match probe(settings).await? {
                    Probed::Http2 => return self.connect(settings).await.map(Some),
                    Probed::Http1 => *found_http1 = Some(Instant::now()),
                    Probed::Refused => {}
                }
                Ok(None)
            };
            if let Ok(opened) = timeout(OPEN_TIMEOUT, opening).await {
                return opened;
            }
        }
    }

    /// Removes a connection from the pool, so that it gets no new requests. It closes after its last response.
    pub(super) fn discard(&self, sender: &Sender) {
        self.open.lock().retain(|other| !Arc::ptr_eq(other, sender));
    }

    pub(super) fn discard_all(&self) {
        self.open.lock().clear();
    }

    async fn connect(&self, settings: &Settings) -> Result<Sender, BoxError> {
        let mut builder = Builder::new(TokioExecutor::new());
        builder.timer(TokioTimer::new()).keep_alive_interval(KEEPALIVE).keep_alive_timeout(KEEPALIVE);
        let (sender, connection) = builder.handshake(TokioIo::new(settings.connect(&ALPN).await?)).await?;
        // The task's result can be ignored, because a connection error also fails the requests on that connection.
        tokio::spawn(connection);
        let sender = Arc::new(sender);
        self.open.lock().push(Arc::clone(&sender));
        Ok(sender)
    }
}

enum Probed {
    Http2,
    Http1,
    /// The agent closed the connection or replied with status 429, as it does at its connection limit, so its HTTP version is unknown. The
    /// request is then sent over HTTP/1, which reveals the reason.
    Refused,
}

async fn probe(settings: &Settings) -> io::Result<Probed> {
    let mut io = settings.connect(&ALPN).await?;
    // An HTTP/2 server sends at least 12 bytes: its SETTINGS frame, and the acknowledgement of the client's SETTINGS.
    let mut start = [0; 12];
    let exchange = async {
        io.write_all(PREFACE).await?;
        io.flush().await?;
        io.read_exact(&mut start).await
    };
    Ok(match (exchange.await, start) {
        (Ok(_), [0, _, _, 4, ..]) => Probed::Http2,
        (Ok(_), _) if !start.ends_with(b" 429") => Probed::Http1,
        _ => Probed::Refused,
    })
}
