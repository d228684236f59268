//! Builds and sends requests to the Consul agent's HTTP API, and converts error responses to this crate's errors.
use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{TryFutureExt, future::BoxFuture};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{
    HeaderMap, Method,
    body::Incoming,
    client::conn::{http1::Builder, http2::SendRequest},
    header::HOST,
    http::response::Parts,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use proconsul_http_client::Connection;
use proconsul_rpc::BoxError;
use serde::{Deserialize, Deserializer, de::DeserializeOwned};
use serde_json::Value;
use tokio::time::timeout;

use super::{
    http2::{Http2Connections, Sender},
    pool::Pool,
    settings::{CONNECTION_LIMIT, closed_at_once, without_token},
};
use crate::{Agent, Error};

/// The timeout of a request to the agent. A blocking query gets this in addition to its wait time. The agent itself delays a request for up
/// to 7 s while the cluster has no leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum size of a response body from the agent. It is enough for a list of about 20,000 service instances.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The maximum number of characters of the agent's error message that are copied into an error.
const MESSAGE_CHARS_MAX: usize = 400;

/// The text that a "permission denied" response contains if the agent could not look the ACL token up, because the servers or the primary
/// datacenter are down.
const UNRESOLVED_TOKEN: &str = "AccessorID 'primary-dc-down'";

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// Rejects a name that is empty, or that would have a special meaning in a URL path, a SPIFFE ID or an intention (an authorization rule).
pub(crate) fn check_name(what: &str, name: &str) -> Result<(), Error> {
    if matches!(name, "" | "." | "..") || name.contains(|c: char| c.is_control() || c == '/' || c == '*') {
        return Err(Error::Setting(format!("{name:?} cannot be {what}: use letters, digits and hyphens")));
    }
    Ok(())
}

/// Deserializes JSON `null` as the type's default value, because Go writes `null` for a nil list or map.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

#[derive(Clone, Default)]
pub(crate) struct Request {
    verb: Method,
    /// The path after `/v1/`, with the query.
    target: String,
    /// The datacenter that the request is for. It is empty for the local datacenter.
    pub(super) datacenter: String,
    /// Whether this is a consistent read, for which the Raft leader first confirms that it is still the leader.
    pub(super) is_consistent: bool,
    /// Requests for summary lists, such as the list of all services, at least one of which changes whenever this request's result does.
    ///
    /// Many watchers can share the blocking queries on those lists, instead of each running its own.
    pub(super) signals: Vec<Request>,
    body: Bytes,
    /// The request's timeout. With `None`, [`REQUEST_TIMEOUT`] applies.
    time_limit: Option<Duration>,
    /// A description of what the request does, for use in error messages.
    action: String,
    /// The ACL rules that the request needs, as text for the error message if permission is denied.
    rules: String,
}

impl Request {
    /// Creates a `GET` request whose path is `route` followed by the percent-encoded `name`.
    pub(crate) fn new(route: &str, name: &str) -> Self {
        Self { target: format!("{route}{}", utf8_percent_encode(name, ESCAPED)), ..Self::default() }
    }

    pub(crate) fn parameter(mut self, name: &str, value: &str) -> Self {
        let separator = if self.target.contains('?') { '&' } else { '?' };
        self.target += &format!("{separator}{name}={}", utf8_percent_encode(value, ESCAPED));
        self
    }

    pub(crate) fn sending(self, verb: Method, body: &Value) -> Self {
        Self { verb, body: body.to_string().into(), ..self }
    }

    /// Directs the request to the datacenter `name`. With `None`, the request is unchanged.
    pub(crate) fn in_datacenter(self, name: Option<&str>) -> Self {
        let Some(name) = name else { return self };
        Self { datacenter: name.to_owned(), ..self.parameter("dc", name) }
    }

    pub(crate) fn consistent(self) -> Self {
        Self { is_consistent: true, ..self }
    }

    /// Sets the request's signals: the API paths of shared resources that change whenever this request's result may have changed. They are
    /// read in the same datacenter as the request.
    pub(crate) fn signalled_by(self, routes: &[&str]) -> Self {
        let datacenter = Some(&*self.datacenter).filter(|name| !name.is_empty());
        let signal = |route| Self::new(route, "").in_datacenter(datacenter).by_reader("watch", route);
        Self { signals: routes.iter().copied().map(signal).collect(), ..self }
    }

    pub(crate) fn stale(&self) -> Self {
        Self { is_consistent: false, ..self.clone().parameter("stale", "") }
    }

    pub(super) fn blocking(&self, index: u64, wait: Duration) -> Self {
        let query = self.clone().parameter("index", &index.to_string());
        query.parameter("wait", &format!("{}s", wait.as_secs())).within(wait + REQUEST_TIMEOUT)
    }

    /// Returns the path after `/v1/`, with the whole query.
    pub(super) fn target(&self) -> String {
        if self.is_consistent { self.clone().parameter("consistent", "").target } else { self.target.clone() }
    }

    pub(crate) fn within(self, limit: Duration) -> Self {
        Self { time_limit: Some(limit), ..self }
    }

    /// Sets the description of the request and the ACL rules that its error messages name, for a request that needs write permission on
    /// `service`.
    pub(crate) fn by_owner(self, action: &str, service: &str) -> Self {
        let rules = format!("the service identity {service:?}, or `service {service:?} {{ policy = \"write\" }}`");
        Self { action: format!("{action} {service:?}"), rules, ..self }
    }

    /// Sets the description of the request and the ACL rules that its error messages name, for a request that needs only read permission on
    /// `service` and its nodes.
    pub(crate) fn by_reader(self, action: &str, service: &str) -> Self {
        let rules = format!(
            "a service identity, or `service_prefix {service:?} {{ policy = \"read\" }}` and `node_prefix \"\" {{ policy = \"read\" }}`"
        );
        Self { action: format!("{action} {service:?}"), rules, ..self }
    }

    pub(crate) fn denied(&self, cause: String) -> Error {
        Error::Permission { action: self.action.clone(), cause, rules: self.rules.clone() }
    }

    fn failed(&self, status: u16, cause: String) -> Error {
        match status {
            // A 403 that was caused by an ACL outage does not show that the token lacks a permission, so it is not reported as a denial.
            403 if !cause.contains(UNRESOLVED_TOKEN) => self.denied(cause),
            429 if cause.contains("too many concurrent connections") => {
                let cause = format!("this host has reached its {CONNECTION_LIMIT}: raise that setting of the agent");
                Error::Agent { action: self.action.clone(), status, cause }
            }
            _ if cause.contains("Connect must be enabled") => Error::MeshOff,
            _ => Error::Agent { action: self.action.clone(), status, cause },
        }
    }
}

/// A successful response from the agent. It does not implement `Debug`, because its body may contain a private key.
pub(crate) struct Reply {
    /// The value of `X-Consul-Index`, for the next blocking query. It is raised to at least 1, because a query with index 0 would not
    /// block.
    pub(super) index: u64,
    pub(super) knows_leader: bool,
    /// Whether the agent's `acl.default_policy` is `allow`, or `None` if the response lacks the header that reports it.
    pub(crate) acls_allow_by_default: Option<bool>,
    /// True if the agent has removed entries from the result because the ACL token may not read them.
    pub(crate) is_filtered: bool,
    body: Bytes,
}

impl Reply {
    pub(super) fn is_same(&self, other: &Self) -> bool {
        (self.index, self.is_filtered, &self.body) == (other.index, other.is_filtered, &other.body)
    }

    /// Decodes the body. The error leaves out the parser's message, which would quote the body.
    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(&self.body).map_err(|error| {
            Error::Response(format!("it is not the expected JSON, at line {}, column {}", error.line(), error.column()))
        })
    }
}

