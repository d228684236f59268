//! Calls in progress on one session, its idle streams, and the watch over its silence.
use std::{
    convert::Infallible,
    future::pending,
    sync::OnceLock,
    time::{Duration, Instant},
};

use futures_util::FutureExt;
use parking_lot::Mutex;
use proconsul_netrpc::client::Client;
use proconsul_yamux::Control;
use tokio::{sync::Notify, time::sleep_until};

use super::{
    call_stream::CallStream,
    silence::{Look, Silence},
};

/// Calls of a session.
#[derive(Default)]
pub(super) struct Calls {
    state: Mutex<State>,
    /// A call has begun that asks for an earlier look at the server's silence.
    begun: Notify,
    /// Length of the silence for which the server was given up.
    given_up: OnceLock<Duration>,
    giving_up: Notify,
}

#[derive(Default)]
struct State {
    idle: Vec<Client<CallStream>>,
    in_progress: usize,
    /// The next look at the server's silence is too late for a call that begins now.
    late: bool,
    /// Number of times that a call has asked for an earlier look.
    round: u64,
    /// Calls that began in this round and have had no response.
    unanswered: usize,
}

/// A call in progress. Dropping it resets its stream, which tells the server at once.
pub(super) struct InProgress<'c> {
    calls: &'c Calls,
    round: u64,
    pub(super) stream: Option<Client<CallStream>>,
}

impl Calls {
    /// Counts a call, and takes an idle stream for it if there is one.
    pub(super) fn begin(&self) -> InProgress<'_> {
        let mut state = self.state.lock();
        state.in_progress += 1;
        let late = std::mem::take(&mut state.late);
        if late {
            state.round += 1;
            state.unanswered = 0;
        }
        state.unanswered += 1;
        let round = state.round;
        let mut stream = state.idle.pop();
        // A stream that is not silent was closed by the server meanwhile.
        while stream.as_mut().is_some_and(|stream| !stream.get_mut().is_silent()) {
            stream = state.idle.pop();
        }
        drop(state);
        if late {
            self.begun.notify_one();
        }
        InProgress { calls: self, round, stream }
    }

    pub(super) fn is_given_up(&self) -> bool {
        self.given_up.get().is_some()
    }

    /// Waits until the server is given up, and returns the length of its silence.
    pub(super) async fn given_up(&self) -> Duration {
        loop {
            let told = self.giving_up.notified();
            if let Some(silence) = self.given_up.get() {
                return *silence;
            }
            told.await;
        }
    }

    /// Pings the server when it is silent although calls wait, and gives it up when it does not respond. Part of the task that
    /// drives the connection.
    pub(super) async fn watch(&self, control: &Control, ping_timeout: Option<Duration>) -> Infallible {
        let Some(ping_timeout) = ping_timeout else { return pending().await };
        let mut silence = Silence::new(now(), ping_timeout);
        loop {
            let next = match self.look(&mut silence, control.last_input()) {
                Look::Rest => None,
                Look::At(next) => Some(next),
                Look::Ping(next) => {
                    // It is sent at once. Any bytes are an answer, so nobody waits for this one.
                    let _answer = control.ping().now_or_never();
                    Some(next)
                }
                Look::GiveUp(silence) => {
                    let _first = self.given_up.set(silence);
                    self.giving_up.notify_waiters();
                    return pending().await;
                }
            };
            let due = async {
                match next {
                    Some(next) => sleep_until(next.into()).await,
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                () = self.begun.notified() => silence.call_began(now()),
                () = due => {}
            }
        }
    }

    fn look(&self, silence: &mut Silence, last_input: Instant) -> Look {
        let now = now();
        let mut state = self.state.lock();
        if state.unanswered == 0 {
            silence.new_calls_answered();
        }
        let look = silence.look(now, last_input, state.in_progress);
        state.late = look.is_late(now);
        look
    }
}

impl InProgress<'_> {
    /// Ends the call, and keeps its stream for the next one, if fewer than `max` are kept.
    pub(super) fn keep(mut self, max: usize) {
        if let Some(stream) = &mut self.stream {
            stream.get_mut().ended();
        }
        let mut state = self.calls.state.lock();
        if state.round == self.round {
            state.unanswered -= 1;
        }
        if state.idle.len() < max {
            state.idle.extend(self.stream.take());
        }
        drop(state);
        self.finish();
    }

    /// Ends the call, and finishes its stream.
    pub(super) fn finish(mut self) {
        drop(self.stream.take());
    }
}

impl Drop for InProgress<'_> {
    fn drop(&mut self) {
        if let Some(stream) = &mut self.stream {
            stream.get_mut().reset();
        }
        self.calls.state.lock().in_progress -= 1;
    }
}

/// Returns the time of tokio's clock, which tests can move.
fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}
