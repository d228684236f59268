//! The builder of a row of the method table. Each kind of method has defaults, so a row states only how it differs from them.

use proconsul_types::{AnsweredBy, Category, Listener, MethodRow, Operation, Options};

/// Builder for a row of the RPC method table.
pub(super) struct Draft(MethodRow);

/// Starts describing an RPC method that reads and takes query options. The leader answers it, unless the method and the request allow a
/// stale read.
pub(super) const fn query(name: &'static str, category: Category, arg: &'static str, reply: &'static str) -> Draft {
    let draft = plain(name, category, arg, reply).forwarded_as(Operation::Read);
    Draft(MethodRow { options: Options::Query, ..draft.0 })
}

/// Starts describing an RPC method that writes. Its request carries an ACL token and is forwarded to the leader.
pub(super) const fn write(name: &'static str, category: Category, arg: &'static str, reply: &'static str) -> Draft {
    let draft = plain(name, category, arg, reply).forwarded_as(Operation::Write).rated(Operation::Write);
    Draft(MethodRow { options: Options::Write, ..draft.0 })
}

/// Starts describing an RPC method that reads and takes no query options, such as `Status.Ping`. The receiving server answers it.
pub(super) const fn plain(name: &'static str, category: Category, arg: &'static str, reply: &'static str) -> Draft {
    Draft(MethodRow {
        name,
        operation: Operation::Read,
        category,
        rate_mapped: true,
        options: Options::None,
        blocking: false,
        stale: false,
        consistent: false,
        answered_by: AnsweredBy::AnyServer,
        forwarded_as: None,
        carries_token: false,
        acl: &[],
        listener: Listener::Rpc,
        arg,
        reply,
        reply_has_query_meta: false,
        raft: &[],
    })
}

impl Draft {
    /// Marks the method as supporting blocking queries and the stale and consistent modes, and as returning `QueryMeta`.
    pub(super) const fn blocking(self) -> Self {
        let draft = self.stale_or_consistent().with_meta();
        Self(MethodRow { blocking: true, ..draft.0 })
    }

    /// Marks the method as supporting the stale consistency mode.
    pub(super) const fn stale(self) -> Self {
        Self(MethodRow { stale: true, ..self.0 })
    }

    /// Marks the method as supporting the stale and consistent modes, without enabling blocking queries.
    pub(super) const fn stale_or_consistent(self) -> Self {
        Self(MethodRow { stale: true, consistent: true, ..self.0 })
    }

    /// Marks the method's reply as containing `QueryMeta`.
    pub(super) const fn with_meta(self) -> Self {
        Self(MethodRow { reply_has_query_meta: true, ..self.0 })
    }

    /// Sets the method's rate limit class (read, write or exempt), where it differs from the default for the method's kind.
    pub(super) const fn rated(self, operation: Operation) -> Self {
        Self(MethodRow { operation, ..self.0 })
    }

    /// Marks the method as having no rate limit class.
    pub(super) const fn unmapped(self) -> Self {
        Self(MethodRow { rate_mapped: false, ..self.0 })
    }

    /// Marks the method as forwarded to the leader of the request's datacenter, as a read or as a write according to `operation`.
    pub(super) const fn forwarded_as(self, operation: Operation) -> Self {
        let answered_by = AnsweredBy::Leader;
        Self(MethodRow { forwarded_as: Some(operation), answered_by, carries_token: true, ..self.0 })
    }

    /// Sets which servers answer the method, for a forwarded method that does not go to the leader.
    pub(super) const fn answered_by(self, answered_by: AnsweredBy) -> Self {
        Self(MethodRow { answered_by, ..self.0 })
    }

    /// Marks the method as never forwarded, although its request has options: the receiving server answers it.
    pub(super) const fn never_forwarded(self) -> Self {
        let answered_by = AnsweredBy::AnyServer;
        Self(MethodRow { forwarded_as: None, answered_by, carries_token: false, ..self.0 })
    }

    /// Marks the method as served to callers that have no client certificate yet.
    pub(super) const fn insecure(self) -> Self {
        Self(MethodRow { listener: Listener::Insecure, ..self.0 })
    }

    /// Records Consul's names for the ACL checks and result filters that the method applies.
    pub(super) const fn acl(self, acl: &'static [&'static str]) -> Self {
        Self(MethodRow { acl, ..self.0 })
    }

    /// Records the names of the Raft message types that the method writes.
    pub(super) const fn raft(self, raft: &'static [&'static str]) -> Self {
        Self(MethodRow { raft, ..self.0 })
    }

    /// Finishes the builder, and returns the method's entry for the table of RPC methods.
    pub(super) const fn row(self) -> MethodRow {
        self.0
    }
}
