//! The JSON of the files in `data_dir`, as a Consul agent writes and reads it.

use std::io;

use proconsul_msgpack::{GoStr, Shape, Shaped};
use proconsul_structs::{
    Token,
    check::{CRITICAL, CheckType, HealthCheck, PASSING, WARNING},
    json::{Form, from_wire, to_wire},
    service::{NodeService, ServicePort},
    service_config::ServiceConfig,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{
    definition::complete_service,
    local::copy_service,
    registrations::{CheckEntry, ServiceEntry, Source},
};

/// A record with its ID, or the fault of its file. A fault never quotes the file, which holds a token.
pub(super) type Decoded<T> = Result<(GoStr, T), String>;

/// The last status that was reported for a TTL check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TtlState {
    pub(crate) check_id: GoStr,
    pub(crate) status: GoStr,
    pub(crate) output: GoStr,
    /// Unix time, in seconds, at which the status expires.
    pub(crate) expires: u64,
}

pub(super) fn encode_service(entry: &ServiceEntry) -> io::Result<Vec<u8>> {
    let mut service = to_json(&*entry.service)?;
    // These fields have no JSON form in Consul, which rejects a proxy or an upstream that has an unknown field.
    remove_field(&mut service, "LocallyRegisteredAsSidecar");
    remove_field(&mut service["Proxy"], "MutualTLSMode");
    for upstream in service["Proxy"]["Upstreams"].as_array_mut().into_iter().flatten() {
        remove_field(upstream, "IngressHosts");
    }
    let file = json!({
        "Token": entry.token.reveal().to_str_lossy(),
        "Service": service,
        "Source": source_name(entry.source),
        "LocallyRegisteredAsSidecar": entry.service.locally_registered_as_sidecar,
    });
    let bytes = file.to_string().into_bytes();
    // A proxy's opaque settings may be nested too deeply for the parser. The service would then be lost at the next start.
    decode_service(&bytes).map_err(|fault| io::Error::other(format!("the service could not be read back: {fault}")))?;
    Ok(bytes)
}

pub(super) fn decode_service(bytes: &[u8]) -> Decoded<ServiceEntry> {
    let mut file = parse(bytes)?;
    let ports: Option<Vec<ServicePort>> =
        file.get_mut("Service").map_or(Ok(None), |service| field(service, "Ports"))?;
    let mut service: NodeService = field(&mut file, "Service")?;
    if let Some(ports) = ports.filter(|ports| !ports.is_empty()) {
        service.set_ports(&ports).map_err(|_| "the field Ports is invalid")?;
    }
    service.locally_registered_as_sidecar = field(&mut file, "LocallyRegisteredAsSidecar")?;
    if service.id.is_empty() || service.service.is_empty() {
        return Err("the service has no ID or no name".into());
    }
    complete_service(&mut service).map_err(|error| error.to_string())?;
    let (token, source) = token_and_source(&mut file)?;
    Ok((service.id.clone(), ServiceEntry::new(service, token, source)))
}

pub(super) fn encode_check(entry: &CheckEntry, service: Option<&NodeService>) -> io::Result<Vec<u8>> {
    let mut check = entry.check.clone();
    service.into_iter().for_each(|service| copy_service(&mut check, service));
    let mut check = to_json(&check)?;
    check["Definition"] = json!({});
    let file = json!({
        "Check": check,
        "ChkType": to_json(&entry.definition)?,
        "Token": entry.token.reveal().to_str_lossy(),
        "Source": source_name(entry.source),
    });
    Ok(file.to_string().into())
}

/// A restored check is critical until it has run, whatever initial status it was registered with.
pub(super) fn decode_check(bytes: &[u8]) -> Decoded<CheckEntry> {
    let mut file = parse(bytes)?;
    file.get_mut("Check").into_iter().for_each(|check| remove_field(check, "Definition"));
    let saved: HealthCheck = field(&mut file, "Check")?;
    if saved.check_id.is_empty() {
        return Err("the check has no ID".into());
    }
    let check = HealthCheck { status: CRITICAL.into(), service_name: GoStr::EMPTY, service_tags: None, ..saved };
    let definition: Option<CheckType> = field(&mut file, "ChkType")?;
    let (token, source) = token_and_source(&mut file)?;
    Ok((check.check_id.clone(), CheckEntry::new(check, definition, token, source)))
}

pub(super) fn encode_central(service_id: &GoStr, central: &ServiceConfig) -> io::Result<Vec<u8>> {
    Ok(json!({"ServiceID": service_id.to_str_lossy(), "Defaults": to_json(central)?}).to_string().into())
}

