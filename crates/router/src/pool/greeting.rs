//! The "greeting" of a new session: a ping that shows that the server responds, sent together with a check of the server's health.
use std::{fmt, io, pin::pin, sync::Arc};

use bytes::Bytes;
use futures_util::future::{OptionFuture, maybe_done};
use proconsul_mux::{
    driver::dial::{Cause as DialCause, DialError, Step},
    internal::{PeerAlert, is_peer_alert},
};
use proconsul_yamux::ConnectionError;
use tokio::time::{Instant, timeout};

use super::{Inner, PING, Session, late};
use crate::{Cause, ErrorChain, Peer, liveness::SILENCE};

/// Checks the health of a service's server before a new session takes calls, like gRPC's client-side health checking (gRFC A17).
pub(crate) trait HealthCheck: Send + Sync {
    /// Returns false if the health check can be skipped, because the client has no other server to which it could send its calls.
    fn is_needed(&self, server: &Peer) -> bool;

    /// Receives the result of the `Status.Ping` call that serves as the health check.
    fn report(&self, server: &Peer, result: &Result<Bytes, Cause>);
}

impl Inner {
    /// Waits until the server has responded on a new session, and has reported its health.
    ///
    /// The ping and the health check are sent together, so the health check costs no extra round trip.
    pub(super) async fn greet(&self, to: &Peer, session: &dyn Session) -> Result<(), Cause> {
        let (began, header) = (Instant::now(), PING.header());
        let check = self.health_check.as_deref().filter(|check| check.is_needed(to));
        let checking = check.map(async |check| check.report(to, &session.send(PING.request(&header)).await));
        let mut checking = pin!(maybe_done(OptionFuture::from(checking)));
        let mut responding = pin!(self.first_response(to, session));
        tokio::select! {
            biased;
            responded = &mut responding => responded?,
            () = &mut checking => responding.await?,
        }
        // The health check is a call of `Status.Ping`, which a user may have implemented with a slow handler. So wait only briefly for its
        // reply. Without a reply in time, the server counts as serving, as it does on gRPC.
        let _ = timeout(SILENCE + began.elapsed() * 2, checking).await;
        Ok(())
    }

    async fn first_response(&self, to: &Peer, session: &dyn Session) -> Result<(), Cause> {
        let began = Instant::now();
        let greeting = async {
            match session.as_rpc_session() {
                Some(session) => session.greet().await,
                None => session.send(PING.request(&PING.header())).await.map(drop),
            }
        };
        let failed = |got: NoGreeting<'_>| Err(got.cause(self.name_of(to), "yamux"));
        match timeout(self.options.connect_timeout, greeting).await {
            Ok(Ok(()) | Err(Cause::Answered(_))) => Ok(()),
            Err(_) if self.greets() => failed(NoGreeting::Silence),
            Ok(Err(Cause::Frozen(_))) | Err(_) => Err(late(to, began.elapsed())),
            Ok(Err(Cause::Connection(error))) => {
                let is_alert = matches!(&*error, ConnectionError::Io(error) if is_peer_alert(error));
                let why = &ErrorChain(&*error);
                failed(if is_alert { NoGreeting::Alert(why) } else { NoGreeting::Failure(why) })
            }
            Ok(Err(_)) => failed(NoGreeting::Failure(&"the server closed the connection")),
        }
    }
}

/// What happened on a new connection instead of the arrival of the server's first frame.
pub(crate) enum NoGreeting<'a> {
    Silence,
    /// The server sent a TLS alert. The text already says how to fix the problem.
    Alert(&'a dyn fmt::Display),
    Failure(&'a dyn fmt::Display),
}

impl NoGreeting<'_> {
    /// Returns the error for the calls that were waiting for the connection. It is a dial error, because none of those calls was sent.
    pub(crate) fn cause(self, server: String, protocol: &str) -> Cause {
        use io::ErrorKind::{ConnectionAborted, TimedOut};
        let with_remedy = |why: &dyn fmt::Display| {
            format!(
                "{why}, before its first frame of {protocol}; check that the server is up, has room for another connection, speaks this \
                 protocol on this port, and uses TLS exactly if the client does"
            )
        };
        let error = match self {
            Self::Silence => {
                io::Error::new(TimedOut, with_remedy(&"the server has accepted the connection and stayed silent"))
            }
            Self::Alert(alert) => io::Error::new(ConnectionAborted, PeerAlert(alert.to_string())),
            Self::Failure(why) => io::Error::new(ConnectionAborted, with_remedy(why)),
        };
        Cause::Dial(Arc::new(DialError { server, step: Step::Connect, cause: DialCause::Io(error) }))
    }
}
