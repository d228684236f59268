//! Describes a gRPC method as an entry (a row) of the method table. A row combines facts from the protobuf descriptor
//! with facts about where the method is served and which ACLs it checks.

use crate::{AnsweredBy, Category, Listener, MethodRow, Operation, Options, const_text::same_text};

/// Length of the prefix of a gRPC message: a compression flag, and the message's length in four bytes.
pub const GRPC_PREFIX_BYTES: usize = 5;

/// A gRPC server that a method is offered on. A method may be on more than one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum GrpcListener {
    /// Consul's server RPC port, selected by the first byte 8 or by ALPN `consul/rpc-grpc`. The cluster's servers and
    /// agents call it.
    Internal,
    /// Consul's external gRPC ports, 8502 and 8503 by default. Data planes, peered clusters and any client with a token
    /// call them.
    External,
    /// Consul's server RPC port, selected by the first byte 9 or by ALPN `consul/raft-forwarding`. Followers use it to
    /// forward resource storage operations to the leader.
    RaftForwarding,
}

impl GrpcListener {
    /// Returns the listener's name as it is shown in method listings and documentation.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Internal => "internal",
            Self::External => "external",
            Self::RaftForwarding => "raft-forwarding",
        }
    }
}

/// All that is known about a gRPC method before it is called.
///
/// The field `row` has the same form as for a net/rpc method, and drives dispatch, rate limits, metrics and docs. The other fields apply
/// only to gRPC.
#[derive(Debug, PartialEq, Eq)]
pub struct GrpcRow {
    /// The properties that gRPC and net/rpc methods share, such as the rate limit class. The name is `package.Service.Method`, and the
    /// request and reply are full protobuf message names.
    pub row: MethodRow,
    /// Path in HTTP/2: `/package.Service/Method`.
    pub path: &'static str,
    /// True if the client sends any number of requests rather than one.
    pub client_streaming: bool,
    /// True if the server sends any number of replies rather than one.
    pub server_streaming: bool,
    /// The listeners on which the method is offered.
    pub listeners: &'static [GrpcListener],
    /// Description of the method, in a sentence or a few.
    pub meaning: &'static str,
}

/// A gRPC method with the messages it carries.
pub trait GrpcMethod {
    /// The request message. A streaming client sends any number of them.
    type Request;
    /// The reply message. A streaming server sends any number of them.
    type Reply;
    /// The method's entry in the method table.
    const ROW: &'static GrpcRow;
}

/// The properties of a gRPC method that are generated from its protobuf descriptor, such as its path and message types.
#[derive(Clone, Copy, Debug)]
pub struct GrpcFacts {
    /// `package.Service.Method`.
    pub name: &'static str,
    /// `/package.Service/Method`.
    pub path: &'static str,
    /// Whether the method is a read, a write or exempt, according to its rate limit annotation in the protobuf file.
    pub operation: Operation,
    /// The method's subsystem, according to its rate limit annotation in the protobuf file.
    pub category: Category,
    /// True if the client sends a stream of requests rather than one.
    pub client_streaming: bool,
    /// True if the server sends a stream of replies rather than one.
    pub server_streaming: bool,
    /// Full name of the request message.
    pub request: &'static str,
    /// Full name of the reply message.
    pub reply: &'static str,
    /// The first paragraph of the method's comment in the protobuf file.
    pub meaning: &'static str,
}

/// Where a gRPC method is served, how it is forwarded, and which ACLs it checks. The protobuf descriptor does not say this, so it is
/// declared separately for each method.
#[derive(Clone, Copy, Debug)]
pub struct GrpcDuty {
    /// The gRPC method's full name, `package.Service.Method`.
    pub name: &'static str,
    /// The listeners on which the method is offered.
    pub listeners: &'static [GrpcListener],
    /// The servers that finally handle a call of the method.
    pub answered_by: AnsweredBy,
    /// Whether a call is forwarded to another server as a read or as a write. `None` if it is never forwarded.
    pub forwarded_as: Option<Operation>,
    /// Names of the ACL checks and filters that the method applies. This is only documentation, and enforces nothing.
    pub acl: &'static [&'static str],
}

impl GrpcDuty {
    /// Describes a method that every server handles locally, and that checks no ACLs.
    pub const fn new(name: &'static str, listeners: &'static [GrpcListener]) -> Self {
        Self { name, listeners, answered_by: AnsweredBy::AnyServer, forwarded_as: None, acl: &[] }
    }

    /// Marks the method as forwarded to the leader, as an operation of this kind.
    pub const fn leader(self, forwarded_as: Operation) -> Self {
        Self { answered_by: AnsweredBy::Leader, forwarded_as: Some(forwarded_as), ..self }
    }

