//! Binds routes to API gateways. The result is the `Status` of each gateway and route, and the `bound-api-gateway` entries that proxies
//! read.
//!
//! [`plan`] computes all of that from the entries alone, and returns the difference to what is stored.
mod conditions; // the `Status` of an entry
mod gateway; // binds routes to one gateway's listeners
mod route; // HTTP and TCP routes in one form
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use conditions::Conditions;
use gateway::Gateway;
use proconsul_msgpack::{GoStr, Time};
use proconsul_structs::config_entry::{ConfigEntry, ConfigEntryKind, ConfigEntryOp, ResourceReference};
use proconsul_types::internal::fold::fold;
use route::Route;

/// Kinds of the entries that [`plan`] needs.
pub const KINDS: [ConfigEntryKind; 6] = [
    ConfigEntryKind::ApiGateway,
    ConfigEntryKind::BoundApiGateway,
    ConfigEntryKind::FileSystemCertificate,
    ConfigEntryKind::HttpRoute,
    ConfigEntryKind::InlineCertificate,
    ConfigEntryKind::TcpRoute,
];

/// Writes that bring the stored entries up to date, each a check-and-set. Once they are applied, the next plan is empty.
///
/// `protocol_of` gives the protocol of a service's discovery chain, or the reason why that does not compile. It is asked once
/// for a service. `now` dates the conditions that change.
pub fn plan(
    entries: &[Arc<ConfigEntry>],
    protocol_of: impl Fn(&GoStr) -> Result<GoStr, String>,
    now: Time,
) -> Vec<(ConfigEntryOp, ConfigEntry)> {
    let stored: HashMap<_, _> =
        entries.iter().map(|entry| ((entry.kind(), fold(entry.name()).into_owned()), &**entry)).collect();
    let find = |kind: &ConfigEntryKind, name: &GoStr| stored.get(&(kind.clone(), fold(name).into_owned())).copied();
    let mut gateways: BTreeMap<_, _> =
        entries.iter().filter_map(|entry| Some((entry.name(), Gateway::of(entry, find)?))).collect();

    let (mut protocols, mut routes) = (HashMap::new(), Vec::new());
    for route in entries.iter().filter_map(|entry| Route::of(entry)) {
        let has_http2 = route
            .parents
            .iter()
            .any(|parent| gateways.get(&parent.name).is_some_and(|gateway| gateway.speaks_http2(&parent.section_name)));
        let mut conditions = route
            .acceptance(has_http2, |service| protocols.entry(service).or_insert_with(|| protocol_of(service)).clone());
        attach(&route, &mut conditions, &mut gateways);
        routes.extend(conditions.written_to(route.entry, now));
    }

    let orphans = entries.iter().filter(|entry| {
        entry.kind() == ConfigEntryKind::BoundApiGateway && find(&ConfigEntryKind::ApiGateway, entry.name()).is_none()
    });
    let statuses = gateways.values().filter_map(|gateway| gateway.conditions().written_to(gateway.entry, now));
    let mut writes: Vec<_> = orphans.map(|entry| (ConfigEntryOp::DeleteCas, ConfigEntry::clone(entry))).collect();
    writes.extend(statuses.chain(routes).map(|entry| (ConfigEntryOp::UpsertWithStatusCas, entry)));
    writes
        .extend(gateways.values().filter_map(Gateway::changed_binding).map(|entry| (ConfigEntryOp::UpsertCas, entry)));
    writes
}

/// Binds a route to each of its parents, and notes the results.
fn attach<'a>(route: &Route<'a>, conditions: &mut Conditions, gateways: &mut BTreeMap<&GoStr, Gateway<'a>>) {
    let is_accepted = conditions.is_accepted();
    for parent in route.parents {
        match gateways.get_mut(&parent.name).map(|gateway| gateway.bind(route, is_accepted, &parent.section_name)) {
            Some(Ok(())) => conditions.set(conditions::BOUND, parent, "successfully bound route"),
            Some(Err(why)) => conditions.set(conditions::FAILED_TO_BIND, parent, &why),
            None => conditions.set(conditions::GATEWAY_NOT_FOUND, parent, "gateway was not found"),
        }
    }
}

/// Identity of a reference, in the order in which Consul sorts conditions.
fn key(reference: &ResourceReference) -> [GoStr; 3] {
    [GoStr::from(&reference.kind), reference.name.clone(), reference.section_name.clone()]
}

fn reference_to(entry: &ConfigEntry) -> ResourceReference {
    ResourceReference { kind: entry.kind(), name: entry.name().clone(), ..ResourceReference::default() }
}
