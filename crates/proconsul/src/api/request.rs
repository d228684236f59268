//! Requests and responses of the HTTP API, and its errors.
use std::{collections::BTreeMap, fmt::Write as _, io};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::{HeaderMap, Method};
use serde_json::Value;

use crate::print::printable;

/// Most characters of an error's body that are shown. A proxy may send a whole page.
const ERROR_CHARS_MAX: usize = 16 << 10;

pub(super) type Body = UnsyncBoxBody<Bytes, io::Error>;

/// Request to an agent.
pub(crate) struct Request {
    pub(super) verb: Method,
    /// Escaped path from `/v1` on. It may have a query already.
    path: String,
    parameters: Vec<(&'static str, String)>,
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: Bytes,
    /// Body that is read while it is sent, in place of `body`.
    pub(super) stream: Option<Body>,
}

impl Request {
    fn new(verb: Method, path: String) -> Self {
        let path = escaped(&path, "/");
        Self { verb, path, parameters: Vec::new(), headers: Vec::new(), body: Bytes::new(), stream: None }
    }

    pub(crate) fn get(path: impl Into<String>) -> Self {
        Self::new(Method::GET, path.into())
    }

    /// A read of a path and a query that are escaped already.
    pub(crate) fn get_escaped(target: String) -> Self {
        Self { path: target, ..Self::get("") }
    }

    pub(crate) fn put(path: impl Into<String>) -> Self {
        Self::new(Method::PUT, path.into())
    }

    pub(crate) fn post(path: impl Into<String>) -> Self {
        Self::new(Method::POST, path.into())
    }

    pub(crate) fn delete(path: impl Into<String>) -> Self {
        Self::new(Method::DELETE, path.into())
    }

    /// Adds a query parameter, unless its value is empty.
    pub(crate) fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        self.parameters.extend(Some((name, value.to_string())).filter(|(_, value)| !value.is_empty()));
        self
    }

    /// Adds a query parameter that turns something on.
    pub(crate) fn switch(self, name: &'static str, is_on: bool) -> Self {
        self.with(name, if is_on { "true" } else { "" })
    }

    /// Makes it a blocking query, unless the index is zero.
    pub(crate) fn after(self, index: u64) -> Self {
        if index == 0 { self } else { self.with("index", index) }
    }

    pub(crate) fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    pub(crate) fn bytes(self, body: Vec<u8>) -> Self {
        Self { body: body.into(), ..self }
    }

    pub(crate) fn json(self, body: &Value) -> Self {
        self.header("Content-Type", "application/json").bytes(body.to_string().into_bytes())
    }

    pub(crate) fn stream(self, body: UnsyncBoxBody<Bytes, io::Error>) -> Self {
        Self { stream: Some(body), ..self }
    }

    /// Returns the escaped path and query. The request's own parameters replace the scope's parameters.
    pub(super) fn target(&self, prefix: &str, scope: &[(&'static str, String)]) -> String {
        let is_own = |name: &str| self.parameters.iter().any(|(own, _)| *own == name);
        let all = scope.iter().filter(|(name, _)| !is_own(name)).chain(&self.parameters);
        let mut target = prefix.to_owned() + &self.path;
        for (name, value) in all {
            let separator = if target.contains('?') { '&' } else { '?' };
            let _ = write!(target, "{separator}{name}={}", escaped(value, ""));
        }
        target
    }
}

/// Escapes every byte but the unreserved characters of URLs and the bytes in `kept`.
fn escaped(text: &str, kept: &str) -> String {
    let mut out = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) || kept.as_bytes().contains(&byte) {
            out.push(byte.into());
        } else {
            let _ = write!(out, "%{byte:02X}");
        }
    }
    out
}

/// Response with its whole body.
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Vec<u8>,
}

impl Response {
    /// Turns every status but 204 into an error.
    pub(crate) fn no_content(self) -> Result<(), HttpError> {
        if self.status == 204 { Ok(()) } else { Err(self.into_error()) }
    }

    /// Turns every status but 200 into an error.
    pub(crate) fn success(self) -> Result<Self, HttpError> {
        if self.status == 200 { Ok(self) } else { Err(self.into_error()) }
    }

