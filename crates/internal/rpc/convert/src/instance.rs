//! Encodes a service instance as a `pbservice.CheckServiceNode`, without building that message.
//!
//! Every server encodes an instance whenever it changes. Building the message would allocate some 80 strings and maps,
//! and prost computes the length of each nested part again for every message that encloses it. This module writes the
//! bytes in one pass instead. The output is identical to prost's: fields are in the order of their numbers, and default
//! values are omitted. Parts that few instances use are still converted and encoded by prost.

use std::sync::LazyLock;

use proconsul_msgpack::GoStr;
use proconsul_proto::{pbcommon, pbservice};
use proconsul_structs::{
    List, Map,
    check::{HealthCheck, HealthCheckDefinition},
    health::CheckServiceNode,
    node::Node,
    proxy::ConnectProxyConfig,
    service::NodeService,
};
use prost::{
    Message,
    encoding::{self, WireType, encode_key, encode_varint, encoded_len_varint},
};

use crate::{ConvertError, Mirror, Reason};

type Written = Result<(), ConvertError>;

static NO_PROXY: LazyLock<EncodedDefault<ConnectProxyConfig>> =
    LazyLock::new(EncodedDefault::new::<pbservice::ConnectProxyConfig>);
/// The definition of a check is usually empty, because agents do not send it to the servers.
static NO_DEFINITION: LazyLock<EncodedDefault<HealthCheckDefinition>> =
    LazyLock::new(EncodedDefault::new::<pbservice::HealthCheckDefinition>);

/// Encodes a service instance as the protobuf message `pbservice.CheckServiceNode`, and appends it to `out` without a length prefix.
///
/// # Errors
/// As [`Mirror::to_proto`]. `out` then ends with a part of the message.
pub fn encode_instance(instance: &CheckServiceNode, out: &mut Vec<u8>) -> Written {
    // The fast encoder does not track field names. On an error, run the ordinary conversion, whose error names the
    // field.
    write_instance(instance, out)
        .map_err(|error| Mirror::<pbservice::CheckServiceNode>::to_proto(instance).err().unwrap_or(error))
}

/// Appends a field whose content `write` appends.
///
/// # Errors
/// The error of `write`.
pub fn encode_nested(number: u32, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> Written) -> Written {
    encode_key(number, WireType::LengthDelimited, out);
    let start = out.len();
    out.push(0);
    write(out)?;
    fill_in_length(start, out);
    Ok(())
}

/// Replaces the placeholder byte at `start` with the varint length of the bytes after it. Those bytes are moved if the
/// varint needs more than one byte.
fn fill_in_length(start: usize, out: &mut Vec<u8>) {
    let content = start + 1..out.len();
    let length = content.len() as u64;
    match encoded_len_varint(length) {
        1 => out[start] = length as u8,
        width => {
            out.resize(content.end + width - 1, 0);
            out.copy_within(content, start + width);
            encode_varint(length, &mut &mut out[start..]);
        }
    }
}

fn write_instance(CheckServiceNode { node, service, checks }: &CheckServiceNode, out: &mut Vec<u8>) -> Written {
    if let Some(node) = node {
        encode_nested(1, out, |out| write_node(node, out))?;
    }
    if let Some(service) = service {
        encode_nested(2, out, |out| write_service(service, out))?;
    }
    checks.iter().flatten().try_for_each(|check| encode_nested(3, out, |out| write_check(check, out)))
}

fn write_node(node: &Node, out: &mut Vec<u8>) -> Written {
    let Node { id, node, address, datacenter, partition, peer_name, tagged_addresses, meta, locality, raft_index } =
        node;
    texts([(1, id), (2, node), (3, address), (4, datacenter)], out)?;
    text_map(5, tagged_addresses, out)?;
    text_map(6, meta, out)?;
    converted::<pbcommon::RaftIndex>(7, raft_index, out)?;
    texts([(8, partition), (9, peer_name)], out)?;
    converted::<pbcommon::Locality>(10, locality, out)
}

