//! Tracks a client's open TLS connections, so that their servers' certificates can be verified again periodically.
use std::sync::Weak;

use parking_lot::Mutex;
use proconsul_router::{Peer, Router, internal::RouterExt};
use proconsul_tls::{in_words, internal::VerifiedPeer};
use tokio::time::Instant;
use tokio_rustls::rustls::pki_types::ServerName;

use super::Dialler;

#[derive(Default)]
pub(super) struct VerifiedServers(Mutex<Vec<VerifiedServer>>);

struct VerifiedServer {
    server: Peer,
    name: ServerName<'static>,
    /// The certificates that the server presented in the handshake. Upgrading this reference fails once the connection has closed.
    handshake: Weak<VerifiedPeer>,
    since: Instant,
}

impl VerifiedServers {
    pub(super) fn add(&self, server: &Peer, name: ServerName<'static>, handshake: Weak<VerifiedPeer>) {
        self.0.lock().push(VerifiedServer { server: server.clone(), name, handshake, since: Instant::now() });
    }
}

impl Dialler {
    /// Keeps reloading the certificate files, and drains connections to servers whose certificates a new handshake would reject.
    ///
    /// It returns at once if the client does not use TLS, and otherwise never returns.
    pub(in crate::client) async fn follow_certificates(&self, router: &Router) {
        let Some(tls) = &self.tls else { return };
        let recheck = || async {
            // Take the list out of the mutex, so that the checks do not block new connections from being added.
            let mut open = std::mem::take(&mut *self.verified.0.lock());
            open.retain(|VerifiedServer { server, name, handshake, since }| {
                let Some(handshake) = handshake.upgrade() else { return false };
                let Err(error) = tls.recheck(name, &handshake) else { return true };
                let cause = in_words(&error);
                tracing::info!(server = %server.name, cause, "draining a connection whose certificate is no longer accepted");
                router.retire_connections(server);
                // A new connection enters the router's pool only when the server's first frame arrives, so `retire_connections` may have
                // missed it. Keep the connection in `open` until the connect timeout has passed, so that the next periodic certificate
                // check drains it.
                since.elapsed() < self.timeout
            });
            self.verified.0.lock().append(&mut open);
        };
        crate::certificates::follow(tls.reloadable(), recheck).await;
    }
}
