//! Describes the fields of a type, as data that a tool can display.

use proconsul_msgpack::{Shape, StructShape};
use serde_json::Value;

use super::{Form, example::empty, forms::shown};

/// A description of a type for display: its documentation, and its fields or allowed values.
#[derive(Clone, Debug, PartialEq)]
pub struct Described {
    /// A short name for the type, such as `text` or `list of DirEntry`.
    pub kind: String,
    /// The type's doc comment. Empty for primitive types.
    pub doc: String,
    /// For an enum or tagged union, the allowed values, each with its documentation. A numeric enum's value is written as `0 (Name)`.
    pub words: Vec<(String, String)>,
    /// The fields of the struct, or of a container's element type, sorted by name. Empty if the struct is nested within itself or lies
    /// beyond the depth limit.
    pub fields: Vec<Field>,
    /// For a tagged union, such as a config entry, the tag value and description of each variant.
    pub arms: Vec<(String, Described)>,
}

/// A description of one field of a struct, for display.
#[derive(Clone, Debug, PartialEq)]
pub struct Field {
    /// The field's name in JSON.
    pub name: String,
    /// The field's doc comment.
    pub doc: String,
    /// The value that the field gets when the JSON omits it.
    pub default: Value,
    /// A description of the field's type.
    pub value: Described,
}

/// Describes the type `shape`, listing the fields of up to `depth` levels of nested structs. A recursive struct is expanded only once.
pub fn describe(shape: Shape, form: Form, depth: usize) -> Described {
    Describer { form, open: Vec::new(), depth }.describe(shape)
}

struct Describer {
    form: Form,
    /// The names of the structs that enclose the value being described, outermost first. Used to detect recursion and to limit the depth.
    open: Vec<&'static str>,
    depth: usize,
}

impl Describer {
    fn describe(&mut self, shape: Shape) -> Described {
        let mut out = Described { kind: kind(shape), doc: String::new(), words: vec![], fields: vec![], arms: vec![] };
        match shape {
            Shape::Words(set) => {
                set.doc.trim().clone_into(&mut out.doc);
                out.words = set.words.iter().map(|(word, doc)| ((*word).to_owned(), doc.trim().to_owned())).collect();
            }
            Shape::Numbers(set) => {
                set.doc.trim().clone_into(&mut out.doc);
                let named =
                    |(number, name, doc): &(i64, &str, &str)| (format!("{number} ({name})"), doc.trim().to_owned());
                out.words = set.numbers.iter().map(named).collect();
            }
            Shape::Struct(of) | Shape::Sequence(_, of) => {
                let of = of();
                of.doc.trim().clone_into(&mut out.doc);
                out.fields = self.fields(&of);
            }
            Shape::Optional(inner)
            | Shape::List(inner)
            | Shape::Map(inner)
            | Shape::Pairs(_, inner)
            | Shape::Nested(inner) => {
                out = Described { kind: out.kind, ..self.describe(inner()) };
            }
            Shape::OneOf(of) => {
                of.doc.trim().clone_into(&mut out.doc);
                out.words = of.arms.iter().map(|arm| (arm.word.to_owned(), arm.doc.trim().to_owned())).collect();
                if self.open.len() < self.depth {
                    out.arms = of.arms.iter().map(|arm| (arm.word.to_owned(), self.describe((arm.shape)()))).collect();
                }
            }
            _ => {}
        }
        out
    }

    fn fields(&mut self, of: &StructShape) -> Vec<Field> {
        if self.open.contains(&of.name) || self.open.len() >= self.depth {
            return Vec::new();
        }
        self.open.push(of.name);
        let field = |field: &proconsul_msgpack::FieldShape| Field {
            name: shown(self.form, of, field.key).to_owned(),
            doc: field.doc.trim().to_owned(),
            default: empty((field.shape)(), self.form),
            value: self.describe((field.shape)()),
        };
        let fields = of.fields.iter().map(field).collect();
        self.open.pop();
        fields
    }
}

/// Returns a short name for the type that `shape` describes, such as `uint64` or `list of text`.
fn kind(shape: Shape) -> String {
    match shape {
        Shape::Bool => "bool".to_owned(),
        Shape::Int { bits, signed: true } => format!("int{bits}"),
        Shape::Int { bits, signed: false } => format!("uint{bits}"),
        Shape::Float { bits } => format!("float{bits}"),
        Shape::Text => "text".to_owned(),
        Shape::Bytes => "bytes".to_owned(),
        Shape::Time => "time".to_owned(),
        Shape::Duration => "duration".to_owned(),
        Shape::Any => "any value".to_owned(),
        Shape::Optional(inner) => format!("{} or null", kind(inner())),
        Shape::List(inner) => format!("list of {}", kind(inner())),
        Shape::Map(inner) => format!("map of text to {}", kind(inner())),
        Shape::Pairs(key, value) => format!("map of {} to {}", kind(key()), kind(value())),
        Shape::Words(set) => set.name.to_owned(),
        Shape::Numbers(set) => set.name.to_owned(),
        Shape::Struct(of) | Shape::Sequence(_, of) => of().name.to_owned(),
        Shape::Nested(inner) => kind(inner()),
        Shape::Proto(message) => format!("protobuf {message}"),
        Shape::OneOf(of) => of.name.to_owned(),
    }
}
