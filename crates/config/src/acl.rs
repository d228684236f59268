//! Setters of the `acl` block, and of its older names.
use std::time::Duration;

use proconsul_services::acl::{AclSettings, AclTokens, DownPolicy};
use proconsul_structs::Token;

use super::{
    cluster,
    keys::{self, Effect},
    settings::{Note, Settings, text},
    tree::Value,
};

pub(super) fn enabled(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.features.acl.enabled = value.is_on() || to.file_has_set("acl_datacenter");
    Ok(())
}

/// `acl_datacenter` turns ACLs on, whatever `acl.enabled` says in its file.
pub(super) fn datacenter(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.features.acl.enabled = true;
    if to.file_has_set("primary_datacenter") { Ok(()) } else { cluster::primary_datacenter(to, value) }
}

pub(super) fn token_replication(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.features.acl.enable_token_replication = value.is_on() || to.file_has_set("acl_replication_token");
    Ok(())
}

/// `acl_replication_token` turns the replication of tokens on.
pub(super) fn older_replication_token(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.features.acl.enable_token_replication = true;
    older(to, value)
}

/// Setter of a deprecated key: calls the setter of the new key, unless the same file also sets the new key.
pub(super) fn older(to: &mut Settings, value: &Value) -> Result<(), String> {
    let all = keys::all();
    let find = |path: &str| all.iter().find(|(known, _)| known.eq_ignore_ascii_case(path)).map(|(_, key)| *key);
    let current = find(&to.key).filter(|key| !to.file_has_set(key.moved)).and_then(|key| find(key.moved));
    match current.map(|key| key.effect) {
        Some(Effect::Sets(set, _)) => set(to, value),
        _ => Ok(()),
    }
}

pub(super) fn key_list_policy(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.features.acl.enable_key_list_policy = value.is_on();
    Ok(())
}

pub(super) fn token_persistence(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.features.acl.enable_token_persistence = value.is_on();
    Ok(())
}

pub(super) fn ttl(
    to: &mut Settings,
    value: &Value,
    field: fn(&mut AclSettings) -> &mut Duration,
) -> Result<(), String> {
    *field(&mut to.features.acl) = to.time(value)?;
    Ok(())
}

pub(super) fn token(to: &mut Settings, value: &Value, field: fn(&mut AclTokens) -> &mut Token) -> Result<(), String> {
    *field(&mut to.features.acl.tokens) = Token::new(text(value));
    Ok(())
}

pub(super) fn registration_token(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.node.registration_token = Token::new(text(value));
    Ok(())
}

pub(super) fn default_policy(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.features.acl.default_allow = match text(value) {
        "allow" | "" => true,
        "deny" => false,
        other => return Err(format!("is {other:?}: use allow or deny")),
    };
    to.node.sets_default_policy = !text(value).is_empty();
    Ok(())
}

pub(super) fn down_policy(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.features.acl.down_policy = match text(value) {
        "allow" => DownPolicy::Allow,
        "deny" => DownPolicy::Deny,
        "extend-cache" | "" => DownPolicy::ExtendCache,
        "async-cache" => DownPolicy::AsyncCache,
        other => return Err(format!("is {other:?}: use one of allow, deny, extend-cache, async-cache")),
    };
    Ok(())
}

pub(super) fn dry_run(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.features.acl.dry_run = value.is_on();
    if value.is_on() {
        let text =
            "allows every access that no rule covers, whatever acl.default_policy says: remove it to enforce deny";
        to.notes.push(Note { text: text.to_owned(), harmful: true });
    }
    Ok(())
}