    pub(super) fn into_error(self) -> HttpError {
        let text: String = String::from_utf8_lossy(&self.body).trim().chars().take(ERROR_CHARS_MAX).collect();
        let line = |line: &str| line.split('\t').map(printable).collect::<Vec<_>>().join("\t");
        HttpError::Status { code: self.status, body: text.lines().map(line).collect::<Vec<_>>().join("\n") }
    }

    /// Parses the body. An empty body is `null`.
    pub(crate) fn json(&self) -> Result<Value, HttpError> {
        if self.body.trim_ascii().is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&self.body).map_err(HttpError::NotJson)
    }

    /// Returns `X-Consul-Index`, or zero.
    pub(crate) fn index(&self) -> u64 {
        index(&self.headers)
    }
}

pub(super) fn index(headers: &HeaderMap) -> u64 {
    headers.get("x-consul-index").and_then(|value| value.to_str().ok()?.parse().ok()).unwrap_or(0)
}

/// Error of a request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HttpError {
    /// The agent responded with an error. Scripts match on this text of Consul's commands.
    #[error("Unexpected response code: {code} ({body})")]
    Status { code: u16, body: String },
    /// The agent was not reached, or closed the connection. A write may have been applied.
    #[error("{request}: {why}")]
    NoResponse { request: String, why: String },
    /// The response is not from Consul's API.
    #[error("the response is not JSON, so the address may not be an HTTP API")]
    NotJson(#[source] serde_json::Error),
    /// The request cannot be written. Nothing was sent.
    #[error("the token or the address has characters that HTTP does not allow")]
    Unsendable,
}

impl HttpError {
    /// Returns the status of the agent's response, if it is the cause of an error.
    pub(crate) fn status_of(error: &anyhow::Error) -> Option<u16> {
        if let Some(Self::Status { code, .. }) = error.downcast_ref() { Some(*code) } else { None }
    }
}

/// Reads JSON as Go does: whatever is missing or `null` is the zero value.
pub(crate) trait Fields {
    fn text(&self) -> &str;
    fn number(&self) -> u64;
    fn items(&self) -> &[Value];
    fn texts(&self) -> Vec<String>;
    /// Members of an object whose values are strings, sorted by name.
    fn pairs(&self) -> BTreeMap<String, String>;
    /// Content of a string in base64.
    fn decoded(&self) -> Result<Vec<u8>, base64::DecodeError>;
}

impl Fields for Value {
    fn text(&self) -> &str {
        self.as_str().unwrap_or_default()
    }

    fn number(&self) -> u64 {
        self.as_u64().unwrap_or_default()
    }

    fn items(&self) -> &[Value] {
        self.as_array().map_or(&[], Vec::as_slice)
    }

    fn texts(&self) -> Vec<String> {
        self.items().iter().map(|item| item.text().to_owned()).collect()
    }

    fn pairs(&self) -> BTreeMap<String, String> {
        self.as_object().into_iter().flatten().map(|(name, value)| (name.clone(), value.text().to_owned())).collect()
    }

    fn decoded(&self) -> Result<Vec<u8>, base64::DecodeError> {
        STANDARD.decode(self.text().replace(['\r', '\n'], ""))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_users_text_stays_text_in_the_path_and_the_query() {
        let request =
            Request::get("/v1/kv/a b/?recurse#%é").with("filter", "a&b=c+\r\n").with("near", "").with("dc", "x");
        let scope = [("dc", "y".to_owned()), ("ns", "z".to_owned())];
        let expected = "/proxy/v1/kv/a%20b/%3Frecurse%23%25%C3%A9?ns=z&filter=a%26b%3Dc%2B%0D%0A&dc=x";
        assert_eq!(request.target("/proxy", &scope), expected);
    }

    #[test]
    fn the_body_of_an_error_cannot_move_the_cursor() {
        let response = Response { status: 500, headers: HeaderMap::new(), body: b"a\x1b[2J\n\t* b\n".to_vec() };
        assert_eq!(response.into_error().to_string(), "Unexpected response code: 500 (a\u{fffd}[2J\n\t* b)");
    }
}
