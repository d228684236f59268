//! `/debug/pprof/`. There are no Go profiles to serve, so every caller gets the status that Consul gives a caller who may not have them.
use http::StatusCode;
use proconsul_agent::host::Access;

use super::PLAIN_TEXT;
use crate::{request::Request, response::Response};

/// Beginning of the paths of Go's profiles.
pub(super) const PATH: &str = "/debug/pprof/";

pub(super) async fn respond(request: &Request) -> Response {
    if request.rights().await.is_ok_and(|rights| rights.allows(Access::OperatorRead)) {
        return Response::status(StatusCode::NOT_FOUND);
    }
    request.response_headers.lock().insert(http::header::CONTENT_TYPE, PLAIN_TEXT);
    Response::status(StatusCode::FORBIDDEN)
}
