//! Stage 3: ranks the servers of one priority. The balancer sees only the servers of the best rank.
//!
//! No rank but [`Fitness::Down`] takes a server out for certain. If all servers have the same defect, they all stay in use, which is what
//! Envoy's panic mode is for.

/// Whether a server can be reached, as far as the client knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reachability {
    Reachable,
    /// A ping or a dial is overdue, and no attempt has failed.
    Suspected,
    /// It is left out because it has refused connections, and the pause between its dials is over.
    Refused,
    /// Several attempts in a row have got no response.
    LeftOut,
    /// It has no connection. The pause after its failed dial is not over, or the call has already waited for that dial.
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
    /// The server is an outlier, has the weight 0, or lacks the leader that another Consul server has.
    pub(crate) is_last_resort: bool,
    /// An earlier attempt of this call has failed there.
    pub(crate) is_tried: bool,
}

/// Rank of a server for an attempt. The lower, the better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fitness {
    /// It works, and this call has not tried it.
    Fresh,
    /// It has refused connections, and may have restarted since. Finding out costs a call one round trip and none of its attempts.
    Refused,
    Tried,
    /// See [`Condition::is_last_resort`].
    LastResort,
    LastResortAndTried,
    /// It is slow to respond, and nothing else speaks against it.
    Suspected,
    /// A server's own report outranks the client's guesses, so outliers and suspected servers get the call first.
    NotServing,
    NotServingAndTried,
    LeftOut,
    LeftOutAndTried,
    /// See [`Reachability::Failed`]. Like gRPC's subchannel in `TRANSIENT_FAILURE`, it has no turn and adds nothing to its priority's share.
    Failed,
    /// It gets no attempt.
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
    /// Returns true if the server is reachable and serving. The first two stages ask only this, so that faults steer only among siblings.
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
