//! Detects an unresponsive server, by pinging it when its connection has received nothing although calls are waiting. net/rpc and gRPC
//! share this module.
mod round_trip; // the estimate of the round-trip time
mod silence; // when a quiet server is pinged, suspected, and declared unresponsive
mod woken; // polls a future only when it has woken

use std::{
    future::{pending, poll_fn},
    ops::Deref,
    pin::pin,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::Poll,
    time::{Duration, Instant},
};

use futures_util::{
    FutureExt,
    future::{Fuse, FusedFuture},
};
use parking_lot::Mutex;
use tokio::sync::{Notify, futures::Notified};

#[cfg(feature = "grpc")]
pub(crate) use self::silence::PING_INTERVAL_MAX;
use self::silence::{NextCheck, Silence};
pub use self::silence::{PING_TIMEOUT, SILENCE};
pub(crate) use self::silence::{Standing, Timing};

/// The liveness monitor of one connection. It counts the calls in flight, and publishes whether the server is responsive.
#[derive(Debug, Default)]
pub(crate) struct Liveness {
    state: Mutex<State>,
    /// True if the server's state is not [`Standing::Responsive`]. It duplicates part of `state`, so that calls can read it without taking
    /// the lock.
    is_suspected: AtomicBool,
    /// Wakes the task that pings a quiet server (`watch`), when a new call needs the server's responsiveness to be checked earlier than
    /// scheduled.
    begun: Notify,
    changed: Notify,
    lifetime: Arc<()>,
    /// The observer that is notified when the connection closes. See [`on_close`](Self::on_close).
    close_observer: OnceLock<Weak<dyn CloseObserver>>,
}

/// An observer that is notified when a connection has closed.
pub(crate) trait CloseObserver: Send + Sync {
    fn connection_closed(&self);
}

impl Liveness {
    /// Sets the observer that is notified when the connection closes. If an observer is already set, this does nothing.
    pub(crate) fn on_close(&self, observer: Weak<dyn CloseObserver>) {
        self.close_observer.get_or_init(|| observer);
    }

    /// Reports that the connection has closed.
    pub(crate) fn closed(&self) {
        if let Some(observer) = self.close_observer.get().and_then(Weak::upgrade) {
            observer.connection_closed();
        }
    }
}

#[derive(Debug, Default)]
struct State {
    standing: Standing,
    needs_successor: bool,
    /// True if the server has responded on a newer connection, which gets the new calls.
    is_replaced: bool,
    in_flight: usize,
    /// True if the connection's next liveness check is not scheduled soon enough to notice promptly that a new call gets no response. A new
    /// call must then wake the task that pings the server.
    is_late: bool,
    /// A generation number, which is incremented each time that a new call brings the connection's next liveness check forward. It tells
    /// the calls that began since then from older calls.
    round: u64,
    /// Number of calls that have had no response, among those that began since a new call last brought the liveness check forward (which
    /// increments `round`).
    unanswered: usize,
    /// When a caller last dropped a call that had no response. The server is still pinged after that, or else calls with short deadlines
    /// would never reveal an unresponsive server.
    abandoned: Option<Instant>,
    /// When the socket last accepted more bytes after its send buffer had been full, which shows that the server is reading.
    drained: Option<Instant>,
}

/// A guard that counts a call or a stream as in flight on the connection, until it is dropped.
#[derive(Debug)]
pub(crate) struct InFlight<L: Deref<Target = Liveness> = Arc<Liveness>> {
    liveness: L,
    /// The value of the generation counter `State::round` when the call began, so that its response is not counted in a later generation.
    /// It is `None` once the response has been counted.
    round: Option<u64>,
    /// True if the call has received its response, so that dropping this guard is not a cancellation.
    is_finished: bool,
}

impl Liveness {
    pub(crate) fn begin(self: &Arc<Self>) -> InFlight {
        InFlight::begin(Arc::clone(self))
    }

    /// Counts a stream as in flight on the connection, and at once marks it as answered. Use it for an upload, which needs the keepalive to
    /// run but does not itself wait for a response.
    #[cfg(feature = "grpc")]
    pub(crate) fn begin_answered(self: &Arc<Self>) -> InFlight {
        let mut in_flight = self.begin();
        in_flight.answered();
        in_flight
    }

    /// Records that the socket has accepted more bytes after its send buffer was full. That shows that the peer is reading, so the
    /// keepalive does not close the connection.
    #[cfg(feature = "grpc")]
    pub(crate) fn draining(&self) {
        self.state.lock().drained = Some(now());
    }

    /// Returns a weak reference that shows whether the connection still exists. It is dead once the connection has closed and neither the
    /// pool nor any call holds it.
    pub(crate) fn lifetime(&self) -> Weak<()> {
        Arc::downgrade(&self.lifetime)
    }

    pub(crate) fn standing(&self) -> Standing {
        if self.is_suspected.load(SeqCst) { self.state.lock().standing } else { Standing::Responsive }
    }

    /// Returns true while the connection has received nothing for so long that new calls need a new connection. The calls in flight stay on
    /// this connection.
    pub(crate) fn needs_successor(&self) -> bool {
        self.is_suspected.load(SeqCst) && self.state.lock().needs_successor
    }

    /// Records that the server has responded on a newer connection, which replaces this connection.
    pub(crate) fn replaced(&self) {
        self.state.lock().is_replaced = true;
        self.changed.notify_waiters();
    }

