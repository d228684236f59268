//! HTTP and TCP routes in one form.
use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{ApiGatewayListenerProtocol as Protocol, ConfigEntry, ResourceReference};

use super::conditions::{ACCEPTED, Conditions, INVALID_CHAIN, NO_UPSTREAMS};

pub(super) struct Route<'a> {
    pub(super) entry: &'a ConfigEntry,
    pub(super) protocol: Protocol,
    pub(super) parents: &'a [ResourceReference],
    pub(super) services: Vec<&'a GoStr>,
    hostnames: &'a [GoStr],
}

impl<'a> Route<'a> {
    pub(super) fn of(entry: &'a ConfigEntry) -> Option<Self> {
        let (protocol, parents, services, hostnames) = match entry {
            ConfigEntry::HttpRoute(route) => {
                let services = route.rules.iter().flatten().flat_map(|rule| rule.services.iter().flatten());
                (
                    Protocol::Http,
                    &route.parents,
                    services.map(|service| &service.name).collect(),
                    route.hostnames.as_deref(),
                )
            }
            ConfigEntry::TcpRoute(route) => (
                Protocol::Tcp,
                &route.parents,
                route.services.iter().flatten().map(|service| &service.name).collect(),
                None,
            ),
            _ => return None,
        };
        let (parents, hostnames) = (parents.as_deref().unwrap_or_default(), hostnames.unwrap_or_default());
        Some(Self { entry, protocol, parents, services, hostnames })
    }

    /// Judges the route by its last service. Consul does so, and a stricter rule would unbind routes at a change of leader.
    ///
    /// An HTTP route may lead to an `http2` or `grpc` service only with `has_http2`: it names a listener with one of these protocols.
    pub(super) fn acceptance(
        &self,
        has_http2: bool,
        protocol_of: impl FnOnce(&'a GoStr) -> Result<GoStr, String>,
    ) -> Conditions {
        let allows_http2 = has_http2 && self.protocol == Protocol::Http;
        let fits = |protocol: &GoStr| {
            *protocol == GoStr::from(&self.protocol)
                || (allows_http2 && matches!(protocol.as_bytes(), b"http2" | b"grpc"))
        };
        match self.services.last().copied().map(protocol_of) {
            None => Conditions::new(NO_UPSTREAMS, "route must target at least one upstream service"),
            Some(Ok(protocol)) if fits(&protocol) => Conditions::new(ACCEPTED, "route is valid"),
            Some(Ok(_)) => Conditions::new(INVALID_CHAIN, "route protocol does not match targeted service protocol"),
            Some(Err(why)) => Conditions::new(INVALID_CHAIN, &why),
        }
    }

    /// True if the route names no host, or one that a listener with this host name takes.
    pub(super) fn shares_host_with(&self, listener: &[u8]) -> bool {
        let is_wildcard = listener.is_empty() || listener.contains(&b'*');
        let ([b'*', b'.', name @ ..] | [b'*' | b'.', name @ ..] | name) = listener;
        let fits = |host: &GoStr| if is_wildcard { host.ends_with(name) } else { host.as_bytes() == name };
        self.hostnames.is_empty() || self.hostnames.iter().any(fits)
    }
}
