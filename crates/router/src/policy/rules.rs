//! The choices that a [plan](super::CallPlan) has for each of its rules. The terms are those of gRFC A6 where it has one.

/// What a second run of a call would do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallKind {
    /// It may run twice.
    Read,
    /// A read that is answered when its result changes: a blocking query or a subscription.
    Watch,
    /// It runs at most once.
    Write,
    /// A write that must not overtake an earlier write, and so ignores suspicion.
    OrderedWrite,
    /// A ping or a check of one server.
    Probe,
}

/// The attempts that may follow a failed one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retries {
    /// Only the transparent retries of a request that no server has read, and those of the user's retry policy.
    Transparent,
    /// Each server is asked once, without a pause.
    EachServerOnce,
    /// Rounds of attempts follow each other with a backoff, until the hold time is over.
    WithBackoff,
}

/// What a call does about a server that is suspected, or is in the pause after a failed dial. Each choice includes the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failover {
    /// It stays.
    Off,
    /// An unsent attempt goes to a healthy server, unless it is an ordered write.
    WhileUnsent,
    /// A repeatable call also gets a hedged request beside an attempt that was sent.
    Hedging,
}

/// Which error of a handler ends a call that has several attempts in flight. A reply always does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Commit {
    /// The first fatal status, whichever attempt has got it. The attempts are few, so the last one is not spent on a suspected server.
    FirstFatalStatus,
    /// Only the error of the oldest attempt, which waiting alone would have brought too. Another server of Consul or of a watch may lag,
    /// and an error has no index that would show it.
    OldestAttempt,
}

/// The retries that the retry budget pays for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Throttling {
    /// Those that fail: a successful retry gets its token back.
    FailedRetries,
    /// All that add to the servers' load.
    AllRetries,
    /// All but those of a refused call after its pause, whose load the backoff already limits.
    ExceptRefusals,
}

/// What a call does while the dials of its servers fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitForReady {
    /// It never waits for the pause between dials, and fails with the last dial's error.
    Off,
    /// It waits for its hold time.
    On,
    /// It waits, except for the servers of a split that [keeps its share](crate::Split::keeping_share).
    UnlessSplitFails,
    /// It waits, and does so at a silent server if there is one. Meanwhile it dials the servers that refuse it rarely.
    AtSilentServer,
}

/// Who connects to a call's server, and what the directory learns of that server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialling {
    /// Servers are dialled beside the calls, which take only connections on which their server has responded.
    InBackground,
    /// Each attempt dials the server that it has chosen.
    ByAttempt,
    /// Each attempt dials the only server of its channel. No new server ends the call's pauses, and that server is neither suspected nor
    /// in any metric.
    OneServer,
    /// Each attempt dials the peer that its caller has given. That caller retries, and may know a better server by then. So there is no
    /// pause between dials, and an attempt waits for a dial only for the pool's [patience](crate::PoolOptions::dial_patience).
    GivenPeer,
}

/// How firmly a call is tied to one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Affinity {
    /// The balancer chooses for each call.
    None,
    /// The call stays with one server under every balancing policy, unless that server is suspected.
    Sticky,
    /// A sticky call that waits. It begins even at its suspected server, because it would stay wherever it began. An overdue dial goes on
    /// beside a hedged request.
    StickyWatch,
    /// A balanced connection, whose overdue dial goes on beside the dial of the next server.
    KeepsDial,
}

/// What outlier detection learns from a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// The head of its response, which also ends its span.
    ResponseHead,
    /// Its final status.
    FinalStatus,
    /// Its final status, and a caller that gives it up without a response also counts against its server.
    FinalStatusOrDrop,
}
