//! The HTTP, HTTPS and DNS ports.
use std::net::{IpAddr, SocketAddr};

use proconsul_http::{Address, Endpoint};
use proconsul_server::{ListenAt, PortAt};

use super::{
    error::PlacedProblem,
    settings::{Settings, int},
    tree::Value,
};

/// Default of `ports.http`.
pub(crate) const HTTP_PORT_DEFAULT: u16 = 8500;
/// Default of `ports.dns`.
pub(crate) const DNS_PORT_DEFAULT: u16 = 8600;

/// The ports while they are being loaded.
#[derive(Debug, Default)]
pub(super) struct ClientPorts {
    pub(super) http: Requested,
    pub(super) https: Requested,
    pub(super) dns: Requested,
    pub(super) addresses: ClientAddresses,
}

/// Addresses of the ports: `addresses.*`, or else `client_addr`.
#[derive(Debug, Default)]
pub(super) struct ClientAddresses {
    /// `client_addr`, if it is set.
    pub(super) client: Option<Vec<IpAddr>>,
    pub(super) http: Vec<ListenAt>,
    pub(super) https: Vec<ListenAt>,
    pub(super) dns: Vec<ListenAt>,
    /// `recursors`, each as `host:port`.
    pub(super) recursors: Vec<String>,
    /// `auto_config.server_addresses`.
    pub(super) auto_config_servers: Vec<String>,
}

/// Value of a port's key. The meaning of 0 depends on other keys.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Requested {
    #[default]
    Unset,
    Off,
    Zero {
        by_flag: bool,
    },
    Port(u16),
}

pub(super) fn set(
    to: &mut Settings,
    value: &Value,
    field: fn(&mut ClientPorts) -> &mut Requested,
) -> Result<(), String> {
    *field(&mut to.ports) = match int(value)? {
        ..0 => Requested::Off,
        0 => Requested::Zero { by_flag: to.by_flag },
        port => Requested::Port(
            u16::try_from(port).map_err(|_| format!("is {port}: a port is between 1 and 65535, or -1 for none"))?,
        ),
    };
    Ok(())
}

impl Settings {
    /// True if the operating system chooses the server port, or a client agent's gossip port. No deployment of Consul relies on the other
    /// ports of such a node. It runs beside other nodes in a test, and must not take a well-known port by default.
    pub(super) fn has_ephemeral_ports(&self) -> bool {
        self.server.server_port == 0 || self.is_client() && self.gossip.lan.port == PortAt::At(0)
    }

    fn resolve(&self, requested: Requested, default: Option<u16>) -> PortAt {
        match (requested, default) {
            (Requested::Port(port), _) => PortAt::At(port),
            (Requested::Zero { by_flag }, _) if self.has_ephemeral_ports() || (by_flag && !self.is_agent) => {
                PortAt::At(0)
            }
            (Requested::Unset, Some(_)) if self.has_ephemeral_ports() => PortAt::At(0),
            (Requested::Unset, Some(port)) => PortAt::At(port),
            (Requested::Off | Requested::Zero { .. } | Requested::Unset, _) => PortAt::Off,
        }
    }

    /// Sets the listeners of HTTP, HTTPS and DNS, once the addresses are expanded.
    pub(super) fn finish_ports(&mut self) {
        let ClientPorts { http, https, dns, addresses } = std::mem::take(&mut self.ports);
        if let Some(client) = addresses.client {
            self.node.client_addresses = client;
        }
        for (requested, default, places, endpoint) in [
            (http, Some(HTTP_PORT_DEFAULT), addresses.http, Endpoint::http as fn(Address) -> Endpoint),
            (https, None, addresses.https, Endpoint::https),
        ] {
            let PortAt::At(port) = self.resolve(requested, default) else { continue };
            self.http.endpoints.extend(places.into_iter().map(|place| {
                endpoint(match place {
                    ListenAt::Ip(ip) => Address::Tcp(SocketAddr::new(ip, port)),
                    ListenAt::Unix(path) => Address::Unix(path),
                })
            }));
        }
        self.dns.translate_wan_addrs = self.http.translate_wan_addrs;
        for recursor in addresses.recursors {
            if !self.dns.recursors.contains(&recursor) {
                self.dns.recursors.push(recursor);
            }
        }
        if let PortAt::At(port) = self.resolve(dns, Some(DNS_PORT_DEFAULT)) {
            let address = |place| if let ListenAt::Ip(ip) = place { Some(SocketAddr::new(ip, port)) } else { None };
            self.dns.addresses = addresses.dns.into_iter().filter_map(address).collect();
        }
    }

    /// Reports a port of HTTP, HTTPS, DNS or gRPC that was set to the number of another TCP port at the same address. A clash with the
    /// default of such a port shows only when the node listens, because `validate` may not see the file that replaces the default.
    pub(super) fn check_listeners(&self, problems: &mut Vec<PlacedProblem>) {
        let (server, gossip) = (&self.server, &self.gossip);
        let mut all: Vec<(&str, SocketAddr)> = Vec::new();
        for endpoint in &self.http.endpoints {
            if let Address::Tcp(address) = endpoint.address {
                all.push((if endpoint.is_tls { "ports.https" } else { "ports.http" }, address));
            }
        }
        all.extend(self.dns.addresses.iter().map(|address| ("ports.dns", *address)));
        let required =
            |(key, ip, port)| if let PortAt::At(port) = port { Some((key, SocketAddr::new(ip, port))) } else { None };
        let grpc = [
            (("ports.grpc", server.grpc_addr, server.grpc), &server.grpc_listen),
            (("ports.grpc_tls", server.grpc_tls_addr, server.grpc_tls), &server.grpc_tls_listen),
        ];
        all.extend(grpc.into_iter().filter(|(_, several)| several.is_empty()).filter_map(|(one, _)| required(one)));
        all.retain(|(key, _)| self.problem_at(key, "").is_some());
        let for_clients = all.len();
        all.extend(required(("ports.serf_lan", gossip.lan.bind, gossip.lan.port)));
        if self.is_server {
            all.push(("ports.server", SocketAddr::new(server.bind_addr, server.server_port)));
            all.extend(required(("ports.serf_wan", gossip.wan.bind, gossip.wan.port)));
        }
        for (at, (key, own)) in all.iter().enumerate().take(for_clients) {
            let mut later = all.iter().skip(at + 1);
            let Some((other, _)) = later.find(|(other, address)| other != key && overlap(*own, *address)) else {
                continue;
            };
            let text =
                format!("is {}, and so is {other} at the same address: give one of them another port", own.port());
            return problems.extend(self.problem_at(key, &text));
        }
    }
}

fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let has_wildcard = one.is_ipv4() == other.is_ipv4() && (one.ip().is_unspecified() || other.ip().is_unspecified());
    one.port() != 0 && one.port() == other.port() && (one.ip() == other.ip() || has_wildcard)
}
