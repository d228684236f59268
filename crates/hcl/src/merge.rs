//! Merges the values of repeated keys.
use std::collections::HashMap;

use crate::{
    error::Error,
    tree::{Entry, Node, Object, Position, Value},
    written::{Form, Item, Name, Written},
};

/// Makes an object of items. `at`: see [`Object::at`].
pub(crate) fn merged(at: Position, items: Vec<Item>) -> Result<Object, Error> {
    let mut object = Merged::new(at);
    for Item { name, labels, value, .. } in items {
        let labelled = !labels.is_empty();
        let node = match value.form {
            Form::Items(items) => {
                let body = merged(labels.last().unwrap_or(&name).at, items)?;
                Node { at: value.at, value: under(labels, body) }
            }
            _ => element(value)?,
        };
        object.set(name, node, labelled)?;
    }
    Ok(object.object)
}

fn element(Written { at, form }: Written) -> Result<Node, Error> {
    let value = match form {
        Form::Scalar(value) => value,
        Form::List(elements) => Value::List(elements.into_iter().map(element).collect::<Result<_, _>>()?),
        Form::Items(items) => Value::Object(merged(at, items)?),
    };
    Ok(Node { at, value })
}

/// A block's content as the value of its name: each label is an object with one key.
fn under(labels: Vec<Name>, body: Object) -> Value {
    let object = labels.into_iter().rev().fold(body, |inner, Name { at, text, .. }| {
        let node = Node { at, value: Value::Blocks(vec![inner]) };
        Object { at, entries: vec![Entry { key: text, at, node }] }
    });
    Value::Blocks(vec![object])
}

/// Builder of an object, which merges repeated keys.
struct Merged {
    object: Object,
    /// Known keys: the index of the key's entry, and true if its blocks have labels.
    known: HashMap<String, (usize, bool)>,
}

impl Merged {
    fn new(at: Position) -> Self {
        Self { object: Object { at, entries: Vec::new() }, known: HashMap::new() }
    }

    /// Adds a key's value, or merges it with the key's existing value.
    fn set(&mut self, Name { at, text: key, .. }: Name, node: Node, labelled: bool) -> Result<(), Error> {
        let Some(&(index, was_labelled)) = self.known.get(&key) else {
            self.known.insert(key.clone(), (self.object.entries.len(), labelled));
            self.object.entries.push(Entry { key, at, node });
            return Ok(());
        };
        let entry = &mut self.object.entries[index];
        let before = std::mem::replace(&mut entry.node.value, Value::Bool(false));
        let (was, is) = (before.kind_name(), node.value.kind_name());
        let merged = if labelled == was_labelled { merge_values(before, node.value) } else { None };
        entry.node.value = merged.ok_or_else(|| {
            let cause = match labelled == was_labelled {
                true => format!("This name stands on line {} too, with {was}; here it has {is}", entry.at.line),
                false => format!("This name stands on line {} too; one of the two has a label", entry.at.line),
            };
            Error::new(at, cause, "Give both the same form, or remove one")
        })?;
        (entry.at, entry.node.at) = (at, node.at);
        Ok(())
    }
}

/// Merges two values of one key as hashicorp/hcl does; `None` if it refuses them.
fn merge_values(before: Value, new: Value) -> Option<Value> {
    Some(match (before, new) {
        (Value::Blocks(mut blocks), Value::Blocks(more)) => {
            blocks.extend(more);
            Value::Blocks(blocks)
        }
        (Value::Blocks(mut blocks), Value::List(items)) => {
            for item in items {
                let Value::Object(object) = item.value else { return None };
                blocks.push(object);
            }
            Value::Blocks(blocks)
        }
        (Value::List(mut items), Value::List(more)) => {
            items.extend(more);
            Value::List(items)
        }
        (Value::List(mut items), Value::Blocks(blocks)) => {
            items.extend(blocks.into_iter().map(|block| Node { at: block.at, value: Value::Object(block) }));
            Value::List(items)
        }
        // The first value determines the kind. A number in quotes counts as a number.
        (Value::Int(_), Value::Text(text)) => Value::Int(text.parse().ok()?),
        (Value::Text(_), Value::Int(number)) => Value::Text(number.to_string()),
        (Value::Float(_), Value::Int(number)) => Value::Float(number as f64),
        (Value::Bool(_), new @ Value::Bool(_))
        | (Value::Int(_), new @ Value::Int(_))
        | (Value::Float(_), new @ Value::Float(_))
        | (Value::Text(_), new @ Value::Text(_)) => new,
        _ => return None,
    })
}
