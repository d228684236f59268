//! Description of a type as a tree.
use std::collections::HashSet;

use proconsul_msgpack::{Arm, FieldShape, Shape, StructShape};
use serde_json::{Map, Value, json};

use super::{message, plain::plain};
use crate::rpc::{body::fields, options::REQUEST_FLAGS};

/// Types whose fields are listed last, as many methods have them.
const COMMON: [&str; 3] = ["structs.QueryOptions", "structs.WriteRequest", "structs.QueryMeta"];

/// Value in the description: a field, one of several possible structures, or a whole request or reply.
#[derive(Debug, Default)]
pub(super) struct Node {
    /// Name of the field, or of the kind of structure; empty for a whole request or reply.
    pub(super) name: String,
    /// Its type in words.
    pub(super) kind: String,
    /// Default value; none for structures, as each of their fields has its own.
    pub(super) default: Option<Value>,
    /// Meaning of the value.
    pub(super) doc: String,
    /// The type is described further up.
    pub(super) is_above: bool,
    /// Flag of `rpc call` that sets it.
    pub(super) flag: Option<&'static str>,
    /// Allowed words or numbers, with their meanings.
    pub(super) words: Vec<(String, String)>,
    /// Field that chooses one of `arms`.
    pub(super) tag: Option<&'static str>,
    /// Possible structures.
    pub(super) arms: Vec<Node>,
    /// Fields of the value, or of each of its items.
    pub(super) fields: Vec<Node>,
}

/// Choice of the kinds of structures that are described field by field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Arms<'a> {
    All,
    One(&'a str),
    None,
}

/// Builder of descriptions. It remembers types, so that each is described once.
#[derive(Debug)]
pub(super) struct Types<'a> {
    arms: Arms<'a>,
    described: HashSet<(&'static str, &'static str)>,
    /// Names of common fields, computed when they are first needed.
    common: Option<HashSet<&'static str>>,
}

impl<'a> Types<'a> {
    /// Creates a builder that has not described any type yet.
    pub(super) fn new(arms: Arms<'a>) -> Self {
        Self { arms, described: HashSet::new(), common: None }
    }

    /// Describes a whole request or reply.
    pub(super) fn root(&mut self, shape: Shape) -> Node {
        let mut node = Node::default();
        self.fill(&mut node, shape, "");
        // A flag sets a field of the request itself, never a nested one.
        for field in &mut node.fields {
            field.flag = REQUEST_FLAGS.iter().find(|flag| flag.field == field.name).map(|flag| flag.name);
        }
        node
    }

    /// Describes a shape in `node`. `around` precedes its type, for example `list of `.
    fn fill(&mut self, node: &mut Node, shape: Shape, around: &str) {
        let inner = |node: &mut Node, types: &mut Self, shape: fn() -> Shape, word: &str| {
            types.fill(node, shape(), &format!("{around}{word}"));
        };
        match shape {
            Shape::Optional(shape) => {
                inner(node, self, shape, "");
                node.default = Some(Value::Null);
                return;
            }
            Shape::Nested(shape) => return inner(node, self, shape, ""),
            Shape::List(shape) => {
                inner(node, self, shape, "list of ");
                node.default = Some(json!([]));
                return;
            }
            Shape::Map(shape) => {
                inner(node, self, shape, "map of ");
                node.default = Some(json!({}));
                return;
            }
            Shape::Pairs(key, value) => {
                let mut of_key = Node::default();
                self.fill(&mut of_key, key(), "");
                self.fill(node, value(), &format!("{around}pairs [{}, …] of ", of_key.kind));
                node.fields.splice(0..0, of_key.fields);
                node.default = Some(json!([]));
                return;
            }
            Shape::Words(set) => {
                let words: Vec<&str> = set.words.iter().map(|(word, _)| *word).collect();
                node.words = set.words.iter().map(|(word, doc)| (format!("{word:?}"), plain(doc, &words))).collect();
                node.is_above = !self.described.insert((set.name, set.doc));
            }
            Shape::Numbers(set) => {
                let number = |(number, name, doc): &(i64, &str, &str)| (format!("{number} {name}"), plain(doc, &[]));
                node.words = set.numbers.iter().map(number).collect();
                node.is_above = !self.described.insert((set.name, set.doc));
            }
            Shape::Proto(name) => node.fields = message::fields(name),
            Shape::Struct(shape) | Shape::Sequence(_, shape) => return self.structure(node, shape(), around),
            Shape::OneOf(set) => {
                node.kind = format!("{around}{}", set.name);
                node.tag = Some(set.tag);
                if self.described.insert((set.name, set.doc)) {
                    let asked = |arm: &&Arm| !matches!(self.arms, Arms::One(word) if word != arm.word);
                    let asked: Vec<&Arm> = set.arms.iter().filter(asked).collect();
                    node.arms = asked.into_iter().map(|arm| self.arm(arm)).collect();
                } else {
                    node.is_above = true;
                }
                return;
            }
            _ => {}
        }
        node.kind = format!("{around}{}", simple(shape));
        node.default = zero(shape);
    }

