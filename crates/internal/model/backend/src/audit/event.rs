//! The format of an event. The fields of `HTTPEvent` are Consul Enterprise's; `RPCEvent` and `DroppedEvents` are proconsul's.
use std::{collections::BTreeMap, time::SystemTime};

use proconsul_msgpack::Time;
use proconsul_structs::{Token, acl::AclToken};
use serde::Serialize;

use crate::audit::secrets::SECRET_BYTES_MIN;

/// Characters of a caller's text in the first event of a request, and in the second event of a request that was refused.
pub const TEXT_CHARS_MAX: usize = 1024;

/// The token of a request. It never has the secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Auth {
    /// Accessor ID of the token; empty if ACLs are off or the token is not known.
    pub accessor_id: String,
    /// Description of the token, or the reason why it has no accessor ID.
    pub description: String,
    /// Creation of the token, in RFC 3339. It is Go's zero time for a token without a record.
    pub create_time: String,
}

impl Auth {
    /// Describes a stored token.
    pub fn of(token: &AclToken) -> Self {
        Self {
            accessor_id: bounded_text(&token.accessor_id),
            description: bounded_text(&token.description),
            create_time: token.create_time.to_string(),
        }
    }

    /// Describes a token that has no record.
    pub fn without_record(accessor_id: &str, description: &str) -> Self {
        Self {
            accessor_id: accessor_id.into(),
            description: description.into(),
            create_time: Time::default().to_string(),
        }
    }

    /// Describes a token that no server has resolved in time.
    pub fn unresolved() -> Self {
        Self::without_record("", "unresolved token")
    }
}

/// A request, without its body. The secret of its token is hidden when an event is written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Request {
    /// The HTTP method, or `net/rpc`, `grpc` or `snapshot`.
    pub operation: String,
    /// The path, or the name of the RPC method.
    pub endpoint: String,
    /// Address of the connection's other end.
    pub remote_addr: String,
    /// The header `User-Agent`.
    pub user_agent: String,
    /// The header `Host`.
    pub host: String,
    /// The parameters of the URL.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub query_params: BTreeMap<String, String>,
    /// Names of the parameters that had no effect on a successful request.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ignored_params: Vec<String>,
    /// `admin` for the admin listener; empty for the others.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub listener: &'static str,
    /// The first caller of a forwarded RPC, as the peer at `remote_addr` claims it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub forwarded_for: String,
    /// The datacenter that a write names.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub datacenter: String,
    /// Records that the request changes, each with a verb, such as `delete-tree app/`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub targets: Vec<String>,
    /// Records that have changed with the targets, such as `key app/lock` for the session that has held it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub affected: Vec<String>,
    /// The event is an `RPCEvent`.
    #[serde(skip)]
    pub is_rpc: bool,
}

impl Request {
    /// Describes a call of `method` by one of the protocols of the server port.
    pub fn rpc(protocol: &str, method: &str, peer: std::net::SocketAddr) -> Self {
        let remote_addr = peer.to_string();
        Self { operation: protocol.into(), endpoint: method.into(), remote_addr, is_rpc: true, ..Self::default() }
    }

    /// Replaces the secret of the request's own token by `<hidden>`, wherever the caller has repeated it.
    pub fn hide(&mut self, token: &Token) {
        let Some(secret) = token.reveal().to_str().filter(|secret| secret.len() >= SECRET_BYTES_MIN) else { return };
        let hide = |text: &mut String| {
            if text.contains(secret) {
                *text = text.replace(secret, "<hidden>");
            }
        };
        self.query_params.retain(|name, _| !name.contains(secret));
        let texts = [&mut self.operation, &mut self.endpoint, &mut self.user_agent, &mut self.host];
        texts.into_iter().chain(self.query_params.values_mut()).chain(&mut self.targets).for_each(hide);
    }
}

/// Returns the first [`TEXT_CHARS_MAX`] characters of some bytes.
pub(crate) fn bounded_text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(4 * TEXT_CHARS_MAX)]).chars().take(TEXT_CHARS_MAX).collect()
}

#[derive(Serialize)]
struct Event<'a, P> {
    created_at: &'a str,
    event_type: &'static str,
    payload: Payload<'a, P>,
}

#[derive(Serialize)]
struct Payload<'a, P> {
    id: &'a str,
    version: &'static str,
    #[serde(rename = "type")]
    kind: &'static str,
    timestamp: &'a str,
    #[serde(flatten)]
    content: P,
}

#[derive(Serialize)]
struct Stage<'a> {
    auth: &'a Auth,
    request: &'a Request,
    #[serde(skip_serializing_if = "Option::is_none")]
    response: Option<Response<'a>>,
    stage: &'static str,
}

#[derive(Serialize)]
pub(crate) struct Response<'a> {
    pub(crate) status: &'a str,
    /// What became of a write, where the status does not show that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) outcome: Option<&'static str>,
}

/// Returns the line of a request's first event, or with `response` of its second.
pub(crate) fn stage(auth: &Auth, request: &Request, response: Option<Response<'_>>) -> Vec<u8> {
    let stage = if response.is_some() { "OperationComplete" } else { "OperationStart" };
    line(if request.is_rpc { "RPCEvent" } else { "HTTPEvent" }, Stage { auth, request, response, stage })
}

/// Returns the line that marks a gap of `count` events.
pub fn dropped_events(count: u64) -> Vec<u8> {
    line("DroppedEvents", BTreeMap::from([("count", count)]))
}

fn line(kind: &'static str, content: impl Serialize) -> Vec<u8> {
    let now = &Time::from(SystemTime::now()).to_string();
    let id = &uuid::Builder::from_random_bytes(fastrand::u128(..).to_le_bytes()).into_uuid().to_string();
    let payload = Payload { id, version: "1", kind, timestamp: now, content };
    let mut line = Vec::with_capacity(640);
    // Texts and numbers always have a JSON form, and a vector takes every write.
    let _infallible = serde_json::to_writer(&mut line, &Event { created_at: now, event_type: "audit", payload });
    line.push(b'\n');
    line
}
