//! Intention: allowed and denied connections between services, one by one. They are stored as `service-intentions` entries.
mod apply; // Apply
pub(crate) mod migration; // from the table of Consul before 1.9 to config entries
mod read; // Get, List, Match, Check, and the intentions behind a gateway

use std::sync::Arc;

use proconsul_entries::intentions::legacy;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::{Fault, Registry};
use proconsul_state::{WatchSet, entry_rules::quoted, ids::check_field_id};
use proconsul_structs::{
    Method,
    methods::{
        intention::{Apply, Check, Get, List, Match},
        internal::GatewayIntentions,
    },
};
use proconsul_types::metric;

use crate::{
    Services,
    arguments_first::arguments_first,
    at_once::at_once,
    awaiting::awaiting,
    blocking::query,
    gate::{Route, because, gated, require},
    timed::Timed,
};

pub(crate) fn register(registry: &mut Registry, services: &Arc<Services>) {
    let (context, default_allow) = (&services.context, services.features.intentions_allow_by_default());
    let write = Timed::new(&metric::INTENTION_APPLY, awaiting::<Apply, _>(services, apply::apply));
    let check = at_once::<Check, _>(context, move |caller, request| read::check(caller, &request, default_allow));
    let check = arguments_first(|request| read::check_of(request).map(drop), check);
    registry.insert(Apply::INDEX, gated::<Apply>(services, apply::route, write).also_without_acls());
    registry.insert(Get::INDEX, gated::<Get>(services, in_mesh, query(context, read::One)).also_without_acls());
    registry.insert(List::INDEX, gated::<List>(services, in_mesh, query(context, read::All)).also_without_acls());
    registry
        .insert(Match::INDEX, gated::<Match>(services, in_mesh, query(context, read::Covering)).also_without_acls());
    registry.insert(Check::INDEX, gated::<Check>(services, in_mesh, check).also_without_acls());
    registry.insert(GatewayIntentions::INDEX, query(context, read::BehindGateway));
}

/// Refuses while intentions cannot be changed. A new cluster has nothing to migrate, so its first write does not wait for the duty.
pub(crate) async fn demand_writable(services: &Services) -> Result<(), Fault> {
    demand_mesh(services)?;
    if migration::is_pending(services) {
        let (_, old) = legacy::stored(&services.context.store.snapshot(), &mut WatchSet::off());
        require!(old.is_empty(), "Intentions are read only while being upgraded to config entries");
        migration::finish(services).await?;
    }
    Ok(())
}

fn demand_mesh(services: &Services) -> Result<(), Fault> {
    require!(!services.features.connect_disabled, "Connect must be enabled in order to use this endpoint");
    Ok(())
}

/// Router that refuses every call while there is no service mesh.
pub(crate) fn in_mesh<Request>(services: &Services, _: &mut Request) -> Result<Route, Fault> {
    demand_mesh(services).map(|()| Route::AsSent)
}

fn check_namespace(field: &str, namespace: &GoStr) -> Result<(), Fault> {
    require!(
        legacy::is_default(namespace),
        "Invalid {field} {}: Namespaces is a Consul Enterprise feature",
        quoted(namespace)
    );
    Ok(())
}

fn check_id(id: &GoStr) -> Result<(), Fault> {
    check_field_id(id).map_err(because("failed config entry lookup"))
}
