//! Finds out in the background whether another server reaches a datacenter that a client agent's server reports as down.
//!
//! Each server needs seconds to learn that a datacenter is silent. An agent that simply moved to its next server would make its callers wait
//! that long at every server in turn. So it stays, repeats one failed read at the other servers, and moves only to a server that does better.
use std::{sync::Arc, time::Duration};

use tokio::time::sleep;

use crate::{Area, Cause, Outgoing, Peer, SendError, liveness::now, router::Inner, transport::NetRpcCall};

/// A blocking query that has not failed after this time is waiting in its datacenter.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause after a check that has found no better server.
const CHECK_PAUSE: Duration = Duration::from_secs(4);

/// The read that is being checked. There is one at a time.
#[derive(Default)]
pub(crate) struct RouteCheck {
    due: Option<FailedRead>,
    is_busy: bool,
}

struct FailedRead {
    server: Arc<Peer>,
    method: &'static str,
    body: Vec<u8>,
    waits: bool,
}

impl Inner {
    pub(crate) fn ask_for_route_check(&self, call: &Outgoing<'_>, error: &SendError) {
        let Some(server) =
            error.server.as_ref().filter(|_| call.repeatable && self.policy.checks_route_after(&error.cause))
        else {
            return;
        };
        let mut state = self.route_check.lock();
        if !std::mem::replace(&mut state.is_busy, true) {
            state.due = Some(FailedRead {
                server: Arc::clone(server),
                method: call.method,
                body: call.body.to_vec(),
                waits: call.waits,
            });
        }
    }

    pub(crate) fn due_route_check(&self) -> Option<impl Future<Output = ()>> {
        let read = self.route_check.lock().due.take()?;
        Some(async move {
            if !self.move_to_route(&read).await {
                sleep(CHECK_PAUSE).await;
            }
            self.route_check.lock().is_busy = false;
        })
    }

    async fn move_to_route(&self, FailedRead { server, method, body, waits }: &FailedRead) -> bool {
        let call = Outgoing { method, body, repeatable: true, timeout: Some(CHECK_TIMEOUT), ..Outgoing::default() };
        let servers: Vec<_> = self.directory.lock().servers(Area::Lan, &server.datacenter).map(|(_, id)| id).collect();
        // The agent's own server comes first, and keeps its place if it reaches the datacenter again.
        for id in servers {
            let Some(pick) = self.directory.lock().pick_server(&server.datacenter, id, now()) else { continue };
            let result = self.probe(&pick, &call, &NetRpcCall { call, extras: None }).await;
            if result.is_ok() || *waits && matches!(result, Err(Cause::TimedOut(_))) {
                self.directory.lock().prefer(&pick);
                return true;
            }
        }
        false
    }
}
