//! ConfigEntry: settings of the mesh by kind and name. The primary datacenter takes all writes.
mod access; // rights by kind
mod duties; // first entries, and copies in secondary datacenters
mod read; // Get, List, ListAll, ResolveServiceConfig
mod write; // Apply, Delete

use std::sync::Arc;

pub(crate) use access::may_read;
pub(crate) use duties::{duty, log_entry};
use proconsul_netrpc::Registry;
use proconsul_structs::{
    Method,
    config_entry::ConfigEntryKind,
    methods::config_entry::{Apply, Delete, Get, List, ListAll, ResolveServiceConfig},
    newer::is_newer_kind,
};
use proconsul_types::metric;

use crate::{Services, awaiting::awaiting, blocking::query, gate::gated, timed::Timed};

pub(crate) fn register(registry: &mut Registry, services: &Arc<Services>) {
    let apply = Timed::new(&metric::CONFIG_ENTRY_APPLY, awaiting::<Apply, _>(services, write::apply));
    let delete = Timed::new(&metric::CONFIG_ENTRY_DELETE, awaiting::<Delete, _>(services, write::delete));
    registry.insert(Apply::INDEX, gated::<Apply>(services, write::route_apply, apply).also_without_acls());
    registry.insert(Delete::INDEX, gated::<Delete>(services, write::route, delete).also_without_acls());
    let context = &services.context;
    registry.insert(Get::INDEX, query(context, read::One));
    registry.insert(List::INDEX, query(context, read::OfKind));
    registry.insert(ListAll::INDEX, query(context, read::OfKinds));
    registry.insert(ResolveServiceConfig::INDEX, query(context, read::Resolved));
}

fn check_kind(kind: &ConfigEntryKind) -> Result<(), String> {
    let is_valid = ConfigEntryKind::KNOWN.contains(kind) || is_newer_kind(kind);
    if is_valid { Ok(()) } else { Err(format!("invalid config entry kind: {kind}")) }
}
