//! Chains, ingress listeners and intentions that a change may break.

use std::collections::{BTreeMap, BTreeSet};

use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{ConfigEntry, ConfigEntryKind, IngressListener, ServiceIntentions};

use super::chain::{Chain, is_http};
use super::dependents::Dependents;
use super::exports::Exported;
use super::scope::links;
use super::view::{Proposal, View};
use super::{WILDCARD, exports};
use crate::tables::records::refusal::{Verdict, quoted, refuse_if};

/// Parts of the configuration to check again.
#[derive(Default)]
pub(super) struct Affected<'a> {
    pub(super) chains: BTreeSet<&'a GoStr>,
    listeners: Vec<&'a IngressListener>,
    intentions: Vec<&'a ServiceIntentions>,
}

/// Facts about a chain on which other entries depend.
struct Traffic {
    protocol: GoStr,
    is_divided: bool,
}

impl<'a> Affected<'a> {
    /// Selects as Consul does: only entries that name the changed one directly, but all intentions. Of these it leaves out those that
    /// are sure to pass, because their stored chain is sound and does not see the changed entry.
    pub(super) fn by(view: View<'a>, dependents: &'a Dependents, proposal: &Proposal<'a>) -> Self {
        use ConfigEntryKind::{IngressGateway, ProxyDefaults, ServiceIntentions};
        let mut affected = Self::default();
        match proposal.kind {
            IngressGateway | ServiceIntentions => affected.add(proposal.new),
            ProxyDefaults => {
                let senders = view.stored_chain_entries().chain(view.stored(IngressGateway));
                affected.add(senders.chain(view.stored(ServiceIntentions)));
            }
            _ => {
                affected.chains.insert(proposal.name);
                let senders = dependents.senders_to(proposal.name).map(|entry| &**entry);
                affected.add(senders.filter(|entry| links(entry).contains(&proposal.name)));
                // The service's own intentions come first, so that a refusal names them.
                affected.add(view.get(&ServiceIntentions, proposal.name));
                let mut doubtful = dependents.reaching(proposal.name);
                doubtful.extend(dependents.unsound());
                affected.add(doubtful.iter().filter_map(|name| view.get(&ServiceIntentions, name)));
            }
        }
        affected
    }

    fn add(&mut self, entries: impl IntoIterator<Item = &'a ConfigEntry>) {
        for entry in entries {
            match entry {
                ConfigEntry::IngressGateway(gateway) => {
                    self.chains.extend(links(entry));
                    self.listeners.extend(gateway.listeners.iter().flatten());
                }
                ConfigEntry::ServiceIntentions(intentions) => {
                    self.chains.insert(entry.name());
                    self.intentions.push(intentions);
                }
                _ => _ = self.chains.insert(entry.name()),
            }
        }
    }

    /// Checks the chains, then the entries that depend on their protocols.
    pub(super) fn check(&self, view: View<'a>, writes_ingress: bool) -> Verdict {
        self.check_with(view, &Exported::of(view), writes_ingress)
    }

    fn check_with(&self, view: View<'a>, exported: &Exported<'_>, writes_ingress: bool) -> Verdict {
        let mut traffic = BTreeMap::new();
        for &service in &self.chains {
            let chain = Chain::of(view, service)?;
            if exported.contains(service) {
                exports::check_chain(view, &chain)?;
            }
            if service != WILDCARD {
                traffic.insert(
                    service,
                    Traffic { is_divided: chain.divides_traffic(), protocol: chain.resolution.protocol },
                );
            }
        }
        self.listeners.iter().try_for_each(|listener| check_listener(listener, writes_ingress, &traffic))?;
        self.intentions.iter().try_for_each(|intentions| check_intentions(intentions, &traffic))
    }
}

/// True if the chain of a `service-intentions` entry passes the checks, and fits the entry's permissions.
pub(super) fn is_sound<'a>(view: View<'a>, exported: &Exported<'_>, intentions: &'a ConfigEntry) -> bool {
    let mut affected = Affected::default();
    affected.add([intentions]);
    affected.check_with(view, exported, false).is_ok()
}

/// Checks that a listener's services have its protocol. A stored TCP listener tolerates any, until requests are routed or split.
fn check_listener(listener: &IngressListener, is_new: bool, traffic: &BTreeMap<&GoStr, Traffic>) -> Verdict {
    for (service, traffic) in listener.services.iter().flatten().filter_map(|it| traffic.get_key_value(&it.name)) {
        let tolerated = !is_new && listener.protocol == "tcp" && !traffic.is_divided;
        refuse_if!(
            traffic.protocol != listener.protocol && !tolerated,
            "service {} has protocol {}, which does not match defined listener protocol {}",
            quoted(service),
            quoted(&traffic.protocol),
            quoted(&listener.protocol)
        );
    }
    Ok(())
}

/// Checks that a service with permissions for requests speaks HTTP.
fn check_intentions(entry: &ServiceIntentions, traffic: &BTreeMap<&GoStr, Traffic>) -> Verdict {
    let Some(Traffic { protocol, .. }) = traffic.get(&entry.name) else { return Ok(()) };
    let mut permissions = entry.sources.iter().flatten().flat_map(|source| source.permissions.iter().flatten());
    refuse_if!(
        permissions.next().is_some() && !is_http(protocol),
        "service {} has protocol {}, which is incompatible with L7 intentions permissions",
        quoted(&entry.name),
        quoted(protocol)
    );
    Ok(())
}
