//! Fails an outgoing connection if reloaded TLS settings would reject its server, or if the connection is plaintext and the new
//! settings require TLS.
use std::{
    fmt, io,
    pin::Pin,
    sync::{Arc, Weak},
    task::Context,
};

use proconsul_tls::{
    Tls, in_words,
    internal::{RecheckExt as _, TlsExt as _, VerifiedPeer},
};
use tokio::sync::watch;
use tokio_rustls::rustls::pki_types::ServerName;

use super::{Dialled, Io, Via};

/// Checks one outgoing connection again after each explicit reload of the TLS settings. As for incoming connections, an expired
/// certificate alone does not fail the check.
pub(super) struct ReloadCheck {
    tls: Tls,
    /// The server as the handshake verified it, or `None` for a plaintext connection.
    server: Option<DialledServer>,
    reloads: watch::Receiver<()>,
    /// A future that wakes a blocked reader at the next reload. Writers check only `reloads`, so that they take no lock and do not
    /// replace the reader's waker.
    next_reload: NextReload,
    refusal: Option<String>,
}

type NextReload = Pin<Box<dyn Future<Output = ()> + Send + Sync>>;

struct DialledServer {
    name: ServerName<'static>,
    by_alpn: bool,
    verified: Arc<VerifiedPeer>,
}

/// The methods of [`Dialled`] that are used to verify the server again after the TLS settings are reloaded.
pub trait DialledExt {
    /// Makes reads and writes fail once `tls` is reloaded with settings that would reject this connection. `via` says how the
    /// connection was dialled.
    #[must_use]
    fn following_reloads(self, tls: &Tls, via: &Via) -> Self;

    /// Returns what the TLS handshake verified about the server. The weak reference is valid while the connection exists, and is empty
    /// for a plaintext connection.
    fn verified_server(&self) -> Weak<VerifiedPeer>;
}

impl DialledExt for Dialled {
    fn following_reloads(mut self, tls: &Tls, via: &Via) -> Self {
        let server =
            match via {
                Via::Plain => None,
                Via::TypeByte(dial) | Via::Native(dial) => self.verified_server().upgrade().map(|verified| {
                    DialledServer { name: dial.name.clone(), by_alpn: matches!(via, Via::Native(_)), verified }
                }),
            };
        let mut reloads = tls.connection_checks();
        let next_reload = next_reload(tls);
        // The settings may have been reloaded during the dial, so force a check at the first read or write.
        reloads.mark_changed();
        self.reload_check =
            Some(Box::new(ReloadCheck { tls: tls.clone(), server, reloads, next_reload, refusal: None }));
        self
    }

    fn verified_server(&self) -> Weak<VerifiedPeer> {
        match &self.io {
            Io::Plain(_) => Weak::new(),
            Io::Tls(io) => io.server.as_ref().map(Arc::downgrade).unwrap_or_default(),
        }
    }
}

fn next_reload(tls: &Tls) -> NextReload {
    let mut reloads = tls.connection_checks();
    Box::pin(async move { drop(reloads.changed().await) })
}

impl ReloadCheck {
    /// Returns an error if reloaded TLS settings reject the connection. Once it has failed, it always fails.
    pub(super) fn check(&mut self) -> io::Result<()> {
        if self.refusal.is_none() && self.reloads.has_changed().unwrap_or(false) {
            self.reloads.mark_unchanged();
            self.refusal = self.recheck().err();
        }
        let Some(why) = &self.refusal else { return Ok(()) };
        let text = format!("the reloaded TLS settings refuse this connection: {why}");
        Err(io::Error::new(io::ErrorKind::ConnectionAborted, text))
    }

    /// Like [`check`](Self::check), but also registers the task to be woken at the next reload.
    pub(super) fn check_and_register(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        while self.next_reload.as_mut().poll(cx).is_ready() {
            self.next_reload = next_reload(&self.tls);
        }
        self.check()
    }

    fn recheck(&self) -> Result<(), String> {
        match &self.server {
            None if self.tls.verify_outgoing() => Err("it is plaintext".into()),
            None => Ok(()),
            Some(DialledServer { name, by_alpn, verified }) => verified
                .despite_expiry(|time| self.tls.recheck_server(name, *by_alpn, verified, time))
                .map_err(|error| in_words(&error)),
        }
    }
}

impl fmt::Debug for ReloadCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReloadCheck").field("refusal", &self.refusal).finish_non_exhaustive()
    }
}
