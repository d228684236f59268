//! Setters for the certificate authority of the service mesh.
use std::collections::BTreeMap;

use proconsul_msgpack::Value as Stored;

use super::{
    error::{Place, PlacedProblem, Warning},
    settings::{Settings, text},
    tree::{Node, Value},
};

pub(super) fn enabled(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.features.connect_disabled = !value.is_on();
    Ok(())
}

pub(super) fn allow_tls(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.features.connect.auto_encrypt = value.is_on();
    Ok(())
}

pub(super) fn ca_provider(to: &mut Settings, value: &Value) -> Result<(), String> {
    text(value).clone_into(&mut to.features.connect.ca_provider);
    Ok(())
}

/// Setter of `connect.ca_config`. Later files replace single keys.
pub(super) fn ca_config(to: &mut Settings, value: &Value) -> Result<(), String> {
    match value {
        Value::Map(entries) => {
            let pairs = entries.iter().map(|entry| {
                let is_nested = ["auth_method", "AuthMethod"].iter().any(|name| entry.name.eq_ignore_ascii_case(name));
                let convert = if is_nested { nested } else { scalar };
                (entry.name.as_str().into(), convert(&entry.node.value))
            });
            to.features.connect.ca_config.reveal_mut().extend(pairs);
            Ok(())
        }
        Value::Blocks(parts) | Value::List(parts) => parts.iter().try_for_each(|part| ca_config(to, &part.value)),
        other => Err(format!("is {}: it must be one object or block", other.what())),
    }
}

/// Converts Vault's auth method. Blocks of one name become one map.
fn nested(value: &Value) -> Stored {
    match value {
        Value::Map(entries) => {
            Stored::Map(entries.iter().map(|entry| (entry.name.as_str().into(), nested(&entry.node.value))).collect())
        }
        Value::Blocks(parts) | Value::List(parts) if parts.iter().any(|part| matches!(part.value, Value::Map(_))) => {
            let pairs = |part: &Node| if let Stored::Map(pairs) = nested(&part.value) { pairs } else { Vec::new() };
            Stored::Map(parts.iter().flat_map(pairs).collect::<BTreeMap<_, _>>().into_iter().collect())
        }
        Value::Blocks(items) | Value::List(items) => {
            Stored::List(items.iter().map(|item| nested(&item.value)).collect())
        }
        other => scalar(other),
    }
}

/// Converts a scalar. No other key takes anything else, and a refusal must not repeat a private key that stands in a list.
fn scalar(value: &Value) -> Stored {
    match value {
        Value::Null => Stored::Nil,
        Value::Bool(yes) => Stored::Bool(*yes),
        Value::Int(number) => Stored::Int(*number),
        Value::Float(number) => Stored::F64(*number),
        Value::Text(text) => text.as_str().into(),
        Value::List(_) | Value::Blocks(_) | Value::Map(_) => Stored::Map(Vec::new()),
    }
}

/// Applies and checks what depends on several keys.
pub(super) fn finish(settings: &mut Settings, problems: &mut Vec<PlacedProblem>, warnings: &mut Vec<Warning>) {
    settings.features.connect_disabled &= !settings.features.connect.auto_encrypt;
    let connect = &settings.features.connect;
    let mut warn = |(place, key): &(Place, String), text: String| {
        warnings.push(Warning {
            file: place.file.to_path_buf(),
            line: place.line,
            key: key.clone(),
            text,
            harmful: true,
        });
    };
    if let Some(set @ (place, key)) = settings.last_set("connect.ca_") {
        let is_primary = ["", &settings.server.datacenter].contains(&settings.features.primary_datacenter.as_str());
        if let Err(fault) = connect.check().and_then(|()| if is_primary { connect.check_in_primary() } else { Ok(()) })
        {
            problems.push(PlacedProblem::new(place, key, format!("is refused: {fault}")));
        } else if let Err(fault) = connect.first_configuration() {
            // The server may still follow a leader that has such an authority.
            warn(set, format!("is NOT IN EFFECT, and this server initialises no certificate authority: {fault}"));
        } else if let Err(fault) = connect.check_credential_files() {
            warn(set, format!("gives this server no login to Vault: {fault}"));
        }
    }
    if connect.auto_encrypt
        && !settings.server.tls.internal_rpc.verify_incoming
        && let Some(set) = settings.last_set("auto_encrypt.allow_tls")
    {
        warn(
            set,
            "gives agents certificates that nothing checks: set tls.internal_rpc.verify_incoming once all have one"
                .into(),
        );
    }
}
