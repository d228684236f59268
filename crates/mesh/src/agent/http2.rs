//! HTTP/2 connections to the agent, which carry all requests and blocking queries of a process.
//!
//! An agent limits the connections of a host, and with HTTP/1 each blocking query holds one. proconsul's agent speaks HTTP/2 on every
//! listener, and Consul's only on HTTPS. So the agent is probed first, on a connection that carries no request.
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

/// Most requests on one connection. RFC 9113 recommends that a server accepts at least as many, and both agents accept 250.
const STREAMS_MAX: usize = 100;

/// Time after which a connection that has not opened is begun again. All requests wait for it, so it must not hang for long.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// Time after which an agent without HTTP/2 is probed again, because it may have been replaced.
const PROBE_INTERVAL: Duration = Duration::from_secs(60);

/// Time of silence before a ping, and time for its acknowledgement.
const KEEPALIVE: Duration = Duration::from_secs(10);

const ALPN: [&str; 2] = ["h2", "http/1.1"];

/// A client's preface, with an empty SETTINGS frame.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// One connection. Each request in flight holds a reference.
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

    /// Opens a connection, unless another task does so first. `None`: the request has to use HTTP/1.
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

    /// Gives a connection no further request. It closes after its last response.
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
        // The connection's errors reach its requests too.
        tokio::spawn(connection);
        let sender = Arc::new(sender);
        self.open.lock().push(Arc::clone(&sender));
        Ok(sender)
    }
}

enum Probed {
    Http2,
    Http1,
    /// The agent has not read the preface, as at its limit of connections. A request over HTTP/1 then gets the reason.
    Refused,
}

async fn probe(settings: &Settings) -> io::Result<Probed> {
    let mut io = settings.connect(&ALPN).await?;
    // An HTTP/2 server sends at least this much: its settings, and the acknowledgement of the client's.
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
