//! Decodes resources within a memory limit. Two encoded bytes in a list can take a kilobyte of memory, so lists are decoded item by item.
use std::{fmt::Display, iter};

use proconsul_convert::{Mirror, read_ports};
use proconsul_proto::pbservice;
use proconsul_structs::{catalog::RegisterRequest, check::HealthCheck, node::Node, service::NodeService};
use proconsul_types::internal::fold::same;
use prost::{
    Message,
    encoding::{DecodeContext, WireType, decode_key, skip_field},
};

use super::quota::weight;

/// Longest message of one instance, of a trust bundle, or of a list of addresses.
const RECORD_BYTES_MAX: usize = 128 * 1024;
/// Checks of one instance. Consul sends one.
const CHECKS_MAX: usize = 64;
/// [Weight](weight) of the instances of one service.
const SERVICE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Names on a list of services.
const NAMES_MAX: usize = 20_000;
/// Longest message of that list. `PeeringList` repeats the names, and its clients take 8 MiB for all peerings.
const NAMES_BYTES_MAX: usize = 512 * 1024;

pub(super) fn record<M: Message + Default>(content: &[u8]) -> Result<M, String> {
    if content.len() > RECORD_BYTES_MAX {
        return Err(format!("a record is longer than {RECORD_BYTES_MAX} bytes"));
    }
    M::decode(content).map_err(malformed)
}

/// Decodes an `ExportedServiceList`.
pub(super) fn names(content: &[u8]) -> Result<Vec<String>, String> {
    if content.len() > NAMES_BYTES_MAX || items(content).nth(NAMES_MAX).is_some() {
        return Err(format!("the list has more than {NAMES_MAX} names or {NAMES_BYTES_MAX} bytes"));
    }
    items(content).map(|name| String::from_utf8(name?.to_vec()).map_err(malformed)).collect()
}

/// Decodes an `ExportedService` to one registration for each instance.
pub(super) fn instances(content: &[u8], service: &str, peer: &str) -> Result<Vec<RegisterRequest>, String> {
    let mut bytes = 0;
    let decode = |item: Result<&[u8], String>| {
        let item = item?;
        let instance = record(item)?;
        check(&instance, service)?;
        let mut request = registration(instance, peer).map_err(malformed)?;
        let ports = read_ports(item).map_err(malformed)?;
        if let Some(service) = request.service.as_mut().filter(|_| !ports.is_empty()) {
            service.set_ports(&ports).map_err(malformed)?;
        }
        bytes += weight(&request);
        (bytes <= SERVICE_BYTES_MAX)
            .then_some(request)
            .ok_or_else(|| format!("the instances exceed {SERVICE_BYTES_MAX} bytes"))
    };
    items(content).map(decode).collect()
}

fn check(instance: &pbservice::CheckServiceNode, name: &str) -> Result<(), &'static str> {
    let node = instance.node.as_ref().filter(|node| !node.node.is_empty()).ok_or("an instance has no node")?;
    let service = instance.service.as_ref().filter(|service| !service.id.is_empty()).ok_or("an instance has no id")?;
    let is_own = |check: &pbservice::HealthCheck| {
        !check.check_id.is_empty()
            && check.service_id == service.id
            && same(check.node.as_bytes(), node.node.as_bytes())
    };
    if name.is_empty() || !same(service.service.as_bytes(), name.as_bytes()) {
        Err("an instance belongs to another service")
    } else if !matches!(service.kind.as_str(), "" | "connect-proxy") {
        Err("an instance is neither a typical service nor a proxy")
    } else if instance.checks.len() > CHECKS_MAX || !instance.checks.iter().all(is_own) {
        Err("an instance has too many checks, or one that is not its own")
    } else {
        Ok(())
    }
}

/// Registration of an instance under the peer's local name. It keeps none of the settings that no exporter sends: the settings of proxies
/// and sidecars, and the definitions of checks.
pub(super) fn registration(
    instance: pbservice::CheckServiceNode,
    peer: &str,
) -> Result<RegisterRequest, proconsul_convert::ConvertError> {
    let node = Node::from_proto(instance.node.unwrap_or_default())?;
    let service = instance.service.unwrap_or_default();
    let proxy = service.proxy.map(|proxy| pbservice::ConnectProxyConfig {
        destination_service_name: proxy.destination_service_name,
        destination_service_id: proxy.destination_service_id,
        ..Default::default()
    });
    let connect = service.connect.map(|it| pbservice::ServiceConnect { peer_meta: it.peer_meta, ..Default::default() });
    let service = pbservice::NodeService { proxy, connect, peer_name: peer.into(), raft_index: None, ..service };
    let checks = instance.checks.into_iter().map(|check| {
        HealthCheck::from_proto(pbservice::HealthCheck {
            peer_name: peer.into(),
            definition: None,
            raft_index: None,
            ..check
        })
    });
    Ok(RegisterRequest {
        datacenter: node.datacenter,
        id: node.id,
        node: node.node,
        address: node.address,
        tagged_addresses: node.tagged_addresses,
        node_meta: node.meta,
        service: Some(NodeService::from_proto(service)?),
        checks: Some(checks.collect::<Result<_, _>>()?),
        peer_name: peer.into(),
        ..RegisterRequest::default()
    })
}

/// Values of a message's repeated field 1. An error is the last item.
fn items(mut content: &[u8]) -> impl Iterator<Item = Result<&[u8], String>> {
    iter::from_fn(move || next_item(&mut content).inspect_err(|_| content = &[]).transpose())
}

fn next_item<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>, String> {
    while !rest.is_empty() {
        let (field, wire_type) = decode_key(rest).map_err(malformed)?;
        if (field, wire_type) == (1, WireType::LengthDelimited) {
            let length = prost::decode_length_delimiter(&mut *rest).map_err(malformed)?;
            return rest.split_off(..length).map(Some).ok_or_else(|| malformed("it is cut off"));
        }
        skip_field(wire_type, field, rest, DecodeContext::default()).map_err(malformed)?;
    }
    Ok(None)
}

fn malformed(cause: impl Display) -> String {
    format!("failed to unmarshal resource: {cause}")
}
