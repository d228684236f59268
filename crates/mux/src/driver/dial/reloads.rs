//! Fails a dialled connection once reloaded TLS settings would refuse its server, or would no longer dial it in clear.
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

/// Checks one connection after each reload that was asked for. As on a listener, an expiry alone fails nothing.
pub(super) struct ReloadCheck {
    tls: Tls,
    /// `None`: the connection is in clear.
    server: Option<DialledServer>,
    reloads: watch::Receiver<()>,
    /// Wakes a waiting reader. A writer only looks at `reloads`, so that it takes no lock and does not replace the reader's waker.
    next_reload: NextReload,
    refusal: Option<String>,
}

type NextReload = Pin<Box<dyn Future<Output = ()> + Send + Sync>>;

struct DialledServer {
    name: ServerName<'static>,
    by_alpn: bool,
    verified: Arc<VerifiedPeer>,
}

/// The methods of a [`Dialled`] for verifying its server again.
pub trait DialledExt {
    /// Makes reads and writes fail once a reload of `tls` would refuse this connection, which was dialled by `via`.
    #[must_use]
    fn following_reloads(self, tls: &Tls, via: &Via) -> Self;

    /// Returns the record of the server's handshake, which lasts as long as the connection. A connection in clear has none.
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
        // The settings may have changed during the dial.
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
    /// Fails if a reload has refused the connection.
    pub(super) fn check(&mut self) -> io::Result<()> {
        if self.refusal.is_none() && self.reloads.has_changed().unwrap_or(false) {
            self.reloads.mark_unchanged();
            self.refusal = self.recheck().err();
        }
        let Some(why) = &self.refusal else { return Ok(()) };
        let text = format!("the reloaded TLS settings refuse this connection: {why}");
        Err(io::Error::new(io::ErrorKind::ConnectionAborted, text))
    }

    /// As [`check`](Self::check), and wakes the task at the next reload.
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
