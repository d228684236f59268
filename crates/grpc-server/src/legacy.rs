//! Superseded items, which the product does not use.
#![allow(deprecated, reason = "these items refer to each other")]
use std::{
    convert::Infallible,
    error::Error,
    fmt,
    future::ready,
    io,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

use hyper::{
    rt::{Read, ReadBufCursor, Sleep, Timer, Write},
    service::service_fn,
};
use proconsul_types::GrpcRow;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{Connection, ConnectionError, Surface, builtin::ROWS};

/// Former name of [`BUILTIN_METHODS`](crate::BUILTIN_METHODS).
#[deprecated(note = "renamed to `BUILTIN_METHODS`")]
pub static ALSO: [GrpcRow; 5] = ROWS;

impl Connection {
    /// Serves calls as [`run`](Self::run) does, and returns a less detailed error.
    ///
    /// # Errors
    /// The connection ended for another reason than its client's wish.
    #[deprecated(since = "0.1.4", note = "use `Connection::run`")]
    pub async fn serve<IO>(self: Arc<Self>, surface: Arc<Surface>, io: IO, begun: impl Fn() -> bool) -> Result<(), End>
    where
        IO: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        self.run(surface, io, begun).await.map_err(End::new)
    }
}

/// Reason why [`Connection::serve`] closed a connection that its client did not close.
#[derive(Debug)]
#[deprecated(since = "0.1.4", note = "use `Connection::run` and its `ConnectionError`")]
pub enum End {
    /// The server stops.
    Stopped,
    /// The client sent too many pings.
    TooManyPings,
    /// The client violated HTTP/2, or the network failed. The error's source is an [`io::Error`], of the kind `InvalidData` for a
    /// violation. For a keepalive ping without a response it has no source, and [`is_timeout`](hyper::Error::is_timeout) is true.
    Http(hyper::Error),
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped => ConnectionError::Stopped.fmt(f),
            Self::TooManyPings => ConnectionError::TooManyPings.fmt(f),
            Self::Http(error) => match error.source() {
                Some(cause) => write!(f, "{error}: {cause}"),
                None => error.fmt(f),
            },
        }
    }
}

impl Error for End {}

impl End {
    fn new(error: ConnectionError) -> Self {
        let cause = match error {
            ConnectionError::Stopped => return Self::Stopped,
            ConnectionError::TooManyPings => return Self::TooManyPings,
            ConnectionError::KeepaliveTimeout => return hyper_timeout().map_or(Self::Stopped, Self::Http),
            ConnectionError::Protocol(_) => io::Error::new(io::ErrorKind::InvalidData, error),
            ConnectionError::Io(cause) => cause,
        };
        hyper_error(cause).map_or(Self::Stopped, Self::Http)
    }
}

/// Wraps an error in the type that [`End::Http`] has in the released API. That type has no public constructor, so this polls a hyper
/// connection once, over a stream whose first read fails with `cause`.
fn hyper_error(cause: io::Error) -> Option<hyper::Error> {
    let mut cx = Context::from_waker(Waker::noop());
    let handshake = hyper::client::conn::http1::handshake::<_, String>(FailingStream(Some(cause)));
    let Poll::Ready(Ok((_sender, connection))) = pin!(handshake).poll(&mut cx) else { return None };
    let Poll::Ready(result) = pin!(connection).poll(&mut cx) else { return None };
    result.err()
}

/// Like [`hyper_error`], for an error that is a timeout: the stream is silent, and the time for its request is over at once.
fn hyper_timeout() -> Option<hyper::Error> {
    let service = service_fn(|_| ready(Ok::<_, Infallible>(http::Response::new(String::new()))));
    let connection =
        hyper::server::conn::http1::Builder::new().timer(Elapsed).serve_connection(FailingStream(None), service);
    let Poll::Ready(result) = pin!(connection).poll(&mut Context::from_waker(Waker::noop())) else { return None };
    result.err()
}

/// A timer whose every wait is over, and such a wait.
struct Elapsed;

impl Timer for Elapsed {
    fn sleep(&self, _: Duration) -> Pin<Box<dyn Sleep>> {
        Box::pin(Self)
    }

    fn sleep_until(&self, _: Instant) -> Pin<Box<dyn Sleep>> {
        Box::pin(Self)
    }
}

impl Sleep for Elapsed {}

impl Future for Elapsed {
    type Output = ();

    fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<()> {
        Poll::Ready(())
    }
}

/// A stream whose first read fails with this error, and which is silent otherwise.
struct FailingStream(Option<io::Error>);

impl Read for FailingStream {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, _: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        self.0.take().map_or(Poll::Pending, |cause| Poll::Ready(Err(cause)))
    }
}

impl Write for FailingStream {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_released_error_has_the_cause_as_its_source() {
        for (error, kind) in [
            (ConnectionError::Protocol("a reason"), io::ErrorKind::InvalidData),
            (ConnectionError::Io(io::ErrorKind::ConnectionReset.into()), io::ErrorKind::ConnectionReset),
            (ConnectionError::Io(io::ErrorKind::UnexpectedEof.into()), io::ErrorKind::UnexpectedEof),
        ] {
            let End::Http(error) = End::new(error) else { panic!("{kind} is no error of HTTP") };
            assert_eq!(error.source().and_then(|cause| cause.downcast_ref()).map(io::Error::kind), Some(kind));
            assert!(!error.is_timeout());
        }
    }

    #[test]
    fn a_missed_keepalive_is_a_timeout_in_the_released_error() {
        assert!(matches!(End::new(ConnectionError::KeepaliveTimeout), End::Http(error) if error.is_timeout()));
    }
}
