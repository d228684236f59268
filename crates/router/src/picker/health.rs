//! Ranks the servers of one failover priority by health. This is stage 3 of choosing a server, and the load balancer sees only the servers
//! of the best rank.
//!
//! Only the rank [`Fitness::Down`] excludes a server unconditionally. If all servers have the same defect, they all stay in use, as in
//! Envoy's panic mode.

/// Whether a server can be reached, as far as the client knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reachability {
    Reachable,
    /// A ping or a dial is overdue, and no attempt has failed.
    Suspected,
    /// The server's circuit breaker is open because it refused connections, and its reconnect backoff has expired.
    Refused,
    /// The server's circuit breaker is open, typically because several attempts in a row got no response.
    LeftOut,
    /// The server has no connection and its last dial failed. Either its reconnect backoff is still running, or this call has already
    /// waited for that dial.
    Failed,
    /// The server must not get this attempt.
    Down,
}

/// The facts about a server that decide its rank for one attempt.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Condition {
    pub(crate) reachability: Reachability,
    /// The server does not report `NOT_SERVING`, for itself or for the called service.
    pub(crate) is_serving: bool,
    /// The server should get calls only if no better server is left: it is an outlier, has the weight 0, or knows no Raft leader while
    /// another Consul server knows one.
    pub(crate) is_last_resort: bool,
    /// An earlier attempt of this call has failed at this server.
    pub(crate) is_tried: bool,
}

/// A server's health rank for one attempt. The variants are ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fitness {
    /// The server is healthy, and this call has not tried it.
    Fresh,
    /// The server has refused connections, but may have restarted since.
    ///
    /// It ranks just below a healthy server, because finding out is cheap: a refused dial takes one round trip, and does not count against
    /// the call's attempt limit.
    Refused,
    Tried,
    /// The server is an outlier, has the weight 0, or knows no Raft leader while another server knows one. See
    /// [`Condition::is_last_resort`].
    LastResort,
    LastResortAndTried,
    /// A ping or a dial to the server is overdue, but nothing else is wrong with it.
    Suspected,
    /// The server reports `NOT_SERVING`. That report is more reliable than the client's guesses, so outliers and suspected servers are
    /// preferred to this server.
    NotServing,
    NotServingAndTried,
    /// The call needs the leader, and this server has refused it as a follower, or another server is presumed to lead.
    Follower,
    LeftOut,
    LeftOutAndTried,
    /// The server's last dial has failed ([`Reachability::Failed`]). Like a gRPC subchannel in `TRANSIENT_FAILURE`, it is skipped by round
    /// robin, and does not count as usable for failover.
    Failed,
    /// The server must not get this attempt.
    Down,
}

impl Condition {
    pub(crate) fn fitness(self) -> Fitness {
        let (untried, tried) = match self.reachability {
            Reachability::Down => (Fitness::Down, Fitness::Down),
            Reachability::Failed => (Fitness::Failed, Fitness::Failed),
            Reachability::Suspected if self.is_serving => (Fitness::Suspected, Fitness::LeftOutAndTried),
            Reachability::Refused if self.is_serving => (Fitness::Refused, Fitness::LeftOutAndTried),
            Reachability::Suspected | Reachability::Refused | Reachability::LeftOut => {
                (Fitness::LeftOut, Fitness::LeftOutAndTried)
            }
            _ if !self.is_serving => (Fitness::NotServing, Fitness::NotServingAndTried),
            _ if self.is_last_resort => (Fitness::LastResort, Fitness::LastResortAndTried),
            Reachability::Reachable => (Fitness::Fresh, Fitness::Tried),
        };
        if self.is_tried { tried } else { untried }
    }
}

impl Fitness {
    /// Returns true if the server is reachable and serving.
    ///
    /// The choice of a traffic split (such as a canary) and of a failover priority depends only on this. An outlier still counts as usable,
    /// so outlier detection never causes a failover: it moves calls only among servers of the same priority.
    pub(crate) fn is_usable(self) -> bool {
        self < Self::Suspected && self != Self::Refused
    }

    /// Returns true if the server may get an attempt, and the call has not tried it.
    pub(crate) fn is_untried(self) -> bool {
        matches!(
            self,
            Self::Fresh | Self::Refused | Self::LastResort | Self::Suspected | Self::NotServing | Self::LeftOut
        )
    }

    pub(crate) fn is_not_serving(self) -> bool {
        matches!(self, Self::NotServing | Self::NotServingAndTried)
    }
}
