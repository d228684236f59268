//! Config entries in files, and the keys `config_entries.bootstrap` and `default_intention_policy`.
use proconsul_entries::{from_document, normalize, validate};
use proconsul_msgpack::Value as Untyped;
use proconsul_structs::config_entry::ConfigEntry;
use proconsul_types::WireText;

use super::{
    from_hcl, from_json,
    settings::{Settings, text},
    tree::Value,
};

/// Reads a file with one entry, in HCL or JSON.
pub fn parse_entry(text: &str) -> Result<ConfigEntry, String> {
    let tree = if proconsul_hcl::is_json(text) { from_json::parse(text) } else { from_hcl::parse(text) };
    let tree = tree.map_err(|syntax| syntax.to_string())?;
    from_document(&untyped(&tree.value)).map_err(|fault| fault.to_string())
}

/// Adds the entries to the entries from earlier files.
pub(super) fn bootstrap(to: &mut Settings, value: &Value) -> Result<(), String> {
    let documents = match untyped(value) {
        Untyped::List(documents) => documents,
        one => vec![one],
    };
    for (at, document) in documents.iter().enumerate() {
        let one_line = |fault: WireText| fault.as_str().split_whitespace().collect::<Vec<_>>().join(" ");
        let entry =
            checked(document).map_err(|fault| format!("has a bad entry, number {}: {}", at + 1, one_line(fault)))?;
        to.features.bootstrap_entries.push(entry);
    }
    Ok(())
}

pub(super) fn default_intention_policy(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.features.default_intention_allow = match text(value) {
        "" => None,
        "allow" => Some(true),
        "deny" => Some(false),
        other => return Err(format!("is {other:?}: use allow or deny")),
    };
    Ok(())
}

fn checked(document: &Untyped) -> Result<ConfigEntry, WireText> {
    let mut entry = from_document(document)?;
    normalize(&mut entry)?;
    validate(&entry).map(|()| entry)
}

fn untyped(value: &Value) -> Untyped {
    match value {
        Value::Null => Untyped::Nil,
        Value::Bool(truth) => Untyped::Bool(*truth),
        Value::Int(number) => Untyped::Int(*number),
        Value::Float(number) => Untyped::F64(*number),
        Value::Text(text) => text.as_str().into(),
        Value::List(items) | Value::Blocks(items) => Untyped::List(items.iter().map(|it| untyped(&it.value)).collect()),
        Value::Map(keys) => {
            Untyped::Map(keys.iter().map(|it| (it.name.as_str().into(), untyped(&it.node.value))).collect())
        }
    }
}
