//! The fields of all structures and protobuf messages, and which of them are secrets.
use std::{collections::BTreeSet, sync::LazyLock};

use proconsul_msgpack::{Shape, StructShape};
use proconsul_structs::registry;
use prost_reflect::FieldDescriptor;

use crate::decode::protobuf::pool;

pub(super) static KNOWN: LazyLock<KnownTypes> = LazyLock::new(KnownTypes::collect);

/// The fields of a type: the [`plain`] name of each, and whether it is a secret.
type Fields = Vec<(String, bool)>;

#[derive(Default)]
pub(super) struct KnownTypes {
    types: Vec<Fields>,
    /// The plain names of all secret fields.
    secret_names: BTreeSet<String>,
}

impl KnownTypes {
    fn collect() -> Self {
        let mut known = Self::default();
        for structure in structures() {
            known.types.push(structure.fields.iter().map(|field| (plain(field.key), field.is_secret)).collect());
        }
        for message in pool().all_messages() {
            known.types.push(message.fields().map(|field| (plain(field.name()), is_redacted(&field))).collect());
        }
        let secrets = known.types.iter().flatten().filter(|(_, is_secret)| *is_secret);
        known.secret_names = secrets.map(|(name, _)| name.clone()).collect();
        known
    }

    pub(super) fn is_name_of_a_secret(&self, key: &str) -> bool {
        self.secret_names.contains(&plain(key))
    }

    /// Returns the types that an object with these keys can be.
    pub(super) fn candidates(&self, keys: &[String]) -> Candidates<'_> {
        let names: Vec<_> = keys.iter().map(|key| plain(key)).collect();
        let has_all = |fields: &&Fields| names.iter().all(|name| fields.iter().any(|(own, _)| own == name));
        Candidates(self.types.iter().filter(has_all).collect())
    }
}

/// The known types that have all the fields of an object.
pub(super) struct Candidates<'a>(Vec<&'a Fields>);

impl Candidates<'_> {
    /// `Key` is no secret beside `Value`, as in a KV entry, and is one beside `RelayFactor`, as in a keyring request. Any field of an object
    /// that fits no type may be a secret.
    pub(super) fn may_be_secret(&self, key: &str) -> bool {
        let secret = (plain(key), true);
        self.0.is_empty() || self.0.iter().any(|fields| fields.contains(&secret))
    }
}

/// Returns true if a field has protobuf's option `debug_redact`, which the generated `Debug` of its message follows too.
pub(super) fn is_redacted(field: &FieldDescriptor) -> bool {
    field.options().get_field_by_name("debug_redact").is_some_and(|option| option.as_bool() == Some(true))
}

/// Returns a name in lower case and without separators between words.
pub(super) fn plain(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphanumeric).map(|letter| letter.to_ascii_lowercase()).collect()
}

/// Returns every structure that a request, a reply or a Raft entry can contain.
pub(super) fn structures() -> Vec<StructShape> {
    let mut unvisited: Vec<Shape> = registry::types().map(|row| (row.shape)()).collect();
    let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
    while let Some(shape) = unvisited.pop() {
        match shape {
            Shape::Optional(inner) | Shape::List(inner) | Shape::Map(inner) | Shape::Nested(inner) => {
                unvisited.push(inner());
            }
            Shape::Pairs(key, value) => unvisited.extend([key(), value()]),
            Shape::OneOf(of) => unvisited.extend(of.arms.iter().map(|arm| (arm.shape)())),
            Shape::Struct(of) | Shape::Sequence(_, of) => {
                let structure = of();
                if seen.insert((structure.name, structure.doc)) {
                    unvisited.extend(structure.fields.iter().map(|field| (field.shape)()));
                    all.push(structure);
                }
            }
            _ => {}
        }
    }
    all
}
