//! Makes leader checks, and moves reads and streams away from a server that is cut off.
use std::{
    collections::BTreeMap,
    future::pending,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use proconsul_msgpack::{GoStr, from_slice};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::Notify,
};

use super::{Inner, Outgoing, attempts::outcome_of, calling::Attempt, exchange::Limits, now};
use crate::{Call, Cause, Io, Outcome, Peer, Pick, ServerId, TRIAL_TIME};

/// The call of a leader check. Every server handles it itself, without a token and outside its rate limits. Its request is
/// `{"AllowStale": true}`.
pub const LEADER_CHECK: Call<'static> = Call {
    method: "Status.Leader",
    body: b"\x81\xaaAllowStale\xc3",
    timeout: Some(TRIAL_TIME),
    repeatable: true,
    caller: None,
};

/// Reads the result of a [`LEADER_CHECK`] for [`LeaderStatus::checked`](crate::LeaderStatus::checked).
pub fn has_leader(result: &Result<Bytes, Cause>) -> Option<bool> {
    match result {
        Ok(reply) => from_slice::<GoStr>(reply).ok().map(|address| !address.is_empty()),
        Err(cause) => matches!(outcome_of(cause, TRIAL_TIME), Outcome::Failed | Outcome::Frozen).then_some(false),
    }
}

/// A signal for each server at which reads or streams wait.
#[derive(Default)]
pub(super) struct CutOffs(Mutex<BTreeMap<ServerId, Arc<Notify>>>);

impl CutOffs {
    /// Waits for the next check that finds this server cut off. Earlier checks do not count, as the server may have recovered since.
    pub(super) async fn wait(&self, server: ServerId) {
        let notified = Arc::clone(self.0.lock().entry(server).or_default()).notified_owned();
        notified.await;
    }

    /// Wakes the waiters of a server, and returns their number.
    fn signal(&self, server: ServerId) -> usize {
        let Some(signal) = self.0.lock().remove(&server) else { return 0 };
        let waiters = Arc::strong_count(&signal) - 1;
        signal.notify_waiters();
        waiters
    }

    /// Drops the signals that have no waiter.
    pub(super) fn prune(&self) {
        self.0.lock().retain(|_, signal| Arc::strong_count(signal) > 1);
    }
}

/// Asks a server for its leader, and moves its waiters if it is cut off.
pub(super) async fn check(inner: &Inner, pick: Pick) {
    let Call { method, body, repeatable, .. } = LEADER_CHECK;
    let mut attempt = Attempt::new(inner, pick);
    let result = attempt.run(&Outgoing { method, body, repeatable, ..Outgoing::default() }, Limits::PROBE).await;
    let is_cut_off = inner.directory.lock().leader_checked(&attempt.pick, has_leader(&result), now());
    let moved = if is_cut_off { inner.cut_offs.signal(attempt.pick.id) } else { 0 };
    if moved > 0 {
        inner.metrics.moved(moved);
        let server = &attempt.pick.server;
        tracing::warn!(%server, moved, "a server is cut off from its leader; its reads and streams move to another server");
    }
}

/// A connection whose reads fail once its server is cut off.
pub(super) struct UntilCutOff {
    io: Box<dyn Io>,
    /// `None`: the server is cut off.
    cut_off: Option<BoxFuture<'static, ()>>,
}

impl UntilCutOff {
    pub(super) fn new(io: Box<dyn Io>, inner: Arc<Inner>, server: Arc<Peer>) -> Self {
        let cut_off = async move {
            let picked = inner.directory.lock().pick_at(&server.datacenter, server.address, now());
            // A server that has left closes its connections itself.
            let Ok(mut pick) = picked else { return pending().await };
            // Like a blocking query, the connection keeps its server in use, and so under checks.
            inner.directory.lock().waits(&mut pick);
            let in_use = Attempt::new(&inner, pick);
            inner.cut_offs.wait(in_use.pick.id).await;
        };
        Self { io, cut_off: Some(cut_off.boxed()) }
    }
}

impl AsyncRead for UntilCutOff {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.cut_off.take_if(|cut_off| cut_off.poll_unpin(cx).is_ready());
        if self.cut_off.is_none() {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, Cause::CutOff)));
        }
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl AsyncWrite for UntilCutOff {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
