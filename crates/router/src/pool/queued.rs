//! A request that an attempt has handed to its connection, and that may still wait there.
use std::sync::OnceLock;

use proconsul_yamux::internal::RequestHandle;

/// The transport fills this in when it queues the request. Until then, and for a foreign transport, the request cannot be withdrawn.
#[derive(Default)]
pub(crate) struct QueuedRequest(OnceLock<Queued>);

pub(crate) enum Queued {
    NetRpc(RequestHandle),
    /// The connection, and the identifier of the stream.
    #[cfg(feature = "grpc")]
    Http2(std::sync::Arc<dyn StreamQueue>, u32),
}

/// An HTTP/2 connection, whose streams wait for their turn. See [`Queued`] for the methods.
#[cfg(feature = "grpc")]
pub(crate) trait StreamQueue: Send + Sync {
    fn is_unsent(&self, stream: u32) -> bool;
    fn withdraw(&self, stream: u32) -> bool;
}

impl QueuedRequest {
    pub(crate) fn set(&self, queued: Queued) {
        self.0.get_or_init(|| queued);
    }

    pub(crate) fn get(&self) -> Option<&Queued> {
        self.0.get()
    }
}

impl std::fmt::Debug for QueuedRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QueuedRequest").finish_non_exhaustive()
    }
}

impl Queued {
    /// Returns true if no byte of the request has left so far.
    pub(crate) fn is_unsent(&self) -> bool {
        match self {
            Self::NetRpc(request) => request.is_unsent(),
            #[cfg(feature = "grpc")]
            Self::Http2(connection, stream) => connection.is_unsent(*stream),
        }
    }

    /// Returns true if no byte of the request has left, and none ever will. Otherwise the request goes on.
    pub(crate) fn withdraw(&self) -> bool {
        match self {
            Self::NetRpc(request) => request.withdraw(),
            #[cfg(feature = "grpc")]
            Self::Http2(connection, stream) => connection.withdraw(*stream),
        }
    }
}
