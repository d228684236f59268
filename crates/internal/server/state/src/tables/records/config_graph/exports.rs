//! Rules for services that peers may call.

use std::collections::BTreeSet;

use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{ConfigEntry, ConfigEntryKind, ServiceResolver};

use super::chain::{Chain, is_http};
use super::scope::Scope;
use super::target::Target;
use super::view::{View, find};
use super::{DEFAULT, WILDCARD};
use crate::tables::records::refusal::{Verdict, quoted, refuse_if};
use crate::tables::records::refused;

/// Services that are exported to any peer.
pub(super) struct Exported<'a> {
    view: View<'a>,
    listed: BTreeSet<&'a GoStr>,
    has_wildcard: bool,
}

impl<'a> Exported<'a> {
    pub(super) fn of(view: View<'a>) -> Self {
        let services = find!(view, ExportedServices, DEFAULT.as_bytes()).and_then(|entry| entry.services.as_ref());
        let to_peers =
            services.into_iter().flatten().filter(|it| it.consumers.iter().flatten().any(|by| !by.peer.is_empty()));
        let mut listed: BTreeSet<&GoStr> = to_peers.map(|service| &service.name).collect();
        let has_wildcard = listed.remove(&GoStr::from(WILDCARD));
        Self { view, listed, has_wildcard }
    }

    /// The wildcard stands for all chains. Consul counts the name of a write among them, but not the name of a removal, whatever
    /// the kind of the entry is.
    pub(super) fn contains(&self, service: &GoStr) -> bool {
        use ConfigEntryKind::{ServiceResolver, ServiceRouter, ServiceSplitter};
        let has_entry =
            |kind: &ConfigEntryKind| self.view.get(kind, service).is_some_and(|entry| entry.name() == service);
        let is_chain = || match self.view.proposal {
            Some(proposal) if proposal.name == service => proposal.new.is_some(),
            _ => [ServiceRouter, ServiceSplitter, ServiceResolver].iter().any(has_entry),
        };
        self.listed.contains(service) || (self.has_wildcard && is_chain())
    }

    fn all(&self) -> BTreeSet<&'a GoStr> {
        let proposed = self.view.proposal.map(|proposal| proposal.name);
        let chains = self.view.stored_chain_entries().map(ConfigEntry::name).chain(proposed);
        chains.filter(|name| self.contains(name)).chain(self.listed.iter().copied()).collect()
    }
}

/// Checks a new list of exports.
pub(super) fn check_all(view: View<'_>) -> Verdict {
    Exported::of(view).all().into_iter().try_for_each(|service| check_local(&Scope::of(view, service)))
}

/// Checks the new chain of an exported service. Without HTTP a peer verifies the certificate of the target itself, so the chain
/// must not come to end at another identity.
pub(super) fn check_chain<'a>(view: View<'a>, chain: &Chain<'a>) -> Verdict {
    let new = &chain.resolution;
    check_local(&new.scope)?;
    if is_http(&new.protocol) {
        return Ok(());
    }
    let service = quoted(new.scope.service);
    let old = Chain::of(view.before(), new.scope.service)
        .map_err(|cause| refused(format!("error compiling current discovery chain for {service}: {cause}")))?;
    let known: BTreeSet<_> = old.resolution.regular_targets().map(Target::identity).collect();
    for target in new.regular_targets() {
        refuse_if!(
            !known.contains(&target.identity()),
            "peer exported service {service} uses protocol={} and cannot introduce new discovery chain targets like {}",
            quoted(&new.protocol),
            quoted(&target.id())
        );
    }
    Ok(())
}

/// Checks that no resolver of a chain sends traffic out of this datacenter.
fn check_local(scope: &Scope<'_>) -> Verdict {
    let Some(exit) = scope.resolvers().find_map(exit_of) else { return Ok(()) };
    Err(refused(format!("peer exported service {} contains {exit}", quoted(scope.service))))
}

/// Consul's words for the way in which a resolver leaves the datacenter. A failover to a peer is allowed.
fn exit_of(resolver: &ServiceResolver) -> Option<&'static str> {
    let fails_over = resolver.failover.iter().flatten().any(|(_, failover)| {
        failover.datacenters.as_ref().is_some_and(|all| !all.is_empty())
            || failover.targets.iter().flatten().any(|to| !to.datacenter.is_empty())
    });
    match &resolver.redirect {
        Some(to) if !to.datacenter.is_empty() => Some("cross-datacenter resolver redirect"),
        Some(to) if !to.peer.is_empty() => Some("cross-peer resolver redirect"),
        _ => fails_over.then_some("cross-datacenter failover"),
    }
}
