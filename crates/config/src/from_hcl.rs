//! HCL: version 2 if the text is valid as that, else version 1, which is Consul's language.
//!
//! Nearly every text that is valid in both has the same meaning in both. The exceptions (`$${`, `%%{`, the indentation of `<<-` texts)
//! are read as HCL 2, as in earlier versions of this program, which read nothing else.
use proconsul_hcl::{Object, Value as Hcl};

use super::{
    error::Syntax,
    from_hcl2,
    tree::{Entry, Node, Value},
};

/// Parses HCL, or JSON, which HCL 1 includes.
///
/// # Errors
/// The text is valid in neither version. The error comes from version 1, so that a corrected file works with Consul, too.
pub(super) fn parse(text: &str) -> Result<Node, Syntax> {
    from_hcl2::parse(text).map_or_else(|| parse_version_1(text), Ok)
}

/// As [`parse`], but a text that is valid in both versions is read as version 1. This is for values that Consul's servers and agents
/// read too, such as config entries.
pub(super) fn parse_as_consul(text: &str) -> Result<Node, Syntax> {
    parse_version_1(text).or_else(|error| from_hcl2::parse(text).ok_or(error))
}

fn parse_version_1(text: &str) -> Result<Node, Syntax> {
    let object = proconsul_hcl::parse(text).map_err(|error| Syntax {
        line: error.at.line,
        column: error.at.column,
        message: error.cause,
        advice: Some(error.remedy),
    })?;
    Ok(node(object))
}

fn node(object: Object) -> Node {
    let entries = object.entries.into_iter().map(|entry| {
        let node = Node { line: entry.at.line, value: value(entry.node.value) };
        Entry { name: entry.key, node }
    });
    Node { line: object.at.line, value: Value::Map(entries.collect()) }
}

fn value(value: Hcl) -> Value {
    match value {
        Hcl::Bool(yes) => Value::Bool(yes),
        Hcl::Int(number) => Value::Int(number),
        Hcl::Float(number) => Value::Float(number),
        Hcl::Text(text) => Value::Text(text),
        Hcl::List(items) => Value::List(
            items.into_iter().map(|item| Node { line: item.at.line, value: self::value(item.value) }).collect(),
        ),
        Hcl::Object(object) => node(object).value,
        Hcl::Blocks(blocks) => Value::Blocks(blocks.into_iter().map(node).collect()),
    }
}
