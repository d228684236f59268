//! The description of an outgoing call, which all parts of the router share.
//!
//! Every entry point of the router builds an [`RpcRequest`], and the rest of the router only borrows it: to derive the call's retry rules,
//! to match routing rules, and to write the request's header. To add a header key, add a field to [`CallHeader`]. To add a limit, add a
//! field to the request.
mod faulty_servers; // the servers that have failed the queries of a watch
mod options; // the public types from which a record is built
pub(crate) mod retry_policy; // retries that a user has configured

use std::{net::SocketAddr, sync::Arc, time::Duration};

use proconsul_netrpc::internal::{CallHeader, Payloads};

pub use self::{
    faulty_servers::FaultyServers,
    options::{Destination, Outgoing, Persistence, SendOptions},
    retry_policy::RetryPolicy,
};
use crate::{Peer, routes::RequestHead};

/// A net/rpc call, a gRPC call or a request for a connection, with all the options that its caller has set.
#[derive(Clone, Copy, Debug)]
pub struct RpcRequest<'a> {
    /// The servers that may get the request.
    pub to: Target<'a>,
    /// The method and, for net/rpc, the other header keys. The method of a gRPC call is its path. A request with an empty method only opens
    /// a connection, and is not counted in the metrics of calls.
    pub header: CallHeader<'a>,
    /// What is sent after the header.
    pub content: Content<'a>,
    /// Whether the request is a caller's call, a probe or proxied traffic.
    pub purpose: Purpose,
    /// True if the call is idempotent. See [`Outgoing::repeatable`].
    pub is_repeatable: bool,
    /// True if the call is a blocking query. See [`Outgoing::waits`].
    pub waits: bool,
    /// Time limit of all attempts together. See [`Outgoing::timeout`].
    pub timeout: Option<Duration>,
    /// Time limit until the request is sent.
    pub send_within: Option<Duration>,
    /// Maximum number of attempts that may reach a handler.
    pub runs_max: u32,
    /// For a blocking query that stays with one server, the index that the caller has already seen. If the query is hedged at a second
    /// server, a reply with a lower `Index` is discarded as outdated.
    pub seen_index: u64,
    /// If the request is one query of a watch, the servers that have failed earlier queries of that watch.
    pub faulty_servers: Option<&'a FaultyServers>,
    /// The caller's choice of retries and of a server.
    pub options: SendOptions<'a>,
}

/// The servers that may get a request.
#[derive(Clone, Copy, Debug)]
pub enum Target<'a> {
    /// The best server of this datacenter.
    Datacenter(&'a str),
    /// The server of this datacenter that is listed with this address.
    Listed(&'a str, SocketAddr),
    /// A specific server, which need not be in the directory: Raft may name a leader that gossip has not discovered yet. Writes to this
    /// server are kept in order.
    Peer(&'a Arc<Peer>),
}

/// What a request sends after its header.
#[derive(Clone, Copy)]
pub enum Content<'a> {
    /// One msgpack value.
    Encoded(&'a [u8]),
    /// A body that is forwarded for another caller. It has not been checked against the method's argument type.
    Forwarded(&'a [u8]),
    /// An argument that each attempt encodes in the format that the attempt's server understands.
    Typed(&'a dyn Payloads),
    /// The head of a gRPC call or of a plain HTTP request. The body is a stream, which the transport buffers and replays for retries.
    #[cfg(feature = "grpc")]
    Http(&'a http::request::Parts),
}

/// The reason why a request is made, which affects its retry rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// An ordinary call or connection that the application has asked for, as opposed to the router's own probes and to proxied traffic.
    Call,
    /// The router's ping or check of one server.
    Probe,
    /// A plain HTTP request in the service mesh, which is routed as a sidecar proxy would route it.
    ProxiedRequest,
    /// A connection of any protocol in the service mesh, which is routed as a sidecar proxy would route it.
    ProxiedConnection,
}

impl<'a> RpcRequest<'a> {
    /// Returns the request for a call whose body is already encoded.
    #[inline]
    pub fn new(to: impl Into<Target<'a>>, call: Outgoing<'a>, options: SendOptions<'a>) -> Self {
        let Outgoing { method, body, repeatable, waits, timeout, caller } = call;
        Self {
            to: to.into(),
            header: CallHeader { caller, ..CallHeader::new(method) },
            content: Content::Encoded(body),
            purpose: Purpose::Call,
            is_repeatable: repeatable,
            waits,
            timeout,
            send_within: None,
            runs_max: u32::MAX,
            seen_index: 0,
            faulty_servers: None,
            options,
        }
    }

    /// Returns the part of the request that routes match on.
    pub(crate) fn head(&self) -> RequestHead<'a> {
        let CallHeader { method, metadata, token, .. } = self.header;
        match self.content {
            #[cfg(feature = "grpc")]
            Content::Http(head) => RequestHead::Http(head),
            _ if method.is_empty() => RequestHead::Connection,
            _ => RequestHead::NetRpc { method, metadata, token: token.map(|token| token.reveal()) },
        }
    }
}

impl<'a> Target<'a> {
    pub(crate) fn datacenter(self) -> &'a str {
        match self {
            Self::Datacenter(datacenter) | Self::Listed(datacenter, _) => datacenter,
            Self::Peer(server) => &server.datacenter,
        }
    }

    /// Returns true if the router chooses the server. Otherwise the caller has named the server, and any failover is up to the caller.
    pub(crate) fn is_choice(self) -> bool {
        matches!(self, Self::Datacenter(_))
    }
}

impl<'a> From<Destination<'a>> for Target<'a> {
    #[inline]
    fn from(to: Destination<'a>) -> Self {
        match to {
            Destination::Datacenter(datacenter) => Self::Datacenter(datacenter),
            Destination::Server { datacenter, address } => Self::Listed(datacenter, address),
        }
    }
}

impl<'a> Content<'a> {
    /// Returns the body if it is an encoded msgpack value, as Consul's requests always are, and otherwise an empty slice.
    pub(crate) fn encoded(self) -> &'a [u8] {
        if let Self::Encoded(body) | Self::Forwarded(body) = self { body } else { &[] }
    }

    /// Returns the content with its encoded body replaced. `Forwarded` stays `Forwarded`, which means that the body came from another
    /// client and was not checked against the method's argument type.
    pub(crate) fn with_body(self, body: &'a [u8]) -> Self {
        if let Self::Forwarded(_) = self { Self::Forwarded(body) } else { Self::Encoded(body) }
    }
}

/// Leaves out the content, which may hold a token.
impl std::fmt::Debug for Content<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Content").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edited_body_of_another_caller_still_counts_as_forwarded() {
        assert!(matches!(Content::Forwarded(b"old").with_body(b"new"), Content::Forwarded(b"new")));
        assert!(matches!(Content::Encoded(b"old").with_body(b"new"), Content::Encoded(b"new")));
    }

    #[test]
    fn no_form_of_a_call_prints_its_body() {
        let (method, body) = ("KVS.Get", &[201, 202][..]);
        let call = Outgoing { method, body, ..Outgoing::default() };
        let on_session = crate::Call { method, body, timeout: None, repeatable: true, caller: None };
        let request = RpcRequest::new(Target::Datacenter("dc1"), call, SendOptions::default());
        for text in [format!("{call:?}"), format!("{on_session:?}"), format!("{request:?}")] {
            assert!(text.contains(method) && !text.contains("201"), "{text}");
        }
    }
}
