//! Converts the definitions of services, checks and watches, and applies Consul's rules that concern several keys of one definition.
//!
//! Source: Consul 1.21.4, `CheckType.Validate`, `ServiceDefinition.Validate`, and `serviceVal` in `agent/config/builder.go`.
use proconsul_agent::{CheckDefinition, watches::Watch};
use proconsul_msgpack::{Shape, Shaped, from_slice};
use proconsul_state::validate_metadata;
use proconsul_structs::{
    GoDuration, Token,
    check::{CRITICAL, CheckType, PASSING, WARNING},
    json::{Form, Json},
    service::{NodeService, ServiceDefinition},
};
use serde_json::{Value as JsonValue, json};

use super::{
    settings::{entries, text},
    tree::{Entry, Value},
};

/// Highest weight of a service.
const WEIGHT_MAX: i64 = 65535;

/// Default of a check's `output_max_size`, in bytes.
const OUTPUT_BYTES_DEFAULT: i64 = 4096;

/// Kinds of services. Consul takes any other kind for an ordinary service.
const KINDS: [&str; 5] = ["connect-proxy", "mesh-gateway", "terminating-gateway", "ingress-gateway", "api-gateway"];

/// Converts a service of a file, with the defaults that Consul gives it there.
pub(super) fn service(definition: &Value) -> Result<ServiceDefinition, String> {
    let mut service = json(definition, ServiceDefinition::shape());
    complete_service(&mut service)?;
    decode(&service)
}

/// Converts a check of a file, with the defaults that Consul gives it there.
pub(super) fn check(definition: &Value) -> Result<CheckDefinition, String> {
    let field = |name: &str| {
        let entry = entries(definition).iter().find(|entry| is_same(&entry.name, name));
        match entry.map(|entry| &entry.node.value) {
            Some(Value::List(items)) => items.first().map_or("", |item| text(&item.value)),
            value => value.map_or("", text),
        }
    };
    let mut fields = json(definition, CheckType::shape());
    complete_check(&mut fields);
    let mut check = CheckDefinition::default();
    check.check = decode(&fields)?;
    (check.service_id, check.token) = (field("service_id").into(), Token::new(field("token")));
    Ok(check)
}

/// Converts the keys of a watch. Values that may be secret are not quoted in the error.
pub(super) fn watch(definition: &Value) -> Result<Watch, String> {
    match json(definition, Shape::Any) {
        JsonValue::Object(keys) => Watch::parse(keys).map_err(|error| format!("has an invalid watch: {error}")),
        _ => Err(format!("has {}: a watch is an object or a block", definition.what())),
    }
}

/// Sets a field that is missing or null.
fn set_default(object: &mut JsonValue, field: &str, default: JsonValue) {
    if let Some(value) = object.as_object_mut().map(|fields| fields.entry(field).or_insert(JsonValue::Null))
        && value.is_null()
    {
        *value = default;
    }
}

fn complete_check(check: &mut JsonValue) {
    if check["H2PING"].as_str().is_some_and(|target| !target.is_empty()) {
        set_default(check, "H2PingUseTLS", true.into());
    }
    set_default(check, "FailuresBeforeWarning", check["FailuresBeforeCritical"].clone());
    set_default(check, "OutputMaxSize", OUTPUT_BYTES_DEFAULT.into());
}

