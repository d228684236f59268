//! The working state of one API gateway, while routes are bound to its listeners.
use std::collections::{BTreeMap, HashMap};

use proconsul_msgpack::GoStr;
use proconsul_state::entry_rules::quoted;
use proconsul_structs::{
    __private::entry_fields::speaks_http2,
    List, Pairs,
    catalog::ServiceName,
    config_entry::{
        ApiGatewayListener, ApiGatewayListenerProtocol as Protocol, BoundApiGateway, BoundApiGatewayListener,
        ConfigEntry, ConfigEntryKind, ResourceReference,
    },
};

use super::{
    Route,
    conditions::{self, Conditions},
    key, reference_to,
};

/// Set of routes, by kind and name.
type Routes = BTreeMap<[GoStr; 3], ResourceReference>;

pub(super) struct Gateway<'a> {
    pub(super) entry: &'a ConfigEntry,
    stored_binding: Option<&'a BoundApiGateway>,
    is_accepted: bool,
    listeners: Vec<Listener<'a>>,
    services: BTreeMap<&'a GoStr, Routes>,
}

struct Listener<'a> {
    settings: &'a ApiGatewayListener,
    certificates: Vec<ResourceReference>,
    missing_certificates: Vec<ResourceReference>,
    routes: Routes,
}

impl<'a> Gateway<'a> {
    /// Creates a gateway without routes; `None` for an entry of another kind.
    pub(super) fn of(
        entry: &'a ConfigEntry,
        find: impl Fn(&ConfigEntryKind, &GoStr) -> Option<&'a ConfigEntry>,
    ) -> Option<Self> {
        let ConfigEntry::ApiGateway(gateway) = entry else { return None };
        let listeners = gateway.listeners.iter().flatten().map(|settings| {
            let named = settings.tls.certificates.iter().flatten().cloned();
            let (certificates, missing_certificates) =
                named.partition(|named| find(&named.kind, &named.name).is_some());
            Listener { settings, certificates, missing_certificates, routes: Routes::new() }
        });
        let listeners: Vec<_> = listeners.collect();
        let is_accepted = listeners.iter().all(|listener| listener.missing_certificates.is_empty());
        let stored_binding: Option<&BoundApiGateway> = match find(&ConfigEntryKind::BoundApiGateway, &gateway.name) {
            Some(ConfigEntry::BoundApiGateway(binding)) => Some(binding),
            _ => None,
        };
        Some(Self { entry, stored_binding, is_accepted, listeners, services: BTreeMap::new() })
    }

    /// True if the listener `section`, or any listener if that is empty, has the protocol `http2` or `grpc`.
    pub(super) fn speaks_http2(&self, section: &GoStr) -> bool {
        let mut listeners = self.listeners.iter().map(|listener| listener.settings);
        listeners.any(|listener| (section.is_empty() || listener.name == *section) && speaks_http2(listener))
    }

    /// Binds a route to the listener `section`, or to all that fit if that is empty.
    ///
    /// # Errors
    /// No listener takes the route, or one does not take its hosts. The others keep it then.
    pub(super) fn bind(&mut self, route: &Route<'a>, is_route_accepted: bool, section: &GoStr) -> Result<(), String> {
        let (gateway, reference) = (self.entry.name(), reference_to(route.entry));
        let failed = |why: &str| format!("failed to bind route to gateway {gateway}: {why}");
        let failed_by_name =
            |rest: String| format!("failed to bind route {} to gateway {gateway}{rest}", reference.name);
        let (mut is_bound, mut objection) = (false, None);
        for listener in
            self.listeners.iter_mut().filter(|listener| section.is_empty() || listener.settings.name == *section)
        {
            let ApiGatewayListener { name, hostname, protocol, .. } = listener.settings;
            if !self.is_accepted || !is_route_accepted {
                return Err(failed(if self.is_accepted {
                    "route has not been accepted"
                } else {
                    "gateway has not been accepted"
                }));
            } else if !route.shares_host_with(hostname) {
                objection =
                    Some(failed(&format!("listener {name} is does not have any hostnames that match the route")));
            } else if *protocol == route.protocol
                || (route.protocol == Protocol::Http && speaks_http2(listener.settings))
            {
                listener.routes.insert(key(&reference), reference.clone());
                is_bound = true;
            } else if !section.is_empty() {
                objection = Some(failed_by_name(format!(": listener {name} is not a {} listener", route.protocol)));
            }
        }
        if !is_bound {
            return Err(objection.unwrap_or_else(|| failed_by_name(format!(" with listener '{section}'"))));
        }
        for service in &route.services {
            self.services.entry(service).or_default().insert(key(&reference), reference.clone());
        }
        objection.map_or(Ok(()), Err)
    }

