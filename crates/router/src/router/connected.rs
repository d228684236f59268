//! Waits until one of a router's servers has a connection, without making a call.
//!
//! The dials are the transports' own, so calls share them, and use the connection afterwards. A transport reports
//! success only after the server's first frame: its `SETTINGS`, or on a user's service the answer to a yamux ping.
use std::{collections::BTreeMap, future::poll_fn, pin::pin, sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use tokio::time::sleep;

use super::{CALL_BACKOFF, Router, ext::RouterExt};
use crate::{Cause, Peer, pool::Progress};

/// Time without a result after which the next server is dialled beside the earlier ones, as in gRFC A61.
const CONNECTION_ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// The listed servers, each with the error of its latest dial. `None`: no dial of that server has ended.
pub type Unconnected = Vec<(Arc<Peer>, Option<Cause>)>;

/// What a transport may do to get a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Permit {
    OnlyExisting,
    Dial,
}

impl Progress for Permit {
    fn may_dial(&self) -> Result<(), Cause> {
        if *self == Self::Dial { Ok(()) } else { Err(Cause::Closed) }
    }
}

/// The dials of one server during a wait.
#[derive(Default)]
struct Dials {
    failures: u32,
    last_error: Option<Cause>,
}

/// Waits until a server has a net/rpc session.
///
/// # Errors
/// `limit` has passed.
pub async fn wait_for_session(router: &Router, limit: Duration) -> Result<(), Unconnected> {
    let connect = move |server, permit| async move { router.0.pool.lease(&server, &permit).await.map(drop) };
    router.wait_for_connection(limit, connect).await
}

impl Router {
    /// Waits until `connect` succeeds for one of the servers.
    pub(crate) async fn wait_for_connection<F: Future<Output = Result<(), Cause>>>(
        &self,
        limit: Duration,
        connect: impl Fn(Arc<Peer>, Permit) -> F,
    ) -> Result<(), Unconnected> {
        let mut waiting = pin!(async {
            let is_connected = |server| matches!(connect(server, Permit::OnlyExisting).now_or_never(), Some(Ok(())));
            if self.peers().into_iter().any(is_connected) {
                return Ok(());
            }
            self.race_dials(limit, |server| connect(server, Permit::Dial)).await
        });
        poll_fn(|cx| self.in_runtime(|| waiting.as_mut().poll(cx))).await
    }

    /// Dials one server after another, and each of them again after a backoff, until a dial succeeds. Dialling all at
    /// once would leave a client with connections that its calls never use.
    async fn race_dials<F: Future<Output = Result<(), Cause>>>(
        &self,
        limit: Duration,
        dial: impl Fn(Arc<Peer>) -> F,
    ) -> Result<(), Unconnected> {
        let dial = &dial;
        let dial_after = |pause: Duration, server: Arc<Peer>| async move {
            if !pause.is_zero() {
                sleep(pause).await;
            }
            let result = if self.peers().contains(&server) { Some(dial(Arc::clone(&server)).await) } else { None };
            (server, result)
        };
        let mut deadline = pin!(sleep(limit));
        // Each server here has one entry in `running`.
        let mut dialled = BTreeMap::<Arc<Peer>, Dials>::new();
        let mut running = FuturesUnordered::new();

        // Each turn starts the next server: at first, after the delay, and at once after a failure.
        loop {
            let has_new_server = self.0.listed.notified();
            let servers = self.peers();
            // The client then looks its names up again, at a limited rate.
            if servers.is_empty() {
                self.0.unreachable.notify_one();
            }
            if let Some(next) = servers.iter().find(|server| !dialled.contains_key(*server)) {
                dialled.insert(Arc::clone(next), Dials::default());
                running.push(dial_after(Duration::ZERO, Arc::clone(next)));
            }
            let has_next = servers.is_empty() || servers.iter().any(|server| !dialled.contains_key(server));
            // However many servers are silent, the last one still has half of the time.
            let delay =
                CONNECTION_ATTEMPT_DELAY.min(limit / 2 / u32::try_from(servers.len().max(1)).unwrap_or(u32::MAX));

            tokio::select! {
                biased;
                Some((server, result)) = running.next() => match result.filter(|_| self.peers().contains(&server)) {
                    Some(Ok(())) => return Ok(()),
                    Some(Err(cause)) => {
                        self.0.unreachable.notify_one();
                        let dials = dialled.entry(Arc::clone(&server)).or_default();
                        *dials = Dials { failures: dials.failures.saturating_add(1), last_error: Some(cause) };
                        running.push(dial_after(CALL_BACKOFF.pause(dials.failures, self.0.random()), server));
                    }
                    // The server has left the list.
                    None => drop(dialled.remove(&server)),
                },
                () = &mut deadline => break,
                () = has_new_server => {}
                () = sleep(delay), if has_next => {}
            }
        }
        let mut last_error = |server: &Arc<Peer>| dialled.remove(server)?.last_error;
        Err(self.peers().iter().map(|server| (Arc::clone(server), last_error(server))).collect())
    }

    fn peers(&self) -> Vec<Arc<Peer>> {
        self.0.directory.lock().peers().cloned().collect()
    }
}