    /// Marks the method as forwarded to any server of the datacenter that the request names.
    pub const fn datacenter(self) -> Self {
        Self { answered_by: AnsweredBy::Datacenter, forwarded_as: Some(Operation::Read), ..self }
    }

    /// Marks the method as handled only by the leader. Any other server rejects the call instead of forwarding it.
    pub const fn leader_alone(self) -> Self {
        Self { answered_by: AnsweredBy::Leader, ..self }
    }

    /// Sets the names of the ACL checks and filters that the method applies.
    pub const fn acl(self, acl: &'static [&'static str]) -> Self {
        Self { acl, ..self }
    }
}

impl GrpcRow {
    /// Describes a unary gRPC method that is neither forwarded nor rate limited. It is for services that are not Consul's, and for tests.
    ///
    /// Override fields with struct update syntax: `GrpcRow { server_streaming: true, ..GrpcRow::bare(…) }`.
    ///
    /// `name` is `package.Service.Method`, `path` is `/package.Service/Method`.
    pub const fn bare(name: &'static str, path: &'static str, listeners: &'static [GrpcListener]) -> Self {
        Self {
            row: MethodRow { operation: Operation::Exempt, listener: Listener::Grpc, ..MethodRow::bare(name) },
            path,
            client_streaming: false,
            server_streaming: false,
            listeners,
            meaning: "",
        }
    }

    /// Builds a row from a method's generated facts and its entry in `duties`. It is meant for `const` tables.
    ///
    /// # Panics
    /// If `duties` has no entry for the method. In a constant, that is a compile error.
    pub const fn new(facts: GrpcFacts, duties: &[GrpcDuty]) -> Self {
        let mut at = 0;
        while !same_text(duties[at].name, facts.name) {
            at += 1;
            assert!(at < duties.len(), "a gRPC method has no duty: add a line for it beside the table");
        }
        let duty = duties[at];
        Self {
            row: MethodRow {
                name: facts.name,
                operation: facts.operation,
                category: facts.category,
                rate_mapped: true,
                options: Options::None,
                blocking: false,
                stale: false,
                consistent: false,
                answered_by: duty.answered_by,
                forwarded_as: duty.forwarded_as,
                carries_token: false, // it is in the metadata, key `x-consul-token`
                acl: duty.acl,
                listener: Listener::Grpc,
                arg: facts.request,
                reply: facts.reply,
                reply_has_query_meta: false,
                raft: &[],
            },
            path: facts.path,
            client_streaming: facts.client_streaming,
            server_streaming: facts.server_streaming,
            listeners: duty.listeners,
            meaning: facts.meaning,
        }
    }

    /// Returns true if the method is offered on `listener`.
    pub fn is_on(&self, listener: GrpcListener) -> bool {
        self.listeners.contains(&listener)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FACTS: GrpcFacts = GrpcFacts {
        name: "greet.Greeter.Hello",
        path: "/greet.Greeter/Hello",
        operation: Operation::Write,
        category: Category::Operator,
        client_streaming: false,
        server_streaming: true,
        request: "greet.HelloRequest",
        reply: "greet.HelloReply",
        meaning: "Greets.",
    };
    const DUTIES: &[GrpcDuty] = &[
        GrpcDuty::new("greet.Greeter.Bye", &[GrpcListener::External]),
        GrpcDuty::new("greet.Greeter.Hello", &[GrpcListener::Internal])
            .leader(Operation::Write)
            .acl(&["OperatorWriteAllowed"]),
    ];

    #[test]
    fn a_row_is_what_the_descriptor_says_and_the_duty_of_that_name() {
        static ROW: GrpcRow = GrpcRow::new(FACTS, DUTIES);
        assert_eq!((ROW.row.service(), ROW.row.method()), ("greet.Greeter", "Hello"));
        assert_eq!((ROW.row.operation, ROW.row.category), (Operation::Write, Category::Operator));
        assert_eq!((ROW.row.answered_by, ROW.row.forwarded_as), (AnsweredBy::Leader, Some(Operation::Write)));
        assert!(ROW.server_streaming && !ROW.client_streaming);
        assert!(ROW.is_on(GrpcListener::Internal) && !ROW.is_on(GrpcListener::External));
    }

    #[test]
    #[should_panic = "has no duty"]
    fn a_method_without_a_duty_has_no_row() {
        GrpcRow::new(GrpcFacts { name: "greet.Greeter.Wave", ..FACTS }, DUTIES);
    }
}
