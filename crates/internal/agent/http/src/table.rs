//! The types of the route table.
//!
//! A row and its handler look like this:
//!
//! ```text
//! pub(super) static ROUTES: &[Route] = &[
//!     Route::get("/v1/session/node/{node}", handler!(list_for_node))
//!         .calls("Session.NodeSessions")
//!         .filters("session:read")
//!         .summary("Lists the sessions of a node.")
//!         .params(&[Param::QUERY, Param::new("raw", "Returns the value alone.")]),
//! ];
//!
//! async fn list_for_node(request: &Request) -> Result<Response> {
//!     let mut args = NodeSpecificRequest::default();
//!     request.parse_query(&mut args)?;
//!     request.reject_enterprise()?;
//!     args.node = request.required_argument("Missing node name")?;
//!     let reply = request.read::<session::NodeSessions>(args).await?;
//!     Ok(Response::typed(&reply.sessions.unwrap_or_default()))
//! }
//! ```
use std::{fmt, pin::Pin};

use crate::{error::Result, request::Request, response::Response};

/// Future of a [`Handler`]. A blocking query is cancelled when its client disconnects; the handler of a write runs to its end, but
/// [its calls may fail](crate::request::abandonment).
pub(crate) type HandlerFuture<'a> = Pin<Box<dyn Future<Output = Result<Response>> + Send + 'a>>;

/// Function that serves a route. See [`handler`].
pub(crate) type Handler = for<'a> fn(&'a Request) -> HandlerFuture<'a>;

/// Makes a [`Handler`] of an `async fn(&Request) -> Result<Response>`. Further arguments are passed after the request, so that rows
/// can share a function: `handler!(update_check, Status::Passing)`.
macro_rules! handler {
    ($function:expr $(, $argument:expr)* $(,)?) => {
        |request| Box::pin($function(request $(, $argument)*))
    };
}
pub(crate) use handler;

/// HTTP method of a route. The order is the order of an `Allow` header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Verb {
    /// `GET`.
    Get,
    /// `POST`.
    Post,
    /// `PUT`.
    Put,
    /// `DELETE`.
    Delete,
}

impl Verb {
    /// The method's name in capitals.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Post => "POST",
            Self::Put => "PUT",
            Self::Delete => "DELETE",
        }
    }
}