    pub(super) fn conditions(&self) -> Conditions {
        let mut all = if self.is_accepted {
            Conditions::new(conditions::ACCEPTED, "gateway is valid")
        } else {
            Conditions::new(conditions::INVALID_CERTIFICATES, "gateway references invalid certificates")
        };
        for Listener { settings, missing_certificates, routes, .. } in &self.listeners {
            let about = &ResourceReference { section_name: settings.name.clone(), ..reference_to(self.entry) };
            match missing_certificates.last().map(|missing| quoted(&missing.name)) {
                Some(name) => all.set(conditions::MISSING_CERTIFICATE, about, &format!("certificate {name} not found")),
                None => all.set(conditions::RESOLVED, about, "resolved refs"),
            }
            if settings.protocol == Protocol::Tcp && routes.len() > 1 {
                all.set(
                    conditions::CONFLICT,
                    about,
                    "TCP-based listeners currently only support binding a single route",
                );
            } else {
                all.set(conditions::NO_CONFLICT, about, "listener has no route conflicts");
            }
        }
        all
    }

    /// The `bound-api-gateway` entry; `None` if the stored one is right.
    pub(super) fn changed_binding(&self) -> Option<ConfigEntry> {
        let mut before = self.stored_binding.cloned().unwrap_or_default();
        // Go writes a map in any order.
        before.services.iter_mut().for_each(|services| services.0.sort_by(|a, b| a.0.name.cmp(&b.0.name)));
        let after = BoundApiGateway {
            kind: ConfigEntryKind::BoundApiGateway,
            name: self.entry.name().clone(),
            listeners: Some(self.bound_listeners(&before)),
            services: (before.services.is_some() || !self.services.is_empty()).then(|| self.bound_services(&before)),
            ..before.clone()
        };
        (after != before).then(|| after.into())
    }

    fn bound_listeners(&self, before: &BoundApiGateway) -> Vec<BoundApiGatewayListener> {
        let before: HashMap<_, _> =
            before.listeners.iter().flatten().map(|listener| (&listener.name, &listener.routes)).collect();
        let bound =
            self.listeners.iter().map(|Listener { settings, certificates, routes, .. }| BoundApiGatewayListener {
                name: settings.name.clone(),
                routes: by_seniority(routes, before.get(&settings.name).and_then(|routes| routes.as_deref())),
                certificates: (!certificates.is_empty()).then(|| certificates.clone()),
                ..BoundApiGatewayListener::default()
            });
        bound.collect()
    }

    fn bound_services(&self, before: &BoundApiGateway) -> Pairs<ServiceName, List<ResourceReference>> {
        let before = before.services.iter().flat_map(|services| &services.0);
        let before: HashMap<_, _> = before.map(|(service, routes)| (&service.name, routes.as_deref())).collect();
        let bound = self.services.iter().map(|(&name, routes)| {
            (ServiceName { name: name.clone() }, by_seniority(routes, before.get(name).copied().flatten()))
        });
        Pairs(bound.collect())
    }
}

/// Lists routes in their stored order, and new ones last. A list that was not nil never becomes nil.
fn by_seniority(routes: &Routes, stored: Option<&[ResourceReference]>) -> List<ResourceReference> {
    let mut new = routes.clone();
    let mut list: Vec<_> = stored.into_iter().flatten().filter_map(|route| new.remove(&key(route))).collect();
    list.extend(new.into_values());
    (stored.is_some() || !list.is_empty()).then_some(list)
}
