//! Authorizes access to service names that differ only in letter case. Lookups treat them as one service, but an ACL rule grants only one
//! spelling.
use std::collections::{BTreeMap, BTreeSet};

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{InstanceSelector, Peer, StoredInstance, Tables, WatchSet};
use proconsul_structs::{
    config_entry::{ConfigEntry, ConfigEntryKind as Kind},
    service::ServiceKind,
};
use proconsul_types::internal::fold::{fold, same};

use crate::{Access, Rights};

/// End of the error for a write that would add a second spelling.
pub const SECOND_SPELLING: &str = "(the name is in use in that letter case: use the same spelling, or another name)";

/// Kinds of config entries that have the name of a service.
pub const SERVICE_KINDS: &[Kind] = &[
    Kind::ServiceDefaults,
    Kind::ServiceIntentions,
    Kind::ServiceResolver,
    Kind::ServiceRouter,
    Kind::ServiceSplitter,
    Kind::ApiGateway,
    Kind::IngressGateway,
    Kind::TerminatingGateway,
];

/// The spellings of one name that are in use.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Spellings {
    /// Names of instances, and destinations of proxies.
    pub registered: BTreeSet<GoStr>,
    /// Names of config entries, and names in writes that are in flight.
    pub others: BTreeSet<GoStr>,
}

impl Spellings {
    /// Looks up a name. No other spelling restricts a lower-case name that has instances, so that case needs no scan.
    pub fn of(at: &Tables, name: &GoStr) -> Self {
        if is_lower_case(name) && is_first_spelling(at, name) {
            return Self { registered: [name.clone()].into(), ..Self::default() };
        }
        let mut found = Self::default();
        for selector in [InstanceSelector::ALL, InstanceSelector::Connect] {
            let (_, instances) = at.catalog_instances(Peer::LOCAL, name, selector, &mut WatchSet::off());
            let names = instances.into_iter().flat_map(|instance| names_of(instance));
            for spelling in names {
                if !found.registered.contains(spelling) && same(spelling, name) {
                    found.registered.insert(spelling.clone());
                }
            }
        }
        found.others.extend(SERVICE_KINDS.iter().filter_map(|kind| entry_name(at, kind, name)));
        found
    }

    /// Returns the spellings whose permission a new instance needs. A service that has instances can grow although a record in another
    /// spelling exists, but not into the lookups of a lower-case service.
    pub(crate) fn against_instance<'a>(&'a self, name: &'a GoStr) -> impl Iterator<Item = &'a GoStr> {
        let is_new = !self.registered.contains(name);
        self.except(name).filter(move |other| is_new || (is_lower_case(other) && self.registered.contains(*other)))
    }

    /// Returns the spellings whose permission a new config entry needs.
    pub fn against_entry<'a>(&'a self, name: &'a GoStr) -> impl Iterator<Item = &'a GoStr> {
        let is_established = is_lower_case(name) && self.registered.contains(name);
        self.except(name).filter(move |_| !is_established)
    }

    fn except<'a>(&'a self, name: &'a GoStr) -> impl Iterator<Item = &'a GoStr> {
        self.registered.union(&self.others).filter(move |other| *other != name)
    }
}

/// Lists the spellings of each local service name that has more than one.
pub fn conflicts(at: &Tables) -> Vec<BTreeSet<GoStr>> {
    let (_, entries) = at.records::<ConfigEntry>(&mut WatchSet::off());
    let configured = entries.iter().filter(|entry| SERVICE_KINDS.contains(&entry.kind())).map(|entry| entry.name());
    let mut by_name = BTreeMap::<_, BTreeSet<_>>::new();
    let mut add = |name: &GoStr| {
        by_name.entry(fold(name).into_owned()).or_default().insert(name.clone());
    };
    at.stored_instances(Peer::LOCAL).flat_map(|instance| names_of(instance)).for_each(&mut add);
    configured.for_each(&mut add);
    by_name.into_values().filter(|spellings| spellings.len() > 1).collect()
}