/// ACL permission of a route, for readers and tests. The handler or the method that it calls enforces it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Permission {
    /// Every caller gets the same response.
    None,
    /// A caller without this permission is rejected.
    Required(&'static str),
    /// The response leaves out what the caller lacks this permission for.
    Filtered(&'static str),
}

/// A query parameter, or a group of parameters.
#[derive(Clone, Copy, Debug)]
pub struct Param {
    /// Name of the parameter. It is empty for a group.
    pub name: &'static str,
    /// Its meaning, in a sentence.
    pub help: &'static str,
    members: &'static [Param],
}

impl Param {
    pub(crate) const DC: Self = Self::new("dc", "Datacenter to send the request to. The default is the agent's.");
    pub(crate) const BLOCKING: Self = Self::group(&[
        Self::new("index", "Makes a blocking query, which waits until the result's index exceeds this one."),
        Self::WAIT,
    ]);
    pub(crate) const WAIT: Self = Self::new("wait", "Longest duration of a blocking query, such as `30s`.");
    pub(crate) const HASH: Self = Self::group(&[
        Self::new("hash", "Makes a blocking query, which waits until `X-Consul-ContentHash` differs from this value."),
        Self::WAIT,
    ]);
    pub(crate) const STALE: Self = Self::new("stale", "Lets any server respond, not only the leader.");
    pub(crate) const CONSISTENCY: Self = Self::group(&[
        Self::STALE,
        Self::new("consistent", "Makes the leader confirm its leadership before it responds."),
    ]);
    /// The parameters of most reads: datacenter, blocking and consistency.
    pub(crate) const QUERY: Self = Self::group(&[Self::DC, Self::BLOCKING, Self::CONSISTENCY]);
    pub(crate) const CACHED: Self = Self::new("cached", "Allows a response from the agent's own copy of the data.");
    pub(crate) const FILTER: Self = Self::new("filter", "Filter expression that the results must match.");
    pub(crate) const NEAR: Self =
        Self::new("near", "Sorts by round-trip time from this node; `_agent` is the agent's node.");
    pub(crate) const NODE_META: Self =
        Self::new("node-meta", "Node metadata to match, as `key:value`. May be repeated.");
    pub(crate) const PEER: Self = Self::new("peer", "Name of the cluster peer whose imported data is read.");

    pub(crate) const fn new(name: &'static str, help: &'static str) -> Self {
        Self { name, help, members: &[] }
    }

    pub(crate) const fn group(members: &'static [Param]) -> Self {
        Self { name: "", help: "", members }
    }

    pub(crate) fn flatten_into(&self, all: &mut Vec<Param>) {
        if !self.name.is_empty() && all.iter().all(|known| known.name != self.name) {
            all.push(*self);
        }
        self.members.iter().for_each(|member| member.flatten_into(all));
    }
}

/// One row of the route table: a path and a verb.
#[derive(Clone, Copy)]
pub struct Route {
    /// HTTP method.
    pub verb: Verb,
    /// Path, such as `/v1/kv/{key}`. From its first `{` to its last `}` it matches any text, even an empty one or one with slashes. A
    /// row with a suffix, such as `/v1/query/{id}/execute`, takes precedence over the row without one.
    pub path: &'static str,
    /// The net/rpc or gRPC methods that the route calls, separated by commas, or `local`.
    pub method: &'static str,
    /// ACL permission.
    pub permission: Permission,
    /// Purpose of the route, in a sentence.
    pub summary: &'static str,
    params: &'static [Param],
    pub(crate) handler: Handler,
}

impl Route {
    pub(crate) const fn get(path: &'static str, handler: Handler) -> Self {
        Self::new(Verb::Get, path, handler)
    }

    pub(crate) const fn post(path: &'static str, handler: Handler) -> Self {
        Self::new(Verb::Post, path, handler)
    }

    pub(crate) const fn put(path: &'static str, handler: Handler) -> Self {
        Self::new(Verb::Put, path, handler)
    }

    pub(crate) const fn delete(path: &'static str, handler: Handler) -> Self {
        Self::new(Verb::Delete, path, handler)
    }

    const fn new(verb: Verb, path: &'static str, handler: Handler) -> Self {
        Self { verb, path, method: "local", permission: Permission::None, summary: "", params: &[], handler }
    }

    /// Names the methods that the handler calls, such as `KVS.Get` or `PeeringService/PeeringRead`. The default is `local`.
    pub(crate) const fn calls(self, method: &'static str) -> Self {
        Self { method, ..self }
    }

    /// Names the permission without which a caller is rejected, such as `key:write`.
    pub(crate) const fn needs(self, permission: &'static str) -> Self {
        Self { permission: Permission::Required(permission), ..self }
    }

    /// Names the permission by which the results are filtered, such as `node:read, service:read`.
    pub(crate) const fn filters(self, permission: &'static str) -> Self {
        Self { permission: Permission::Filtered(permission), ..self }
    }

    pub(crate) const fn summary(self, summary: &'static str) -> Self {
        Self { summary, ..self }
    }

    pub(crate) const fn params(self, params: &'static [Param]) -> Self {
        Self { params, ..self }
    }

    /// The path up to its first `{`, as Consul registers it: `/v1/kv/` for `/v1/kv/{key}`.
    pub fn pattern(&self) -> &'static str {
        self.path.split_once('{').map_or(self.path, |(pattern, _)| pattern)
    }

    /// The path after its last `}`: `/execute` for `/v1/query/{id}/execute`.
    pub fn suffix(&self) -> &'static str {
        self.path.rsplit_once('}').map_or("", |(_, suffix)| suffix)
    }

    /// The query parameters, without groups. `token` and `pretty` apply to every route and are not listed.
    pub fn query_params(&self) -> Vec<Param> {
        let mut all = Vec::new();
        Param::group(self.params).flatten_into(&mut all);
        all
    }
}

impl fmt::Debug for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.verb.as_str(), self.path)
    }
}