pub(super) fn decode_central(bytes: &[u8]) -> Decoded<ServiceConfig> {
    let mut file = parse(bytes)?;
    let central = ServiceConfig { query_meta: Default::default(), ..field(&mut file, "Defaults")? };
    Ok((required_id(&mut file, "ServiceID")?, central))
}

pub(super) fn encode_ttl_state(state: &TtlState) -> Vec<u8> {
    let file = json!({
        "CheckID": state.check_id.to_str_lossy(),
        "Output": state.output.to_str_lossy(),
        "Status": state.status.to_str_lossy(),
        "Expires": state.expires,
    });
    file.to_string().into()
}

pub(super) fn decode_ttl_state(bytes: &[u8]) -> Decoded<TtlState> {
    let mut file = parse(bytes)?;
    let state = TtlState {
        check_id: required_id(&mut file, "CheckID")?,
        status: field(&mut file, "Status")?,
        output: field(&mut file, "Output")?,
        expires: field(&mut file, "Expires")?,
    };
    if ![PASSING, WARNING, CRITICAL].iter().any(|status| state.status == *status) {
        return Err("the field Status is invalid".into());
    }
    Ok((state.check_id.clone(), state))
}

/// Decodes bytes as each of the four kinds of files, and returns how many accept them. For fuzzing.
pub fn decode_saved_file(bytes: &[u8]) -> usize {
    let accepted = [
        decode_service(bytes).is_ok(),
        decode_check(bytes).is_ok(),
        decode_central(bytes).is_ok(),
        decode_ttl_state(bytes).is_ok(),
    ];
    accepted.into_iter().filter(|is_ok| *is_ok).count()
}

fn source_name(source: Source) -> &'static str {
    if source == Source::Api { "remote" } else { "local" }
}

fn token_and_source(file: &mut Value) -> Result<(Token, Source), String> {
    let source = match field::<GoStr>(file, "Source")?.as_bytes() {
        b"remote" => Source::Api,
        b"local" | b"" => Source::Agent,
        _ => return Err("the field Source is neither local nor remote".into()),
    };
    Ok((Token::new(field::<GoStr>(file, "Token")?), source))
}

fn required_id(file: &mut Value, name: &str) -> Result<GoStr, String> {
    Some(field::<GoStr>(file, name)?).filter(|id| !id.is_empty()).ok_or_else(|| format!("the field {name} is missing"))
}

fn parse(bytes: &[u8]) -> Result<Value, String> {
    serde_json::from_slice(bytes).map_err(|error| format!("invalid JSON: {error}"))
}

fn to_json<T: Shaped + Serialize>(value: &T) -> io::Result<Value> {
    let bytes = proconsul_msgpack::to_vec(value).map_err(io::Error::other)?;
    from_wire(T::shape(), Form::Wire, &bytes).map_err(io::Error::other)
}

/// Takes a field out of a file. A missing field has its zero value.
fn field<T: Shaped + DeserializeOwned>(file: &mut Value, name: &str) -> Result<T, String> {
    let mut value = file.get_mut(name).map(Value::take).unwrap_or_default();
    read_as_go(T::shape(), &mut value);
    let bytes = to_wire(T::shape(), Form::Wire, &value).ok();
    bytes
        .and_then(|bytes| proconsul_msgpack::from_slice(&bytes).ok())
        .ok_or_else(|| format!("the field {name} is invalid"))
}

fn remove_field(object: &mut Value, name: &str) {
    if let Value::Object(fields) = object {
        fields.shift_remove(name);
    }
}

/// Adapts JSON to the way Go reads it: unknown fields, which a newer Consul may write, are ignored, and a number without a type is a
/// float. The depth is limited by the parser.
fn read_as_go(shape: Shape, value: &mut Value) {
    match (shape, value) {
        (Shape::Optional(inner) | Shape::Nested(inner), value) => read_as_go(inner(), value),
        (Shape::List(item), Value::Array(items)) => items.iter_mut().for_each(|it| read_as_go(item(), it)),
        (Shape::Map(item), Value::Object(items)) => items.values_mut().for_each(|it| read_as_go(item(), it)),
        (Shape::Struct(structure), Value::Object(fields)) => {
            let structure = structure();
            fields.retain(|key, value| structure.get(key).map(|field| read_as_go((field.shape)(), value)).is_some());
        }
        (Shape::Any, Value::Array(items)) => items.iter_mut().for_each(|it| read_as_go(Shape::Any, it)),
        (Shape::Any, Value::Object(items)) => items.values_mut().for_each(|it| read_as_go(Shape::Any, it)),
        (Shape::Any, number @ Value::Number(_)) => *number = number.as_f64().into(),
        _ => {}
    }
}
