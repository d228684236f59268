//! The handles through which the owner of a yamux connection opens and accepts streams, pings the peer, and closes the
//! connection.

use super::shared::Shared;
use super::{now, stream::Stream};
use crate::{error::OpenError, session::additions::AdditionsExt as _};
use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

/// Opens streams on a connection, and closes it. Clones share the connection; dropping them all does not end it.
#[derive(Clone, Debug)]
pub struct Control {
    shared: Shared,
}

/// Reason why a ping was not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PingError {
    /// No answer within the write timeout. The session goes on.
    #[error("no response within {0:?}")]
    Timeout(Duration),
    /// The session ended.
    #[error("the session is over")]
    Over,
}

impl Control {
    pub(super) fn new(shared: Shared) -> Self {
        Self { shared }
    }

    /// Opens a stream without waiting for the peer's acknowledgement. Dropping the future has no effect.
    ///
    /// It waits in three cases:
    ///
    /// - [`crate::Config::accept_backlog`] streams are unacknowledged.
    /// - [`OUTPUT_WRITERS_MAX`](crate::OUTPUT_WRITERS_MAX) bytes wait to be written. The new stream could send nothing
    ///   then, and some peers close the session if a stream is abandoned before its first byte.
    /// - This process has been paused for about as long as the keepalive allows. It then waits for a pong, which shows
    ///   that the peer has not closed the session.
    ///
    /// # Errors
    /// Any [`OpenError`] except [`OpenError::Unacknowledged`].
    pub async fn open(&self) -> Result<Stream, OpenError> {
        let id = poll_fn(|cx| self.shared.lock().poll_open(cx, now())).await?;
        Ok(Stream::new(self.shared.clone(), id))
    }

    /// Pings the peer, and returns the round-trip time.
    ///
    /// # Errors
    /// See [`PingError`].
    pub async fn ping(&self) -> Result<Duration, PingError> {
        let (answer, limit) = {
            let mut inner = self.shared.lock();
            (inner.ping(now()).ok_or(PingError::Over)?, inner.session.patience())
        };
        match tokio::time::timeout(limit, answer).await {
            Ok(Ok(rtt)) => Ok(rtt),
            Ok(Err(_)) => Err(PingError::Over),
            Err(_) => Err(PingError::Timeout(limit)),
        }
    }

    /// Tells the peer to start no more streams; those in flight go on. Streams that it still starts are reset.
    pub fn go_away(&self) {
        self.shared.lock().go_away();
    }

    /// Ends the session: writes the remaining output and a normal go-away, and waits until the peer has closed the
    /// connection too. All that takes at most [`crate::Config::write_timeout`]. Streams in flight fail.
    ///
    /// Returns when the driver is done, so the driver must be polled. Dropping the future does not cancel the close.
    pub async fn close(&self) {
        self.shared.lock().close(true);
        self.closed().await;
    }

    /// As [`close`](Self::close), but does not wait for the peer, which may therefore lose output that it has not read
    /// yet. Use it in a client that has received all the responses that it needs.
    pub async fn abandon(&self) {
        self.shared.lock().close(false);
        self.closed().await;
    }

    /// Waits for the session's end, whatever its reason.
    pub async fn closed(&self) {
        poll_fn(|cx| self.shared.lock().poll_ended(cx)).await;
    }

    /// Returns true if the peer accepts new streams: the session is running, and the peer has not sent a go-away.
    pub fn takes_streams(&self) -> bool {
        self.shared.lock().takes_streams()
    }

    /// Returns true if the peer has sent a go-away, also after the session has ended.
    pub fn is_remote_gone(&self) -> bool {
        self.shared.lock().session.is_remote_gone()
    }

    /// Returns the time of the last input from the peer, or the start of the session if there has been none.
    pub fn last_input(&self) -> Instant {
        self.shared.lock().session.last_input()
    }

    /// Returns the number of streams, including those that wait for the peer's FIN.
    pub fn streams(&self) -> usize {
        self.shared.lock().session.streams()
    }
}

/// Extra methods of a [`Control`] that only proconsul's net/rpc client needs.
pub trait ControlExt {
    /// Returns a stream that is opened only by its [first request](super::stream::ExchangeExt::begin), so that the peer
    /// sees nothing of a call that is dropped before then.
    ///
    /// Set `is_unary` if each reply is read into memory whole. Such a stream starts with a receive window that has grown to suit earlier
    /// replies on this connection, so that a large reply waits for fewer window updates.
    fn unopened_stream(&self, is_unary: bool) -> Stream;

    /// Offers the peer this version of an extension to the application protocol, such as net/rpc's compact encoding, in the flags of the
    /// following pings.
    fn offer_extension(&self, version: u8);

    /// Returns the version of the offered application protocol extension that the peer has accepted, or 0 if it has accepted none.
    fn accepted_extension(&self) -> u8;

    /// Sends a ping whose ID is the bytes of a blank line. If the peer is really an HTTP server, it then responds with an error instead of
    /// waiting silently.
    fn provoke_http_server(&self);

    /// Returns true if the peer has responded to any ping.
    fn has_pong(&self) -> bool;
}

impl ControlExt for Control {
    fn unopened_stream(&self, is_unary: bool) -> Stream {
        let id = self.shared.lock().add_unopened(is_unary);
        Stream::new(self.shared.clone(), id)
    }

    fn offer_extension(&self, version: u8) {
        self.shared.lock().session.offer_extension(version);
    }

    fn accepted_extension(&self) -> u8 {
        self.shared.lock().session.accepted_extension()
    }

    fn provoke_http_server(&self) {
        self.shared.lock().provoke_http_server();
    }

    fn has_pong(&self) -> bool {
        self.shared.lock().session.has_pong()
    }
}

/// Streams that the peer starts. Dropping this resets those that were not accepted yet, and all later ones.
#[derive(Debug)]
pub struct Incoming {
    shared: Shared,
}

impl Incoming {
    pub(super) fn new(shared: Shared) -> Self {
        Self { shared }
    }

    /// Accepts the next stream; `None` when the session is over. At most [`crate::Config::accept_backlog`] streams wait here;
    /// further ones are reset. Dropping the future loses no stream.
    pub async fn accept(&mut self) -> Option<Stream> {
        poll_fn(|cx| self.poll_accept(cx)).await
    }

    /// The polling form of [`accept`](Self::accept).
    pub fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<Option<Stream>> {
        let id = self.shared.lock().poll_accept(cx);
        id.map(|id| id.map(|id| Stream::new(self.shared.clone(), id)))
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        self.shared.lock().stop_accepting();
    }
}
