//! The open TLS connections of a client, whose servers are verified again while they last.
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
    /// It is gone once the connection has closed.
    handshake: Weak<VerifiedPeer>,
    since: Instant,
}

impl VerifiedServers {
    pub(super) fn add(&self, server: &Peer, name: ServerName<'static>, handshake: Weak<VerifiedPeer>) {
        self.0.lock().push(VerifiedServer { server: server.clone(), name, handshake, since: Instant::now() });
    }
}

impl Dialler {
    /// Reloads the certificate files, and retires the connections whose servers a new handshake would refuse. It returns only for a
    /// client without TLS.
    pub(in crate::client) async fn follow_certificates(&self, router: &Router) {
        let Some(tls) = &self.tls else { return };
        let recheck = || async {
            // The list is not locked during the checks, so that they delay no dial.
            let mut open = std::mem::take(&mut *self.verified.0.lock());
            open.retain(|VerifiedServer { server, name, handshake, since }| {
                let Some(handshake) = handshake.upgrade() else { return false };
                let Err(error) = tls.recheck(name, &handshake) else { return true };
                let cause = in_words(&error);
                tracing::info!(server = %server.name, cause, "draining a connection whose certificate is no longer accepted");
                router.retire_connections(server);
                // A new connection may still wait for its server's first frame, and enter the router's pool only then.
                since.elapsed() < self.timeout
            });
            self.verified.0.lock().append(&mut open);
        };
        crate::certificates::follow(tls.reloadable(), recheck).await;
    }
}
