//! ConfigEntry: settings of the mesh by kind and name. The primary datacenter takes all writes.
mod access; // permissions by kind
mod consul_agents; // routes that a client agent of Consul would misread
mod leader_task; // bootstraps and replicates config entries
mod older_servers; // entries that an older Consul server would misread
mod read; // Get, List, ListAll, ResolveServiceConfig
mod write; // Apply, Delete

pub(crate) use access::may_read;
pub(crate) use leader_task::{leader_task, log_entry};
use proconsul_structs::{
    config_entry::ConfigEntryKind,
    methods::config_entry::{Apply, Delete, Get, List, ListAll, ResolveServiceConfig},
    newer::is_newer_kind,
};
use proconsul_types::internal::metric;

use crate::{
    blocking::query,
    call::{Methods, future},
};

pub(crate) fn register(methods: &mut Methods) {
    let context = &methods.context();
    methods.add::<Apply>(future(write::apply).routed(write::route_apply).timed(&metric::CONFIG_ENTRY_APPLY));
    methods.add::<Delete>(future(write::delete).routed(write::route).timed(&metric::CONFIG_ENTRY_DELETE));
    methods.add::<Get>(query(context, read::One).routed(consul_agents::mark));
    methods.add::<List>(query(context, read::OfKind));
    methods.add::<ListAll>(query(context, read::OfKinds));
    methods.add::<ResolveServiceConfig>(query(context, read::Resolved));
}

fn check_kind(kind: &ConfigEntryKind) -> Result<(), String> {
    let is_valid = ConfigEntryKind::KNOWN.contains(kind) || is_newer_kind(kind);
    if is_valid { Ok(()) } else { Err(format!("invalid config entry kind: {kind}")) }
}
