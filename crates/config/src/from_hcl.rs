//! Parses a configuration file in HCL 1, the version that Consul uses, into a tree.
use proconsul_hcl::{Object, Value as Hcl};

use super::{
    error::Syntax,
    tree::{Entry, Node, Value},
};

/// Parses HCL, or JSON, which HCL 1 includes.
///
/// # Errors
/// The text is not valid.
pub(super) fn parse(text: &str) -> Result<Node, Syntax> {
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
