//! The extension `property-override`: each patch must name a field of an Envoy resource, and a value of that field's type.
use proconsul_hil::go_value::type_name;
use proconsul_msgpack::{GoStr, Value, Wire};
use proconsul_structs::List;
use proconsul_types::WireText;

use super::{
    DIRECTIONS, Service, UNDECODABLE,
    envoy_fields::{self, Field},
};
use crate::{
    loose::{self, Mode},
    refusal::{Faults, Verdict, Within, count_set, items, quoted, refusal, require},
};

/// Types of resources, and their messages.
const RESOURCES: [(&str, &str); 4] = [
    ("cluster", "envoy.config.cluster.v3.Cluster"),
    ("cluster-load-assignment", "envoy.config.endpoint.v3.ClusterLoadAssignment"),
    ("route", "envoy.config.route.v3.RouteConfiguration"),
    ("listener", "envoy.config.listener.v3.Listener"),
];

/// Fields of a message that a fault lists without `Debug`.
const LISTED_MAX: usize = 10;

pub(super) fn check(arguments: &Value) -> Verdict {
    let Overrides { patches, debug, proxy_type } = loose::decode(arguments, Mode::Blocks).within(UNDECODABLE)?;
    require!(!items(&patches).is_empty(), "at least one patch is required");
    let (mut faults, schema) = (Faults::default(), Schema { lists_all: debug });
    for (at, one) in items(&patches).iter().enumerate() {
        faults.add(patch(one, schema).within(format_args!("invalid Patches[{at}]: ")));
    }
    if !proxy_type.is_empty() {
        faults.add(choice("ProxyType", &proxy_type, &["connect-proxy"]).map(drop));
    }
    faults.verdict()
}

fn patch(Patch { resource_filter, op, path, value }: &Patch, schema: Schema) -> Verdict {
    let message = resource(resource_filter)?;
    choice("Op", op, &["add", "remove"])?;
    require!(op == "add" || value.is_nil(), "field Value is not supported for {op} operation");
    let field = schema.at_path(message, &path.to_str_lossy())?;
    if op == "add" { schema.assign(field, value) } else { Ok(()) }
}

/// Checks a filter, and returns the message of its resources.
fn resource(Filter { resource_type, traffic_direction, services }: &Filter) -> Result<&'static str, WireText> {
    let services = items(services);
    require!(count_set(&[resource_type, traffic_direction]) + services.len() > 0, "field ResourceFilter is required");
    let (_, message) = RESOURCES[choice("ResourceType", resource_type, &RESOURCES.map(|(name, _)| name))?];
    choice("TrafficDirection", traffic_direction, &DIRECTIONS)?;
    require!(
        services.is_empty() || traffic_direction == "outbound",
        "patch contains non-empty ResourceFilter.Services but ResourceFilter.TrafficDirection is not \"outbound\""
    );
    require!(services.iter().all(|service| !service.name.is_empty()), "service name is required");
    Ok(message)
}

/// Position of a field's value among the supported ones.
fn choice(field: &str, value: &GoStr, supported: &[&str]) -> Result<usize, WireText> {
    require!(!value.is_empty(), "field {field} is required");
    let found = supported.iter().position(|word| value == word);
    found.ok_or_else(|| refusal!("invalid {field} '{}'; supported values: {}", quoted(value), supported.join(", ")))
}

/// Lookups among Envoy's fields. A fault lists the fields that there are.
#[derive(Clone, Copy)]
struct Schema {
    lists_all: bool,
}

