//! Forwards calls to the leader. The picker offers one server at a time: the currently known leader, which may become this server itself.
//!
//! The waits, retries and hedged requests are the same for net/rpc and gRPC. A [`LeaderTransport`] makes one attempt.
mod channels; // gRPC connections to the leader
mod grpc; // attempts of a gRPC call
mod netrpc; // attempts of a net/rpc call
mod write_order; // keeps writes in order across an election

use std::{future::pending, net::SocketAddr, time::Duration};

use parking_lot::Mutex;
use proconsul_client::{Cause, Options};
use proconsul_raft::Raft;
use proconsul_router::{
    NoRoute, Outgoing, Persistence, Policy,
    internal::{
        Driver, FailedAttempt, Picker, PolicyExt, QUERY_ACCEPTED_AFTER, RetryBudget, RpcRequest, SILENCE_WAIT, Target,
    },
};
use proconsul_services::Failure;
use proconsul_trace::Span;
use proconsul_types::WireText;
use tokio::time::{Instant, sleep, timeout};

pub(crate) use self::grpc::GrpcToLeader;
use self::write_order::WriteInTransit;
use super::Forwarder;
use crate::cluster::LeaderLoss;

/// Interval at which a held call checks for a new leader, on a server without Raft.
const LEADER_POLL: Duration = Duration::from_millis(20);

/// Time that a former leader has to respond to a read before its successor is asked too.
const FORMER_LEADER_GRACE: Duration = Duration::from_secs(1);

/// Interval at which a write that is kept from a silent leader checks for heartbeats.
const HEARTBEAT_POLL: Duration = Duration::from_millis(100);

/// Cause of an attempt that no leader has received. The call then waits for a leader.
const UNSENT: Cause = Cause::NoRoute(NoRoute::NoServer);

/// One call on one RPC system.
trait LeaderTransport: Sync {
    /// What the caller gets: a reply or an error.
    type Outcome: Send;

    /// Returns the outcome of a call that has found no leader.
    fn without_leader(failure: Failure) -> Self::Outcome;

    /// Gives the call to this server, which leads. `None`: it has lost its leadership, and has not applied the call.
    fn handle_here(&self) -> impl Future<Output = Option<Self::Outcome>> + Send;

    /// Sends the call once. An outcome with a cause is a failure, which the driver may retry.
    fn send(&self, leader: SocketAddr) -> impl Future<Output = (Self::Outcome, Option<Cause>)> + Send;

    /// See [`Picker::can_send_again`].
    fn can_send_again(&self) -> bool {
        true
    }

    /// See [`Picker::can_hedge`].
    fn can_hedge(&self) -> bool {
        true
    }
}

/// The properties of a call that its attempts depend on.
#[derive(Clone, Copy)]
struct CallProperties {
    is_repeatable: bool,
    /// The call is kept from a silent leader. A session's renewal is both a write and repeatable.
    is_write: bool,
    /// The call is a blocking query.
    waits: bool,
    persistence: Persistence,
    /// Time limit of one attempt.
    timeout: Option<Duration>,
}

struct LeaderCall<'a, T: LeaderTransport> {
    forwarder: &'a Forwarder,
    transport: &'a T,
    call: CallProperties,
    random: fn() -> u64,
    failed: Mutex<Option<Box<LatestFailure<T::Outcome>>>>,
}

/// The leader of the latest attempt that has failed, and the error for the caller.
type LatestFailure<Outcome> = (Result<SocketAddr, Failure>, Outcome);

impl Forwarder {
    /// Calls the leader, and waits for one if there is none. This server may become the leader meanwhile, and then handles the call.
    async fn call_leader<T: LeaderTransport>(&self, transport: &T, call: CallProperties) -> T::Outcome {
        if call.is_write
            && self.is_leader_silent()
            && let Err(failure) = Box::pin(self.wait_out_silent_leader(call)).await
        {
            return T::without_leader(failure);
        }
        let Options { hold, backoff, random, .. } = *self.options.read();
        let (CallProperties { is_repeatable: repeatable, waits, .. }, datacenter) =
            (call, self.datacenter.to_str_lossy());
        let driver = {
            // Each attempt has its own time limit. Here the limit says for how long a blocking query is held.
            let outgoing =
                Outgoing { repeatable, waits, timeout: call.timeout.filter(|_| waits), ..Outgoing::default() };
            let request = RpcRequest::new(Target::Datacenter(&datacenter), outgoing, call.persistence.into());
            Driver::new(&Policy::CONSUL_LEADER, &request, hold, backoff)
        };
        self.retry_budget.lock().deposit();
        let picker = LeaderCall { forwarder: self, transport, call, random, failed: Mutex::default() };
        let outcome = driver.run(&picker).await.ok().or_else(|| picker.failed.lock().take().map(|failed| failed.1));
        outcome.unwrap_or_else(|| T::without_leader(Failure::NOT_LEADER))
    }

    /// Keeps a write from a leader whose heartbeats are overdue, until that leader responds or has a successor.
    ///
    /// A write that was sent cannot move to the successor. So a probe waits at the silent leader in its place, for as long as the write
    /// would have waited there. If only the heartbeats are late, the write loses one round trip.
    async fn wait_out_silent_leader(&self, call: CallProperties) -> Result<(), Failure> {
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

impl<T: LeaderTransport> LeaderCall<'_, T> {
    /// Runs beside an attempt. A lost machine closes no connection, so a read at a deposed leader is suspected once there is a successor.
    ///
    /// A write is never given up: a leader that has only paused would forward it later, after its caller's next write.
    async fn follow_leadership<Never>(&self, address: SocketAddr, driver: &Driver<'_>) -> Never {
        if !self.call.is_repeatable {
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

impl<T: LeaderTransport> Picker for LeaderCall<'_, T> {
    type Reply = T::Outcome;

    async fn attempt(&self, driver: &Driver<'_>) -> Result<Self::Reply, FailedAttempt> {
        let leader = self.forwarder.leader();
        let unsent = |failure| (T::without_leader(failure), Some(UNSENT));
        let (outcome, cause) = match &leader {
            _ if self.forwarder.leadership.leads() => self
                .transport
                .handle_here()
                .await
                .map_or_else(|| unsent(Failure::NOT_LEADER), |handled| (handled, None)),
            Ok(address) => {
                let write = (!self.call.is_repeatable).then(|| WriteInTransit::new(self.forwarder, *address));
                let (outcome, cause) = tokio::select! {
                    biased;
                    sent = self.transport.send(*address) => sent,
                    never = self.follow_leadership(*address, driver) => never,
                };
                if let (Some(write), None) = (write, &cause) {
                    write.succeeded();
                }
                (outcome, cause)
            }
            Err(unknown) => unsent(unknown.clone()),
        };
        let Some(cause) = cause else { return Ok(outcome) };
        *self.failed.lock() = Some(Box::new((leader, outcome)));
        Err(cause.into())
    }

    fn with_budget<R>(&self, use_budget: impl FnOnce(&mut RetryBudget) -> R) -> R {
        use_budget(&mut self.forwarder.retry_budget.lock())
    }

    fn random(&self) -> u64 {
        (self.random)()
    }

    fn can_hedge(&self) -> bool {
        self.transport.can_hedge()
    }

    fn can_send_again(&self) -> bool {
        self.transport.can_send_again()
    }

    async fn pause(&self, time: Duration) -> bool {
        let known = self.failed.lock().as_ref().map_or(Err(Failure::NOT_LEADER), |failed| failed.0.clone());
        timeout(time, self.forwarder.leader_differs_from(&known)).await.is_ok()
    }
}
