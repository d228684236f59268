//! The status and the metadata of a gRPC response, as layers see them.
use http::HeaderMap;
use http_body_util::BodyExt;
use proconsul_router::internal::status_in;
use tonic::{Status, body::Body};

use super::{Reply, Response};

impl Response {
    /// Returns the status of a trailers-only gRPC response, which is how a unary call usually fails.
    ///
    /// Returns `None` if the status is still to come in the trailers; use [`on_status`](Self::on_status) for that. It is also `None` for
    /// net/rpc, whose errors reach a layer as `Err`.
    pub fn status(&self) -> Option<Status> {
        status_in(self.metadata()?)
    }

    /// Returns the headers (the initial metadata) of a gRPC response, or `None` for net/rpc.
    pub fn metadata(&self) -> Option<&HeaderMap> {
        if let Reply::Grpc(response) = &self.0 { Some(response.headers()) } else { None }
    }

    /// Like [`metadata`](Self::metadata), but lets a layer change the headers.
    pub fn metadata_mut(&mut self) -> Option<&mut HeaderMap> {
        if let Reply::Grpc(response) = &mut self.0 { Some(response.headers_mut()) } else { None }
    }

    /// Calls `inspect` with the final status and the trailers of a gRPC call.
    ///
    /// `inspect` is dropped without being called if the call is cancelled first, for example at its deadline. It is never called for
    /// net/rpc, or for a response of plain HTTP.
    ///
    /// ```
    /// use proconsul_rpc::{Response, Server};
    ///
    /// let builder = Server::builder().layer(tower::util::MapResponseLayer::new(|response: Response| {
    ///     response.on_status(|status, trailers| {
    ///         println!("{:?}", status.code());
    ///         trailers.insert("region", http::HeaderValue::from_static("eu"));
    ///     })
    /// }));
    /// ```
    #[must_use]
    pub fn on_status(mut self, inspect: impl FnOnce(&Status, &mut HeaderMap) + Send + 'static) -> Self {
        let Reply::Grpc(response) = &mut self.0 else { return self };
        if let Some(status) = status_in(response.headers()) {
            inspect(&status, response.headers_mut());
            return self;
        }
        let mut inspect = Some(inspect);
        *response.body_mut() = Body::new(std::mem::take(response.body_mut()).map_frame(move |mut frame| {
            if let Some(trailers) = frame.trailers_mut()
                && let Some((status, inspect)) = status_in(trailers).zip(inspect.take())
            {
                inspect(&status, trailers);
            }
            frame
        }));
        self
    }
}