impl Schema {
    fn at_path(self, message: &str, path: &str) -> Result<&'static Field, WireText> {
        require!(!matches!(path, "" | "/"), "non-empty, non-root Path is required;\n{}", self.listing(message));
        let mut names = path.trim_start_matches('/').split('/');
        let first = self.field(message, names.next().unwrap_or_default())?;
        names.try_fold(first, |parent, name| self.field(message_within(parent)?, name))
    }

    fn field(self, message: &str, name: &str) -> Result<&'static Field, WireText> {
        require!(!name.is_empty(), "empty field name in path");
        let found = envoy_fields::of(message).iter().find(|field| field.name == name);
        found.ok_or_else(|| refusal!("no match for field '{name}'!\n{}", self.listing(message)))
    }

    fn assign(self, field: &Field, value: &Value) -> Verdict {
        require!(
            !value.is_nil(),
            "non-nil Value is required; use an empty map to reset all fields on a message or the 'remove' op to unset fields"
        );
        match value {
            Value::Map(members) if field.holds_messages() && !field.is_repeated() => {
                members.iter().try_for_each(|(name, value)| fits(self.field(field.kind, &name.to_str_lossy())?, value))
            }
            Value::Map(_) if !field.holds_messages() && field.kind != "map" => {
                Err(refusal!("non-message field type '{}' cannot be set via a map", field.item_kind()))
            }
            _ => fits(field, value),
        }
    }

    fn listing(self, message: &str) -> String {
        let fields = envoy_fields::of(message);
        let (count, note) = match self.lists_all || fields.len() <= LISTED_MAX {
            true => (fields.len(), ""),
            false => {
                (LISTED_MAX, "First 10 fields for this message included, configure with `Debug = true` to print all.")
            }
        };
        let names: String = fields.iter().take(count).flat_map(|field| [field.name, "\n"]).collect();
        format!("available {message} fields:\n{names}{note}")
    }
}

/// Message into which a path may go on from a field.
fn message_within(field @ Field { name, kind, .. }: &Field) -> Result<&'static str, WireText> {
    for (form, has_form) in [("repeated", field.is_repeated()), ("map", *kind == "map")] {
        require!(
            !has_form,
            "path contains member of {form} field '{name}'; {form} field member access is not supported"
        );
    }
    require!(*kind != "google.protobuf.Any", "variant-type message fields ({kind}) are not supported");
    require!(
        field.holds_messages(),
        "path contains member of non-message field '{name}' (type '{kind}'); this type does not support child fields"
    );
    Ok(kind)
}

/// Checks a value for a scalar, an enum, or a message that wraps a scalar. No list fits: Consul takes none from the wire.
fn fits(field: &Field, value: &Value) -> Verdict {
    let kind = field.kind;
    let wrapped = kind.strip_prefix("google.protobuf.").and_then(|name| name.strip_suffix("Value"));
    let is_scalar = !field.holds_messages() && !matches!(field.item_kind(), "map" | "bytes");
    require!(is_scalar || wrapped.is_some(), "unsupported target field type '{kind}'");
    let has_number = |wanted: String| field.values().any(|(_, number)| number == wanted);
    let fits = match (wrapped.unwrap_or(kind), value) {
        ("enum", Value::Str(wanted)) => field.values().any(|(name, _)| wanted == name),
        ("enum", Value::Int(number)) => has_number(number.to_string()),
        ("enum", Value::Uint(number)) => has_number(number.to_string()),
        ("bool" | "Bool", Value::Bool(_))
        | ("string" | "String", Value::Str(_))
        | ("Float" | "Double", Value::F64(_)) => true,
        (scalar, Value::Int(_) | Value::Uint(_) | Value::F64(_)) if !field.is_repeated() => {
            matches!(scalar, "float" | "double") || scalar.ends_with("32") || scalar.ends_with("64")
        }
        _ => false,
    };
    require!(fits, "patch value type {} could not be applied to target field type '{kind}'", type_name(value));
    Ok(())
}

/// Arguments of `builtin/property-override`, which sets or clears fields of Envoy's resources.
#[derive(Default, Wire)]
pub struct Overrides {
    /// The changes, in order.
    pub patches: List<Patch>,
    /// An error about a path lists all the fields that exist there.
    pub debug: bool,
    /// Kind of proxy that the extension applies to.
    pub proxy_type: GoStr,
}

/// A change of one field, in the style of JSON Patch.
#[derive(Default, Wire)]
pub struct Patch {
    /// The resources that are changed.
    pub resource_filter: Filter,
    /// `add` or `remove`.
    pub op: GoStr,
    /// Path of the field, such as `/outlier_detection/interval`.
    pub path: GoStr,
    /// The value for `add`.
    pub value: Value,
}

/// Selects the resources of a patch.
#[derive(Default, Wire)]
pub struct Filter {
    /// Type of the resources, such as `cluster`.
    pub resource_type: GoStr,
    /// `inbound` or `outbound`.
    pub traffic_direction: GoStr,
    /// The upstream services whose resources are selected; empty: all.
    pub services: List<Service>,
}
