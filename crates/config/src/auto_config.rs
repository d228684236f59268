//! Setters and checks of `auto_config.authorization`. As in Consul, lists and maps of several files are merged.
use proconsul_msgpack::Value as Untyped;
use proconsul_structs::GoDuration;

use super::{
    error::PlacedProblem,
    settings::{Settings, entries, text},
    tree::Value,
};

const ENABLED: &str = "auto_config.authorization.enabled";

pub(super) fn enabled(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.features.auto_config.enabled = value.is_on();
    Ok(())
}

pub(super) fn assertions(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.features.auto_config.claim_assertions.extend(texts(value).map(String::from));
    Ok(())
}

/// Sets a text of the auth method's `Config`.
pub(super) fn single(to: &mut Settings, value: &Value, name: &str) -> Result<(), String> {
    to.features.auto_config.jwt.insert(name.into(), text(value).into());
    Ok(())
}

pub(super) fn list(to: &mut Settings, value: &Value, name: &str) -> Result<(), String> {
    append(to, name, texts(value).map(Untyped::from));
    Ok(())
}

/// Adds a map to a list of maps, which an auth method reads as one.
pub(super) fn map(to: &mut Settings, value: &Value, name: &str) -> Result<(), String> {
    let pairs = entries(value).iter().map(|entry| (entry.name.as_str().into(), text(&entry.node.value).into()));
    append(to, name, [Untyped::Map(pairs.collect())]);
    Ok(())
}

/// Sets a duration, which may be negative.
pub(super) fn leeway(to: &mut Settings, value: &Value, name: &str) -> Result<(), String> {
    let GoDuration(nanos) =
        GoDuration::parse_as_go(text(value).as_bytes()).map_err(|why| format!("is no duration: {why}"))?;
    to.features.auto_config.jwt.insert(name.into(), nanos.into());
    Ok(())
}

/// Checks the block together with the keys that it depends on.
pub(super) fn check(all: &Settings, problems: &mut Vec<PlacedProblem>) {
    let features = &all.features;
    let set_at = all.set.iter().rfind(|(_, key)| key.eq_ignore_ascii_case(ENABLED));
    let Some((place, key)) = set_at.filter(|_| features.auto_config.enabled) else { return };
    let mut refuse = |text: &str| problems.push(PlacedProblem::new(place, key, text.to_owned()));
    let is_secondary = !["", &all.server.datacenter].contains(&features.primary_datacenter.as_str());
    if is_secondary && features.acl.enabled && !features.acl.enable_token_replication {
        refuse("needs acl.enable_token_replication in a secondary datacenter, since agents get local tokens");
    }
    if all.server.tls.internal_rpc.cert_file.is_none() {
        refuse("needs a certificate for the server port: set cert_file and key_file in tls.internal_rpc");
    }
    if let Err(why) = features.auto_config.check() {
        refuse(&format!("needs a valid auto_config.authorization.static: {why}"));
    }
}

fn append(to: &mut Settings, name: &str, items: impl IntoIterator<Item = Untyped>) {
    if let Untyped::List(list) = to.features.auto_config.jwt.entry(name.into()).or_insert(Untyped::List(Vec::new())) {
        list.extend(items);
    }
}

fn texts(value: &Value) -> impl Iterator<Item = &str> {
    let items = if let Value::List(items) = value { items.as_slice() } else { &[] };
    items.iter().map(|item| text(&item.value))
}
