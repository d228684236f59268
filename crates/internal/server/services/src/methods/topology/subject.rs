//! The service or gateway whose topology is asked for.
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{InstanceSelector, Peer, is_http};
use proconsul_structs::{config_entry::ConfigEntry, proxy::ProxyMode, service::ServiceKind};
use proconsul_types::internal::GoQuoted;

use super::Survey;

/// Kind of the entries that list the services behind API gateways.
const BOUND_GATEWAY: &[u8] = b"bound-api-gateway";

/// Facts about the subject of a topology.
#[derive(Default)]
pub(super) struct Subject {
    /// Protocol of its metrics; empty for a gateway without an entry.
    pub(super) protocol: GoStr,
    /// True if it has proxies, and all are transparent.
    pub(super) is_transparent: bool,
    /// True if an instance can call services that it has not listed: it is native, or has a transparent proxy.
    pub(super) calls_freely: bool,
    /// Services to which the routes of an API gateway lead.
    pub(super) routed: Vec<GoStr>,
}

impl Subject {
    pub(super) fn read(survey: &mut Survey<'_>, name: &GoStr, kind: &ServiceKind) -> Result<Self, Fault> {
        let routed = match kind {
            ServiceKind::Typical => return Ok(Self::of_service(survey, name)),
            ServiceKind::IngressGateway => Vec::new(),
            ServiceKind::ApiGateway => {
                let bound = survey.read(|at, watches| at.record::<ConfigEntry>(&[BOUND_GATEWAY, name], watches));
                routed_by(&*bound.ok_or_else(|| Fault::answer("not an APIGateway"))?).cloned().collect()
            }
            other => return Err(Fault::answer(format!("unsupported kind {}", GoQuoted(&other.to_string())))),
        };
        let entry = survey.read(|at, watches| at.record(&[&GoStr::from(kind), name], watches));
        Ok(Self { protocol: entry.as_deref().map(gateway_protocol).unwrap_or_default(), routed, ..Self::default() })
    }

    fn of_service(survey: &mut Survey<'_>, name: &GoStr) -> Self {
        let endpoints =
            survey.read(|at, watches| at.catalog_instances(Peer::LOCAL, name, InstanceSelector::Connect, watches));
        let transparent = endpoints.iter().filter(|it| it.shared_proxy_config().mode == ProxyMode::Transparent).count();
        Self {
            protocol: survey.read(|at, watches| at.protocol_of(name, watches)),
            is_transparent: transparent > 0 && transparent == endpoints.len(),
            calls_freely: transparent > 0 || endpoints.iter().any(|it| it.is_native()),
            routed: Vec::new(),
        }
    }
}

/// API gateways whose routes lead to a service.
pub(super) fn api_gateways_of(survey: &mut Survey<'_>, service: &GoStr) -> Vec<GoStr> {
    let bound = survey.read(|at, watches| at.config_entries_of_kind(BOUND_GATEWAY, watches));
    let leading = bound.iter().filter(|entry| routed_by(entry).any(|name| name == service));
    leading.map(|entry| entry.name().clone()).collect()
}

fn routed_by(entry: &ConfigEntry) -> impl Iterator<Item = &GoStr> {
    let services = if let ConfigEntry::BoundApiGateway(bound) = entry { bound.services.as_ref() } else { None };
    services.into_iter().flat_map(|pairs| &pairs.0).map(|(service, _)| &service.name)
}

/// `http` if a gateway has listeners and all speak a kind of HTTP, else `tcp`.
fn gateway_protocol(entry: &ConfigEntry) -> GoStr {
    let protocols: Vec<GoStr> = match entry {
        ConfigEntry::IngressGateway(it) => it.listeners.iter().flatten().map(|at| at.protocol.clone()).collect(),
        ConfigEntry::ApiGateway(it) => it.listeners.iter().flatten().map(|at| GoStr::from(&at.protocol)).collect(),
        _ => Vec::new(),
    };
    GoStr::from(if !protocols.is_empty() && protocols.iter().all(|name| is_http(name)) { "http" } else { "tcp" })
}
