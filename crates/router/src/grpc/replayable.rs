//! A request for the attempts of another crate's [`Picker`](crate::attempts::Picker).
use http::{Request, request::Parts};
use tonic::body::Body;

use crate::http2::replay::Replay;

/// A request that can be sent several times. Its body is read only as an attempt sends it, and up to 16 MiB are kept.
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

    /// Returns the request from its beginning.
    pub fn attempt(&self) -> Request<Body> {
        Request::from_parts(self.head.clone(), Body::new(self.body.attempt()))
    }

    /// Returns false if a part of the request is gone.
    pub fn can_send_again(&self) -> bool {
        self.body.is_whole()
    }

    /// Returns true if the whole request is kept, so that attempts can send it side by side.
    pub fn can_hedge(&self) -> bool {
        self.body.is_complete()
    }
}

impl Drop for ReplayableRequest {
    fn drop(&mut self) {
        self.body.settle();
    }
}