/// Sends requests to the agent one at a time, on a shared HTTP/2 connection or on a reusable HTTP/1 connection. It may resend a request,
/// because all requests of this crate are idempotent.
pub(crate) struct Session {
    pub(crate) agent: Agent,
    http2: Arc<Http2Connections>,
    /// The HTTP/2 connection of the request in flight.
    sender: Option<Sender>,
    idle: Option<Connection<Full<Bytes>>>,
}

impl Session {
    pub(crate) fn new(agent: &Agent) -> Self {
        Self::of(&agent.pool())
    }

    pub(super) fn of(pool: &Pool) -> Self {
        Self { agent: pool.agent.clone(), http2: Arc::clone(&pool.http2), sender: None, idle: None }
    }

    pub(crate) async fn send(&mut self, request: &Request) -> Result<Reply, Error> {
        let limit = request.time_limit.unwrap_or(REQUEST_TIMEOUT);
        let headers = self.agent.0.headers();
        let response = timeout(limit, Box::pin(self.exchange(request, &headers))).await;
        let response = response.unwrap_or_else(|_| Err(format!("no response in {limit:?}").into()));
        // After a failure the HTTP/2 connection may be dead, so stop using it.
        if response.is_err() {
            self.discard_sender();
        }
        self.sender = None;
        let settings = &self.agent.0;
        let (head, body) = response.map_err(|error| Error::NoAgent {
            address: settings.address.clone(),
            cause: error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}")),
        })?;
        if !head.status.is_success() {
            let message = without_token(String::from_utf8_lossy(&body).trim(), &headers);
            let message = message.chars().map(|c| if c.is_control() { ' ' } else { c }).take(MESSAGE_CHARS_MAX);
            return Err(request.failed(head.status.as_u16(), message.collect()));
        }
        let header = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
        Ok(Reply {
            index: header("x-consul-index").and_then(|index| index.parse().ok()).unwrap_or(0).max(1),
            knows_leader: header("x-consul-knownleader") == Some("true"),
            acls_allow_by_default: header("x-consul-default-acl-policy").map(|policy| policy == "allow"),
            is_filtered: header("x-consul-results-filtered-by-acls") == Some("true"),
            body,
        })
    }

    async fn exchange(&mut self, request: &Request, headers: &HeaderMap) -> Result<(Parts, Bytes), BoxError> {
        let agent = self.agent.clone();
        let settings = &agent.0;
        let mut message = hyper::Request::new(Full::new(request.body.clone()));
        *message.method_mut() = request.verb.clone();
        *message.uri_mut() = format!("{}/v1/{}", settings.endpoint.prefix, request.target()).parse()?;
        *message.headers_mut() = headers.clone();

        if let Some(sender) = self.http2.reuse() {
            match self.over_http2(sender, message.clone()).await {
                // The agent may just have closed the pooled connection, for example at its idle timeout. Retry on another connection.
                Err(error) if error.is::<hyper::Error>() => self.discard_sender(),
                result => return result,
            }
        }
        if let Some(idle) = &mut self.idle
            && !idle.is_reusable().await
        {
            self.idle = None;
        }
        let is_new = self.idle.is_none();
        if is_new && let Some(sender) = self.http2.open(settings).await? {
            return self.over_http2(sender, message).await;
        }
        let mut connection = match self.idle.take() {
            Some(idle) => idle,
            None => Connection::open(settings.connect(&[]).await?, &Builder::new()).await?,
        };
        let (head, body) = match connection.send(message).await {
            Err(error) if is_new && !error.is_parse() => return Err(closed_at_once(&error).into()),
            response => response?.into_parts(),
        };
        let body = connection.during(read_body(body)).await?;
        self.idle = Some(connection);
        Ok((head, body))
    }

    fn discard_sender(&mut self) {
        if let Some(sender) = self.sender.take() {
            self.http2.discard(&sender);
        }
    }

    async fn over_http2(
        &mut self,
        sender: Sender,
        mut message: hyper::Request<Full<Bytes>>,
    ) -> Result<(Parts, Bytes), BoxError> {
        let endpoint = &self.agent.0.endpoint;
        let scheme = if endpoint.is_tls { "https" } else { "http" };
        *message.uri_mut() = format!("{scheme}://{}{}", endpoint.authority, message.uri()).parse()?;
        message.headers_mut().remove(HOST);
        let response = SendRequest::clone(&sender).send_request(message);
        self.sender = Some(sender);
        self.idle = None;
        let (head, body) = response.await?.into_parts();
        Ok((head, read_body(body).await?))
    }
}

fn read_body(body: Incoming) -> BoxFuture<'static, Result<Bytes, BoxError>> {
    Box::pin(Limited::new(body, RESPONSE_BYTES_MAX).collect().map_ok(|all| all.to_bytes()))
}
