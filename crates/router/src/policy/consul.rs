//! The rules of Consul's callers: their presets, their pauses, and what Consul's error texts mean.
pub(crate) mod cut_off; // leader checks, and moves away from a server that is cut off
pub(crate) mod server_errors; // the errors after which a caller changes its server
#[cfg(feature = "grpc")]
pub(crate) mod service_config; // the retries of Consul's gRPC clients
pub(crate) mod stale_reads; // keeps a caller's view from going back

use std::time::Duration;

use proconsul_types::{Advice, Operation, WireText};

#[cfg(feature = "grpc")]
pub(crate) use self::service_config::ServiceConfig;
use crate::{Backoff, Cause, Policy, attempts::CallRules, transport::Fact};

/// Time for which Consul's agent waits on a silent connection. While a server is silent, a new connection has as long for its first response,
/// and a call that meets a rate limit is held as long.
pub(crate) const SILENCE_WAIT: Duration = Duration::from_secs(40);

/// Least pause after a refused dial while a server is silent. It is shorter than the hold time, so a held call finds a server that returns.
pub(crate) const SILENCE_DIAL_PAUSE: Duration = Duration::from_secs(5);

/// Suffixes of the errors by which a Consul server says that it has appended nothing, because it no longer leads.
const NOT_LEADING: [&str; 2] = ["node is not the leader", "leadership transfer in progress"];

/// Errors with which a Consul server rejects a call that it has not applied.
static NOT_APPLIED: [WireText; 10] = [
    WireText::NO_LEADER,
    WireText::RATE_LIMITED,
    WireText::RATE_LIMITED_AT_LEADER,
    WireText::RPC_RATE_EXCEEDED,
    WireText::LEADER_NOT_TRACKED,
    WireText::NO_SERVERS,
    WireText::NOT_READY_FOR_CONSISTENT_READS,
    WireText::PLEASE_RECHUNK,
    WireText::SHUTTING_DOWN,
    WireText::ACL_UNRESOLVED,
];

impl Policy {
    /// For Consul's servers. Errors such as `No cluster leader` are retried, and lists are rebalanced every few minutes.
    pub const CONSUL: Self = Self {
        greets: false,
        checks_health: false,
        rebalances: true,
        holds_empty_list: false,
        fills_hold: false,
        reports_last_error: true,
        leaves_after_timeout: true,
        refusals_before_pause: 2,
        knows_methods: true,
        reads_error_texts: true,
        ..Self::SERVICE
    };
    /// For a client agent.
    #[doc(hidden)]
    pub const CONSUL_AGENT: Self = Self {
        waits_out_silence: true,
        holds_refused_dials: false,
        extends_hold: true,
        holds_queries: true,
        fills_hold: true,
        retries_rejected_writes: true,
        holds_at_leaders_limit: false,
        retries_unavailable: true,
        is_agent: true,
        ..Self::CONSUL
    };
    /// For a client that was given its servers by name. It stays with one of them.
    #[doc(hidden)]
    pub const CONSUL_NAMED: Self =
        Self { rebalances: false, dials_each_server: true, retries_rejected_writes: true, ..Self::CONSUL };
    /// For a server that forwards to its leader.
    #[doc(hidden)]
    pub const CONSUL_LEADER: Self = Self {
        holds_empty_list: true,
        extends_hold: true,
        holds_queries: true,
        fills_hold: true,
        retries_rejected_writes: true,
        follows_leader: true,
        ..Self::CONSUL
    };

    /// Returns true if an error proves that the call was not applied. A text does so only as a whole, because other errors quote names that
    /// a user chose. The text of a token's own limit equals none of these texts and has no advice, so it is neither held nor repeated.
    pub(super) fn proves_refusal(&self, cause: &Cause) -> bool {
        match cause {
            Cause::Answered(_) if self.reads_error_texts => {
                cause.is_no_leader() || self.retries_rejected_writes && cause.is_rejection() || self.is_deposed(cause)
            }
            // A server sends this code before it does anything.
            #[cfg(feature = "grpc")]
            Cause::Grpc(Fact::Answered, status) => {
                self.service_config.is_some() && status.code() == tonic::Code::ResourceExhausted
            }
            _ => false,
        }
    }

    fn is_deposed(&self, cause: &Cause) -> bool {
        self.follows_leader
            && cause.original_text().is_some_and(|text| NOT_LEADING.iter().any(|end| text.ends_with(end)))
    }

    /// Returns true if the leader's own limit has refused a call that this caller does not hold. A follower holds it, and Consul's agent
    /// gets to one because it leaves its server after any error.
    pub(super) fn leaves_hold_to_follower(&self, cause: &Cause) -> bool {
        !self.holds_at_leaders_limit
            && matches!(cause, Cause::Answered(text) if *text == WireText::RATE_LIMITED_AT_LEADER)
    }

