//! The log lines of a request. They have Consul's messages and fields, and never a token.
use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use http::Method;
use percent_encoding::percent_encode;
use proconsul_backend::audit::{Ids, hide_ids};
use proconsul_structs::GoDuration;
use proconsul_types::internal::is_uuid;

use super::{
    audit::ids_in_path,
    url::{PATH_ESCAPES, QUERY_ESCAPES, QueryError, hide_tokens},
};
use crate::{clients::Peer, error::Error, request::Request};

/// Number of characters of a URL or an error text that are logged.
const TEXT_CHARS_MAX: usize = 1024;

/// Length from which a token is searched for in other text. A shorter one would match ordinary words.
const SECRET_BYTES_MIN: usize = 8;

const UUID_BYTES: usize = 36;

pub(super) fn begun(request: &Request, method: &Method) {
    if request.has("token") && !request.state.has_warned_of_query_token.swap(true, Relaxed) {
        let (url, from) = (url(request), Peer(request.peer));
        tracing::warn!(%url, %from, "a client uses the deprecated token query parameter: send the X-Consul-Token header instead");
    }
    if method == Method::GET && request.content_length().is_some_and(|length| length > 0) {
        tracing::debug!(url = %url(request), from = %Peer(request.peer), "the body of a GET request is ignored");
    }
}

pub(super) fn invalid_query(request: &Request, error: &QueryError) {
    tracing::error!(from = %Peer(request.peer), %error, "Failed to decode query");
}

pub(super) fn failed(request: &Request, method: &Method, error: &Error) {
    // An error may repeat an ID of the URL or of the body.
    let path_ids = ids_in_logged_path(&request.path.to_str_lossy());
    let param_ids = request.params.iter().map(|(_, value)| ids_in_name(value));
    let ids = [path_ids].into_iter().chain(param_ids).find(|ids| *ids != Ids::Plain).unwrap_or_default();
    let text = error.to_string();
    let text = request.state.host.free_form_secrets().hide(text.as_bytes());
    let text = loggable(request, hide_ids(&String::from_utf8_lossy(&text), ids));
    tracing::error!(%method, url = %url(request), from = %Peer(request.peer), error = %text, "Request error");
}

pub(super) fn finished(request: &Request, method: &Method, elapsed: Duration) {
    tracing::debug!(%method, url = %url(request), from = %Peer(request.peer), latency = %GoDuration::from(elapsed), "Request finished");
}

/// The URL, encoded again from its parts, so that a token is hidden however the client spelt it. So is an ID, which may be a secret.
fn url(request: &Request) -> String {
    let secrets = request.state.host.free_form_secrets();
    let show = |text: &[u8]| hide_ids(&percent_encode(&secrets.hide(text), QUERY_ESCAPES).to_string(), Ids::Unchecked);
    let path = percent_encode(&secrets.hide(&request.path), PATH_ESCAPES).to_string();
    let mut url = hide_ids(&path, ids_in_logged_path(&path));
    for (position, (name, value)) in request.params.iter().enumerate() {
        url.push(if position == 0 { '?' } else { '&' });
        url.push_str(&show(name));
        if !value.is_empty() {
            url.push('=');
            url.push_str(&show(value));
        }
    }
    loggable(request, url)
}

/// This log does not look up UUIDs, so it shortens them on every route, also within a name.
fn ids_in_logged_path(path: &str) -> Ids {
    match ids_in_path(path) {
        Ids::Plain => ids_in_name(path.as_bytes()),
        ids => ids,
    }
}

fn ids_in_name(name: &[u8]) -> Ids {
    if name.windows(UUID_BYTES).any(is_uuid) { Ids::Unchecked } else { Ids::Plain }
}

/// Shortens a text to one line, and hides the request's token wherever the client or an error has repeated it. It also hides a
/// token that was not recognized, as in the mistyped `?stale?token=…`.
fn loggable(request: &Request, mut text: String) -> String {
    if let Some(secret) = request.own_token().reveal().to_str().filter(|secret| secret.len() >= SECRET_BYTES_MIN) {
        text = text.replace(secret, "<hidden>");
    }
    hide_tokens(&text)
        .unwrap_or(text)
        .chars()
        .take(TEXT_CHARS_MAX)
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect()
}
