//! Entries and intentions as JSON, the way Consul's commands print them: most empty fields are left out.
use anyhow::{Result, bail};
use proconsul_msgpack::{FieldShape, Shape, Shaped, StructShape, to_vec};
use proconsul_structs::{
    GoDuration,
    config_entry::ConfigEntry,
    json::{Form, from_wire},
};
use proconsul_types::ColdSort;
use serde::Serialize;
use serde_json::{Map, Value};

/// Structures with the fields that are printed even when empty; `*` stands for all.
const KEPT: &[(&str, &str)] = &[
    ("Condition EnvoyExtension ResourceReference Status TcpService TransparentProxyMeshConfig UpstreamLimits", "*"),
    ("HttpFilters HttpHeaderFilter HttpResponseFilters RetryFilter TimeoutFilter UrlRewrite", "*"),
    ("HttpHeaderMatch HttpMatch HttpPathMatch HttpQueryMatch HttpRouteRule HttpService", "*"),
    ("HttpRoute TcpRoute", "Parents Rules Hostnames Services"),
    ("ApiGatewayListener", "Hostname"),
    ("ApiGatewayTlsConfiguration", "Certificates"),
    ("ExposePath", "ParsedFromCheck"),
    ("GatewayTlsConfig", "Enabled"),
    ("IngressGateway", "Listeners"),
    ("IngressListener", "Port"),
    ("IngressService", "Hosts"),
    ("IngressServiceConfig", "MaxConnections MaxPendingRequests MaxConcurrentRequests"),
    ("MeshHttpConfig", "SanitizeXForwardedClientCert"),
    ("PassiveHealthCheck", "MaxFailures"),
    ("ServiceSplit", "Weight"),
];

/// Structures with the fields that come first. The others follow in the order of their declaration.
const LEADING: &[(&str, &str)] = &[
    ("ApiGateway", "Kind Name Meta"),
    ("HttpRoute", "Kind Name Parents Rules Hostnames Meta CreateIndex ModifyIndex"),
    ("IngressGateway", "Kind Name TLS Listeners Meta"),
    ("IngressListener", "Port Protocol Services"),
    ("LinkedService", "DisableAutoHostRewrite"),
    ("ProxyDefaults", "Kind Name Mode TransparentProxy MutualTLSMode"),
    ("ServiceResolver", "ConnectTimeout RequestTimeout"),
    (
        "ServiceRouteDestination",
        "RequestTimeout IdleTimeout Service ServiceSubset Namespace Partition PrefixRewrite NumRetries \
         RetryOnConnectFailure RetryOnStatusCodes",
    ),
    ("SourceIntention", "Name Peer Action Permissions Precedence Type Description"),
];

/// Fields that are never printed, besides `Hash`.
const HIDDEN: &[(&str, &str)] = &[("ProxyDefaults", "Protocol"), ("IngressService", "Meta")];

/// Structures whose durations have units. Those of all others are nanoseconds.
const WITH_UNITS: [&str; 2] = ["ServiceResolver", "ServiceRouteDestination"];

pub(super) fn entry(entry: &ConfigEntry) -> Result<Value> {
    let kind = entry.kind().to_string();
    let arm = if let Shape::OneOf(kinds) = ConfigEntry::shape() { kinds.arm(&kind) } else { None };
    let Some(arm) = arm else { bail!("invalid config entry kind: {kind}") };
    let mut json = with_shape(entry, arm.shape)?;
    if let Some(fields) = json.as_object_mut().filter(|fields| !fields.contains_key("Kind")) {
        fields.shift_insert(0, "Kind".to_owned(), kind.into());
    }
    Ok(json)
}

/// Converts intentions, or a part of an entry.
pub(crate) fn part<T: Shaped + Serialize>(part: &T) -> Result<Value> {
    with_shape(part, T::shape)
}

fn with_shape(value: &impl Serialize, shape: fn() -> Shape) -> Result<Value> {
    Ok(arranged(from_wire(shape(), Form::Wire, &to_vec(value)?)?, shape))
}

fn arranged(value: Value, shape: fn() -> Shape) -> Value {
    let item = if let Shape::List(item) | Shape::Map(item) = shape() { item } else { shape };
    match (shape(), value) {
        (Shape::Optional(content) | Shape::Nested(content), value) => arranged(value, content),
        (Shape::Struct(structure), Value::Object(fields)) => Value::Object(arranged_fields(fields, structure())),
        (_, Value::Array(items)) => items.into_iter().map(|one| arranged(one, item)).collect(),
        (_, Value::Object(mut pairs)) => {
            pairs.sort_keys();
            pairs.into_iter().map(|(key, one)| (key, arranged(one, item))).collect()
        }
        (shape, Value::Number(number)) if number.is_f64() => {
            // The shortest text for the number's precision, as Go prints it: 90, and 33.33.
            let float = number.as_f64().unwrap_or_default();
            let text =
                if let Shape::Float { bits: 32 } = shape { (float as f32).to_string() } else { float.to_string() };
            Value::Number(text.parse().unwrap_or(number))
        }
        (_, value) => value,
    }
}

fn arranged_fields(
    mut values: Map<String, Value>,
    StructShape { name, mut fields, .. }: StructShape,
) -> Map<String, Value> {
    fields.retain(|field| field.key != "Hash" && place_in(HIDDEN, name, field).is_none());
    fields.cold_sort_by_key(|field| (place_in(LEADING, name, field).unwrap_or(usize::MAX), field.position));
    let printed = |field: &FieldShape| {
        let (value, shape) = (values.remove(field.key)?, (field.shape)());
        let value = match (shape, value.as_i64()) {
            _ if is_empty(&value, shape) && place_in(KEPT, name, field).is_none() => return None,
            (Shape::Duration, Some(nanos)) if WITH_UNITS.contains(&name) => GoDuration(nanos).to_string().into(),
            _ => arranged(value, field.shape),
        };
        Some((field.key.to_owned(), value))
    };
    fields.iter().filter_map(printed).collect()
}

/// Position of a field in its structure's row of a table.
fn place_in(table: &[(&str, &str)], structure: &str, field: &FieldShape) -> Option<usize> {
    let (_, fields) = table.iter().find(|(structures, _)| structures.split(' ').any(|name| name == structure))?;
    fields.split(' ').position(|key| key == field.key || key == "*")
}

/// True for what Go's `omitempty` leaves out. A structure, and a pointer to zero, are not empty.
fn is_empty(value: &Value, shape: Shape) -> bool {
    match (value, shape) {
        (Value::Null | Value::Bool(false), _) => true,
        (Value::String(text), _) => text.is_empty(),
        (Value::Array(items), _) => items.is_empty(),
        (Value::Object(pairs), Shape::Optional(content)) => pairs.is_empty() && matches!(content(), Shape::Map(_)),
        (Value::Number(number), Shape::Int { .. } | Shape::Duration) => number.as_i64() == Some(0),
        _ => false,
    }
}