    fn structure(&mut self, node: &mut Node, shape: StructShape, around: &str) {
        node.kind = format!("{around}{}", shape.name);
        if shape.fields.is_empty() {
            node.kind.push_str(" (no fields)");
        } else if self.described.insert((shape.name, shape.doc)) {
            node.fields = self.fields(&shape);
        } else {
            node.is_above = true;
        }
        if node.doc.is_empty() {
            node.doc = plain(shape.doc, &self.names(&shape));
        }
    }

    /// Describes the fields in the order of their declaration, those that are common to many methods last.
    fn fields(&mut self, shape: &StructShape) -> Vec<Node> {
        let common = self.common().clone();
        let names = self.names(shape);
        let mut fields: Vec<&FieldShape> = shape.fields.iter().collect();
        let carries = |name: &str| fields_have(shape, name);
        let has_common = COMMON.iter().any(|name| carries(name));
        fields.sort_by_key(|field| (has_common && common.contains(field.key), field.position));
        let field = |field: &FieldShape| {
            let mut node = Node { name: field.key.to_owned(), doc: plain(field.doc, &names), ..Node::default() };
            self.fill(&mut node, (field.shape)(), "");
            node
        };
        fields.into_iter().map(field).collect()
    }

    fn arm(&mut self, arm: &Arm) -> Node {
        let mut node = Node { name: arm.word.to_owned(), doc: plain(arm.doc, &[]), ..Node::default() };
        if self.arms == Arms::None {
            return node;
        }
        self.fill(&mut node, (arm.shape)(), "");
        node.default = None;
        node
    }

    /// Names of fields that the documentation of a structure may mention.
    fn names(&mut self, shape: &StructShape) -> Vec<&'static str> {
        shape.fields.iter().map(|field| field.key).chain(self.common().iter().copied()).collect()
    }

    fn common(&mut self) -> &HashSet<&'static str> {
        self.common.get_or_insert_with(|| {
            let shapes = COMMON.iter().filter_map(|name| fields(name));
            shapes.flat_map(|shape| shape.fields).map(|field| field.key).collect()
        })
    }
}

/// Tells whether a structure has all fields of a type.
fn fields_have(shape: &StructShape, name: &str) -> bool {
    fields(name).is_some_and(|part| part.fields.iter().all(|field| shape.get(field.key).is_some()))
}

/// Name of a scalar type.
fn simple(shape: Shape) -> String {
    match shape {
        Shape::Bool => "bool".to_owned(),
        Shape::Int { bits, signed } => format!("{}int{bits}", if signed { "" } else { "u" }),
        Shape::Float { bits } => format!("float{bits}"),
        Shape::Text => "text".to_owned(),
        Shape::Bytes => "base64".to_owned(),
        Shape::Time => "time".to_owned(),
        Shape::Duration => "duration".to_owned(),
        Shape::Any => "any value".to_owned(),
        Shape::Words(set) => set.name.to_owned(),
        Shape::Numbers(set) => set.name.to_owned(),
        Shape::Proto(name) => format!("protobuf {name}"),
        _ => String::new(),
    }
}

/// Default of a scalar value.
fn zero(shape: Shape) -> Option<Value> {
    Some(match shape {
        Shape::Bool => json!(false),
        Shape::Int { .. } | Shape::Float { .. } | Shape::Numbers(_) => json!(0),
        Shape::Text | Shape::Words(_) | Shape::Bytes => json!(""),
        Shape::Time => json!("0001-01-01T00:00:00Z"),
        Shape::Duration => json!("0s"),
        Shape::Any => Value::Null,
        _ => return None,
    })
}

impl Node {
    /// Converts the tree to JSON.
    pub(super) fn to_json(&self) -> Value {
        let mut object = Map::new();
        let mut put = |key: &str, value: Option<Value>| value.map(|value| object.insert(key.to_owned(), value));
        put("name", (!self.name.is_empty()).then(|| json!(self.name)));
        put("kind", Some(json!(self.kind)));
        put("is_above", self.is_above.then_some(Value::Bool(true)));
        put("default", self.default.clone());
        put("meaning", (!self.doc.is_empty()).then(|| json!(self.doc)));
        put("flag", self.flag.map(Value::from));
        let words = || self.words.iter().map(|(word, doc)| json!({"word": word.trim_matches('"'), "meaning": doc}));
        put("words", (!self.words.is_empty()).then(|| words().collect()));
        put("tag", self.tag.map(Value::from));
        let all = |nodes: &[Node]| (!nodes.is_empty()).then(|| nodes.iter().map(Node::to_json).collect::<Value>());
        put("one_of", all(&self.arms));
        put("fields", all(&self.fields));
        Value::Object(object)
    }
}
