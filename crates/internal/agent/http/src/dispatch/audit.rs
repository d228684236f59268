//! A request in the audit log. The listener knows only its head; the handler adds the rest to its record.
use http::{
    Method, Uri,
    header::{HOST, USER_AGENT},
};
use proconsul_backend::audit::{Auditor, CallRecord, Ids};
use proconsul_types::internal::is_uuid;

use super::{HttpResponse, ResponseFuture, url::hide_tokens};
use crate::{
    clients::Peer,
    request::{Request, abandonment::CANCELLED_STATUS},
};

/// Paths with an ID, in whose place a user may put a secret by mistake.
const PATHS_WITH_IDS: [(&str, Ids); 5] = [
    ("acl/", Ids::Checked),
    ("agent/token/", Ids::Checked),
    ("connect/intentions/", Ids::Checked),
    ("query/", Ids::Checked),
    ("session/", Ids::Unchecked),
];

/// Creates the record of a request.
pub(super) fn record(auditor: &Auditor, request: &Request, method: &Method, uri: &Uri) -> CallRecord {
    let text = |bytes: &[u8]| {
        let text = String::from_utf8_lossy(bytes);
        hide_tokens(&text).unwrap_or_else(|| text.into_owned())
    };
    let header = |name| request.headers.get(name).map(|value| text(value.as_bytes()));
    let mut event = proconsul_backend::audit::Request::default();
    event.operation = method.as_str().to_owned();
    // A path that was refused is not decoded.
    event.endpoint =
        if request.path.is_empty() { text(uri.path().as_bytes()) } else { request.path.to_str_lossy().into_owned() };
    event.remote_addr = Peer(request.peer).to_string();
    event.user_agent = header(USER_AGENT).unwrap_or_default();
    event.host = header(HOST).or_else(|| uri.host().map(str::to_owned)).unwrap_or_default();
    let path_ids = ids_in_path(&event.endpoint);
    let record = CallRecord::new(auditor, event);
    // `?stale?token=…` has a name that only ends so.
    let params =
        request.params.iter().enumerate().filter(|(_, (name, _))| !name.to_ascii_lowercase().ends_with(b"token"));
    record.set_url(
        path_ids,
        params.map(|(at, (name, value))| (at, text(name), text(value), ids_in_param(path_ids, name))),
    );
    record.note_token(&request.token());
    record
}

/// Runs a request between its two events.
pub(super) async fn around(record: CallRecord, response: ResponseFuture) -> HttpResponse {
    record.start().await;
    let response = record.around(response).await;
    // The record of a cancelled write writes its second event itself, once the outcome is known.
    if response.status() != CANCELLED_STATUS {
        record.complete(response.status().as_str()).await;
    }
    response
}

/// Says what the UUIDs in a path are, also if its beginning is mistyped.
pub(super) fn ids_in_path(path: &str) -> Ids {
    let rest = path.split_once("v1/").map_or(path, |(_, rest)| rest).trim_start_matches('/');
    // The ID of a service or a check often contains a UUID. Only an ID that is nothing else may be a secret.
    if rest.starts_with("agent/") && rest.split('/').any(|part| is_uuid(part.as_bytes())) {
        return Ids::Checked;
    }
    PATHS_WITH_IDS.iter().find(|(prefix, _)| rest.starts_with(prefix)).map_or(Ids::Plain, |(_, ids)| *ids)
}

/// Says what the UUIDs in the value of a parameter are. A filter, or the release of a lock, succeeds with any ID.
fn ids_in_param(path_ids: Ids, name: &[u8]) -> Ids {
    if path_ids != Ids::Plain || matches!(name, b"acquire" | b"release" | b"id") { Ids::Unchecked } else { Ids::Plain }
}
