//! Validates one config entry by itself. The state store validates it against the other entries when it applies the change.
//!
//! The checks run in Consul's order, because a caller sees only the first error. Source of rules and texts:
//! `agent/structs/config_entry*.go`.
mod api_gateway; // API gateways and their routes
mod certificate; // inline certificates
mod defaults; // settings of a service and of all proxies
mod gateways; // ingress and terminating gateways
mod jwt; // JWT providers
mod mesh; // settings of the mesh, and exported services
mod newer; // fields that Consul has added since 1.21
mod resolver; // resolvers
mod routing; // routers and splitters
mod tls; // versions and cipher suites

pub use newer::CURVES;
use proconsul_msgpack::GoStr;
use proconsul_state::entry_rules::{check_intentions, meta_faults, refuse_each};
use proconsul_structs::{Map, config_entry::ConfigEntry, newer::is_newer_kind};

use crate::{
    intentions::{check_all_patterns, check_patterns, check_repetition},
    refusal::{Verdict, each, refusal, require},
};

const PROTOCOLS: [&str; 4] = ["tcp", "http", "http2", "grpc"];

/// Checks a [normalized](crate::normalize()) entry.
///
/// # Errors
/// Consul's text for the fault, the entry has a guard that no proxy enforces, or a regular expression exceeds [`REGEX_STEPS_MAX`](crate::REGEX_STEPS_MAX).
pub fn validate(entry: &ConfigEntry) -> Verdict {
    if let Some(guard) = crate::guards::of_entry(entry) {
        return Err(refusal!(
            "cannot store {guard}: proconsul does not enforce it at an API gateway. Remove it, and guard the service in its \
             sidecar, with JWT in its intentions or the extension builtin/ext-authz"
        ));
    }
    match entry {
        ConfigEntry::ProxyDefaults(entry) => defaults::of_proxies(entry),
        ConfigEntry::ServiceDefaults(entry) => defaults::of_service(entry),
        ConfigEntry::ServiceRouter(entry) => routing::router(entry),
        ConfigEntry::ServiceSplitter(entry) => routing::splitter(entry),
        ConfigEntry::ServiceResolver(entry) => resolver::check(entry),
        ConfigEntry::IngressGateway(entry) => gateways::ingress(entry),
        ConfigEntry::TerminatingGateway(entry) => gateways::terminating(entry),
        ConfigEntry::ServiceIntentions(entry) => {
            check_intentions(entry, false)?;
            check_repetition(entry)?;
            each("Sources", ".", &entry.sources, |source| check_patterns(&source.permissions))?;
            check_all_patterns(entry.sources.iter().flatten())
        }
        ConfigEntry::Mesh(entry) => mesh::settings(entry),
        ConfigEntry::ExportedServices(entry) => mesh::exports(entry),
        ConfigEntry::SamenessGroup(_) => Err(refusal!("sameness-groups are an enterprise-only feature")),
        ConfigEntry::ApiGateway(entry) => api_gateway::gateway(entry),
        ConfigEntry::BoundApiGateway(entry) => api_gateway::bound(entry),
        ConfigEntry::InlineCertificate(entry) => certificate::check(entry),
        ConfigEntry::FileSystemCertificate(entry) => meta(&entry.meta),
        ConfigEntry::HttpRoute(entry) => api_gateway::http_route(entry),
        ConfigEntry::TcpRoute(entry) => api_gateway::tcp_route(entry),
        ConfigEntry::JwtProvider(entry) => jwt::check(entry),
        // A server of Consul 1.21 in the cluster would stop at the log entry.
        ConfigEntry::Unknown(_) if is_newer_kind(&entry.kind()) => Err(refusal!(
            "cannot store a config entry of kind {}: this server does not enforce it. Write it while a Consul server leads",
            entry.kind()
        )),
        ConfigEntry::Unknown(entry) => Err(refusal!("invalid config entry kind: {}", entry.kind)),
    }
}

fn named(name: &GoStr) -> Verdict {
    require!(!name.is_empty(), "Name is required");
    Ok(())
}

fn meta(meta: &Map<GoStr>) -> Verdict {
    refuse_each(meta_faults(meta))
}

fn is_port(port: i64) -> bool {
    u16::try_from(port).is_ok_and(|port| port > 0)
}
