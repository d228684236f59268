//! Converts instances for export to a peer: their checks are combined into one, and mesh gateways replace the proxies.
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use proconsul_convert::{Mirror, add_ports};
use proconsul_msgpack::GoStr;
use proconsul_proto::pbservice;
use proconsul_state::{Peer, Tables, WatchSet, is_http, limits::TAGGED_ADDRESS_VIRTUAL_IP};
use proconsul_structs::{
    check::{CRITICAL, HealthCheck, MAINTENANCE, PASSING, WARNING},
    health::CheckServiceNode,
    service::{CONSUL_SERVICE, ServiceKind},
};
use prost::Message;

use crate::resource::PROXY_SUFFIX;

/// States of checks, the worst first. An unknown one is worse than all.
const STATES: [&str; 4] = [MAINTENANCE, CRITICAL, WARNING, PASSING];

/// Bytes that Go escapes in the path of a URL.
#[rustfmt::skip]
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'$').remove(b'&').remove(b'+')
    .remove(b',').remove(b'/').remove(b':').remove(b';').remove(b'=').remove(b'@');

/// Typical instances of a service, each encoded with its named ports.
pub(super) fn of_service(tables: &Tables, name: &str) -> Result<Vec<Vec<u8>>, String> {
    let (_, instances) = tables.check_service_nodes(Peer::LOCAL, name.as_bytes(), &mut WatchSet::off());
    // The catalog ignores letter case, so an export of `Consul` finds the servers.
    let is_shown = |instance: &&CheckServiceNode| {
        instance.service.as_ref().is_some_and(|it| it.kind == ServiceKind::Typical && it.service != CONSUL_SERVICE)
    };
    let encoded = |instance: &CheckServiceNode| {
        let known = shown(instance, |service| service)?.encode_to_vec();
        Ok(instance.service.iter().fold(known, |encoded, service| add_ports(encoded, &[], service)))
    };
    instances.iter().filter(is_shown).map(encoded).collect()
}

/// The mesh as one peer enters it.
pub(super) struct Mesh<'a> {
    pub(super) peer: &'a str,
    pub(super) datacenter: &'a GoStr,
    pub(super) trust_domain: &'a str,
    pub(super) gateways: &'a [CheckServiceNode],
}

impl Mesh<'_> {
    /// One proxy for a chain at each gateway.
    pub(super) fn proxies(&self, tables: &Tables, name: &str) -> Result<Vec<pbservice::CheckServiceNode>, String> {
        let Some(meta) = self.meta(tables, name)? else { return Ok(Vec::new()) };
        let at_gateway = |(number, gateway)| shown(gateway, |service| proxy(service, name, number, &meta));
        self.gateways.iter().enumerate().map(at_gateway).collect()
    }

    /// Server name and identities with which the peer's proxies connect. Without HTTP the gateway passes TLS through, so that they
    /// see the certificate of a target.
    fn meta(&self, tables: &Tables, name: &str) -> Result<Option<pbservice::PeeringServiceMeta>, String> {
        let Self { peer, datacenter, trust_domain, .. } = self;
        let targets = tables.exported_targets(&name.into(), datacenter, &mut WatchSet::off());
        let Some(targets) = targets.map_err(|cause| cause.to_string())? else { return Ok(None) };
        let protocol = tables.protocol_of(name.as_bytes(), &mut WatchSet::off()).1.to_string().to_lowercase();
        let identity = |datacenter: &GoStr, service: &[u8]| {
            format!("spiffe://{trust_domain}/ns/default/dc/{datacenter}/svc/{}", percent_encode(service, ESCAPED))
        };
        let own = identity(datacenter, name.as_bytes());
        let mut spiffe_id = vec![own.clone(), format!("spiffe://{trust_domain}/gateway/mesh/dc/{datacenter}")];
        if !is_http(protocol.as_bytes()) {
            spiffe_id.extend(targets.iter().map(|to| identity(&to.datacenter, &to.service)).filter(|id| *id != own));
        }
        let sni = vec![format!("{name}.default.default.{peer}.external.{trust_domain}")];
        Ok(Some(pbservice::PeeringServiceMeta { sni, spiffe_id, protocol }))
    }
}

fn proxy(
    gateway: pbservice::NodeService,
    name: &str,
    number: usize,
    meta: &pbservice::PeeringServiceMeta,
) -> pbservice::NodeService {
    pbservice::NodeService {
        kind: GoStr::from(&ServiceKind::ConnectProxy).to_string(),
        id: format!("{name}{PROXY_SUFFIX}-instance-{number}"),
        service: format!("{name}{PROXY_SUFFIX}"),
        proxy: Some(pbservice::ConnectProxyConfig {
            destination_service_name: name.into(),
            destination_service_id: format!("{name}-instance-{number}"),
            ..Default::default()
        }),
        connect: Some(pbservice::ServiceConnect { peer_meta: Some(meta.clone()), ..Default::default() }),
        address: gateway.address,
        tagged_addresses: gateway.tagged_addresses,
        port: gateway.port,
        socket_path: gateway.socket_path,
        weights: gateway.weights,
        enterprise_meta: gateway.enterprise_meta,
        ..Default::default()
    }
}

/// An instance without indexes and settings of the mesh. `present` makes the service that the peer sees.
fn shown(
    instance: &CheckServiceNode,
    present: impl FnOnce(pbservice::NodeService) -> pbservice::NodeService,
) -> Result<pbservice::CheckServiceNode, String> {
    let mut service = instance.service.as_deref().cloned().unwrap_or_default();
    (service.proxy, service.connect) = Default::default();
    let bare = CheckServiceNode { node: instance.node.clone(), service: Some(service.into()), checks: None };
    let bare: pbservice::CheckServiceNode = bare.to_proto().map_err(|cause| cause.to_string())?;
    let node = pbservice::Node { raft_index: None, ..bare.node.unwrap_or_default() };
    let mut service = bare.service.unwrap_or_default();
    service.tagged_addresses.remove(TAGGED_ADDRESS_VIRTUAL_IP);
    let service = present(pbservice::NodeService { proxy: None, connect: None, raft_index: None, ..service });
    let overall = overall_state(instance).map(|status| pbservice::HealthCheck {
        node: node.node.clone(),
        check_id: format!("{}:overall-check", service.id),
        name: "overall-check".into(),
        status,
        service_id: service.id.clone(),
        service_name: service.service.clone(),
        enterprise_meta: service.enterprise_meta.clone(),
        ..Default::default()
    });
    Ok(pbservice::CheckServiceNode { node: Some(node), service: Some(service), checks: overall.into_iter().collect() })
}

/// Worst state of an instance's checks; `None` without checks.
fn overall_state(instance: &CheckServiceNode) -> Option<String> {
    let checks = instance.checks.as_deref()?;
    if checks.iter().any(|check| is_maintenance(check)) {
        return Some(MAINTENANCE.into());
    }
    let worst = checks.iter().rev().min_by_key(|check| STATES.iter().position(|state| check.status == *state))?;
    Some(worst.status.to_string())
}

fn is_maintenance(check: &HealthCheck) -> bool {
    check.check_id == "_node_maintenance" || check.check_id.starts_with(b"_service_maintenance:")
}
