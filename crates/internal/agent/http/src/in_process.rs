//! The API for the node's own watches, which need no listener, certificate or connection.
use std::sync::Arc;

use http::{HeaderValue, Version};
use http_body_util::BodyExt;
use proconsul_agent::watches::{ApiFuture, ApiRequest, ApiResponse, WatchApi};

use crate::{clients::Clients, dispatch, request::abandonment::ClientWatch, state::State};

pub(crate) struct InProcess {
    state: Arc<State>,
    /// Apart from the listeners' clients, so that neither watches nor local clients use up the connections of the other.
    clients: Arc<Clients>,
}

impl InProcess {
    pub(crate) fn new(state: Arc<State>) -> Self {
        Self { state, clients: Clients::new(0, 0) }
    }
}

impl WatchApi for InProcess {
    fn get(&self, request: ApiRequest) -> ApiFuture<'_> {
        Box::pin(async move {
            let head = http::Request::get(request.target).version(Version::HTTP_2).body(());
            let (mut head, ()) = head.map_err(|error| error.to_string())?.into_parts();
            if !request.token.is_empty() {
                let token = HeaderValue::try_from(request.token.into_bytes())
                    .map_err(|_| "the token has a control character")?;
                head.headers.insert("x-consul-token", token);
            }
            let admission = self.clients.admit(None).ok_or("too many watches")?;
            let (response, _may_block) =
                dispatch::respond_to(&self.state, &admission.connection, head, None, ClientWatch::default());
            let (head, body) = response.await.into_parts();
            let index = head.headers.get("x-consul-index").and_then(|index| index.to_str().ok()?.parse().ok());
            let body = body.collect().await.map_err(|error| error.to_string())?.to_bytes();
            Ok(ApiResponse::new(head.status.as_u16(), index.unwrap_or(0), body))
        })
    }
}
