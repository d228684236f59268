//! A request in the audit log: without its body, and without any secret in its URL.
use http::{
    Method, Uri,
    header::{HOST, USER_AGENT},
};
use proconsul_audit::{Auditor, bounded_text};
use proconsul_structs::Token;
use proconsul_types::is_uuid;

use super::{HttpResponse, ResponseFuture, url::hide_tokens};
use crate::{clients::Peer, request::Request};

/// Parameters of a URL that an event has.
const PARAMS_MAX: usize = 32;

/// Paths in which a user may put a secret by mistake, in place of an accessor ID or a token's name.
const NEAR_SECRETS: [&str; 2] = ["/v1/acl/", "/v1/agent/token/"];

/// A request whose events are still to be written.
pub(super) struct Audited {
    auditor: Auditor,
    token: Token,
    request: proconsul_audit::Request,
    /// The path with its IDs, if the event of the start hides them.
    whole_path: Option<String>,
}

impl Audited {
    pub(super) fn new(auditor: &Auditor, request: &Request, method: &Method, uri: &Uri) -> Self {
        let text = |bytes: &[u8]| {
            let text = bounded_text(bytes);
            hide_tokens(&text).unwrap_or(text)
        };
        let header = |name| request.headers.get(name).map(|value| text(value.as_bytes()));
        let mut event = proconsul_audit::Request::default();
        event.operation = text(method.as_str().as_bytes());
        // A path that was refused is not decoded.
        event.endpoint = text(if request.path.is_empty() { uri.path().as_bytes() } else { &request.path });
        event.remote_addr = Peer(request.peer).to_string();
        event.user_agent = header(USER_AGENT).unwrap_or_default();
        event.host = header(HOST).or_else(|| uri.host().map(|host| text(host.as_bytes()))).unwrap_or_default();
        // `?stale?token=…` has a name that only ends so.
        let params = request.params.iter().filter(|(name, _)| !name.to_ascii_lowercase().ends_with(b"token"));
        event.query_params = params.take(PARAMS_MAX).map(|(name, value)| (text(name), text(value))).collect();
        // A token in a header does not count if the URL has one too, but is a secret all the same.
        let others = ["x-consul-token", "authorization"].into_iter().filter_map(|name| request.header(name));
        others
            .filter_map(|value| value.rsplit(|byte| *byte == b' ').next())
            .for_each(|secret| event.hide(&Token::new(secret)));
        let token = request.token();
        event.hide(&token);
        let hidden = without_ids(&event.endpoint);
        let whole_path = hidden.map(|hidden| std::mem::replace(&mut event.endpoint, hidden));
        Self { auditor: auditor.clone(), token, request: event, whole_path }
    }

    /// Runs a request between its two events. Only success proves that an ID in the path of an ACL route was no secret.
    pub(super) async fn around(self, response: ResponseFuture) -> HttpResponse {
        let Self { auditor, token, request, whole_path } = self;
        let is_handled = request.operation != Method::OPTIONS.as_str();
        let mut operation = auditor.start(token, request).await;
        let response = response.await;
        if let Some(path) = whole_path.filter(|_| is_handled && response.status().is_success()) {
            operation.set_endpoint(path);
        }
        operation.complete(response.status().as_str()).await;
        response
    }
}

/// Replaces the UUIDs in a path that is [`NEAR_SECRETS`]. Returns `None` if there is nothing to replace.
fn without_ids(path: &str) -> Option<String> {
    let is_id = |part: &str| is_uuid(part.as_bytes());
    let has_id = NEAR_SECRETS.iter().any(|prefix| path.contains(prefix)) && path.split('/').any(is_id);
    has_id
        .then(|| path.split('/').map(|part| if is_id(part) { "<hidden>" } else { part }).collect::<Vec<_>>().join("/"))
}
