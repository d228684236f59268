//! The fields of all structures and protobuf messages, and which of them are secrets.
use std::{collections::BTreeSet, sync::LazyLock};

use proconsul_msgpack::{Shape, StructShape};
use proconsul_structs::registry;
use prost_reflect::{FieldDescriptor, MessageDescriptor};

use crate::decode::protobuf::pool;

/// First word of the comment on a secret field in a `.proto` file. The generated `Debug` of a message goes by the same mark.
const MARK: &str = "Secret:";

pub(super) static KNOWN: LazyLock<KnownTypes> = LazyLock::new(KnownTypes::collect);

#[derive(Default)]
pub(super) struct KnownTypes {
    /// Each type as its fields: the [`plain`] name, and whether the field is a secret.
    types: Vec<Vec<(String, bool)>>,
    /// The plain names of all secret fields.
    secret_names: BTreeSet<String>,
    /// The full names of the secret fields of messages.
    secret_message_fields: BTreeSet<String>,
}

impl KnownTypes {
    fn collect() -> Self {
        let mut known = Self::default();
        for structure in structures() {
            known.types.push(structure.fields.iter().map(|field| (plain(field.key), field.is_secret)).collect());
        }
        pool().all_messages().for_each(|message| known.add(&message));
        let secrets = known.types.iter().flatten().filter(|(_, is_secret)| *is_secret);
        known.secret_names = secrets.map(|(name, _)| name.clone()).collect();
        known
    }

    fn add(&mut self, message: &MessageDescriptor) {
        let file = message.parent_file();
        let places = file.file_descriptor_proto().source_code_info.iter().flat_map(|info| &info.location);
        let marked: Vec<_> = places.filter(|place| place.leading_comments().trim_start().starts_with(MARK)).collect();
        let is_secret = |field: &FieldDescriptor| marked.iter().any(|place| place.path == field.path());
        self.types.push(message.fields().map(|field| (plain(field.name()), is_secret(&field))).collect());
        self.secret_message_fields.extend(message.fields().filter(is_secret).map(|field| field.full_name().to_owned()));
    }

    pub(super) fn is_secret(&self, field: &FieldDescriptor) -> bool {
        self.secret_message_fields.contains(field.full_name())
    }

    /// Tells whether the field `key` may be a secret in an object of an unknown type that has the fields `keys`.
    ///
    /// The types that have all these fields decide. So `Key` is shown beside `Value`, as in a KV entry, and is hidden beside `RelayFactor`,
    /// as in a keyring request. If no type has them all, it is enough that any type has a secret of this name.
    pub(super) fn may_be_secret(&self, key: &str, keys: &[String]) -> bool {
        let secret = (plain(key), true);
        if !self.secret_names.contains(&secret.0) {
            return false;
        }
        let names: Vec<_> = keys.iter().map(|key| plain(key)).collect();
        let has_all = |fields: &&Vec<(String, bool)>| names.iter().all(|name| fields.iter().any(|it| it.0 == *name));
        let mut candidates = self.types.iter().filter(has_all).peekable();
        candidates.peek().is_none() || candidates.any(|fields| fields.contains(&secret))
    }
}

/// Returns a name in lower case and without separators between words.
fn plain(name: &str) -> String {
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
