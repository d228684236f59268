//! Adds a service's named ports to encoded protobuf messages, and reads them back. Consul has these ports since 1.22, and the generated
//! types have no field for them.
//!
//! Source: `proto/private/pbservice` of Consul 2.0.

use proconsul_msgpack::{Carrier, GoStr, from_slice};
use proconsul_structs::service::{NodeService, ServicePort};
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, encode_key, encode_varint, message, skip_field, string};

/// The protobuf field number of `CheckServiceNode.Service`.
const SERVICE: u32 = 2;
/// The protobuf field number of `NodeService.Proxy`.
const PROXY: u32 = 11;
/// The protobuf field number of `NodeService.Ports`.
const PORTS: u32 = 20;
/// The protobuf field number of `ConnectProxyConfig.Upstreams`.
const UPSTREAMS: u32 = 6;
/// The protobuf field number of `ConnectProxyConfig.LocalServicePorts`.
const LOCAL_SERVICE_PORTS: u32 = 14;
/// The protobuf field number of `Upstream.DestinationPort`.
const DESTINATION_PORT: u32 = 14;

#[derive(Message)]
struct Port {
    #[prost(int32, tag = "1")]
    port: i32,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(bool, tag = "3")]
    is_default: bool,
}

/// A partial protobuf `CheckServiceNode`, for decoding only the service's named ports, which the generated type has no field for.
#[derive(Message)]
struct Instance {
    #[prost(message, optional, tag = "2")]
    service: Option<Service>,
}

#[derive(Message)]
struct Service {
    #[prost(message, repeated, tag = "20")]
    ports: Vec<Port>,
}

/// Adds the named ports of a service, of its proxy settings and of its upstreams to an encoded message. `path` has the numbers
/// of the fields that lead to the service's `CheckServiceNode`. Parts that the message lacks are not added.
pub fn add_ports(encoded: Vec<u8>, path: &[u32], service: &NodeService) -> Vec<u8> {
    if !service.may_have_unknown_fields() {
        return encoded;
    }
    let in_service = |service_message: &[u8]| {
        let mut out = edit(service_message, PROXY, |proxy| in_proxy(proxy, service));
        write_ports(PORTS, &service.ports(), &mut out);
        out
    };
    edit_at(&encoded, &[path, &[SERVICE]].concat(), &in_service)
}

/// Reads the named ports of the service in an encoded `CheckServiceNode`.
///
/// # Errors
/// The message is malformed.
pub fn read_ports(instance: &[u8]) -> Result<Vec<ServicePort>, prost::DecodeError> {
    let ports = Instance::decode(instance)?.service.unwrap_or_default().ports;
    Ok(ports.into_iter().map(|port| ServicePort::new(port.name, port.port.into(), port.is_default)).collect())
}

fn in_proxy(encoded: &[u8], NodeService { proxy, .. }: &NodeService) -> Vec<u8> {
    let mut upstreams = proxy.upstreams.iter().flatten();
    let mut out = edit(encoded, UPSTREAMS, |upstream| {
        let mut out = upstream.to_vec();
        let name = upstreams.next().and_then(|upstream| upstream.unknown_fields().get("DestinationPort"));
        if let Some(name) = name.and_then(|name| from_slice::<GoStr>(name.as_bytes()).ok()) {
            string::encode(DESTINATION_PORT, &name.to_string(), &mut out);
        }
        out
    });
    let ports = proxy.unknown_fields().get("LocalServicePorts");
    let ports: Vec<_> = ports.and_then(|ports| from_slice(ports.as_bytes()).ok()).unwrap_or_default();
    write_ports(LOCAL_SERVICE_PORTS, &ports, &mut out);
    out
}

fn write_ports(number: u32, ports: &[ServicePort], out: &mut Vec<u8>) {
    for ServicePort { name, port, default, .. } in ports {
        // A number beyond 32 bits is cut off, as Consul does.
        message::encode(number, &Port { port: *port as i32, name: name.to_string(), is_default: *default }, out);
    }
}

fn edit_at(encoded: &[u8], path: &[u32], change: &dyn Fn(&[u8]) -> Vec<u8>) -> Vec<u8> {
    match path {
        [] => change(encoded),
        [number, below @ ..] => edit(encoded, *number, |inner| edit_at(inner, below, change)),
    }
}

/// Copies a message, and replaces the content of each field with this number.
fn edit(mut rest: &[u8], number: u32, mut change: impl FnMut(&[u8]) -> Vec<u8>) -> Vec<u8> {
    let mut out = Vec::with_capacity(rest.len());
    while let Some((field, content)) = next_field(&mut rest, number) {
        match content.map(&mut change) {
            Some(content) => {
                encode_key(number, WireType::LengthDelimited, &mut out);
                encode_varint(content.len() as u64, &mut out);
                out.extend(content);
            }
            None => out.extend(field),
        }
    }
    out
}

/// Takes the next field. Returns its bytes and, if it is a message with the wanted number, its content.
fn next_field<'a>(rest: &mut &'a [u8], wanted: u32) -> Option<(&'a [u8], Option<&'a [u8]>)> {
    let start = *rest;
    let (number, wire_type) = decode_key(rest).ok()?;
    let mut value = *rest;
    skip_field(wire_type, number, rest, DecodeContext::default()).ok()?;
    let is_wanted = (number, wire_type) == (wanted, WireType::LengthDelimited);
    let length = is_wanted.then(|| prost::decode_length_delimiter(&mut value).ok()).flatten();
    Some((start.get(..start.len() - rest.len())?, length.and_then(|length| value.get(..length))))
}
