//! Fields of Envoy's clusters, endpoints, listeners and routes, and of the messages that their single fields lead to.
//!
//! `envoy_fields.txt` has a line for each message, then an indented one for each field: its name and type, and the values of an
//! enum. Source: the protobuf descriptors of `envoyproxy/go-control-plane` 0.12.0, which Consul 1.21.4 checks against.
use std::{collections::HashMap, sync::LazyLock};

static MESSAGES: LazyLock<HashMap<&str, Vec<Field>>> = LazyLock::new(|| {
    let (mut messages, mut message) = (HashMap::<_, Vec<_>>::new(), "");
    for line in include_str!("envoy_fields.txt").lines() {
        match line.trim_start().split_once(' ') {
            Some((name, kind)) => messages.entry(message).or_default().push(Field::new(name, kind)),
            None => message = line,
        }
    }
    messages
});

/// Fields of a message in the order of their declaration.
pub(super) fn of(message: &str) -> &'static [Field] {
    MESSAGES.get(message).map_or(&[], Vec::as_slice)
}

pub(super) struct Field {
    pub(super) name: &'static str,
    /// A scalar type, `enum` or a message's full name, each perhaps after `repeated `; or `map`.
    pub(super) kind: &'static str,
    /// Values of an enum as `NAME=NUMBER`, with spaces between them.
    values: &'static str,
}

impl Field {
    fn new(name: &'static str, kind: &'static str) -> Self {
        let (kind, values) = kind.strip_prefix("enum ").map_or((kind, ""), |values| ("enum", values));
        Self { name, kind, values }
    }

    /// Type of the field, or of its items.
    pub(super) fn item_kind(&self) -> &'static str {
        self.kind.trim_start_matches("repeated ")
    }

    pub(super) fn is_repeated(&self) -> bool {
        self.kind != self.item_kind()
    }

    pub(super) fn holds_messages(&self) -> bool {
        self.kind.contains('.')
    }

    /// Names and numbers of an enum's values.
    pub(super) fn values(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        self.values.split(' ').filter_map(|value| value.split_once('='))
    }
}
