//! Calls for the leader. Their picker has one server at a time: the leader that this server knows, which may become this server itself.
use std::{future::pending, net::SocketAddr, time::Duration};

use parking_lot::Mutex;
use proconsul_client::{Cause, Options, persistence_of};
use proconsul_netrpc::{Answer, Call};
use proconsul_raft::Raft;
use proconsul_router::{
    Destination, NoRoute, Policy,
    engine::{CallRules, Driver, FailedAttempt, Picker, QUERY_ACCEPTED_AFTER, RetryBudget, SILENCE_WAIT},
};
use proconsul_services::{Failure, ForwardTarget, call::Methods};
use proconsul_trace::Span;
use proconsul_types::WireText;
use tokio::time::{Instant, sleep, timeout};

use super::{ForwardError, ForwardedCall, Forwarder, reply};
use crate::cluster::LeaderLoss;

/// Interval at which a held call checks for a new leader, on a server without Raft.
const LEADER_POLL: Duration = Duration::from_millis(20);

/// Time that a former leader has to respond to a read before its successor is asked too.
const FORMER_LEADER_GRACE: Duration = Duration::from_secs(1);

/// Interval at which a write that is kept from a silent leader checks for heartbeats.
const HEARTBEAT_POLL: Duration = Duration::from_millis(100);

struct LeaderCall<'a> {
    forwarder: &'a Forwarder,
    methods: &'a Methods,
    call: &'a ForwardedCall,
    random: fn() -> u64,
    failed: Mutex<Option<Box<LatestFailure>>>,
}

/// The leader of the latest attempt that has failed, and the error for the caller.
type LatestFailure = (Result<SocketAddr, Failure>, Failure);

impl Forwarder {
    /// Calls the leader, and waits for one if there is none. This server may become the leader meanwhile, and then handles the call.
    pub(super) async fn send_to_leader(&self, methods: &Methods, call: &ForwardedCall) -> Result<Answer, Failure> {
        // A blocking query may have moved here from the lost leader, where it would have gone on waiting with Consul.
        if !call.waits && self.leader_loss() == Some(LeaderLoss::FailsNewCalls) {
            return Err(WireText::LEADER_NOT_TRACKED.into());
        }
        if self.is_leader_silent() && call.is_sent_as_write() {
            Box::pin(self.wait_out_silent_leader(call)).await?;
        }
        let Options { hold, backoff, random, .. } = *self.options.read();
        let driver = Driver::new(CallRules {
            policy: &Policy::CONSUL_LEADER,
            is_repeatable: call.is_read(),
            waits: call.waits,
            persistence: persistence_of(call.info.method),
            hold,
            backoff,
            // Each attempt has its own time limit. Here the limit says for how long a blocking query is held.
            timeout: call.timeout.filter(|_| call.waits),
        });
        self.retry_budget.lock().deposit();
        let picker = LeaderCall { forwarder: self, methods, call, random, failed: Mutex::default() };
        let result = driver.run(&picker).await;
        result.unwrap_or_else(|_| Err(picker.failed.lock().take().map_or(Failure::NOT_LEADER, |failed| failed.1)))
    }

    /// Keeps a write from a leader whose heartbeats are overdue, until that leader responds or has a successor.
    ///
    /// A write that was sent cannot move to the successor. So a probe waits at the silent leader in its place, for as long as the write
    /// would have waited there. If only the heartbeats are late, the write loses one round trip.
    async fn wait_out_silent_leader(&self, call: &ForwardedCall) -> Result<(), Failure> {
        let Ok(address) = self.leader() else { return Ok(()) };
        let _span = Span::child("wait for a leader");
        let datacenter = self.datacenter.to_str_lossy();
        let heartbeat = async {
            while self.is_leader_silent() {
                sleep(HEARTBEAT_POLL).await;
            }
        };
        tokio::select! {
            biased;
            () = heartbeat => Ok(()),
            () = self.servers.probe(&datacenter, address) => Ok(()),
            () = sleep(SILENCE_WAIT.min(call.timeout.unwrap_or(Duration::MAX))) => Err(Failure::NOT_LEADER),
        }
    }

    fn is_leader_silent(&self) -> bool {
        self.leader_presence.as_ref().is_some_and(|presence| presence.is_silent())
    }

    /// Waits until [`leader`](Self::leader) has another result than `known`.
    async fn leader_differs_from(&self, known: &Result<SocketAddr, Failure>) {
        let mut changes = self.raft.as_ref().map(Raft::leader_changes);
        while self.leader() == *known {
            match &mut changes {
                // The channel stays open for as long as `self.raft` exists.
                Some(changes) => changes.changed().await.unwrap_or_default(),
                None => sleep(LEADER_POLL).await,
            }
        }
    }