fn complete_service(service: &mut JsonValue) -> Result<(), String> {
    set_default(service, "Weights", json!({}));
    let Some(fields) = service.as_object_mut() else { return Ok(()) };
    fields.retain(|name, value| name != "Kind" || value.as_str().is_some_and(|kind| KINDS.contains(&kind)));
    let mut checks = fields.remove("Checks").and_then(|checks| checks.as_array().cloned()).unwrap_or_default();
    checks.extend(fields.remove("Check").filter(JsonValue::is_object));
    for check in &mut checks {
        complete_check(check);
        // Consul's API rejects an unknown initial status, but a file may have one. The check then starts as critical.
        if check["Status"].as_str().is_some_and(|status| ![PASSING, WARNING, CRITICAL].contains(&status)) {
            check["Status"] = "".into();
        }
    }
    if !checks.is_empty() {
        fields.insert("Checks".to_owned(), checks.into());
    }
    if let Some(weights) = fields.get_mut("Weights") {
        set_default(weights, "Passing", 1.into());
        set_default(weights, "Warning", 1.into());
    }
    for upstream in service.pointer_mut("/Proxy/Upstreams").and_then(JsonValue::as_array_mut).into_iter().flatten() {
        set_default(upstream, "DestinationType", "service".into());
    }
    let Some(sidecar) = service.pointer_mut("/Connect/SidecarService").filter(|sidecar| sidecar.is_object()) else {
        return Ok(());
    };
    if sidecar["ID"].as_str().is_some_and(|id| !id.is_empty()) {
        return Err("has a sidecar_service with an id, which is derived from the service's: remove it".to_owned());
    }
    if sidecar["Connect"]["SidecarService"].is_object() {
        return Err("has a sidecar_service inside a sidecar_service: remove the inner one".to_owned());
    }
    complete_service(sidecar)
}

/// Lists the faults of a definition under `table` whose keys are valid one by one. Each text continues a sentence that begins with the
/// key.
pub(super) fn faults(table: &str, definition: &Value) -> Vec<String> {
    match table {
        "service" | "services" => read(definition).map(service_faults).unwrap_or_default(),
        "check" | "checks" | "service.check" | "service.checks" | "services.check" | "services.checks" => {
            read(definition).and_then(|definition| check_fault(&definition)).into_iter().map(str::to_owned).collect()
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

fn check_fault(check: &CheckType) -> Option<&'static str> {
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

fn service_faults(definition: ServiceDefinition) -> Vec<String> {
    let mut faults = Vec::new();
    if let Err(fault) = validate_metadata(&definition.kind, &definition.meta.clone().unwrap_or_default()) {
        faults.push(format!("has invalid metadata: {fault}"));
    }
    if !definition.socket_path.is_empty() && (definition.port != 0 || !definition.address.is_empty()) {
        faults.push("has a socket_path and an address or port: keep one of the two".to_owned());
    }
    let mut service = NodeService {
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
    if definition.ports.is_some_and(|ports| service.set_ports(&ports).is_err()) {
        faults.push("has too many ports".to_owned());
    }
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
    decode(&json(definition, T::shape())).ok()
}

fn decode<T: Shaped + serde::de::DeserializeOwned>(fields: &JsonValue) -> Result<T, String> {
    // The cause is left out, as it may quote a header with credentials.
    let misfit =
        || "has a header or a config of the wrong form: a header is an object of lists of texts, a config is an object";
    let bytes = Json::new(Form::Cli).to_wire(T::shape(), fields).map_err(|_| misfit())?;
    Ok(from_slice(&bytes).map_err(|_| misfit())?)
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
        (Shape::Any, Value::Blocks(items)) => items.iter().map(|item| json(&item.value, shape)).collect(),
        // Blocks with a label each, such as `tagged_addresses "lan" {…}`.
        (Shape::Map(inner), Value::Blocks(blocks)) => {
            let all = blocks.iter().flat_map(|block| entries(&block.value));
            JsonValue::Object(all.map(|Entry { name, node }| (name.clone(), json(&node.value, inner()))).collect())
        }
        (Shape::Struct(of), Value::Map(entries)) => {
            let fields = of().fields;
            let field = |Entry { name, node }: &Entry| {
                let name = if name.eq_ignore_ascii_case("args") { "ScriptArgs" } else { name };
                let is_check_id = |key: &str| key == "CheckID" && name.eq_ignore_ascii_case("id");
                let field = fields.iter().find(|field| is_same(field.key, name) || is_check_id(field.key))?;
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
