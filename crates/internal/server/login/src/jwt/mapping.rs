//! Maps the claims of a JWT to the fields of an identity.
use proconsul_types::internal::GoQuoted;
use serde::Deserialize;
use serde_json::Value;

use super::Settings;
use crate::{gotext, identity::Claims};

/// Size of all mapped claims of one token in bytes, at most. Many pointers can name one claim, and each copies it.
const MAPPED_BYTES_MAX: usize = 16 << 20;

fn count<'a>(bytes: &mut usize, texts: impl IntoIterator<Item = &'a String>) -> Result<(), String> {
    *bytes += texts.into_iter().map(|text| size_of::<String>() + text.len()).sum::<usize>();
    if *bytes > MAPPED_BYTES_MAX {
        return Err(format!("the mapped claims exceed {MAPPED_BYTES_MAX} bytes together; map fewer claims"));
    }
    Ok(())
}

pub(super) fn map(all: &Value, settings: &Settings) -> Result<Claims, String> {
    let (mut mapped, mut bytes) = (Claims::default(), 0);
    for (source, name) in &settings.value_mappings {
        let Some(claim) = find(all, source) else { continue };
        let unfit = || {
            format!(
                "error converting claim '{source}' to string from unknown type {}",
                gotext::type_name(&untyped(claim))
            )
        };
        mapped.values.insert(name.clone(), scalar(claim).ok_or_else(unfit)?);
        count(&mut bytes, mapped.values.get(name))?;
    }
    for (source, name) in &settings.list_mappings {
        let Some(claim) = find(all, source) else { continue };
        mapped.lists.insert(name.clone(), list(claim, &GoQuoted(source))?);
        count(&mut bytes, mapped.lists.get(name).into_iter().flatten())?;
    }
    Ok(mapped)
}

/// Finds a claim by its name or by a JSON pointer. A null is no claim.
fn find<'a>(all: &'a Value, source: &str) -> Option<&'a Value> {
    if source.starts_with('/') { all.pointer(source) } else { all.get(source) }.filter(|claim| !claim.is_null())
}

/// Converts a claim to a list without empty texts.
fn list(claim: &Value, source: &GoQuoted<'_>) -> Result<Vec<String>, String> {
    let items = match claim {
        Value::Object(_) => return Err(format!("{source} list claim could not be converted to string list")),
        Value::Array(items) => items.as_slice(),
        single => std::slice::from_ref(single),
    };
    let unfit =
        |item| format!("value {} in {source} list claim could not be parsed as string", gotext::value(&untyped(item)));
    items.iter().filter(|item| **item != "").map(|item| scalar(item).ok_or_else(|| unfit(item))).collect()
}

/// Converts a scalar to text. A number passes through a float and loses its fraction, as in Consul.
fn scalar(claim: &Value) -> Option<String> {
    match claim {
        Value::String(text) => Some(text.clone()),
        Value::Bool(truth) => Some(truth.to_string()),
        other => other.as_f64().map(|number| (number as i64).to_string()),
    }
}

fn untyped(claim: &Value) -> proconsul_msgpack::Value {
    proconsul_msgpack::Value::deserialize(claim).unwrap_or_default()
}