/// Requires `service:read` on the stored spellings of a local service, unless the request has one of them. It guards data that has no
/// name of its own to filter by, such as a virtual IP. The caller checks the name in the request.
pub fn demand_stored_service(rights: &Rights, at: &Tables, peer: &[u8], name: &GoStr) -> Result<(), Fault> {
    if !peer.is_empty() || rights.allows_all() || is_first_spelling(at, name) {
        return Ok(());
    }
    let Spellings { registered, others } = Spellings::of(at, name);
    let stored = if registered.is_empty() { others } else { registered };
    if stored.contains(name) {
        return Ok(());
    }
    stored.iter().try_for_each(|other| rights.demand(Access::ServiceRead(other)))
}

/// Requires `service:read` on a gateway, by the name in the request and by the stored name of its config entry.
pub fn demand_gateway(rights: &Rights, at: &Tables, name: &GoStr) -> Result<(), Fault> {
    rights.demand(Access::ServiceRead(name))?;
    demand_stored_entries(rights, at, &[Kind::ApiGateway, Kind::IngressGateway, Kind::TerminatingGateway], name)
}

/// Requires `service:read` on the stored names of a discovery chain. No entry in another spelling hides the chain of a lower-case service
/// from its callers. The caller checks the name in the request.
pub fn demand_stored_chain(rights: &Rights, at: &Tables, name: &GoStr) -> Result<(), Fault> {
    if rights.allows_all() || (is_lower_case(name) && Spellings::of(at, name).registered.contains(name)) {
        return Ok(());
    }
    demand_stored_service(rights, at, b"", name)?;
    let kinds = [Kind::ServiceDefaults, Kind::ServiceResolver, Kind::ServiceRouter, Kind::ServiceSplitter];
    demand_stored_entries(rights, at, &kinds, name)
}

fn demand_stored_entries(rights: &Rights, at: &Tables, kinds: &[Kind], name: &GoStr) -> Result<(), Fault> {
    let mut others = kinds.iter().filter_map(|kind| entry_name(at, kind, name)).filter(|stored| stored != name);
    others.try_for_each(|stored| rights.demand(Access::ServiceRead(&stored)))
}

/// Requires `intention:read` on the stored name of a destination's intentions. The owner of the lower-case name is exempt, as its sidecar
/// gets no configuration without them. The caller checks the name in the request.
pub fn demand_stored_intentions(rights: &Rights, at: &Tables, name: &GoStr) -> Result<(), Fault> {
    match entry_name(at, &Kind::ServiceIntentions, name) {
        Some(stored) if stored != *name && !rights.owns_lower_case(Access::ServiceWrite(name)) => {
            rights.demand(Access::IntentionRead(&stored))
        }
        _ => Ok(()),
    }
}

/// Explains a denial that names another spelling than the request.
pub fn second_spelling(denial: &Fault) -> Fault {
    Fault::answer(format!("{} {SECOND_SPELLING}", denial.text))
}

pub(crate) fn is_lower_case(name: &[u8]) -> bool {
    *fold(name) == *name
}

/// True if the name has instances or proxies, and the first of them was registered in this spelling.
fn is_first_spelling(at: &Tables, name: &GoStr) -> bool {
    let kinds = [ServiceKind::Typical, ServiceKind::ConnectProxy, ServiceKind::ConnectEnabled];
    kinds.iter().any(|kind| at.is_name_of_kind(kind, name))
}

fn entry_name(at: &Tables, kind: &Kind, name: &GoStr) -> Option<GoStr> {
    let (_, entry) = at.record::<ConfigEntry>(&[&GoStr::from(kind), name], &mut WatchSet::off());
    entry.map(|entry| entry.name().clone())
}

/// Returns the name of an instance, and the name by which the mesh reaches it.
pub fn names_of(instance: &StoredInstance) -> impl Iterator<Item = &GoStr> {
    let destination = match instance.kind() {
        ServiceKind::ConnectProxy => Some(&instance.shared_proxy_config().destination_service_name),
        _ => instance.is_native().then(|| instance.name()),
    };
    [instance.name()].into_iter().chain(destination)
}
