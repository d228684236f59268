//! Waits until one of a router's servers is connected, without making a call.
//!
//! A dial counts as successful only once the server has sent a frame: its HTTP/2 `SETTINGS` or, for a user's net/rpc service, the response
//! to a yamux ping.
use std::{future::poll_fn, pin::pin, sync::Arc, time::Duration};

use super::{
    Router,
    dials::{CONNECTION_ATTEMPT_DELAY, Connector, DialPacing},
    ext::RouterExt,
};
use crate::{
    Cause, Peer,
    liveness::{now, sleep_until},
};

/// Why no server could be connected: each server that the client knows, with the error of its latest dial, or `None` if no dial of that
/// server has ended.
pub type Unconnected = Vec<(Arc<Peer>, Option<Cause>)>;

/// Waits until a server has a net/rpc session.
///
/// # Errors
/// `limit` has passed.
pub async fn wait_for_session(router: &Router, limit: Duration) -> Result<(), Unconnected> {
    let datacenter = Arc::clone(router.0.directory.lock().own_datacenter());
    router.wait_for_connection(&router.0.sessions, &datacenter, limit).await
}

impl Router {
    /// Waits until one of a datacenter's servers is ready for the connector's protocol.
    pub(crate) async fn wait_for_connection(
        &self,
        connector: &Connector,
        datacenter: &str,
        limit: Duration,
    ) -> Result<(), Unconnected> {
        let mut waiting = pin!(self.race_until_ready(connector, datacenter, limit));
        poll_fn(|cx| self.in_runtime(|| waiting.as_mut().poll(cx))).await
    }

    async fn race_until_ready(
        &self,
        connector: &Connector,
        datacenter: &str,
        limit: Duration,
    ) -> Result<(), Unconnected> {
        let router = &*self.0;
        router.activity.note();
        let deadline = now().checked_add(limit);
        // Dial only one server at first: one connection is enough, and no call is waiting for it.
        let pace = DialPacing { at_first: 1, limit, patience: router.dial_patience(None) };
        let mut _race = None;
        loop {
            let changed = router.servers_changed.notified();
            let (scope, servers) = {
                let mut directory = router.directory.lock();
                directory.expect_calls(connector.protocol, now());
                let scope = directory.scope_of_all(datacenter);
                let servers = directory.in_scope(datacenter, &scope).into_iter().flatten();
                if servers.clone().any(|listed| listed.is_ready(connector.protocol)) {
                    return Ok(());
                }
                let servers: Vec<_> = servers.map(|listed| (Arc::clone(&listed.peer), listed.id)).collect();
                (scope, servers)
            };
            if deadline.is_some_and(|deadline| deadline <= now()) {
                return Err(servers.into_iter().map(|(server, id)| (server, router.dial_error(id))).collect());
            }
            _race = Some(router.race(connector, datacenter, scope, None, pace));
            // While the list of servers is empty, ask the client to resolve its server names again, at a limited rate.
            let next_lookup = servers.is_empty().then(|| {
                router.unreachable.notify_one();
                now() + CONNECTION_ATTEMPT_DELAY
            });
            tokio::select! {
                biased;
                () = changed => {}
                () = sleep_until(deadline.into_iter().chain(next_lookup).min()) => {}
            }
        }
    }
}
