//! Connections to servers over TCP: in plaintext, over TLS, or through mesh gateways.
use std::{fmt, net::IpAddr, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
#[cfg(feature = "tls")]
use proconsul_mux::internal::DialledExt as _;
use proconsul_mux::{
    Route,
    driver::{
        Tls,
        dial::{DialError, Dialled, Via, dial_from},
    },
};
#[cfg(feature = "tls")]
use proconsul_mux::{driver::dial::Cause, internal::InWords};
#[cfg(feature = "tls")]
use proconsul_tls::Outgoing;
use proconsul_types::Secret;

#[cfg(feature = "tls")]
use super::gateways::{Gateways, NO_TLS, dial_through_from, failed, unusable};
use super::{
    connect::{Connect, Session},
    retransmissions::Retransmissions,
    session::{RpcSession, RpcSessionOptions},
};
use crate::{DIAL_TIMEOUT, Io, Peer};

/// Connects to the server ports of a cluster, as its servers and client agents do.
///
/// If the TLS settings verify outgoing connections, every connection sends the type byte 3 and then starts TLS. An open connection fails
/// when the TLS settings are reloaded and the new settings would reject it.
pub struct TcpConnect {
    datacenter: Arc<str>,
    tls: Option<Tls>,
    #[cfg(feature = "tls")]
    gateways: Option<Arc<dyn Gateways>>,
    source: Option<IpAddr>,
    options: RpcSessionOptions,
    local_ping_timeout: Duration,
    local_user_timeout: Option<Duration>,
    pub(super) retransmissions: Option<Retransmissions>,
    token: Option<Arc<Secret>>,
}

impl TcpConnect {
    /// Creates a connector for a node in `datacenter`. If `tls` is `None`, connections are in plaintext.
    pub fn new(datacenter: impl Into<Arc<str>>, tls: Option<Tls>) -> Self {
        Self {
            datacenter: datacenter.into(),
            tls,
            #[cfg(feature = "tls")]
            gateways: None,
            source: None,
            options: RpcSessionOptions::default(),
            local_ping_timeout: Duration::ZERO,
            local_user_timeout: None,
            retransmissions: None,
            token: None,
        }
    }

    /// Connects from this local address, as Consul does from its `bind_addr`. See [`dial_from`] for the exceptions.
    #[must_use]
    pub fn with_source(mut self, source: IpAddr) -> Self {
        self.source = Some(source);
        self
    }

    /// Sets the options of sessions.
    #[must_use]
    pub fn with_session_options(mut self, options: RpcSessionOptions) -> Self {
        self.options = options;
        self
    }

    /// See [`RpcSession::with_token`].
    #[must_use]
    pub fn with_token(self, token: Option<Arc<Secret>>) -> Self {
        Self { token, ..self }
    }

    fn session_options(&self, to: &Peer) -> RpcSessionOptions {
        let least = if to.datacenter == self.datacenter { self.local_ping_timeout } else { Duration::ZERO };
        let ping_timeout = self.options.ping_timeout.map(|timeout| timeout.max(least));
        RpcSessionOptions { ping_timeout, ..self.options.clone() }
    }

    fn limit_delivery(&self, mut dialled: Dialled, to: &Peer, route: Route) -> Dialled {
        // Raft and snapshot connections get no `TCP_USER_TIMEOUT`. That timeout also closes a connection whose reader pauses, as the reader
        // of a snapshot may.
        let carries_calls = !matches!(route, Route::Raft | Route::Snapshot);
        if let Some(retransmissions) = self.retransmissions.as_ref().filter(|_| carries_calls) {
            let usual_limit = self.local_user_timeout.filter(|_| to.datacenter == self.datacenter);
            retransmissions.follow(&mut dialled, to, usual_limit);
        }
        dialled
    }

    #[cfg(not(feature = "tls"))]
    async fn dial(&self, to: &Peer, route: Route) -> Result<impl Io + use<>, DialError> {
        let dialled = dial_from(self.source, &to.address.to_string(), route, &Via::Plain, DIAL_TIMEOUT).await?;
        Ok(self.limit_delivery(dialled, to, route))
    }

    #[cfg(feature = "tls")]
    async fn dial(&self, to: &Peer, route: Route) -> Result<InWords<Dialled>, DialError> {
        let server = to.address.to_string();
        let dialled = match self.gateways.as_ref().filter(|_| to.datacenter != self.datacenter) {
            Some(gateways) => {
                let tls = self.tls.as_ref().ok_or_else(|| failed(&server, NO_TLS))?;
                dial_through_from(self.source, &**gateways, tls, &to.datacenter, &to.name, route).await?
            }
            None => {
                let via = self.via(to, route).map_err(|cause| failed(&server, cause))?;
                let dialled = dial_from(self.source, &server, route, &via, DIAL_TIMEOUT).await?;
                match &self.tls {
                    Some(tls) => dialled.following_reloads(tls, &via),
                    None => dialled,
                }
            }
        };
        Ok(InWords(self.limit_delivery(dialled, to, route)))
    }

    #[cfg(feature = "tls")]
    fn via(&self, to: &Peer, route: Route) -> Result<Via, Cause> {
        if route == Route::RpcInsecure && to.datacenter != self.datacenter {
            return Err(Cause::NoWay("way to other datacenters"));
        }
        let Some(tls) = &self.tls else { return Ok(Via::Plain) };
        let dial = tls.outgoing(Outgoing::TypeByte { dc: &to.datacenter }).map_err(unusable)?;
        Ok(dial.map_or(Via::Plain, Via::TypeByte))
    }
}

/// The settings of a [`TcpConnect`] that only Consul's own agents and servers need.
pub trait TcpConnectExt {
    /// Connects to other datacenters through mesh gateways, over TLS with the protocol selected by ALPN. Only servers may do so.
    #[cfg(feature = "tls")]
    #[must_use]
    fn through(self, gateways: impl Gateways) -> Self;

    /// Gives the servers of the local datacenter at least this long to respond to a ping.
    ///
    /// Use this for a caller that must reach one particular server, such as a follower that forwards to its leader. If that server is
    /// merely slow, replacing the session only adds more slow round trips.
    #[must_use]
    fn with_local_ping_timeout(self, timeout: Duration) -> Self;

    /// Stops TCP from retransmitting a write that its caller has given up on, once the write's connection is closed or later writes go to
    /// another server.
    ///
    /// The connector must be told which writes were given up, which a router does if it has the policy of a Consul agent or server. Each
    /// connection for calls uses a second file descriptor, through which its `TCP_USER_TIMEOUT` is changed. This has an effect only on
    /// Linux.
    #[must_use]
    fn with_ordered_writes(self) -> Self;

    /// Sets `TCP_USER_TIMEOUT` on connections for calls within the local datacenter.
    ///
    /// Such a connection is dropped once sent data has been unacknowledged for `timeout`, so that no request arrives later than that. This
    /// implies [`with_ordered_writes`](Self::with_ordered_writes).
    #[must_use]
    fn with_local_user_timeout(self, timeout: Duration) -> Self;
}

impl TcpConnectExt for TcpConnect {
    #[cfg(feature = "tls")]
    fn through(mut self, gateways: impl Gateways) -> Self {
        self.gateways = Some(Arc::new(gateways));
        self
    }

    fn with_local_ping_timeout(mut self, timeout: Duration) -> Self {
        self.local_ping_timeout = timeout;
        self
    }

    fn with_ordered_writes(self) -> Self {
        Self { retransmissions: Some(Retransmissions::default()), ..self }
    }

    fn with_local_user_timeout(self, timeout: Duration) -> Self {
        Self { local_user_timeout: Some(timeout), ..self.with_ordered_writes() }
    }
}

impl Connect for TcpConnect {
    fn connect<'a>(&'a self, to: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>> {
        Box::pin(async move {
            let session = RpcSession::dial(self.dial(to, Route::RpcMulti), &self.session_options(to)).await?;
            Ok(Arc::new(session.with_token(self.token.clone())) as Arc<dyn Session>)
        })
    }

    fn open<'a>(&'a self, to: &'a Peer, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>> {
        Box::pin(async move { Ok(Box::new(self.dial(to, route).await?) as Box<dyn Io>) })
    }

    fn as_tcp_connect(&self) -> Option<&Self> {
        Some(self)
    }
}

impl fmt::Debug for TcpConnect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("TcpConnect");
        fields.field("datacenter", &self.datacenter).field("tls", &self.tls.is_some());
        #[cfg(feature = "tls")]
        fields.field("gateways", &self.gateways.is_some());
        fields.field("source", &self.source).finish()
    }
}
