//! Custom transports, for members that a pool cannot reach through its own sockets.
use std::{io, pin::Pin, sync::Arc};

use tokio::io::{AsyncRead, AsyncWrite};

/// A byte stream to a member.
pub trait MemberStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> MemberStream for T {}

/// A future that opens a [`MemberStream`].
pub type Connecting = Pin<Box<dyn Future<Output = io::Result<Box<dyn MemberStream>>> + Send>>;

/// Carries gossip to some members without the pool's own sockets, for example through a gateway. Pass what those
/// members send to [`Pool::receive_packet`](crate::Pool::receive_packet) and
/// [`Pool::serve_stream`](crate::Pool::serve_stream).
pub trait Transport: Send + Sync + 'static {
    /// Returns true if this transport handles the member with this name. Other members are reached directly.
    fn leads_to(&self, name: &str) -> bool;

    /// Sends a packet to a member that this transport handles, or drops it. It is called from a tokio task, and must not block.
    fn send(&self, name: &Arc<str>, packet: Vec<u8>);

    /// Opens a stream to a member that this transport handles.
    fn connect(&self, name: &Arc<str>) -> Connecting;
}
