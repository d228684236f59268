//! Lets an attempt withdraw a request that is still queued in its connection, so that the request is known to be unsent.
use std::sync::OnceLock;

use proconsul_yamux::internal::RequestHandle;

/// A cell in which a connection stores a handle to a request that it has queued for sending. Through the handle, the router can take the
/// request back while it is unsent.
///
/// That is not possible while the cell is empty. A custom transport never fills it.
#[derive(Default)]
pub(crate) struct QueuedRequest(OnceLock<QueuedHandle>);

pub(crate) enum QueuedHandle {
    NetRpc(RequestHandle),
    /// The connection, and the identifier of the stream.
    #[cfg(feature = "grpc")]
    Http2(std::sync::Arc<dyn StreamQueue>, u32),
}

/// An HTTP/2 connection, in which a stream's request may still be queued. The methods correspond to the methods of [`QueuedHandle`].
#[cfg(feature = "grpc")]
pub(crate) trait StreamQueue: Send + Sync {
    fn is_unsent(&self, stream: u32) -> bool;
    fn withdraw(&self, stream: u32) -> bool;
}

impl QueuedRequest {
    pub(crate) fn set(&self, queued: QueuedHandle) {
        self.0.get_or_init(|| queued);
    }

    pub(crate) fn get(&self) -> Option<&QueuedHandle> {
        self.0.get()
    }
}

impl std::fmt::Debug for QueuedRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QueuedRequest").finish_non_exhaustive()
    }
}

impl QueuedHandle {
    /// Returns true if no byte of the request has been sent yet.
    pub(crate) fn is_unsent(&self) -> bool {
        match self {
            Self::NetRpc(request) => request.is_unsent(),
            #[cfg(feature = "grpc")]
            Self::Http2(connection, stream) => connection.is_unsent(*stream),
        }
    }

    /// Tries to withdraw the request. Returns true if no byte of it has been sent, and none ever will be. Otherwise the request continues
    /// normally.
    pub(crate) fn withdraw(&self) -> bool {
        match self {
            Self::NetRpc(request) => request.withdraw(),
            #[cfg(feature = "grpc")]
            Self::Http2(connection, stream) => connection.withdraw(*stream),
        }
    }
}
