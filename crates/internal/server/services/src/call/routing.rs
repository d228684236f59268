//! Choice of the server that handles a call. net/rpc, gRPC, subscriptions and snapshots all ask [`Context::forward_target`].
//!
//! Source: Consul 1.21.4, `agent/consul/rpc.go`.
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_structs::RpcInfo;
use proconsul_types::AnsweredBy;

use super::{Failure, ForwardTarget, Route};
use crate::{Confirmation, Context, Services};

/// Consistency mode of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Consistency {
    /// A follower may reply, unless its state store is older than an index that the client has seen.
    Stale {
        /// The request's `MinQueryIndex`.
        seen: u64,
    },
    /// The leader replies. Writes have this mode.
    Default,
    /// The leader replies, after a quorum has confirmed that it still leads.
    Consistent,
}

impl Consistency {
    /// Combines the options of a read. `require_consistent` wins over `allow_stale`.
    pub fn new(allow_stale: bool, require_consistent: bool, min_query_index: u64) -> Self {
        match (allow_stale, require_consistent) {
            (_, true) => Self::Consistent,
            (true, false) => Self::Stale { seen: min_query_index },
            (false, false) => Self::Default,
        }
    }

    /// Returns the mode of a net/rpc request.
    #[inline]
    pub fn of(request: &impl RpcInfo) -> Self {
        let options = request.query_options();
        options.map_or(Self::Default, |it| Self::new(it.allow_stale, it.require_consistent, it.min_query_index))
    }
}

impl Context {
    /// Returns the server that a call must be forwarded to, or `None` if this server handles it. `answered_by` comes from the method's
    /// row. An empty `datacenter` means this datacenter.
    #[inline]
    pub fn forward_target(
        &self,
        answered_by: AnsweredBy,
        datacenter: &[u8],
        consistency: Consistency,
    ) -> Option<ForwardTarget> {
        match answered_by {
            // The handler of a method for everyone calls the other datacenters itself.
            AnsweredBy::AnyServer | AnsweredBy::Everyone => None,
            _ if !self.is_own_datacenter(datacenter) => Some(ForwardTarget::Datacenter),
            AnsweredBy::Leader if !self.leadership.leads() && !self.follower_may_reply(consistency) => {
                Some(ForwardTarget::Leader)
            }
            AnsweredBy::Datacenter | AnsweredBy::Leader => None,
        }
    }

    /// Begins the confirmation that a call for the leader must wait for, once [`forward_target`](Self::forward_target) has left it to this
    /// server; `None`: it needs none. Without a lease a write waits too, since it may be answered without an entry if it changes nothing.
    #[inline]
    pub fn confirmation(&self, consistency: Consistency) -> Option<Confirmation> {
        match consistency {
            Consistency::Stale { .. } => None,
            Consistency::Default if self.leadership.has_lease() => None,
            Consistency::Default | Consistency::Consistent => self.leadership.confirm(),
        }
    }

    /// True if a request with this datacenter is for this one.
    #[inline]
    pub(crate) fn is_own_datacenter(&self, datacenter: &[u8]) -> bool {
        datacenter.is_empty() || datacenter == self.datacenter.as_bytes()
    }

    /// A client that has seen a later index goes to the leader, so that it never reads an older state than before. An empty state store
    /// reports index 1, so that index proves nothing.
    fn follower_may_reply(&self, consistency: Consistency) -> bool {
        let Consistency::Stale { seen } = consistency else { return false };
        self.leadership.serves_stale_reads() && (seen <= 1 || seen <= self.store.snapshot().index)
    }

    /// Classifies the error of a step that does no harm when it runs twice: if this server has lost leadership meanwhile, the next
    /// leader gets the call.
    pub(crate) fn forward_if_deposed(&self, fault: Fault) -> Failure {
        if self.leadership.leads() { fault.into() } else { Failure::NOT_LEADER }
    }
}

/// Addresses a request to the primary datacenter, in a routing hook.
pub(crate) fn to_primary(services: &Services, datacenter: &mut GoStr) -> Route {
    if *datacenter == services.primary {
        return Route::AsSent;
    }
    *datacenter = services.primary.clone();
    Route::Rewritten
}
