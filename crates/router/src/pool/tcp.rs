//! Connections to servers over TCP: in clear, in TLS, or through mesh gateways.
use std::{fmt, net::IpAddr, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use proconsul_mux::{
    Route,
    driver::{
        InWords,
        dial::{Cause, DialError, Dialled, Step, Via, dial_from},
    },
    row_of,
};
use proconsul_tls::{Outgoing, Tls};

use super::{
    connect::{Connect, Session},
    session::{RpcSession, RpcSessionOptions},
};
use crate::{DIAL_TIMEOUT, Io, Peer};

/// Mesh gateways that lead to other datacenters.
pub trait Gateways: Send + Sync + 'static {
    /// Returns the address of a gateway that leads to a datacenter, `HOST:PORT`; `None`: there is none.
    fn pick(&self, datacenter: &str) -> Option<String>;

    /// Learns whether a server of a datacenter was reached.
    fn dialled(&self, datacenter: &str, reached: bool);
}

impl<G: Gateways> Gateways for Arc<G> {
    fn pick(&self, datacenter: &str) -> Option<String> {
        (**self).pick(datacenter)
    }

    fn dialled(&self, datacenter: &str, reached: bool) {
        (**self).dialled(datacenter, reached);
    }
}

/// Connects to the server ports of a cluster, as its servers and client agents do.
///
/// With TLS settings that verify outgoing connections, every connection is in TLS, after type byte 3. With gateways, servers of
/// other datacenters are dialled through these, in TLS by an ALPN name.
pub struct TcpConnect {
    datacenter: Arc<str>,
    tls: Option<Tls>,
    gateways: Option<Arc<dyn Gateways>>,
    source: Option<IpAddr>,
    options: RpcSessionOptions,
    local_ping_timeout: Duration,
}

impl TcpConnect {
    /// Connects from this datacenter; `tls`: `None` for connections in clear.
    pub fn new(datacenter: impl Into<Arc<str>>, tls: Option<Tls>) -> Self {
        Self {
            datacenter: datacenter.into(),
            tls,
            gateways: None,
            source: None,
            options: RpcSessionOptions::default(),
            local_ping_timeout: Duration::ZERO,
        }
    }

    /// Reaches other datacenters through mesh gateways. Only servers may do so.
    #[must_use]
    pub fn through(mut self, gateways: impl Gateways) -> Self {
        self.gateways = Some(Arc::new(gateways));
        self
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

    /// Gives the servers of the own datacenter at least this long to respond to a ping. It is for a caller that has to reach one
    /// particular server, such as a follower its leader: if that server is merely slow, a new session only adds more slow round trips.
    #[must_use]
    pub fn with_local_ping_timeout(mut self, timeout: Duration) -> Self {
        self.local_ping_timeout = timeout;
        self
    }

    fn session_options(&self, to: &Peer) -> RpcSessionOptions {
        let least = if to.datacenter == self.datacenter { self.local_ping_timeout } else { Duration::ZERO };
        let ping_timeout = self.options.ping_timeout.map(|timeout| timeout.max(least));
        RpcSessionOptions { ping_timeout, ..self.options.clone() }
    }

    async fn dial(&self, to: &Peer, route: Route) -> Result<InWords<Dialled>, DialError> {
        let server = to.address.to_string();
        let dialled = match self.gateways.as_ref().filter(|_| to.datacenter != self.datacenter) {
            Some(gateways) => {
                let tls = self.tls.as_ref().ok_or_else(|| failed(&server, NO_TLS))?;
                dial_through_from(self.source, &**gateways, tls, &to.datacenter, &to.name, route).await?
            }
            None => {
                let via = self.via(to, route).map_err(|cause| failed(&server, cause))?;
                dial_from(self.source, &server, route, &via, DIAL_TIMEOUT).await?
            }
        };
        Ok(InWords(dialled))
    }

    fn via(&self, to: &Peer, route: Route) -> Result<Via, Cause> {
        if route == Route::RpcInsecure && to.datacenter != self.datacenter {
            return Err(Cause::NoWay("way to other datacenters"));
        }
        let Some(tls) = &self.tls else { return Ok(Via::Plain) };
        let dial = tls.outgoing(Outgoing::TypeByte { dc: &to.datacenter }).map_err(unusable)?;
        Ok(dial.map_or(Via::Plain, Via::TypeByte))
    }
}

/// Cause of a dial through a mesh gateway without TLS, by whose names gateways find the way.
const NO_TLS: Cause = Cause::NoWay("way through a mesh gateway without TLS");

/// Connects to a server of another datacenter through a mesh gateway, in TLS by the route's ALPN name. `node`: its node name; `*`: any
/// server.
///
/// # Errors
/// [`DialError`]: no gateway leads there, TLS is off, or the server was not reached.
pub async fn dial_through(
    gateways: &dyn Gateways,
    tls: &Tls,
    datacenter: &str,
    node: &str,
    route: Route,
) -> Result<Dialled, DialError> {
    dial_through_from(None, gateways, tls, datacenter, node, route).await
}

/// As [`dial_through`], from the local address `source` if there is one.
///
/// # Errors
/// As [`dial_through`].
pub async fn dial_through_from(
    source: Option<IpAddr>,
    gateways: &dyn Gateways,
    tls: &Tls,
    datacenter: &str,
    node: &str,
    route: Route,
) -> Result<Dialled, DialError> {
    let server = format!("{node}.{datacenter}");
    let by_name = || {
        let name = row_of(route).and_then(|row| row.alpn).ok_or(Cause::NoWay("ALPN name"))?;
        let dial = tls.outgoing(Outgoing::Alpn { name, dc: datacenter, node }).map_err(unusable)?;
        dial.map(Via::Native).ok_or(NO_TLS)
    };
    let via = by_name().map_err(|cause| failed(&server, cause))?;
    let Some(gateway) = gateways.pick(datacenter) else {
        let server = format!("a mesh gateway that leads to {datacenter}");
        return Err(DialError { server, step: Step::Resolve, cause: Cause::NoAddress });
    };
    let dialled = dial_from(source, &gateway, route, &via, DIAL_TIMEOUT).await;
    gateways.dialled(datacenter, dialled.is_ok());
    dialled
}

fn failed(server: &str, cause: Cause) -> DialError {
    DialError { server: server.to_owned(), step: Step::Handshake, cause }
}

fn unusable(error: proconsul_tls::DialError) -> Cause {
    Cause::Io(std::io::Error::other(error))
}

impl Connect for TcpConnect {
    fn connect<'a>(&'a self, to: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>> {
        Box::pin(async move {
            let session = RpcSession::dial(self.dial(to, Route::RpcMulti), &self.session_options(to)).await?;
            Ok(Arc::new(session) as Arc<dyn Session>)
        })
    }

    fn open<'a>(&'a self, to: &'a Peer, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>> {
        Box::pin(async move { Ok(Box::new(self.dial(to, route).await?) as Box<dyn Io>) })
    }
}

impl fmt::Debug for TcpConnect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { datacenter, tls, gateways, source, .. } = self;
        let (tls, gateways) = (tls.is_some(), gateways.is_some());
        f.debug_struct("TcpConnect")
            .field("datacenter", datacenter)
            .field("tls", &tls)
            .field("gateways", &gateways)
            .field("source", source)
            .finish()
    }
}