    fn leader(&self) -> Result<SocketAddr, Failure> {
        // The writes that have queued up while this process was suspended must not be sent to a leader that has gone meanwhile.
        let is_overdue = self.raft.as_ref().is_some_and(Raft::is_leader_overdue);
        let leader = self.leadership.facts().leader;
        if leader.is_empty() || is_overdue || self.leader_loss().is_some() {
            return self.relay().ok_or(Failure::NOT_LEADER);
        }
        leader.to_str_lossy().parse().map_err(|_| WireText::LEADER_NOT_TRACKED.into())
    }

    fn leader_loss(&self) -> Option<LeaderLoss> {
        self.leader_presence.as_ref()?.loss()
    }

    /// A voter that finds the leader for this server, if this one was removed: it hears of no leader while its clients drain.
    fn relay(&self) -> Option<SocketAddr> {
        let raft = self.raft.as_ref()?;
        let configuration = Some(raft.view().configuration).filter(|servers| servers.server(raft.id()).is_none())?;
        configuration.voters().last()?.address.parse().ok()
    }
}

impl LeaderCall<'_> {
    /// Runs beside an attempt. A lost machine closes no connection, so a read at a deposed leader is suspected once there is a successor.
    ///
    /// A write is never given up: a leader that has only paused would forward it later, after its caller's next write.
    async fn follow_leadership<T>(&self, address: SocketAddr, driver: &Driver<'_>) -> T {
        if !self.call.is_read() {
            return pending().await;
        }
        let is_moved_query = self.call.waits && !driver.is_first();
        if is_moved_query {
            sleep(QUERY_ACCEPTED_AFTER).await;
            self.with_budget(|budget| budget.retried(true, Instant::now().into_std()));
        }
        sleep(FORMER_LEADER_GRACE).await;
        let mut known = Ok(address);
        loop {
            let _suspicion = known.as_ref().is_ok_and(|leader| *leader != address).then(|| driver.suspect());
            Box::pin(self.forwarder.leader_differs_from(&known)).await;
            known = self.forwarder.leader();
        }
    }
}

impl Picker for LeaderCall<'_> {
    /// The result of a call that this server has handled itself may be an error.
    type Reply = Result<Answer, Failure>;

    async fn attempt(&self, driver: &Driver<'_>) -> Result<Self::Reply, FailedAttempt> {
        let Self { forwarder, methods, call, .. } = *self;
        let leader = forwarder.leader();
        let unsent = Cause::NoRoute(NoRoute::NoServer);
        let (cause, failure) = match &leader {
            _ if forwarder.leadership.leads() => {
                match methods.attempt(Call { info: call.info, body: &call.body }).outcome().await {
                    Err(Failure::Forward(ForwardTarget::Leader)) => (unsent, Failure::NOT_LEADER),
                    handled => return Ok(handled),
                }
            }
            Ok(address) => {
                let datacenter = forwarder.datacenter.to_str_lossy();
                let sent = tokio::select! {
                    biased;
                    sent = forwarder.servers.send(Destination::Server { datacenter: &datacenter, address: *address }, call) => sent,
                    never = self.follow_leadership(*address, driver) => never,
                };
                match sent {
                    Ok(body) => return Ok(Ok(reply(body))),
                    Err(ForwardError::NotSent(fault)) => (unsent, Failure::Refused(fault)),
                    Err(ForwardError::Failed(fault)) => {
                        (Cause::Answered(WireText::other(fault.text.to_string())), Failure::Refused(fault))
                    }
                    Err(unknown @ ForwardError::UnknownDatacenter) => (Cause::Closed, unknown.into()),
                }
            }
            Err(unknown) => (unsent, unknown.clone()),
        };
        *self.failed.lock() = Some(Box::new((leader, failure)));
        Err(cause.into())
    }

    fn with_budget<T>(&self, use_budget: impl FnOnce(&mut RetryBudget) -> T) -> T {
        use_budget(&mut self.forwarder.retry_budget.lock())
    }

    fn random(&self) -> u64 {
        (self.random)()
    }

    fn can_hedge(&self) -> bool {
        true
    }

    async fn pause(&self, time: Duration) -> bool {
        let known = self.failed.lock().as_ref().map_or(Err(Failure::NOT_LEADER), |failed| failed.0.clone());
        timeout(time, self.forwarder.leader_differs_from(&known)).await.is_ok()
    }
}
