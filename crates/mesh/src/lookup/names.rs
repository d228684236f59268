//! Assigns the names by which an RPC client distinguishes servers that share an address, and finds the service that a server's certificate
//! must identify.
//!
//! Consul's catalog may list one address under two services that the same client calls, for example after a port was reused. A connection
//! that was verified for one service must not carry calls for the other, so the service that was listed later gets a generated server name.
use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use super::{Endpoint, Routing};
use crate::identity::ServiceName;

#[derive(Default)]
pub(super) struct ServerNames {
    pub(super) routing: Routing,
    /// For each address, the first service that the catalog listed at it.
    ///
    /// If another service has the same address, that one is dialled under a generated server name, so that the two never share a
    /// connection.
    owners: HashMap<SocketAddr, ServiceName>,
    aliases: RandomState,
}

impl ServerNames {
    pub(super) fn set_routing(&mut self, routing: Routing) {
        let mut earlier = std::mem::take(&mut self.owners);
        for Endpoint { address, service, .. } in routing.endpoints() {
            self.owners.entry(*address).or_insert_with(|| earlier.remove(address).unwrap_or_else(|| service.clone()));
        }
        self.routing = routing;
    }

    pub(super) fn name_of(&self, Endpoint { address, sni, service, .. }: &Endpoint) -> Option<Arc<str>> {
        let alias = || format!("service-{:x}", self.aliases.hash_one(service)).into();
        sni.clone().or_else(|| (self.owners.get(address) != Some(service)).then(alias))
    }

    /// Returns the endpoint for a TLS handshake with `address` and the server name `name`. For a server that has no name, `name` is its IP
    /// address.
    pub(super) fn find(&self, address: SocketAddr, name: &str) -> Option<&Endpoint> {
        let name = name.parse::<IpAddr>().is_err().then_some(name);
        self.routing.endpoints().find(|it| it.address == address && self.name_of(it).as_deref() == name)
    }

    pub(super) fn connect_timeout(&self, address: SocketAddr) -> Option<Duration> {
        self.routing.endpoints().find(|it| it.address == address)?.connect_timeout
    }
}
