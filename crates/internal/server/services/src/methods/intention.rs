//! Intention: allowed and denied connections between services, one by one. They are stored as `service-intentions` entries.
mod apply; // Apply
pub(crate) mod migration; // from the table of Consul before 1.9 to config entries
mod read; // Get, List, Match, Check, and the intentions behind a gateway

use proconsul_entries::intentions::by_id;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{WatchSet, entry_rules::quoted, ids::check_field_id};
use proconsul_structs::methods::{
    intention::{Apply, Check, Get, List, Match},
    internal::GatewayIntentions,
};
use proconsul_types::internal::metric;

use crate::{
    Failure, Services,
    blocking::query,
    call::{
        Methods, Route,
        faults::{because, require},
        future, immediate,
    },
};

pub(crate) fn register(methods: &mut Methods) {
    let context = &methods.context();
    let default_allow = methods.services().features.intentions_allow_by_default();
    let apply = future::<Apply, _, _>(|services, _, request| apply::apply(services, request)).without_token();
    methods.add::<Apply>(apply.routed(apply::route).timed(&metric::INTENTION_APPLY));
    methods.add::<Get>(query(context, read::One).routed(in_mesh));
    methods.add::<List>(query(context, read::All).routed(in_mesh));
    methods.add::<Match>(query(context, read::Covering).routed(in_mesh));
    let check = immediate::<Check>(move |caller, request| read::check(caller, &request, default_allow));
    methods.add::<Check>(check.routed(in_mesh).arguments_first(|request| read::check_of(request).map(drop)));
    methods.add::<GatewayIntentions>(query(context, read::BehindGateway));
}

/// Refuses while intentions cannot be changed. A new cluster has nothing to migrate, so its first write does not wait for the leader task.
pub(crate) async fn demand_writable(services: &Services) -> Result<(), Failure> {
    demand_mesh(services)?;
    if migration::is_pending(services) {
        let (_, old) = by_id::stored(&services.context.store.snapshot(), &mut WatchSet::off());
        require!(old.is_empty(), "Intentions are read only while being upgraded to config entries");
        migration::finish(services).await.map_err(|fault| services.context.forward_if_deposed(fault))?;
    }
    Ok(())
}

fn demand_mesh(services: &Services) -> Result<(), Fault> {
    require!(!services.features.connect_disabled, "Connect must be enabled in order to use this endpoint");
    Ok(())
}

/// Routing hook that rejects every call while there is no service mesh.
pub(crate) fn in_mesh<Request>(services: &Services, _: &mut Request) -> Result<Route, Fault> {
    demand_mesh(services).map(|()| Route::AsSent)
}

fn check_namespace(field: &str, namespace: &GoStr) -> Result<(), Fault> {
    require!(
        by_id::is_default(namespace),
        "Invalid {field} {}: Namespaces is a Consul Enterprise feature",
        quoted(namespace)
    );
    Ok(())
}

fn check_id(id: &GoStr) -> Result<(), Fault> {
    check_field_id(id).map_err(because("failed config entry lookup"))
}
