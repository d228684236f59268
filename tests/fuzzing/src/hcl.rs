//! HCL 1.
use std::fmt::Write;

use proconsul_hcl::{Node, Object, TEXT_BYTES_MAX, Value, parse};

/// Bound on the growth of a text that is written out: an escape for each character, and the brackets.
const GROWTH: usize = 16;

/// Input: a text.
///
/// A parsed object has no duplicate keys. Written out and parsed again, it is the same.
pub fn hcl(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let Ok(object) = parse(text) else { return };
    if text.len() > TEXT_BYTES_MAX / GROWTH {
        return;
    }
    let written = entries(&object);
    let again = parse(&written).unwrap_or_else(|error| panic!("{error}\n{written}"));
    assert_eq!(entries(&again), written);
}

fn entries(object: &Object) -> String {
    let mut text = String::new();
    for (index, entry) in object.entries.iter().enumerate() {
        assert!(object.entries[..index].iter().all(|before| before.key != entry.key), "a key stands twice");
        match &entry.node.value {
            Value::Blocks(blocks) => {
                blocks.iter().for_each(|block| {
                    let _ = write!(text, "{} {{{}}}", quoted(&entry.key), entries(block));
                });
            }
            other => {
                let _ = write!(text, "{} = {} ", quoted(&entry.key), value(other));
            }
        }
    }
    text
}

fn value(of: &Value) -> String {
    match of {
        Value::Bool(yes) => yes.to_string(),
        Value::Int(number) => number.to_string(),
        Value::Float(number) => format!("{number:?}"),
        Value::Text(text) => quoted(text),
        Value::List(items) => {
            let items: Vec<String> = items.iter().map(|Node { value: of, .. }| value(of)).collect();
            format!("[{}]", items.join(","))
        }
        Value::Object(object) => format!("{{{}}}", entries(object)),
        Value::Blocks(_) => unreachable!("blocks stand under a key"),
    }
}

/// Quotes a text with an escape for each character, so that none has a special meaning.
fn quoted(text: &str) -> String {
    let escapes: String = text.chars().map(|c| format!("\\U{:08X}", u32::from(c))).collect();
    format!("\"{escapes}\"")
}
