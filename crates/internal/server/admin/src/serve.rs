//! Connections, from accept to stop.
use std::{io, pin::pin, sync::Arc, time::Duration};

use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::{Semaphore, watch},
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::{
    Admin, Page, Source,
    answer::Handler,
    bind::Listener,
    events::{Feed, SNAPSHOT_INTERVAL},
    write_timeout::{WRITE_TIME_MAX, WriteTimeout},
};

/// Number of connections that are served at once. Others wait to be accepted. Each connection has bounded time for everything but
/// event streams, and the bound on subscribers is lower than this one.
pub const CONNECTIONS_MAX: usize = 64;

/// Largest head of a request, in bytes.
pub const HEADER_BYTES_MAX: usize = 16 << 10;

/// Largest number of headers of a request.
pub const HEADERS_MAX: usize = 64;

/// Time limit for a request's head, from the connection or the last answer on: it ends idle connections, too.
pub const HEADER_TIME_MAX: Duration = Duration::from_secs(10);

/// Time limit for the server's answer.
pub const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);

/// Time limit for the server's answer to a gossip request: a join or a leave may take 30 s.
pub const GOSSIP_TIME_MAX: Duration = Duration::from_secs(40);

/// Time limit for the report about one proxy. The report converts every resource to JSON, and the first one of a process also unpacks
/// Envoy's descriptors. On a busy host that may take longer than [`ANSWER_TIME_MAX`].
pub const EXPLAIN_TIME_MAX: Duration = Duration::from_secs(30);

/// Most reports about proxies that are made at once. A report keeps its thread until it is complete, even if its client has left.
/// Further requests wait, within their time limit.
pub const PROXY_REPORTS_MAX: usize = 4;

/// Time limit for answers in progress once the listener stops.
pub const DRAIN_TIME_MAX: Duration = Duration::from_secs(2);

/// Largest number of connections, or of streams, that one answer lists.
pub(crate) const CONNS_LISTED_MAX: usize = 10_000;

/// Pause after a failed accept, which is due to a lack of file descriptors, as a rule.
const ACCEPT_RETRY: Duration = Duration::from_secs(1);

impl Admin {
    /// Serves until `stop` is ready. Then answers in progress are finished, for at most [`DRAIN_TIME_MAX`], event streams are
    /// ended, and a unix socket's file is removed. Dropping the future ends everything at once.
    pub async fn serve<S: Source>(self, source: S, page: Page, stop: impl Future<Output = ()>) {
        let stopping = watch::Sender::new(false);
        let handler = Arc::new(Handler {
            source,
            guard: self.guard,
            page,
            feed: Feed::new(),
            proxy_reports: Arc::new(Semaphore::new(PROXY_REPORTS_MAX)),
            stopping: stopping.subscribe(),
        });
        let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let mut open = JoinSet::new();
        {
            let mut stop = pin!(stop);
            let mut feeding = JoinSet::new();
            feeding.spawn(feed(Arc::clone(&handler), Duration::ZERO));
            loop {
                let accepted = async {
                    let permit = Arc::clone(&permits).acquire_owned().await;
                    (permit, self.listener.accept().await)
                };
                tokio::select! {
                    () = &mut stop => break,
                    Some(ended) = feeding.join_next() => {
                        tracing::error!(?ended, "failed to make a status snapshot; starting over");
                        feeding.spawn(feed(Arc::clone(&handler), SNAPSHOT_INTERVAL));
                    }
                    Some(_ended) = open.join_next() => {}
                    (permit, io) = accepted => match io {
                        Ok((io, peer)) => {
                            let (handler, stopping) = (Arc::clone(&handler), stopping.subscribe());
                            open.spawn(async move {
                                let _permit = permit;
                                serve_one(io, &peer, handler, stopping).await;
                            });
                        }
                        Err(error) => {
                            tracing::warn!(%error, "the admin listener could not accept");
                            tokio::select! {
                                () = &mut stop => break,
                                () = sleep(ACCEPT_RETRY) => {}
                            }
                        }
                    },
                }
            }
        }
        drop(self.listener);
        stopping.send_replace(true);
        handler.feed.stop();
        // Unfinished connections are dropped with the set.
        let _late = timeout(DRAIN_TIME_MAX, async { while open.join_next().await.is_some() {} }).await;
    }
}

/// Makes snapshots for the subscribers, from `after` now on. Runs in a separate task: a source that panics ends that task, and
/// nothing else.
async fn feed<S: Source>(handler: Arc<Handler<S>>, after: Duration) {
    sleep(after).await;
    handler.feed.run(&handler.source).await;
}

/// Serves one connection to its end.
async fn serve_one<S: Source>(
    io: Box<dyn Io>,
    peer: &str,
    handler: Arc<Handler<S>>,
    mut stopping: watch::Receiver<bool>,
) {
    let io = TokioIo::new(WriteTimeout::new(io, WRITE_TIME_MAX));
    let service = service_fn(|request| handler.answer(request, peer));
    let mut connection = pin!(
        http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_TIME_MAX)
            .max_buf_size(HEADER_BYTES_MAX)
            .max_headers(HEADERS_MAX)
            .serve_connection(io, service)
    );
    let ended = tokio::select! {
        ended = &mut connection => ended,
        () = stopped(&mut stopping) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection of the admin listener ended");
    }
}

/// Waits until the listener stops; its sender being gone is a stop, too.
pub(crate) async fn stopped(stopping: &mut watch::Receiver<bool>) {
    let _stop = stopping.wait_for(|stopping| *stopping).await;
}

/// A connection of a client.
trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

impl Listener {
    /// Returns the next connection with its client's address, which is `@` on a unix socket, as in Go.
    async fn accept(&self) -> io::Result<(Box<dyn Io>, String)> {
        Ok(match self {
            Self::Unix { listener, .. } => (Box::new(listener.accept().await?.0), "@".to_owned()),
            Self::Tcp(listener) => {
                let (io, peer) = listener.accept().await?;
                (Box::new(io), peer.to_string())
            }
        })
    }
}
