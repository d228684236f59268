//! The enums that describe how a call is retried, hedged, dialled and balanced. A call's [`CallPlan`](super::CallPlan) holds one value of
//! each. The terms follow gRFC A6 wherever it defines one.

/// The kind of a call, which decides whether it may be retried, hedged or moved to another server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallKind {
    /// An idempotent call, which may run more than once.
    Read,
    /// A read that is answered when its result changes: a blocking query or a subscription.
    Watch,
    /// A call that is not idempotent, and so must run at most once.
    Write,
    /// A write that must not overtake an earlier write. It therefore stays with its server even while that server seems unresponsive.
    OrderedWrite,
    /// A ping, health check or leader check that the router sends to one particular server.
    Probe,
}

/// Which retries a call may make after a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retries {
    /// The call gets only transparent retries, which resend a request that no server has read, and the retries of the user's retry policy.
    Transparent,
    /// Each server is tried once, without a backoff.
    EachServerOnce,
    /// The servers are tried in rounds, with a backoff between the rounds, until the time for retries (the hold time) is over.
    WithBackoff,
}

/// What a call does if its server seems unresponsive, or is in reconnect backoff. Each variant includes the behaviour of the previous
/// variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failover {
    /// The call does not fail over: it stays with its chosen server even if that server seems unresponsive.
    Off,
    /// An attempt that has not sent its request yet moves to a healthy server, unless it is a write that must not overtake the client's
    /// earlier writes.
    WhileUnsent,
    /// In addition, an idempotent call whose request was already sent gets a hedged request at another server.
    Hedging,
}

/// Decides which handler's error ends a hedged call while other attempts are still in flight. A successful reply always ends the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Commit {
    /// The first non-retryable status ends the hedged call, whichever attempt gets it, as in gRFC A6.
    ///
    /// A call under this rule has only a few attempts, so it does not spend the last one on a server that seems unresponsive.
    FirstFatalStatus,
    /// Only an error of the oldest attempt in flight ends the call, because the caller would have got that error without hedging too.
    ///
    /// This is for calls to Consul and for long polls. The server of a hedged request may have outdated state. A successful reply would
    /// reveal that by its low Raft index, but an error has no index.
    OldestAttempt,
}

/// Decides which retries are charged to the retry budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Throttling {
    /// Only retries that fail use up the retry budget. A successful retry gets its token back.
    FailedRetries,
    /// Every retry that adds to the servers' load is charged to the retry budget, even if it succeeds.
    AllRetries,
    /// Retries are charged to the retry budget even if they succeed. But retrying a rejected call after a backoff is not charged, because
    /// the backoff already limits the load.
    ExceptRefusals,
}

/// What a call does while the dials of its servers fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitForReady {
    /// The call does not wait for the reconnect backoff. It fails with the error of the last dial.
    Off,
    /// The call waits for a connection until its time for retries (the hold time) is over.
    On,
    /// The call waits for a connection until its time for retries is over. But it fails early once all dials have failed in a traffic split
    /// that [does not fail over](crate::Split::keeping_share) to other splits.
    UnlessSplitFails,
    /// The call waits for a connection until its time for retries is over.
    ///
    /// If some server hangs, rather than refusing connections, the call waits for it to respond again, and meanwhile only rarely redials
    /// the servers that refuse connections.
    AtSilentServer,
}

/// Decides who opens the connection to a call's server, and whether the directory tracks that server's health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialling {
    /// Background tasks dial the servers. A call uses only a connection on which the server has already responded.
    InBackground,
    /// Each attempt dials the server that it has chosen.
    ByAttempt,
    /// Each attempt dials the only server of its channel.
    ///
    /// No other server could take the call, so its backoff is not cut short when the router's list of servers changes. The call never marks
    /// its server as unresponsive, and is not counted in the metrics by server.
    OneServer,
    /// Each attempt dials the peer that the caller has named.
    ///
    /// The caller does the retrying, and may know a better server by then. So there is no reconnect backoff, and an attempt waits for a
    /// dial no longer than the pool's [`dial_patience`](crate::PoolOptions::dial_patience).
    GivenPeer,
}

/// Whether a call is load balanced or goes to the same server as earlier calls, and whether it keeps waiting for a slow dial to that
/// server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Affinity {
    /// The balancer chooses for each call.
    None,
    /// Successive calls go to the same server under every balancing policy, unless that server seems unresponsive.
    Sticky,
    /// A blocking query that is not load balanced, but goes to the same server as the client's earlier queries.
    ///
    /// It starts there even if that server seems unresponsive, because it would stay for minutes at any substitute at which it started. If
    /// the dial is slow, the dial continues while a hedged request tries another server.
    StickyWatch,
    /// A request for a raw connection, which is load balanced but does not abandon its chosen server: a slow dial continues while the next
    /// server is dialled too.
    KeepsDial,
}

/// What outlier detection learns from a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// Outlier detection judges the server only by the response's headers, and ignores how a stream ends. The call's tracing span also ends
    /// at the headers.
    ResponseHead,
    /// Outlier detection judges the server by the call's final status.
    FinalStatus,
    /// Outlier detection judges the server by the call's final status. If the caller drops the call before any response, that counts
    /// against the server too.
    FinalStatusOrDrop,
}