    /// Returns true if only this connection is dead: the server responds on a newer connection, while this connection neither receives nor
    /// accepts bytes.
    pub(crate) fn is_lost_alone(&self) -> bool {
        let state = self.state.lock();
        state.is_replaced && matches!(state.standing, Standing::Silent(_))
    }

    /// Returns a future that resolves when the server's [`Standing`] (responsive, suspected or dead) next changes, or when a newer
    /// connection replaces this one.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// Waits until `read` returns `Some` for the server's current [`Standing`], and returns that value.
    pub(crate) async fn until<T>(&self, read: impl Fn(Standing) -> Option<T>) -> T {
        loop {
            let changed = self.changed();
            if let Some(found) = read(self.standing()) {
                return found;
            }
            changed.await;
        }
    }

    /// Pings the server when it sends nothing although calls are waiting, and publishes whether it is responsive, suspected or dead (its
    /// [`Standing`]). Returns when the keepalive times out.
    ///
    /// The connection's task must poll this future after each poll of the connection, because new input does not wake it. `handshake` is
    /// the first estimate of the round-trip time. The future that `ping` returns must resolve to true when the server replies.
    pub(crate) async fn watch<F: Future<Output = bool>>(
        &self,
        timing: Timing,
        handshake: Duration,
        last_input: impl Fn() -> Instant,
        ping: impl Fn() -> F,
    ) {
        let mut silence = Silence::new(timing, now());
        silence.round_trip.measured(handshake, now());
        let mut pong = pin!(Fuse::terminated());
        loop {
            let seen = last_input();
            let check = self.check(&mut silence, seen);
            let next = match check {
                NextCheck::Rest => None,
                NextCheck::Idle(next) | NextCheck::At(next) | NextCheck::Ping(next) => Some(next),
                NextCheck::Close => return,
            };
            let is_ping_due = matches!(check, NextCheck::Ping(_))
                || silence.round_trip.needs_sample(matches!(check, NextCheck::At(_)), now());
            if is_ping_due && pong.is_terminated() {
                let sent = now();
                pong.set(ping().map(move |has_pong| has_pong.then(|| now() - sent)).fuse());
            }
            let input = poll_fn(|_| if last_input() > seen { Poll::Ready(()) } else { Poll::Pending });
            let call_or_timer = pin!(async {
                tokio::select! {
                    biased;
                    () = self.begun.notified() => true,
                    () = sleep_until(next) => false,
                }
            });
            tokio::select! {
                biased;
                sample = &mut pong, if !pong.is_terminated() => match sample {
                    Some(sample) => silence.round_trip.measured(sample, now()),
                    None => silence.round_trip.missed(now()),
                },
                () = input, if silence.standing != Standing::Responsive => {}
                is_call = woken::when_woken(call_or_timer) => if is_call {
                    silence.call_began(now());
                },
            }
        }
    }

    fn check(&self, silence: &mut Silence, last_input: Instant) -> NextCheck {
        let now = now();
        let mut state = self.state.lock();
        if state.unanswered == 0 {
            silence.new_calls_answered();
        }
        let is_owed = state.in_flight > 0 || state.abandoned.is_some_and(|abandoned| last_input < abandoned);
        let next = silence.check(now, last_input, is_owed, state.drained);
        state.needs_successor = silence.needs_successor;
        state.is_late = silence.is_late(next, now);
        if std::mem::replace(&mut state.standing, silence.standing) != silence.standing {
            self.is_suspected.store(silence.standing != Standing::Responsive, SeqCst);
            drop(state);
            self.changed.notify_waiters();
        }
        next
    }
}

impl<L: Deref<Target = Liveness>> InFlight<L> {
    pub(crate) fn begin(liveness: L) -> Self {
        let mut state = liveness.state.lock();
        state.in_flight += 1;
        if std::mem::take(&mut state.is_late) {
            state.round += 1;
            state.unanswered = 0;
            liveness.begun.notify_one();
        }
        state.unanswered += 1;
        let round = Some(state.round);
        drop(state);
        Self { liveness, round, is_finished: false }
    }

    /// Records that the server has responded to a stream that stays open.
    #[cfg(feature = "grpc")]
    pub(crate) fn answered(&mut self) {
        self.liveness.state.lock().count_response(self.round.take());
    }

    /// Stops counting the call as in flight, and records that it got its response and was not cancelled.
    pub(crate) fn finish(mut self) {
        self.is_finished = true;
    }
}

impl<L: Deref<Target = Liveness>> Drop for InFlight<L> {
    fn drop(&mut self) {
        let mut state = self.liveness.state.lock();
        state.in_flight -= 1;
        if self.is_finished {
            state.count_response(self.round);
        } else if self.round.is_some() {
            state.abandoned = Some(now());
        }
    }
}

impl State {
    /// Subtracts an answered call from the count of unanswered calls. `round` is the generation in which the call began. The count is reset
    /// for each generation, so an older call is not part of it.
    fn count_response(&mut self, round: Option<u64>) {
        if round == Some(self.round) {
            self.unanswered -= 1;
        }
    }
}

/// Returns the time of tokio's clock, which tests can move.
pub(crate) fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// Sleeps until `time`, or for ever if `time` is `None`.
pub(crate) async fn sleep_until(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time.into()).await,
        None => pending().await,
    }
}
