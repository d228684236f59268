//! `builtin/property-override`: sets and removes fields of resources by their protobuf names.
use proconsul_entries::extensions::property_override::{Overrides, Patch};
use proconsul_envoy::{TopLevel, reflect};
use proconsul_msgpack::Value;
use prost::Message;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, ReflectMessage, Value as FieldValue};

use super::{Faults, Scope, Upstream, outcome, scope::is_inbound_cluster};
use crate::translate::{Messages, values::items};

/// Applies the patches in their order. The endpoints inside a cluster count as a load assignment.
pub(super) fn apply(scope: &Scope<'_>, arguments: &Overrides, messages: &mut Messages) -> Result<(), Faults> {
    let mut patcher = Patcher { patches: items(&arguments.patches), faults: Faults::new() };
    for cluster in &mut messages.clusters {
        let (inbound, upstream) = (is_inbound_cluster(&cluster.name), scope.upstream_of_cluster(&cluster.name));
        patcher.patch("cluster", inbound, upstream, cluster);
        if let Some(assignment) = &mut cluster.load_assignment {
            patcher.patch("cluster-load-assignment", inbound, upstream, assignment);
        }
    }
    for assignment in &mut messages.endpoints {
        let name = &assignment.cluster_name;
        let (inbound, upstream) = (is_inbound_cluster(name), scope.upstream_of_cluster(name));
        patcher.patch("cluster-load-assignment", inbound, upstream, assignment);
    }
    for listener in &mut messages.listeners {
        patcher.patch("listener", scope.is_inbound_listener(listener), scope.upstream_of_listener(listener), listener);
    }
    for routes in &mut messages.routes {
        patcher.patch("route", false, scope.upstream_of_route(&routes.name), routes);
    }
    outcome(patcher.faults)
}

struct Patcher<'a> {
    patches: &'a [Patch],
    faults: Faults,
}

impl Patcher<'_> {
    /// Applies the patches whose filter selects a resource.
    fn patch<M: TopLevel>(&mut self, kind: &str, inbound: bool, upstream: Option<&Upstream<'_>>, resource: &mut M) {
        let selected = self.patches.iter().filter(|Patch { resource_filter: filter, .. }| {
            let services = items(&filter.services);
            let has_service = services.iter().any(|service| upstream.is_some_and(|upstream| upstream.is(service)));
            filter.resource_type == kind
                && (filter.traffic_direction == "inbound") == inbound
                && (services.is_empty() || has_service)
        });
        let selected: Vec<_> = selected.collect();
        if selected.is_empty() {
            return;
        }
        let bytes = patched(M::TYPE_URL, &resource.to_bytes(), &selected);
        match bytes.and_then(|bytes| M::from_bytes(&bytes).map_err(|cause| cause.to_string())) {
            Ok(patched) => *resource = patched,
            Err(fault) => self.faults.push(format!("error patching {kind}: {fault}")),
        }
    }
}

fn patched(type_url: &str, bytes: &[u8], patches: &[&Patch]) -> Result<Vec<u8>, String> {
    let mut resource = reflect::decode(type_url, bytes).map_err(|cause| cause.to_string())?;
    for patch in patches {
        let path = patch.path.to_str_lossy();
        let value = (patch.op == "add").then_some(&patch.value);
        set(&mut resource, path.trim_start_matches('/'), value)
            .ok_or_else(|| format!("cannot {} {path:?}", patch.op))?;
    }
    Ok(resource.encode_to_vec())
}

/// The deepest path that is followed. Messages that contain themselves would allow any depth.
const PATH_DEPTH_MAX: usize = 64;

/// Replaces the field at `path`, or removes it if `value` is `None`. Only setting a field creates the messages above it.
///
/// Returns `None` if the path or the value does not fit the message, which validation reports in detail.
fn set(mut message: &mut DynamicMessage, path: &str, value: Option<&Value>) -> Option<()> {
    let names: Vec<_> = path.split('/').collect();
    let (last, parents) = names.split_last().filter(|_| names.len() <= PATH_DEPTH_MAX)?;
    for name in parents {
        let field = message.descriptor().get_field_by_name(name)?;
        if value.is_none() && !message.has_field(&field) {
            return Some(());
        }
        message = message.get_field_mut(&field).as_message_mut()?;
    }
    let field = message.descriptor().get_field_by_name(last)?;
    match value {
        Some(value) => message.try_set_field(&field, convert(&field, value)?).ok()?,
        None => message.clear_field(&field),
    }
    Some(())
}

/// Converts a value for a field. A map gives the fields of a new message, and a scalar may be for a wrapper such as `UInt32Value`.
/// Numbers are cast as in Go.
fn convert(field: &FieldDescriptor, value: &Value) -> Option<FieldValue> {
    let number = match *value {
        Value::Int(number) => Some((number, number as f64)),
        Value::Uint(number) => Some((number as i64, number as f64)),
        Value::F32(number) => Some((number as i64, number.into())),
        Value::F64(number) => Some((number as i64, number)),
        _ => None,
    };
    let (integer, real) = number.unzip();
    Some(match (field.kind(), value) {
        (Kind::Message(descriptor), _) => {
            let mut message = DynamicMessage::new(descriptor);
            match value {
                Value::Map(members) => {
                    members.iter().try_for_each(|(name, value)| set(&mut message, name.to_str()?, Some(value)))?;
                }
                scalar => set(&mut message, "value", Some(scalar))?,
            }
            FieldValue::Message(message)
        }
        (Kind::Enum(values), Value::Str(name)) => {
            FieldValue::EnumNumber(values.get_value_by_name(name.to_str()?)?.number())
        }
        (Kind::Enum(values), _) => FieldValue::EnumNumber(values.get_value(integer? as i32)?.number()),
        (Kind::Bool, Value::Bool(flag)) => FieldValue::Bool(*flag),
        (Kind::String, Value::Str(text)) => FieldValue::String(text.to_string()),
        (Kind::Float, _) => FieldValue::F32(real? as f32),
        (Kind::Double, _) => FieldValue::F64(real?),
        (Kind::Int32 | Kind::Sint32 | Kind::Sfixed32, _) => FieldValue::I32(integer? as i32),
        (Kind::Int64 | Kind::Sint64 | Kind::Sfixed64, _) => FieldValue::I64(integer?),
        (Kind::Uint32 | Kind::Fixed32, _) => FieldValue::U32(integer? as u32),
        (Kind::Uint64 | Kind::Fixed64, _) => FieldValue::U64(integer? as u64),
        (Kind::Bool | Kind::String | Kind::Bytes, _) => return None,
    })
}
