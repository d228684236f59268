//! After a reload of the TLS settings, closes the incoming connections that the new settings would reject.
//!
//! Only an explicit reload closes connections. A change that the file watcher detects does not. An expired certificate alone never
//! closes a connection, even at a reload. So a cluster whose certificates have expired keeps running on its open connections, as a
//! Consul cluster does.
use std::sync::Arc;

use proconsul_tls::{
    in_words,
    internal::{RecheckExt as _, TlsExt as _},
};
use tokio::task::{JoinSet, spawn_blocking};

use super::{Entry, dispatch::Dispatcher, rules::PortRules};
use crate::{Needs, PORTS, driver::entry::EntryExt as _};

impl<R: PortRules> Dispatcher<R> {
    /// Spawns a task that, after each reload of the TLS settings, closes the listener's connections that the new settings would reject.
    /// Dropping the returned set aborts the task.
    ///
    /// A connection whose protocol is still unknown is skipped, and is checked once its protocol has been detected.
    pub(super) fn follow_reloads(self: &Arc<Self>) -> JoinSet<()> {
        let mut task = JoinSet::new();
        if let Some(tls) = &self.rules.settings().tls {
            let (mut reloads, dispatcher) = (tls.connection_checks(), Arc::downgrade(self));
            task.spawn(async move {
                while reloads.changed().await.is_ok()
                    && let Some(dispatcher) = dispatcher.upgrade()
                {
                    // Use a blocking thread, because each certificate chain needs a signature verification, and this runtime may also
                    // be serving Raft.
                    // The join fails only if the check panics or the runtime is shutting down.
                    let _ = spawn_blocking(move || dispatcher.close_refused()).await;
                }
            });
        }
        task
    }

    fn close_refused(&self) {
        // The server port and the gRPC ports share a registry, so select only the connections of this listener.
        let is_own = |row| self.rules.settings().only.map_or(!PORTS.contains(row), |only| only == row);
        for entry in self.registry.entries().into_iter().filter(|entry| entry.row().is_some_and(is_own)) {
            if let Err(why) = self.recheck(&entry) {
                entry.note(why);
                entry.distrust();
                entry.kill();
            }
        }
    }

    /// Checks an established connection against the current TLS settings. The error says why those settings would reject it.
    pub(super) fn recheck(&self, entry: &Entry) -> Result<(), String> {
        let settings = self.rules.settings();
        let Some(tls) = &settings.tls else { return Ok(()) };
        let Some((policy, client)) = entry.verified_client() else {
            let is_refused = settings.only.is_none() && self.rules.posture().require_tls;
            return if is_refused { Err("the connection is plaintext".into()) } else { Ok(()) };
        };
        let name = entry.tls().and_then(|facts| facts.sni.as_deref());
        client
            .despite_expiry(|time| tls.recheck_client(policy, name, client, time))
            .map_err(|error| in_words(&error))?;
        if entry.row().is_some_and(|row| row.needs == Needs::ServerCertificate) {
            tls.reauthorize_server(client).map_err(|why| why.to_string())?;
        }
        Ok(())
    }
}
