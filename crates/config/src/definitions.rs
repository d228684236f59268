//! Rules for definitions of services and checks, which Consul refuses although each key by itself is valid.
//!
//! Source: Consul 1.21.4, `CheckType.Validate`, `ServiceDefinition.Validate`, and `serviceVal` in `agent/config/builder.go`.
use proconsul_msgpack::{Shape, Shaped, from_slice};
use proconsul_state::validate_metadata;
use proconsul_structs::{
    GoDuration,
    check::CheckType,
    json::{Form, Json},
    service::{NodeService, ServiceDefinition},
};
use serde_json::Value as JsonValue;

use super::tree::{Entry, Value};

/// Highest weight of a service.
const WEIGHT_MAX: i64 = 65535;

/// Lists the faults of a definition under `table` whose keys are valid one by one. Each text continues a sentence that begins with the
/// key.
pub(super) fn faults(table: &str, definition: &Value) -> Vec<String> {
    match table {
        "service" | "services" => read(definition).map(service).unwrap_or_default(),
        "check" | "checks" | "service.check" | "service.checks" | "services.check" | "services.checks" => {
            read(definition).and_then(|definition| check(&definition)).into_iter().map(str::to_owned).collect()
        }
        _ if table.ends_with(".weights") => weights(definition),
        _ => Vec::new(),
    }
}

fn weights(weights: &Value) -> Vec<String> {
    let Value::Map(entries) = weights else { return Vec::new() };
    let fault = |Entry { name, node }: &Entry| {
        let least = i64::from(name.eq_ignore_ascii_case("passing"));
        let Value::Int(weight) = node.value else { return None };
        let fits = (least..=WEIGHT_MAX).contains(&weight);
        (!fits).then(|| format!("has {name} = {weight}: it must be from {least} to {WEIGHT_MAX}"))
    };
    entries.iter().filter_map(fault).collect()
}

fn check(check: &CheckType) -> Option<&'static str> {
    let is_set = |duration: GoDuration| duration > GoDuration::ZERO;
    let command = check.script_args.as_ref().is_some_and(|args| !args.is_empty());
    let targets = [&check.http, &check.tcp, &check.udp, &check.grpc, &check.h2ping, &check.os_service];
    let runs = command || targets.iter().any(|target| !target.is_empty());
    let copies = !check.alias_node.is_empty() || !check.alias_service.is_empty();
    let (interval, ttl) = (is_set(check.interval), is_set(check.ttl));
    let rules = [
        (
            interval && ttl,
            "has an interval and a ttl: keep the interval if the agent runs the check, the ttl if a program reports it",
        ),
        (runs && !interval, "has no interval: say how often the agent runs it, for example interval = \"10s\""),
        (runs && copies, "is an alias (alias_node or alias_service), and runs a check as well: keep one of the two"),
        (copies && ttl, "is an alias (alias_node or alias_service), which has no ttl: remove the ttl"),
        (
            !runs && !copies && !ttl,
            "checks nothing: say what the agent runs (http, tcp, grpc, args …, with an interval), or give a ttl if a program \
             reports the health",
        ),
        (check.output_max_size < 0, "has an output_max_size below 0: leave it out for 4096"),
        (
            check.failures_before_warning > check.failures_before_critical,
            "has a failures_before_warning above its failures_before_critical: it would be critical before it warns",
        ),
    ];
    rules.into_iter().find(|(broken, _)| *broken).map(|(_, text)| text)
}

fn service(definition: ServiceDefinition) -> Vec<String> {
    let mut faults = Vec::new();
    if let Err(fault) = validate_metadata(&definition.kind, &definition.meta.clone().unwrap_or_default()) {
        faults.push(format!("has invalid metadata: {fault}"));
    }
    if !definition.socket_path.is_empty() && (definition.port != 0 || !definition.address.is_empty()) {
        faults.push("has a socket_path and an address or port: keep one of the two".to_owned());
    }
    let service = NodeService {
        kind: definition.kind,
        id: definition.id,
        service: definition.name,
        port: definition.port,
        socket_path: definition.socket_path,
        locality: definition.locality,
        proxy: definition.proxy.unwrap_or_default(),
        connect: definition.connect.unwrap_or_default(),
        ..NodeService::default()
    };
    if let Err(all) = service.validate() {
        // `validate` returns Consul's list of faults, one a line.
        faults.extend(
            all.as_str()
                .lines()
                .filter_map(|line| line.strip_prefix("\t* "))
                .map(|fault| format!("cannot be: {fault}")),
        );
    }
    faults
}

/// Converts a definition to Consul's own structure; `None` if a part without fixed keys does not fit it.
fn read<T: Shaped + serde::de::DeserializeOwned>(definition: &Value) -> Option<T> {
    let bytes = Json::new(Form::Cli).to_wire(T::shape(), &json(definition, T::shape())).ok()?;
    from_slice(&bytes).ok()
}

/// Converts a file's value to JSON with the field names that Consul's structures have on the wire.
fn json(value: &Value, shape: Shape) -> JsonValue {
    match (shape, value) {
        (Shape::Optional(inner), _) => json(value, inner()),
        (Shape::List(inner), Value::List(items) | Value::Blocks(items)) => {
            items.iter().map(|item| json(&item.value, inner())).collect()
        }
        (Shape::List(inner), Value::Map(_)) => JsonValue::Array(vec![json(value, inner())]),
        (Shape::Any, Value::List(items)) => items.iter().map(|item| json(&item.value, shape)).collect(),
        // A list of one stands for its element.
        (_, Value::List(items) | Value::Blocks(items)) if items.len() == 1 => json(&items[0].value, shape),
        (Shape::Struct(of), Value::Map(entries)) => {
            let fields = of().fields;
            let field = |Entry { name, node }: &Entry| {
                let name = if name.eq_ignore_ascii_case("args") { "ScriptArgs" } else { name };
                let field = fields.iter().find(|field| is_same(field.key, name))?;
                Some((field.key.to_owned(), json(&node.value, (field.shape)())))
            };
            JsonValue::Object(entries.iter().filter_map(field).collect())
        }
        (Shape::Map(inner), Value::Map(entries)) => JsonValue::Object(
            entries.iter().map(|Entry { name, node }| (name.clone(), json(&node.value, inner()))).collect(),
        ),
        (_, Value::Map(entries)) => JsonValue::Object(
            entries.iter().map(|Entry { name, node }| (name.clone(), json(&node.value, Shape::Any))).collect(),
        ),
        (_, Value::List(_) | Value::Blocks(_) | Value::Null) => JsonValue::Null,
        (_, Value::Bool(yes)) => (*yes).into(),
        (_, Value::Int(number)) => (*number).into(),
        (_, Value::Float(number)) => (*number).into(),
        (_, Value::Text(text)) => text.as_str().into(),
    }
}

/// Tells whether a key in a file names a field: `tls_server_name` is `TLSServerName`.
fn is_same(field: &str, key: &str) -> bool {
    let letters = |text: &str| {
        text.bytes().filter(|byte| *byte != b'_').map(|byte| byte.to_ascii_lowercase()).collect::<Vec<_>>()
    };
    letters(field) == letters(key)
}
