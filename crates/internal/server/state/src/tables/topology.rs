//! The table of which services call which, derived from the upstreams that proxies register and from ingress gateways.
//!
//! The links follow from the catalog and the gateways' rows, whatever the order of events. Snapshots have only their index.
//! Source: `catalog.go`, `mesh-topology`.

use std::collections::BTreeSet;

use proconsul_msgpack::GoStr;
use proconsul_structs::gateway::GatewayService;
use proconsul_structs::service::ServiceKind;
use proconsul_types::WireText;

use super::entry_rules::quoted;
use super::keys::compose;
use super::transaction::Transaction;
use super::{StoredInstance, Tables};
use crate::{Peer, Radix, Watch, WatchSet};

/// Consul's name for the index of the links.
const INDEX: &str = "mesh-topology";

/// Calling services by upstream and own name, each with the number of registrations that say so.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Callers(Radix<(GoStr, usize)>);

impl Callers {
    /// Counts the upstreams of an instance that comes (`by` is 1) or goes (-1).
    pub(super) fn count(&mut self, row: &StoredInstance, by: isize) {
        let caller = &row.shared_proxy_config().destination_service_name;
        for upstream in upstreams(row) {
            let key = [&compose(&[upstream]), caller.as_bytes()].concat();
            match self.0.get(&key).map_or(0, |(_, count)| *count).saturating_add_signed(by) {
                0 => self.0.remove(&key),
                count => self.0.insert(&key, (caller.clone(), count)),
            };
        }
    }
}

/// Services that a local proxy lists as its upstreams.
fn upstreams(row: &StoredInstance) -> impl Iterator<Item = &GoStr> {
    let is_local_proxy = *row.kind() == ServiceKind::ConnectProxy && row.peer_name().is_empty();
    let listed = row.shared_proxy_config().upstreams.as_ref().filter(|_| is_local_proxy).into_iter().flatten();
    listed.filter(|it| it.destination_type != "prepared_query").map(|it| &it.destination_name)
}

/// True if a gateway's row says that the gateway calls one service.
fn is_link(row: &GatewayService) -> bool {
    row.gateway_kind == ServiceKind::IngressGateway && row.service.name != "*"
}

impl Tables {
    /// The services that a service's proxies list as upstreams, or that it serves as an ingress gateway. Watches them. The index
    /// is the index of all links.
    pub fn registered_upstreams(&self, service: &[u8], watches: &mut WatchSet) -> (u64, BTreeSet<GoStr>) {
        watches.add(|| Watch::service(Peer::LOCAL, service));
        watches.add(|| Watch::gateway_services(service));
        let listed = self.services.reached(Peer::LOCAL, service).flat_map(|proxy| upstreams(proxy));
        let served = self.gateways.of(service).filter(|row| is_link(row)).map(|row| &row.service.name);
        (self.indexes.named(INDEX), listed.chain(served).cloned().collect())
    }

    /// The services with a registered upstream whose discovery chain, in `datacenter`, ends at a service. Watches all instances
    /// and config entries. The index is the index of all links or of the entries.
    ///
    /// # Errors
    /// The chain of the service, or of such an upstream, does not compile.
    pub fn registered_downstreams(
        &self,
        service: &GoStr,
        datacenter: &[u8],
        watches: &mut WatchSet,
    ) -> Result<(u64, BTreeSet<GoStr>), WireText> {
        watches.add(|| Watch::all_services(Peer::LOCAL));
        let is_wanted = |start: &GoStr| start == service || self.callers(start).next().is_some();
        let (index, sources) = self.chain_sources(service, datacenter, is_wanted, watches).map_err(|cause| {
            WireText::other(format!("failed to get sources for discovery chain target {}: {cause}", quoted(service)))
        })?;
        Ok((
            self.indexes.named(INDEX).max(index),
            sources.iter().flat_map(|start| self.callers(start)).cloned().collect(),
        ))
    }

    fn callers(&self, upstream: &[u8]) -> impl Iterator<Item = &GoStr> {
        let proxied = self.services.callers.0.values_below(&compose(&[upstream])).map(|(caller, _)| caller);
        proxied.chain(self.gateways.serving(upstream).filter(|row| is_link(row)).map(|row| &row.gateway.name))
    }
}

impl Transaction<'_> {
    /// Moves the index of the links if an instance that came, changed or went has any.
    pub(super) fn touch_links_of_instance(&mut self, row: &StoredInstance) {
        if upstreams(row).next().is_some() {
            self.tables.indexes.raise(INDEX, self.index);
        }
    }

    /// Moves the index of the links if a gateway whose rows changed is an ingress gateway.
    pub(super) fn touch_links_of_gateway(&mut self, kind: &ServiceKind) {
        if *kind == ServiceKind::IngressGateway {
            self.tables.indexes.raise(INDEX, self.index);
        }
    }
}
