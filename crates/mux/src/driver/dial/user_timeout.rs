//! TCP's user timeout of a connection that another task reads and writes.
use std::{
    io,
    sync::{Arc, Weak},
    time::Duration,
};

use socket2::{SockRef, Socket};
use tokio::net::TcpStream;

/// Sets the time for which sent data may stay unacknowledged. After it the kernel drops the connection, with its
/// undelivered bytes.
///
/// This is Linux's `TCP_USER_TIMEOUT`, which gRPC sets too (gRFC A18). It has no effect on other systems.
/// [`Dialled::user_timeout`](super::Dialled::user_timeout) creates it, and it does not keep the connection open.
#[derive(Clone, Debug)]
pub struct UserTimeout(Weak<SecondDescriptor>);

impl UserTimeout {
    /// Sets the limit, also for data that is already on its way. `None` restores the system's default.
    ///
    /// # Errors
    /// The kernel has rejected the option.
    pub fn set(&self, limit: Option<Duration>) -> io::Result<()> {
        self.0.upgrade().map_or(Ok(()), |descriptor| set(&descriptor.socket, limit))
    }

    /// Returns true if the connection has been dropped.
    pub fn is_closed(&self) -> bool {
        self.0.strong_count() == 0
    }
}

/// A duplicate of a connection's descriptor, which lives as long as the connection.
#[derive(Debug)]
pub(super) struct SecondDescriptor {
    socket: Socket,
    after_close: Duration,
}

impl SecondDescriptor {
    pub(super) fn of(stream: &TcpStream, after_close: Duration) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self { socket: SockRef::from(stream).try_clone()?, after_close }))
    }

    pub(super) fn user_timeout(self: &Arc<Self>) -> UserTimeout {
        UserTimeout(Arc::downgrade(self))
    }
}

impl Drop for SecondDescriptor {
    fn drop(&mut self) {
        // The kernel goes on retransmitting for a closed socket, and nobody could stop it later.
        if let Err(error) = set(&self.socket, Some(self.after_close)) {
            tracing::debug!(%error, "TCP_USER_TIMEOUT could not be set");
        }
    }
}

#[cfg(target_os = "linux")]
fn set(socket: &Socket, limit: Option<Duration>) -> io::Result<()> {
    socket.set_tcp_user_timeout(limit)
}

#[cfg(not(target_os = "linux"))]
#[allow(clippy::unnecessary_wraps, reason = "it can fail on Linux")]
fn set(_socket: &Socket, _limit: Option<Duration>) -> io::Result<()> {
    Ok(())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_limit_follows_its_handle_and_then_the_close() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let current = || SockRef::from(&stream).tcp_user_timeout().unwrap();
        let descriptor = SecondDescriptor::of(&stream, Duration::from_secs(1)).unwrap();
        let handle = descriptor.user_timeout();
        for limit in [Some(Duration::from_secs(7)), None] {
            handle.set(limit).unwrap();
            assert_eq!((current(), handle.is_closed()), (limit, false));
        }
        drop(descriptor);
        handle.set(None).unwrap();
        assert_eq!((current(), handle.is_closed()), (Some(Duration::from_secs(1)), true));
    }
}
