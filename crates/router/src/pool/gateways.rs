//! Connections to other datacenters through mesh gateways.
use std::{net::IpAddr, sync::Arc};

use proconsul_mux::{
    Route,
    driver::dial::{Cause, DialError, Dialled, Step, Via, dial_from},
    internal::{DialledExt as _, row_of},
};
use proconsul_tls::{Outgoing, Tls};

use crate::DIAL_TIMEOUT;

/// Mesh gateways that lead to other datacenters.
pub trait Gateways: Send + Sync + 'static {
    /// Returns the address (`HOST:PORT`) of a gateway that leads to this datacenter, or `None` if there is no such gateway.
    fn pick(&self, datacenter: &str) -> Option<String>;

    /// Called after each dial through a gateway, with whether the dial reached a server of the datacenter.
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

/// The error for a dial through a mesh gateway while TLS is off. Gateways need TLS, because they route by its server name (SNI).
pub(super) const NO_TLS: Cause = Cause::NoWay("way through a mesh gateway without TLS");

/// Connects to a server of another datacenter through a mesh gateway, over TLS with `route` selected by ALPN.
///
/// `node` is the server's node name, or `*` for any server. `source` is the local address to connect from, if it matters.
///
/// # Errors
/// [`DialError`]: no gateway leads there, TLS is off, or the server was not reached.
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
    Ok(dialled?.following_reloads(tls, &via))
}

pub(super) fn failed(server: &str, cause: Cause) -> DialError {
    DialError { server: server.to_owned(), step: Step::Handshake, cause }
}

pub(super) fn unusable(error: proconsul_tls::DialError) -> Cause {
    Cause::Io(std::io::Error::other(error))
}
