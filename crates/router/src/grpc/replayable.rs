//! A gRPC request that can be replayed, for the retries of a [`Picker`](crate::attempts::Picker) in another crate.
use http::{Request, request::Parts};
use tonic::body::Body;

use crate::http2::replay::Replay;

/// A request that can be sent several times. Its body is read only as an attempt sends it, and up to 16 MiB are buffered for later
/// attempts.
pub struct ReplayableRequest {
    head: Parts,
    body: Replay,
}

impl ReplayableRequest {
    /// Takes a request, and reads nothing of it yet.
    pub fn new(request: Request<Body>) -> Self {
        let (head, body) = request.into_parts();
        Self { head, body: Replay::new(body, true) }
    }

    /// Returns a copy of the request for a new attempt. Its body starts from the beginning.
    pub fn attempt(&self) -> Request<Body> {
        Request::from_parts(self.head.clone(), Body::new(self.body.attempt()))
    }

    /// Returns false if the request cannot be replayed, because a part of its body is not buffered any more.
    pub fn can_send_again(&self) -> bool {
        self.body.is_whole()
    }

    /// Returns true if the whole body is buffered, so that several attempts can send it at the same time.
    pub fn can_hedge(&self) -> bool {
        self.body.is_complete()
    }
}

impl Drop for ReplayableRequest {
    fn drop(&mut self) {
        self.body.settle();
    }
}
