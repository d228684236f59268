//! The possible values of each rule in a call's [plan](super::CallPlan). The terms follow gRFC A6 wherever it defines one.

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
    /// The call stays with that server.
    Off,
    /// An attempt that has not sent its request yet moves to a healthy server, unless it is an ordered write.
    WhileUnsent,
    /// In addition, an idempotent call whose request was already sent gets a hedged request at another server.
    Hedging,
}

/// Decides which handler's error ends a hedged call while other attempts are still in flight. A successful reply always ends the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Commit {
    /// The first fatal status ends the call, whichever attempt gets it. Such a call has few attempts, so its last hedged request does not
    /// go to a server that seems unresponsive.
    FirstFatalStatus,
    /// Only an error of the oldest attempt in flight ends the call, because the caller would have got that error without hedging too.
    ///
    /// This is for calls to Consul and for watches. The server of a hedged request may have outdated state, and unlike a reply, an error
    /// carries no index that would reveal this.
    OldestAttempt,
}

/// Decides which retries are charged to the retry budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Throttling {
    /// Only retries that fail. A successful retry gets its token back.
    FailedRetries,
    /// Every retry that adds to the servers' load.
    AllRetries,
    /// Like `AllRetries`, but the retry of a rejected call is free after a backoff, because the backoff already limits the load.
    ExceptRefusals,
}

/// What a call does while the dials of its servers fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitForReady {
    /// The call does not wait for the reconnect backoff. It fails with the error of the last dial.
    Off,
    /// The call waits for a connection until its time for retries (the hold time) is over.
    On,
    /// Like `On`, but the call fails once all dials have failed in a traffic split that [keeps its share](crate::Split::keeping_share) of
    /// calls.
    UnlessSplitFails,
    /// Like `On`, but if some server is unresponsive rather than refusing connections, the call waits for that server. Meanwhile it redials
    /// the servers that refuse connections only rarely.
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
    /// Adding a server to the router does not cut the call's backoff short. The call never marks its server as unresponsive, and is not
    /// counted in the metrics by server.
    OneServer,
    /// Each attempt dials the peer that the caller has named.
    ///
    /// The caller does the retrying, and may know a better server by then. So there is no reconnect backoff, and an attempt waits for a
    /// dial no longer than the pool's [`dial_patience`](crate::PoolOptions::dial_patience).
    GivenPeer,
}

/// How firmly a call is tied to one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Affinity {
    /// The balancer chooses for each call.
    None,
    /// Successive calls go to the same server under every balancing policy, unless that server seems unresponsive.
    Sticky,
    /// A blocking query that goes to the same server as earlier sticky calls.
    ///
    /// It starts at its usual server even if that server seems unresponsive, because a long wait would tie it to any other server at which
    /// it started. If the dial is slow, the dial continues while a hedged request tries another server.
    StickyWatch,
    /// A load-balanced connection. If its dial is slow, that dial continues while the next server is dialled.
    KeepsDial,
}

/// What outlier detection learns from a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// Only the head of the response counts. The call's tracing span also ends there.
    ResponseHead,
    /// The call's final status counts.
    FinalStatus,
    /// The final status counts. If the caller drops the call before any response, that counts against the server too.
    FinalStatusOrDrop,
}
