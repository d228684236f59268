//! Setters of the blocks `audit` and `limits.token_limits`.
use std::collections::BTreeMap;

use proconsul_layers::{LimitMode, RequestRates};
use proconsul_state::acl::ANONYMOUS_ACCESSOR;
use proconsul_telemetry::AuditSink;
use proconsul_types::internal::is_uuid;

use super::{
    duration,
    error::{PlacedProblem, Warning},
    settings::{Note, Settings, float, int, text},
    tree::Value,
};

/// The keys that the `token` blocks have set, by accessor ID. A key that a block omits comes from `limits.token_limits`, in any file.
pub(super) type TokenOverrides = BTreeMap<String, Override>;

#[derive(Clone, Copy, Default)]
pub(super) struct Override {
    mode: Option<LimitMode>,
    read_rate: Option<f64>,
    write_rate: Option<f64>,
}

/// Returns the label in the path of the key that is being set, which has `depth` names in front of it and one behind.
fn label(to: &Settings, depth: usize) -> Option<String> {
    Some(to.key.splitn(depth + 1, '.').nth(depth)?.rsplit_once('.')?.0.to_owned())
}

/// Returns the `token` block of the key that is being set; `None` for a key of `limits.token_limits` itself.
fn token_block(to: &mut Settings) -> Result<Option<&mut Override>, String> {
    let accessor = match label(to, 3) {
        None => return Ok(None),
        Some(name) if name == "anonymous" => ANONYMOUS_ACCESSOR.to_owned(),
        Some(id) if is_uuid(id.as_bytes()) => id.to_ascii_lowercase(),
        Some(_) => {
            return Err(
                "is in a block whose label is no accessor ID: use one from `acl token usage`, or anonymous".into()
            );
        }
    };
    Ok(Some(to.token_overrides.entry(accessor).or_default()))
}

pub(super) fn token_mode(to: &mut Settings, value: &Value) -> Result<(), String> {
    let word = text(value);
    let mode = LimitMode::ALL.into_iter().find(|mode| mode.as_str() == word);
    let mode = mode.ok_or_else(|| format!("is {word:?}: use one of disabled, permissive, enforcing"))?;
    match token_block(to)? {
        Some(token) => token.mode = Some(mode),
        None => to.features.acl.token_limits.each.mode = mode,
    }
    Ok(())
}

pub(super) fn token_read_rate(to: &mut Settings, value: &Value) -> Result<(), String> {
    match token_block(to)? {
        Some(token) => token.read_rate = Some(float(value)?),
        None => to.features.acl.token_limits.each.read_rate = float(value)?,
    }
    Ok(())
}

pub(super) fn token_write_rate(to: &mut Settings, value: &Value) -> Result<(), String> {
    match token_block(to)? {
        Some(token) => token.write_rate = Some(float(value)?),
        None => to.features.acl.token_limits.each.write_rate = float(value)?,
    }
    Ok(())
}

fn sink(to: &mut Settings) -> &mut AuditSink {
    let name = label(to, 2).unwrap_or_default();
    to.node.audit.sinks.entry(name).or_default()
}

/// Warns of a value of a sink. It is no error, because Consul's community edition starts with any `audit` block.
fn skip(to: &mut Settings, remedy: &str) -> Result<(), String> {
    to.notes.push(Note { text: format!("is NOT IN EFFECT: {remedy}"), harmful: true });
    Ok(())
}

/// Setter of a sink's key that has one possible value.
pub(super) fn sink_word(to: &mut Settings, value: &Value, only: &str) -> Result<(), String> {
    sink(to);
    if value.is_on() && text(value) != only { skip(to, &format!("the only value is {only:?}")) } else { Ok(()) }
}

pub(super) fn sink_path(to: &mut Settings, value: &Value) -> Result<(), String> {
    sink(to).path = value.is_on().then(|| text(value).into());
    Ok(())
}

pub(super) fn sink_mode(to: &mut Settings, value: &Value) -> Result<(), String> {
    match u32::from_str_radix(text(value), 8) {
        Ok(bits @ ..=0o777) => sink(to).mode = bits,
        _ => return skip(to, "write the permission bits in octal, such as \"0600\""),
    }
    Ok(())
}

pub(super) fn sink_rotate_bytes(to: &mut Settings, value: &Value) -> Result<(), String> {
    sink(to).rotate_bytes = int(value).unwrap_or_default().try_into().unwrap_or_default();
    Ok(())
}

pub(super) fn sink_rotate_duration(to: &mut Settings, value: &Value) -> Result<(), String> {
    match duration::parse_or_zero(text(value)) {
        Ok(duration) => sink(to).rotate_duration = duration,
        Err(_) => return skip(to, "write a duration such as \"24h\""),
    }
    Ok(())
}

pub(super) fn sink_rotate_max_files(to: &mut Settings, value: &Value) -> Result<(), String> {
    sink(to).rotate_max_files = int(value).unwrap_or_default();
    Ok(())
}

impl Settings {
    /// Completes the overrides of tokens, and warns of limits and audit logs that cannot have an effect.
    pub(super) fn finish_callers(&mut self, is_client: bool, warnings: &mut Vec<Warning>) {
        let limits = &mut self.features.acl.token_limits;
        let each = limits.each;
        let complete = |own: &Override| RequestRates {
            mode: own.mode.unwrap_or(each.mode),
            read_rate: own.read_rate.unwrap_or(each.read_rate),
            write_rate: own.write_rate.unwrap_or(each.write_rate),
        };
        limits.overrides = self.token_overrides.iter().map(|(id, own)| (id.clone(), complete(own))).collect();
        let has_limits = limits.limits_anyone();
        let has_no_mode =
            !self.set.iter().any(|(_, key)| key.starts_with("limits.token_limits.") && key.ends_with(".mode"));
        let audit = &self.node.audit;
        let mut warn = |prefix: &str, reason: &str| {
            if let Some((place, key)) =
                self.set.iter().rfind(|(_, key)| key.to_ascii_lowercase().starts_with(&prefix.to_ascii_lowercase()))
            {
                warnings.push(Warning {
                    harmful: true,
                    ..PlacedProblem::new(place, key, format!("is NOT IN EFFECT: {reason}")).into()
                });
            }
        };
        if has_limits && is_client {
            warn("limits.token_limits.", "only servers limit tokens");
        } else if has_limits && !self.features.acl.enabled {
            warn("limits.token_limits.", "tokens need acl.enabled");
        } else if has_no_mode {
            warn("limits.token_limits.", "set mode to permissive or enforcing");
        }
        if audit.rpc_enabled && !audit.enabled {
            warn("audit.rpc_enabled", "set audit.enabled too");
        }
        if audit.enabled && audit.sinks.is_empty() {
            warn("audit.enabled", "add a sink block with a path");
        }
        for (name, _) in audit.sinks.iter().filter(|(_, sink)| audit.enabled && sink.path.is_none()) {
            warn(&format!("audit.sink.{name}."), "its sink has no path");
        }
    }
}