fn write_service(service: &NodeService, out: &mut Vec<u8>) -> Written {
    let NodeService {
        kind,
        id,
        service,
        tags,
        address,
        tagged_addresses,
        meta,
        port,
        socket_path,
        weights,
        enable_tag_override,
        locality,
        proxy,
        connect,
        locally_registered_as_sidecar,
        peer_name,
        raft_index,
    } = service;
    texts([(1, &GoStr::from(kind)), (2, id), (3, service)], out)?;
    text_list(4, tags, out)?;
    texts([(5, address)], out)?;
    text_map(6, meta, out)?;
    integer(7, *port, out)?;
    converted::<pbservice::Weights>(8, weights, out)?;
    integer(9, (*enable_tag_override).into(), out)?;
    NO_PROXY.write::<pbservice::ConnectProxyConfig>(11, proxy, out)?;
    converted::<pbservice::ServiceConnect>(12, connect, out)?;
    integer(13, (*locally_registered_as_sidecar).into(), out)?;
    converted::<pbcommon::RaftIndex>(14, raft_index, out)?;
    for (name, tagged) in tagged_addresses.iter().flatten() {
        encode_nested(15, out, |out| {
            texts([(1, name)], out)?;
            if *tagged == Default::default() {
                return Ok(());
            }
            encode_nested(2, out, |out| texts([(1, &tagged.address)], out).and_then(|()| integer(2, tagged.port, out)))
        })?;
    }
    delimited(16, &[], out); // EnterpriseMeta
    texts([(17, socket_path), (18, peer_name)], out)?;
    converted::<pbcommon::Locality>(19, locality, out)
}

fn write_check(check: &HealthCheck, out: &mut Vec<u8>) -> Written {
    let HealthCheck {
        node,
        check_id,
        name,
        status,
        notes,
        output,
        service_id,
        service_name,
        service_tags,
        interval,
        timeout,
        exposed_port,
        peer_name,
        definition,
        raft_index,
        check_type,
    } = check;
    texts([(1, node), (2, check_id), (3, name), (4, status), (5, notes), (6, output)], out)?;
    texts([(7, service_id), (8, service_name)], out)?;
    text_list(9, service_tags, out)?;
    NO_DEFINITION.write::<pbservice::HealthCheckDefinition>(10, definition, out)?;
    converted::<pbcommon::RaftIndex>(11, raft_index, out)?;
    texts([(12, check_type)], out)?;
    delimited(13, &[], out); // EnterpriseMeta
    integer(14, *exposed_port, out)?;
    texts([(15, interval), (16, timeout), (17, peer_name)], out)
}

/// The default value of a large nested type, with its encoding. It saves encoding that common value again.
struct EncodedDefault<T> {
    value: T,
    message: Option<Vec<u8>>,
}

impl<T: Default + PartialEq> EncodedDefault<T> {
    fn new<P: Message>() -> Self
    where
        T: Mirror<P>,
    {
        let value = T::default();
        Self { message: value.to_proto().ok().as_ref().map(P::encode_to_vec), value }
    }

    fn write<P: Message>(&self, number: u32, part: &T, out: &mut Vec<u8>) -> Written
    where
        T: Mirror<P>,
    {
        match &self.message {
            Some(message) if *part == self.value => delimited(number, message, out),
            _ => encoding::message::encode(number, &part.to_proto()?, out),
        }
        Ok(())
    }
}

fn converted<P: Message>(number: u32, part: &impl Mirror<Option<P>>, out: &mut Vec<u8>) -> Written {
    if let Some(message) = &part.to_proto()? {
        encoding::message::encode(number, message, out);
    }
    Ok(())
}

/// Writes an `int32` or a `bool`, unless it is zero.
fn integer(number: u32, value: i64, out: &mut Vec<u8>) -> Written {
    if value != 0 {
        encoding::int32::encode(number, &value.to_proto()?, out);
    }
    Ok(())
}

/// Writes each string that is not empty as the protobuf field with the given number.
fn texts<const N: usize>(fields: [(u32, &GoStr); N], out: &mut Vec<u8>) -> Written {
    fields.iter().filter(|(_, value)| !value.is_empty()).try_for_each(|(number, value)| text(*number, value, out))
}

fn text_list(number: u32, list: &List<GoStr>, out: &mut Vec<u8>) -> Written {
    list.iter().flatten().try_for_each(|value| text(number, value, out))
}

fn text_map(number: u32, map: &Map<GoStr>, out: &mut Vec<u8>) -> Written {
    map.iter()
        .flatten()
        .try_for_each(|(key, value)| encode_nested(number, out, |out| texts([(1, key), (2, value)], out)))
}

fn text(number: u32, value: &[u8], out: &mut Vec<u8>) -> Written {
    if !value.is_ascii() && str::from_utf8(value).is_err() {
        return Err(Reason::NotUtf8.into());
    }
    delimited(number, value, out);
    Ok(())
}

fn delimited(number: u32, content: &[u8], out: &mut Vec<u8>) {
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint(content.len() as u64, out);
    out.extend_from_slice(content);
}
