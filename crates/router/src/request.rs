//! The one record of an outgoing call.
//!
//! Each way into the router builds an [`RpcRequest`], and every later step only borrows it: the policy makes its plan from it, routes
//! match on it, and the session writes its header. A new key in the header is a field of [`CallHeader`], and a new limit a field here.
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

/// A call of either RPC system, or a connection, with everything that its caller has said about it.
#[derive(Clone, Copy, Debug)]
pub struct RpcRequest<'a> {
    /// The servers that may get it.
    pub to: Target<'a>,
    /// The method, and on net/rpc the other keys of the header. A gRPC call has its path as its method. A request without a method is
    /// not a call, and is in no metric of calls.
    pub header: CallHeader<'a>,
    /// What is sent after the header.
    pub content: Content<'a>,
    /// On whose behalf it is made.
    pub purpose: Purpose,
    /// See [`Outgoing::repeatable`].
    pub is_repeatable: bool,
    /// See [`Outgoing::waits`].
    pub waits: bool,
    /// See [`Outgoing::timeout`].
    pub timeout: Option<Duration>,
    /// Time limit until the request is sent.
    pub send_within: Option<Duration>,
    /// Most attempts that may have reached a handler.
    pub runs_max: u32,
    /// Index that the caller of a sticky blocking query has seen. A hedged request whose reply has a lower `Index` does not win.
    pub seen_index: u64,
    /// The record of the watch whose query this is.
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
    /// A server that no list needs to have, as Raft may name a leader that gossip has not found yet. Writes to it keep their order.
    Peer(&'a Arc<Peer>),
}

/// What a request sends after its header.
#[derive(Clone, Copy)]
pub enum Content<'a> {
    /// One msgpack value.
    Encoded(&'a [u8]),
    /// Another caller's body, which has not been checked against the method's type.
    Forwarded(&'a [u8]),
    /// An argument that each attempt gets in the form that its server understands.
    Typed(&'a dyn Payloads),
    /// The head of a gRPC call or of a request of plain HTTP. Its body is a stream, which the exchange replays.
    #[cfg(feature = "grpc")]
    Http(&'a http::request::Parts),
}

/// On whose behalf a request is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A caller's own call or connection.
    Call,
    /// The router's ping or check of one server.
    Probe,
    /// A request of plain HTTP in the mesh, which is treated as a sidecar would treat it.
    ProxiedRequest,
    /// The same for a connection of any protocol.
    ProxiedConnection,
}

impl<'a> RpcRequest<'a> {
    /// Returns the record of a call with an encoded body.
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

    /// Returns true if the router chooses the server. A caller that has chosen the server also chooses the next one.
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
    /// Returns the body as one msgpack value, or nothing if it has another form. Consul's requests always have this one.
    pub(crate) fn encoded(self) -> &'a [u8] {
        if let Self::Encoded(body) | Self::Forwarded(body) = self { body } else { &[] }
    }

    /// Returns the content with an edited body. An edit does not check a forwarded body, so that body stays one.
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
