//! The table of configuration keys, which defines loading, errors and the tables of `docs/configuration.md` and `docs/ignored-keys.md`.
//!
//! Source: Consul 1.21.4, names and types of `agent/config/config.go` and `deprecated.go`, defaults of `default.go`; for a supported key,
//! the table has proconsul's default.
mod acl; // the `acl` block
mod agent; // keys of the top level
mod blocks; // keys of the nested blocks
mod callers; // the blocks `audit` and `limits.token_limits`
#[cfg(test)]
mod docs; // the generated tables in docs/
mod gossip; // keys of gossip_lan and gossip_wan
mod http; // the blocks of the HTTP API
mod services; // definitions of services and checks, which an agent's files may have, too
mod telemetry; // the `telemetry` block
mod tls; // keys of the tls stanza
mod ui; // the `ui_config` block

use super::{settings::Set, tree::Value};

pub(super) use agent::TOP;

// Reasons that several keys without effect share.
const NO_UPDATE_CHECK: &str = "proconsul never checks for updates";
const ONE_LOG_STORE: &str = "it tunes Consul's Raft log stores, and proconsul has its own";

/// Keys of one object.
#[derive(Debug)]
pub(super) struct Keys(pub(super) &'static [Key]);

/// Row of the table.
#[derive(Debug)]
pub(super) struct Key {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    /// Default of `server --dev` for a key in effect, else Consul's default for an agent; empty if there is none.
    pub(super) default: &'static str,
    /// Effect in this server.
    pub(super) effect: Effect,
    /// Key that replaces this deprecated one; empty if it is current.
    pub(super) moved: &'static str,
    /// Other names that Consul accepts for it.
    pub(super) aliases: &'static [&'static str],
}

/// Type of a key's value.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Bool,
    Int,
    Uint,
    Float,
    Text,
    Duration,
    /// A list of texts.
    Texts,
    /// An object of texts.
    TextMap,
    /// Any value, without a check.
    Free,
    /// One object or block.
    Table(&'static Keys),
    /// A list of objects, or blocks.
    Tables(&'static Keys),
    /// Objects by name, or blocks with a label.
    Named(&'static Keys),
}

/// Effect of a key in this server.
#[derive(Clone, Copy, Debug)]
pub(super) enum Effect {
    /// Sets a value: the setter, and the key's meaning for the docs.
    Sets(Set, &'static str),
    /// A block whose keys have effects of their own, or a key that has the effect of its block.
    None,
    /// No effect, although it changes what Consul does; the text says what is missing.
    Harmful(&'static str),
    /// No effect, and no client or operator could observe one; the text gives the reason.
    Needless(&'static str),
    /// Key of Consul Enterprise; Consul's community edition ignores it as well.
    Enterprise,
    /// Consul ignores it as well.
    Obsolete,
    /// Invalid in this object: Consul does not start with it either. The text continues a sentence that begins with the key.
    Refused(&'static str),
}

/// Row without default, effect or aliases.
const fn key(name: &'static str, kind: Kind) -> Key {
    Key { name, kind, default: "", effect: Effect::None, moved: "", aliases: &[] }
}

impl Key {
    const fn default(mut self, text: &'static str) -> Self {
        self.default = text;
        self
    }

    const fn sets(mut self, set: Set, meaning: &'static str) -> Self {
        self.effect = Effect::Sets(set, meaning);
        self
    }

    const fn needless(mut self, reason: &'static str) -> Self {
        self.effect = Effect::Needless(reason);
        self
    }

    const fn harmful(mut self, missing: &'static str) -> Self {
        self.effect = Effect::Harmful(missing);
        self
    }

    const fn moved(mut self, to: &'static str) -> Self {
        self.moved = to;
        self
    }

    const fn enterprise(mut self) -> Self {
        self.effect = Effect::Enterprise;
        self
    }

    const fn obsolete(mut self) -> Self {
        self.effect = Effect::Obsolete;
        self
    }

    const fn refused(mut self, why: &'static str) -> Self {
        self.effect = Effect::Refused(why);
        self
    }

    const fn or(mut self, aliases: &'static [&'static str]) -> Self {
        self.aliases = aliases;
        self
    }
}

impl Keys {
    /// Finds a key by its name or an alias, ignoring case, as Consul does.
    pub(super) fn get(&self, name: &str) -> Option<&'static Key> {
        let is = |other: &str| other.eq_ignore_ascii_case(name);
        self.0.iter().find(|key| is(key.name)).or_else(|| self.0.iter().find(|key| key.aliases.iter().any(|a| is(a))))
    }

    /// Key of the same object that takes a list of such blocks: `services` for `service`.
    pub(super) fn plural(&self, one: &Key) -> Option<&'static str> {
        let Kind::Table(of_one) = one.kind else { return None };
        let several = self.0.iter().find(|key| matches!(key.kind, Kind::Tables(of) if std::ptr::eq(of, of_one)))?;
        Some(several.name)
    }
}

impl Kind {
    /// Keys of the objects that it holds.
    pub(super) fn below(self) -> Option<&'static Keys> {
        match self {
            Self::Table(keys) | Self::Tables(keys) | Self::Named(keys) => Some(keys),
            _ => None,
        }
    }

    /// Tells whether only one block of its name is allowed.
    pub(super) fn holds_one(self) -> bool {
        !matches!(self, Self::Tables(_) | Self::Named(_) | Self::Free)
    }

    /// Describes the expected value for operators.
    pub(super) fn what(self) -> &'static str {
        match self {
            Self::Bool => "true or false",
            Self::Int => "a whole number",
            Self::Uint => "a whole number that is not negative",
            Self::Float => "a number",
            Self::Text => "a text in quotes",
            Self::Duration => "a duration in quotes, for example \"2s\", \"1m30s\" or \"500ms\"",
            Self::Texts => "a list of texts, for example [\"a\", \"b\"]",
            Self::TextMap => "an object of texts",
            Self::Free => "anything",
            Self::Table(_) => "one object or block",
            Self::Tables(_) => "a list of objects, or blocks",
            Self::Named(_) => "an object of objects, or blocks with a label",
        }
    }

    /// Tells whether a scalar value is of this kind.
    pub(super) fn takes(self, value: &Value) -> bool {
        match (self, value) {
            (Self::Free, _)
            | (Self::Bool, Value::Bool(_))
            | (Self::Int | Self::Uint | Self::Float, Value::Float(_))
            | (Self::Int | Self::Float, Value::Int(_))
            | (Self::Text | Self::Duration, Value::Text(_)) => true,
            (Self::Uint, Value::Int(number)) => *number >= 0,
            _ => false,
        }
    }
}

/// Lists every key with its dotted path, in the order of the table. A table that contains itself is entered once.
pub(super) fn all() -> Vec<(String, &'static Key)> {
    let mut all = Vec::new();
    below(&TOP, "", &mut Vec::new(), &mut all);
    all
}

fn below(keys: &'static Keys, path: &str, inside: &mut Vec<*const Keys>, all: &mut Vec<(String, &'static Key)>) {
    if inside.contains(&std::ptr::from_ref(keys)) {
        return;
    }
    inside.push(keys);
    for key in keys.0 {
        let path = if path.is_empty() { key.name.to_owned() } else { format!("{path}.{}", key.name) };
        all.push((path.clone(), key));
        if let Some(keys) = key.kind.below() {
            below(keys, &path, inside, all);
        }
    }
    inside.pop();
}
