//! Upstreams and downstreams of a service, with their instances and the reason of each link.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use proconsul_entries::intentions::{self, Decisions, Target};
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{InstanceSelector, Peer, StoredInstance, Tables};
use proconsul_structs::{
    List, Map,
    catalog::ServiceSpecificRequest,
    config_entry::ConfigEntry,
    health::CheckServiceNode,
    proxy::ProxyMode,
    service::ServiceKind,
    topology::{IntentionDecisionSummary, ServiceTopology},
};

use super::{
    Survey, allowed,
    subject::{Subject, api_gateways_of},
};
use crate::methods::{catalog::list, forms::FormCache};

/// Kinds of the entries that give a meaning to an upstream without instances.
const ROUTING_KINDS: [&[u8]; 3] = [b"service-router", b"service-splitter", b"service-resolver"];

/// Finds both sides of the requested service.
pub(super) fn of(
    survey: &mut Survey<'_>,
    request: &ServiceSpecificRequest,
    default_allow: bool,
    forms: &FormCache<CheckServiceNode>,
) -> Result<ServiceTopology, Fault> {
    let subject = Subject::read(survey, &request.service_name, &request.service_kind)?;
    let up = upstreams(survey, &request.service_name, &subject, default_allow);
    let down = downstreams(survey, request, default_allow)?;
    Ok(ServiceTopology {
        metrics_protocol: subject.protocol,
        transparent_proxy: subject.is_transparent,
        upstream_decisions: up.by_name(|link| link.decision.clone()),
        upstream_sources: up.by_name(Link::source),
        upstreams: up.into_instances(survey.at, forms),
        downstream_decisions: down.by_name(|link| link.decision.clone()),
        downstream_sources: down.by_name(Link::source),
        downstreams: down.into_instances(survey.at, forms),
    })
}

fn upstreams<'a>(survey: &mut Survey<'a>, name: &GoStr, subject: &Subject, default_allow: bool) -> Side<'a> {
    let mut registered = survey.read(|at, watches| at.registered_upstreams(name, watches));
    registered.extend(subject.routed.iter().cloned());
    let intentions = survey.read(|at, watches| intentions::from_source(at, name, Target::Service, watches));
    let decisions = Decisions::by_destination(&intentions, default_allow);
    let callees =
        if subject.calls_freely { allowed::callees(survey, Target::Service, &decisions) } else { BTreeSet::new() };
    let mut side = Side::read(survey, &registered, &allowed::among(callees, name, &decisions), &decisions);
    if !subject.calls_freely {
        side.instances.retain(|instance| registered.contains(stands_for(instance)));
    }
    side.mark_routing(survey);
    side
}

fn downstreams<'a>(
    survey: &mut Survey<'a>,
    request: &ServiceSpecificRequest,
    default_allow: bool,
) -> Result<Side<'a>, Fault> {
    let name = &request.service_name;
    let registered = survey.at.registered_downstreams(name, &request.datacenter, survey.watches)?;
    let mut registered = survey.note(registered);
    registered.extend(api_gateways_of(survey, name));
    let intentions = survey.read(|at, watches| intentions::to_destination(at, name, watches));
    let decisions = Decisions::by_source(&intentions, default_allow);
    let callers = allowed::among(allowed::callers(survey), name, &decisions);
    let mut side = Side::read(survey, &registered, &callers, &decisions);
    side.keep_able_callers(registered);
    Ok(side)
}

/// Neighbours in one direction.
struct Side<'a> {
    links: BTreeMap<GoStr, Link>,
    /// Instances and mesh endpoints of the neighbours. One may be there several times.
    instances: Vec<&'a Arc<StoredInstance>>,
}

struct Link {
    reason: Reason,
    decision: IntentionDecisionSummary,
}

#[derive(Clone, Copy)]
enum Reason {
    /// A proxy or gateway lists the upstream.
    Registered,
    /// Intentions allow the call.
    Allowed,
    /// The upstream has no instance, but a router, splitter or resolver.
    Routing,
}

impl Link {
    /// Consul's word for the reason. Under default allow it does not credit a wildcard intention.
    fn source(&self) -> GoStr {
        GoStr::from_static(match self.reason {
            Reason::Registered => "proxy-registration",
            Reason::Routing => "routing-config",
            Reason::Allowed if self.decision.has_exact => "specific-intention",
            Reason::Allowed if self.decision.default_allow => "default-allow",
            Reason::Allowed => "wildcard-intention",
        })
    }
}

impl<'a> Side<'a> {
    fn read(
        survey: &mut Survey<'a>,
        registered: &BTreeSet<GoStr>,
        allowed: &BTreeSet<GoStr>,
        decisions: &Decisions<'_>,
    ) -> Self {
        let (mut links, mut instances) = (BTreeMap::new(), Vec::new());
        for name in registered.union(allowed) {
            let reason = if registered.contains(name) { Reason::Registered } else { Reason::Allowed };
            links.insert(name.clone(), Link { reason, decision: decisions.decide(name, false) });
            for selector in [InstanceSelector::ALL, InstanceSelector::Connect] {
                instances.extend(survey.read(|at, watches| at.health_instances(Peer::LOCAL, name, selector, watches)));
            }
        }
        Self { links, instances }
    }

    /// Returns the instances with their checks, each once, ordered by node and id.
    fn into_instances(mut self, at: &Tables, forms: &FormCache<CheckServiceNode>) -> List<CheckServiceNode> {
        self.instances.sort_by(|one, other| node_and_id(one).cmp(&node_and_id(other)));
        self.instances.dedup_by(|one, other| Arc::ptr_eq(one, other));
        list(forms.list(at, &self.instances))
    }

    /// Marks the upstreams that exist only as config entries.
    fn mark_routing(&mut self, survey: &mut Survey<'_>) {
        let present: BTreeSet<_> = self.instances.iter().map(|instance| instance.name()).collect();
        for (name, link) in self.links.iter_mut().filter(|(name, _)| !present.contains(name)) {
            let entry = |kind| survey.read(|at, watches| at.record::<ConfigEntry>(&[kind, name], watches));
            if ROUTING_KINDS.into_iter().find_map(entry).is_some() {
                link.reason = Reason::Routing;
            }
        }
    }

    /// Drops the downstreams that may call but cannot: they are not among `able`, not native, and have no transparent proxy.
    fn keep_able_callers(&mut self, mut able: BTreeSet<GoStr>) {
        for instance in &self.instances {
            let proxy = instance.shared_proxy_config();
            able.extend((proxy.mode == ProxyMode::Transparent).then(|| proxy.destination_service_name.clone()));
            able.extend(instance.is_native().then(|| instance.name().clone()));
        }
        self.instances.retain(|instance| {
            let unable = Some(stands_for(instance)).filter(|name| !able.contains(*name));
            if let Some(name) = unable {
                self.links.remove(name);
            }
            unable.is_none()
        });
    }

    fn by_name<T>(&self, part: impl Fn(&Link) -> T) -> Map<T> {
        Some(self.links.iter().map(|(name, link)| (name.clone(), part(link))).collect())
    }
}

/// Service for which an instance counts: a proxy's destination, else its own.
fn stands_for(instance: &StoredInstance) -> &GoStr {
    if *instance.kind() == ServiceKind::ConnectProxy {
        &instance.shared_proxy_config().destination_service_name
    } else {
        instance.name()
    }
}

fn node_and_id(instance: &StoredInstance) -> (&GoStr, &[u8]) {
    (&instance.node().node, instance.id())
}
