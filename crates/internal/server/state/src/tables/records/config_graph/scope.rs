//! Finds the config entries that the discovery chain of one service can see.

use std::collections::BTreeSet;

use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{
    ConfigEntry, ConfigEntryKind, ProxyDefaults, ServiceDefaults, ServiceResolver, ServiceRouter, ServiceSplitter,
};

use super::target::or;
use super::view::{View, find};
use super::{GLOBAL, WILDCARD};
use crate::tables::transaction::folded;

/// Services whose entries a chain sees. Any other, such as the target of a failover to a peer, counts as one without entries.
pub(super) struct Scope<'a> {
    view: View<'a>,
    /// Service at which the chain begins.
    pub(super) service: &'a GoStr,
    split: BTreeSet<&'a [u8]>,
    resolved: BTreeSet<&'a [u8]>,
    /// False if routers and splitters are passed over.
    may_divide: bool,
}

impl<'a> Scope<'a> {
    pub(super) fn of(view: View<'a>, service: &'a GoStr) -> Self {
        let routed = view.get(&ConfigEntryKind::ServiceRouter, service).map_or_else(|| vec![service], links);
        let split =
            reachable(view, &ConfigEntryKind::ServiceSplitter, routed.into_iter().map(GoStr::as_bytes).collect());
        let resolved = reachable(view, &ConfigEntryKind::ServiceResolver, split.iter().copied().collect());
        Self { view, service, split, resolved, may_divide: true }
    }

    /// Passes over routers and splitters from now on. True if the chain would have begun with one.
    pub(super) fn forbid_division(&mut self) -> bool {
        let would_divide = self.router().is_some() || self.splitter(self.service).is_some();
        self.may_divide = false;
        would_divide
    }

    /// Kinds and names of all entries that count, whether or not they exist.
    pub(super) fn keys(&self) -> impl Iterator<Item = (ConfigEntryKind, &'a [u8])> {
        use ConfigEntryKind as Kind;
        let own = self.service.as_bytes();
        [(Kind::ProxyDefaults, GLOBAL.as_bytes()), (Kind::ServiceRouter, own), (Kind::ServiceDefaults, own)]
            .into_iter()
            .chain(self.split.iter().map(|&name| (Kind::ServiceSplitter, name)))
            .chain(
                self.resolved.iter().flat_map(|&name| [(Kind::ServiceResolver, name), (Kind::ServiceDefaults, name)]),
            )
    }

    /// Peers that the resolvers name.
    pub(super) fn peers(&self) -> impl Iterator<Item = &'a GoStr> {
        let named = self.resolvers().flat_map(|resolver| {
            let standbys = resolver.failover.iter().flatten().flat_map(|(_, it)| it.targets.iter().flatten());
            resolver.redirect.iter().map(|to| &to.peer).chain(standbys.map(|to| &to.peer))
        });
        named.filter(|peer| !peer.is_empty())
    }

    pub(super) fn global(&self) -> Option<&'a ProxyDefaults> {
        find!(self.view, ProxyDefaults, GLOBAL.as_bytes()).map(|nested| &**nested)
    }

    pub(super) fn router(&self) -> Option<&'a ServiceRouter> {
        find!(self.view, ServiceRouter, self.service).filter(|_| self.may_divide)
    }

    pub(super) fn splitter(&self, service: &[u8]) -> Option<&'a ServiceSplitter> {
        find!(self.view, ServiceSplitter, service).filter(|_| self.may_divide && self.split.contains(service))
    }

    pub(super) fn resolver(&self, service: &[u8]) -> Option<&'a ServiceResolver> {
        find!(self.view, ServiceResolver, service).filter(|_| self.resolved.contains(service))
    }

    pub(super) fn resolvers(&self) -> impl Iterator<Item = &'a ServiceResolver> {
        self.resolved.iter().filter_map(|service| self.resolver(service))
    }

    pub(super) fn defaults(&self, service: &[u8]) -> Option<&'a ServiceDefaults> {
        find!(self.view, ServiceDefaults, service)
            .filter(|_| service == self.service.as_bytes() || self.resolved.contains(service))
    }

    /// Protocol of a service, in lower case. Its `service-defaults` override the `proxy-defaults` even if they name no protocol.
    pub(super) fn protocol(&self, service: &[u8]) -> GoStr {
        let global = || self.global().map(|all| &all.protocol);
        let named = self.defaults(service).map(|own| &own.protocol).or_else(global);
        named.filter(|name| !name.is_empty()).map_or_else(|| GoStr::from("tcp"), |name| folded(name))
    }
}

/// The given services, and all to which entries of one kind lead from them.
fn reachable<'a>(view: View<'a>, kind: &ConfigEntryKind, mut pending: Vec<&'a [u8]>) -> BTreeSet<&'a [u8]> {
    let mut seen = BTreeSet::new();
    while let Some(service) = pending.pop() {
        if seen.insert(service) {
            pending.extend(view.get(kind, service).into_iter().flat_map(links).map(GoStr::as_bytes));
        }
    }
    seen
}

/// Services to which an entry sends traffic. A router's service is included; the service of a splitter or resolver is not.
pub(super) fn links(entry: &ConfigEntry) -> Vec<&GoStr> {
    let own = entry.name();
    let is_another = |name: &&GoStr| !name.is_empty() && *name != own;
    match entry {
        ConfigEntry::ServiceRouter(router) => {
            let destinations = router.routes.iter().flatten().filter_map(|route| route.destination.as_ref());
            destinations.map(|to| or(&to.service, own)).chain([own]).collect()
        }
        ConfigEntry::ServiceSplitter(splitter) => {
            splitter.splits.iter().flatten().map(|split| &split.service).filter(is_another).collect()
        }
        ConfigEntry::ServiceResolver(resolver) => {
            let failovers = resolver.failover.iter().flatten().flat_map(|(_, failover)| {
                let targets = failover.targets.as_deref().unwrap_or_default();
                let local = targets.iter().filter(|to| to.peer.is_empty()).map(|to| &to.service);
                local.chain(targets.is_empty().then_some(&failover.service))
            });
            resolver.redirect.iter().map(|to| &to.service).chain(failovers).filter(is_another).collect()
        }
        ConfigEntry::IngressGateway(gateway) => {
            let services = gateway.listeners.iter().flatten().flat_map(|listener| listener.services.iter().flatten());
            services.map(|service| &service.name).filter(|name| *name != WILDCARD).collect()
        }
        _ => Vec::new(),
    }
}
