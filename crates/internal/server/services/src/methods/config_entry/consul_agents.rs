//! Hides a route from an API gateway on one of Consul's client agents, if that agent would misread the route.
//!
//! The agent reads the gateway and its routes with `ConfigEntry.Get`, and ignores a guard or a field that it does not know. Those entries
//! must reach every reader whole, because a reader may write them back. But the agent serves only the routes that the gateway's
//! `bound-api-gateway` entry lists, which only the leader writes and which is replicated by `ConfigEntry.ListAll`. So the agent gets that
//! entry without the affected routes. The listeners stay in it, because the agent never forgets a listener that it has seen.
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use proconsul_entries::guards;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Peer, Tables, WatchSet};
use proconsul_structs::{
    __private::entry_fields::{Effect, Series, used_by},
    config_entry::{ApiGateway, BoundApiGateway, ConfigEntry, ConfigEntryKind, ConfigEntryQuery},
    service_config::ServiceConfigRequest,
};

use super::older_servers::numbers;
use crate::{Services, call::Route, central};

/// The wait in every request of a Consul agent's cache, also in the first one. Source: `RegisterOptionsBlockingRefresh`.
const CACHE_WAIT: Duration = Duration::from_secs(600);

/// Marks a request of that cache, because a parked query does not keep its wait. It stands in `Filter`, which the method ignores.
const CACHE_MARK: &str = "consul-agent-cache";

/// Least time between two warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Routing hook that marks the request by which an agent of Consul follows a `bound-api-gateway` entry.
pub(super) fn mark(_: &Services, request: &mut ConfigEntryQuery) -> Result<Route, Fault> {
    let options = &mut request.query_options;
    let is_from_cache = options.allow_stale && options.max_query_time.positive() == Some(CACHE_WAIT);
    if request.kind != ConfigEntryKind::BoundApiGateway || !is_from_cache || options.filter == CACHE_MARK {
        return Ok(Route::AsSent);
    }
    options.filter = GoStr::from_static(CACHE_MARK);
    Ok(Route::Rewritten)
}

pub(super) fn is_marked(request: &ConfigEntryQuery) -> bool {
    request.query_options.filter == CACHE_MARK
}

/// Removes the routes that an agent of Consul must not serve. Returns the index of the catalog data that this depends on, if any.
pub(super) fn withhold_routes(at: &Tables, bound: &mut BoundApiGateway, watches: &mut WatchSet) -> u64 {
    let mut agents = GatewayAgents { at, gateway: bound.name.clone(), catalog_index: 0 };
    let open_listeners = agents.open_listeners(watches);
    for listener in bound.listeners.iter_mut().flatten() {
        let Some(routes) = &mut listener.routes else { continue };
        let mut is_open = open_listeners.contains(&listener.name);
        routes.retain(|reference| {
            let (_, route) = at.record::<ConfigEntry>(&[&GoStr::from(&reference.kind), &reference.name], watches);
            let Some(route) = route else { return true };
            // Without a guarded route, another route of its listener could take its requests to the same service.
            is_open &= guards::of_entry(&route).is_none();
            agents.understand(&route, watches)
        });
        if !is_open {
            routes.clear();
        }
    }
    agents.catalog_index
}

/// Logs that routes of this gateway were withheld.
pub(super) fn warn(gateway: &GoStr) {
    static WARNED: Mutex<Option<Instant>> = Mutex::new(None);
    let mut warned = WARNED.lock();
    if warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
        *warned = Some(Instant::now());
        tracing::warn!(
            ?gateway,
            "withheld routes from an API gateway, because its Consul agent would ignore a guard or a newer field: remove \
             that setting, or run the gateway on a proconsul agent"
        );
    }
}

/// The agents that run the instances of one gateway.
struct GatewayAgents<'a> {
    at: &'a Tables,
    gateway: GoStr,
    /// Index of the gateway's instances; zero until they are read.
    catalog_index: u64,
}

impl GatewayAgents<'_> {
    /// Returns the names of the listeners that have no guard, and whose protocol and TLS settings the agents know.
    fn open_listeners(&mut self, watches: &mut WatchSet) -> Vec<GoStr> {
        let (_, entry) = self.at.record::<ConfigEntry>(&[b"api-gateway", &self.gateway], watches);
        let Some(ConfigEntry::ApiGateway(gateway)) = entry.as_deref() else { return Vec::new() };
        let request = ServiceConfigRequest { name: self.gateway.clone(), ..Default::default() };
        let extensions = central::resolve(self.at, &request, watches).1.envoy_extensions;
        if guards::of_gateway(gateway).is_some()
            || extensions.iter().flatten().any(|extension| guards::is_required_callout(extension, "api-gateway"))
        {
            return Vec::new();
        }
        let mut open = Vec::new();
        for listener in gateway.listeners.iter().flatten().filter(|listener| guards::of_listener(listener).is_none()) {
            let listeners = Some(vec![listener.clone()]);
            let alone = ConfigEntry::from(ApiGateway { listeners, rest: gateway.rest.clone(), ..Default::default() });
            if self.understand(&alone, watches) {
                open.push(listener.name.clone());
            }
        }
        open
    }

    /// Returns true if all agents know the entry's fields that decide routes or TLS. A request does not say which agent has sent it.
    fn understand(&mut self, entry: &ConfigEntry, watches: &mut WatchSet) -> bool {
        if proconsul_convert::narrowed(entry) == *entry {
            return true;
        }
        let essential = used_by(entry).into_iter().filter(|field| field.effect == Effect::Essential);
        let needed = essential.filter_map(|field| field.since).max();
        let (index, instances) = self.at.check_service_nodes(Peer::LOCAL, &self.gateway, watches);
        self.catalog_index = index;
        let versions = instances.iter().map(|instance| {
            let version = instance.node.as_ref()?.meta.as_ref()?.get(b"consul-version".as_slice())?;
            let [major, minor, _] = numbers(version.to_str()?);
            Some(Series(major, minor))
        });
        versions.min().flatten().zip(needed).is_some_and(|(oldest, needed)| oldest >= needed)
    }
}
