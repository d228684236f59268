//! Combines each structure's shape, its run-time type description, with its JSON rules. The resulting plan is compiled once per process.
use std::{
    collections::BTreeMap,
    sync::{LazyLock, OnceLock},
};

use parking_lot::RwLock;
use proconsul_msgpack::{FieldShape, Layout, OneOf, Shape, StructShape};
use proconsul_structs::{__private::entry_fields::extended, json::same_name};

use crate::{
    omitted::OMIT_EMPTY,
    rules::{KINDS, Rule, row, rule_of},
};

/// A [`Shape`] whose parts are resolved.
pub(crate) enum Plan {
    Bool,
    Int {
        bits: u8,
        signed: bool,
    },
    Float {
        bits: u8,
    },
    /// A string, and the name of its type if it is a set of words.
    Text(Option<&'static str>),
    Bytes,
    Time,
    Duration,
    Any,
    Optional(&'static Plan),
    List(&'static Plan),
    Map(&'static Plan),
    /// A map by numbers or by structures: the plan of its values.
    Pairs(&'static Plan),
    Struct(Structure),
    Nested(&'static Plan),
    OneOf(&'static OneOf),
    Sequence(Layout, Structure),
}

pub(crate) struct Structure {
    pub(crate) name: &'static str,
    pub(crate) rule: Rule,
    /// Sorted by key, as on the wire.
    pub(crate) fields: Vec<Field>,
    /// Positions in `fields` of the visible fields, in the order of the JSON.
    pub(crate) order: Vec<usize>,
    /// The `Kind` to write first.
    pub(crate) kind: Option<&'static str>,
    /// Further names that are read, each with a position in `fields`.
    pub(crate) aliases: Vec<(&'static str, usize)>,
}

pub(crate) struct Field {
    /// Key on the wire.
    pub(crate) key: &'static str,
    /// Name in JSON.
    pub(crate) name: &'static str,
    /// `,"name":`
    pub(crate) prefix: Box<[u8]>,
    pub(crate) is_hidden: bool,
    pub(crate) omit_empty: bool,
    /// True if the field is in [`Rule::first`].
    pub(crate) is_first: bool,
    shape: fn() -> Shape,
    /// Resolved on first use, because a structure may contain itself.
    plan: OnceLock<&'static Plan>,
}

/// Plans by the address of their shape's function. The program has a fixed number of these, so the plans are never freed.
static PLANS: LazyLock<RwLock<BTreeMap<usize, &'static Plan>>> = LazyLock::new(RwLock::default);

impl Plan {
    pub(crate) fn of(shape: fn() -> Shape) -> &'static Self {
        let address = shape as usize;
        if let Some(plan) = PLANS.read().get(&address) {
            return plan;
        }
        let plan = Self::compile(shape());
        PLANS.write().entry(address).or_insert_with(|| Box::leak(Box::new(plan)))
    }

    fn compile(shape: Shape) -> Self {
        match shape {
            Shape::Bool => Self::Bool,
            Shape::Int { bits, signed } => Self::Int { bits, signed },
            Shape::Numbers(_) => Self::Int { bits: 64, signed: true },
            Shape::Float { bits } => Self::Float { bits },
            Shape::Text => Self::Text(None),
            Shape::Words(words) => Self::Text(Some(words.name)),
            Shape::Bytes | Shape::Proto(_) => Self::Bytes,
            Shape::Time => Self::Time,
            Shape::Duration => Self::Duration,
            Shape::Any => Self::Any,
            Shape::Optional(inner) => Self::Optional(Self::of(inner)),
            Shape::List(item) => Self::List(Self::of(item)),
            Shape::Map(value) => Self::Map(Self::of(value)),
            Shape::Pairs(_, value) => Self::Pairs(Self::of(value)),
            Shape::Struct(structure) => Self::Struct(Structure::compile(&extended(structure()))),
            Shape::Nested(inner) => Self::Nested(Self::of(inner)),
            Shape::OneOf(of) => Self::OneOf(of),
            Shape::Sequence(layout, structure) => Self::Sequence(layout, Structure::compile(&structure())),
        }
    }

    /// Returns the plan of the value itself, without pointers and nesting.
    pub(crate) fn content(&self) -> &Self {
        match self {
            Self::Optional(inner) | Self::Nested(inner) => inner.content(),
            plan => plan,
        }
    }
}

impl Structure {
    fn compile(shape: &StructShape) -> Self {
        let rule = rule_of(shape.name);
        let omitted = row(OMIT_EMPTY, shape.name).unwrap_or_default();
        let fields: Vec<_> = shape.fields.iter().map(|field| Field::compile(field, &rule, omitted)).collect();
        let mut order: Vec<_> = (0..fields.len()).filter(|at| !fields[*at].is_hidden).collect();
        order.sort_by_key(|at| {
            let among_first = rule.first.split(' ').position(|key| key == fields[*at].key);
            (among_first.unwrap_or(usize::MAX), shape.fields[*at].position)
        });
        let alias = |alias: &'static str| {
            let (name, key) = alias.split_once('=').unwrap_or((alias, alias));
            Some((name, fields.iter().position(|field| same_name(field.key, key))?))
        };
        let aliases = rule.aliases.split_whitespace().filter_map(alias).collect();
        Self { name: shape.name, rule, fields, order, kind: row(KINDS, shape.name), aliases }
    }

    /// Returns the position of the field with this key on the wire.
    pub(crate) fn position(&self, key: &[u8]) -> Option<usize> {
        self.fields.binary_search_by(|field| field.key.as_bytes().cmp(key)).ok()
    }
}

impl Field {
    fn compile(shape: &FieldShape, rule: &Rule, omitted: &str) -> Self {
        let key = shape.key;
        let name = rule.renamed.split(' ').find_map(|pair| pair.strip_prefix(key)?.strip_prefix('=')).unwrap_or(key);
        let omit_empty = match omitted.strip_prefix('*') {
            Some(exceptions) => !lists(exceptions, &format!("-{key}")),
            None => lists(omitted, key),
        };
        Self {
            key,
            name,
            prefix: format!(",\"{name}\":").into_bytes().into(),
            is_hidden: lists(rule.hidden, key),
            omit_empty: omit_empty || shape.omit_empty,
            is_first: lists(rule.first, key),
            shape: shape.shape,
            plan: OnceLock::new(),
        }
    }

    #[inline]
    pub(crate) fn plan(&self) -> &'static Plan {
        self.plan.get_or_init(|| Plan::of(self.shape))
    }
}

/// Returns true if a list of a [`Rule`] has this word.
pub(crate) fn lists(words: &str, word: &str) -> bool {
    words.split_whitespace().any(|listed| listed == word)
}