    pub(super) fn advice_of_text(&self, cause: &Cause) -> Advice {
        // This limit asks for another server. A follower has no other leader, and its caller repeats the call.
        let is_callers_matter = self.follows_leader && cause.original_text() == Some(WireText::RATE_LIMITED.as_str());
        if cause.is_datacenter_down() || is_callers_matter {
            Advice::Report
        } else if self.is_deposed(cause) {
            Advice::TryLater
        } else {
            cause.advice(Operation::Read)
        }
    }

    /// Returns true if the other servers are likely to fail the call too: this one refuses it, or has lost it on its way to another.
    pub(crate) fn is_paced(&self, cause: &Cause) -> bool {
        self.is_refusal(cause) || self.reads_error_texts && cause.is_lost_elsewhere()
    }

    /// Returns the pauses of a call that servers refuse. As in Consul's agent, they begin at a sixteenth of the hold time.
    pub(crate) fn refusal_pauses(&self, hold: Duration) -> Option<Backoff> {
        (self.reads_error_texts && !self.follows_leader).then_some(Backoff { first: hold / 16, most: hold })
    }

    /// Returns the times for which a call with this failure is held at least: from its first failure, and from its beginning.
    ///
    /// Consul checks the hold time before each pause, and its pauses double. So its last attempt comes after one to two times the hold
    /// time, and rarely after more than one and a half. It retries a blocking query until its wait and the hold time are over.
    ///
    /// `attempt_time` is the duration of the failed attempt. A server that has itself waited for a leader for the whole hold time would
    /// wait as long again, so that call gets no further attempt, as with Consul.
    pub(crate) fn holds_after(
        &self,
        cause: &Cause,
        rules: &CallRules<'_>,
        attempt_time: Duration,
        waits_out_silence: bool,
    ) -> (Duration, Duration) {
        let limits = [WireText::RATE_LIMITED, WireText::RATE_LIMITED_AT_LEADER];
        let is_limited = limits.iter().any(|limit| cause.original_text() == Some(limit.as_str()));
        let is_passing = is_limited || cause.is_closed() || cause.is_lost_elsewhere();
        let lacks_leader = self.lacks_leader(cause);
        let is_extended = self.extends_hold && (is_passing || lacks_leader && attempt_time < rules.hold);
        let extension = if is_extended { rules.hold / 2 } else { Duration::ZERO };
        let wait = rules.timeout.filter(|_| self.holds_queries && rules.waits && (is_passing || lacks_leader));
        let silence = (waits_out_silence && is_limited).then_some(SILENCE_WAIT);
        (rules.hold.saturating_add(extension), wait.max(silence).unwrap_or_default())
    }

    /// Returns true if the call has failed for want of a leader, here or at a server that it has reached.
    fn lacks_leader(&self, cause: &Cause) -> bool {
        cause.is_no_leader() || self.is_deposed(cause) || self.follows_leader && matches!(cause, Cause::NoRoute(_))
    }

    /// Returns true if the attempt was a wait for a server or a leader, so that its duration counts towards the hold time. Consul's own
    /// callers wait on their old connection for as long as two dials to a paused server take, so the first of those does not count.
    pub(crate) fn was_held(&self, cause: &Cause) -> bool {
        let is_paused =
            self.reads_error_texts && matches!(cause, Cause::Dial(_)) && (!cause.is_refused() || cause.is_closed());
        !self.follows_leader && !is_paused && (cause.fact() != Fact::Lost || matches!(cause, Cause::Frozen(_)))
    }

    /// Returns the name of a pause's span.
    pub(crate) fn name_of_pause(&self, cause: &Cause) -> &'static str {
        if self.follows_leader && matches!(cause, Cause::NoRoute(_)) {
            "wait for a leader"
        } else {
            "pause before retry"
        }
    }

    /// Returns true if the caller's next calls should begin at another server, because that one may not give this error.
    pub(crate) fn changes_server_after(&self, cause: &Cause) -> bool {
        self.reads_error_texts && server_errors::depends_on_server(cause)
    }

    /// Returns the text that Consul's peers expect of a gRPC call that has found no server.
    #[cfg(feature = "grpc")]
    pub(crate) fn text_of(&self, reason: crate::NoRoute) -> WireText {
        if self.is_agent { WireText::NO_SERVERS } else { reason.text() }
    }
}

impl Cause {
    /// Returns true if the server, or a server to which it forwarded the call, has rejected it without applying it.
    pub(super) fn is_rejection(&self) -> bool {
        NOT_APPLIED.iter().any(|known| self.original_text() == Some(known.as_str()))
    }

    /// Returns true if the server that was called says that it cannot serve calls now, for another reason than a limit.
    pub(super) fn is_unable_to_serve(&self) -> bool {
        let asks_for_another = matches!(self, Self::Answered(text) if text.advice() == Advice::AskAnother);
        self.is_not_forwarded() || asks_for_another && !self.is_rejection()
    }
}
