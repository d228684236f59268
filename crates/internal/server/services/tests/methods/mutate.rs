//! Arguments with missing or wrong parts.
use std::ops::Range;

use proconsul_msgpack::{GoStr, Value};

/// Map with these entries.
pub(crate) fn map(entries: &[(&str, Value)]) -> Value {
    Value::Map(entries.iter().map(|(key, value)| ((*key).into(), value.clone())).collect())
}

/// Replaces the parts of a recorded request that would be refused, so that changes to the rest matter. If it can, the request
/// waits for an index above `past`.
pub(crate) fn acceptable(value: &Value, past: u64, filter: &str) -> Value {
    let replaced = |key: &str, part: &Value| match key {
        "Datacenter" => "dc1".into(),
        "ID" => "11111111-2222-3333-4444-555555555555".into(),
        "Node" if !matches!(part, Value::Map(_)) => "n".into(),
        "Vec" => Value::List(vec![Value::F64(1.0); proconsul_structs::coordinate::DIMENSIONS]),
        "Operation" => "list".into(),
        "Service" if !matches!(part, Value::Map(_)) => "web".into(),
        "ServiceName" | "Key" => "web".into(),
        "Op" if *part == "create".into() => part.clone(),
        "Op" => "set".into(),
        "Filter" => filter.into(),
        "TagFilter" => Value::Bool(false),
        "SamenessGroup" => "".into(),
        "TTL" if matches!(part, Value::Str(_)) => "30s".into(),
        "Checks" if matches!(part, Value::List(checks) if matches!(checks.first(), Some(Value::Str(_)))) => Value::Nil,
        "NodeChecks" | "ServiceChecks" => Value::Nil,
        "ManualVIPs" => Value::List(vec!["10.0.0.1".into()]),
        "MinQueryIndex" => past.into(),
        "Kind" | "PeerName" | "ServiceID" | "ServiceAddress" | "ServiceTag" => "".into(),
        "SidecarService" | "NodeMetaFilters" | "ServiceTags" => Value::Nil,
        _ => acceptable(part, past, filter),
    };
    match value {
        Value::Map(entries) => {
            Value::Map(entries.iter().map(|(key, part)| (key.clone(), replaced(&key.to_str_lossy(), part))).collect())
        }
        Value::List(items) => Value::List(items.iter().map(|item| acceptable(item, past, filter)).collect()),
        other => other.clone(),
    }
}

/// Values that may replace any part.
fn strangers() -> Vec<Value> {
    vec![
        Value::Nil,
        Value::Bool(true),
        Value::Int(-1),
        Value::Uint(u64::MAX),
        Value::F64(1.5),
        Value::from(""),
        Value::Str(b"\xff\xfe".as_slice().into()),
        Value::List(vec![]),
        Value::List(vec![Value::Nil]),
        Value::Map(vec![]),
        Value::Map(vec![("".into(), Value::Nil)]),
    ]
}

/// Encodings of the value itself, then of copies in which one part, at any depth, is missing or replaced.
///
/// Each copy is made from the value's bytes when it is needed. A transaction has over ten thousand copies, and building and encoding
/// a tree of values for each takes about as long as the calls do.
pub(crate) fn variants(value: &Value) -> impl Iterator<Item = Vec<u8>> {
    let whole = encoded(value);
    let mut edits = vec![(0..0, Vec::new())];
    collect_edits(value, &whole, 0, &mut edits);
    edits.into_iter().map(move |(range, bytes)| [&whole[..range.start], &bytes[..], &whole[range.end..]].concat())
}

fn encoded(value: &Value) -> Vec<u8> {
    proconsul_msgpack::to_vec(value).unwrap()
}

/// Adds the edits for the part whose encoding begins at `start` in `whole`, and returns where that encoding ends. An edit is a
/// range of `whole` and the bytes that replace it.
fn collect_edits(value: &Value, whole: &[u8], start: usize, edits: &mut Vec<(Range<usize>, Vec<u8>)>) -> usize {
    let own = encoded(value);
    let end = start + own.len();
    assert!(whole[start..end] == own[..], "{value:?} is not encoded at byte {start}");
    edits.extend(strangers().iter().map(|stranger| (start..end, encoded(stranger))));
    let length = |part: &Value| encoded(part).len();
    let key_length = |key: &GoStr| length(&Value::Str(key.clone()));
    match value {
        Value::Map(entries) => {
            let mut at = end - entries.iter().map(|(key, part)| key_length(key) + length(part)).sum::<usize>();
            for (number, (key, part)) in entries.iter().enumerate() {
                let mut others = entries.clone();
                others.remove(number);
                edits.push((start..end, encoded(&Value::Map(others))));
                at = collect_edits(part, whole, at + key_length(key), edits);
            }
        }
        Value::List(items) => {
            let mut at = end - items.iter().map(length).sum::<usize>();
            for item in items {
                at = collect_edits(item, whole, at, edits);
            }
        }
        _ => {}
    }
    end
}

/// Copies of the value in which one text, at any depth, is replaced by `stranger`.
pub(crate) fn with_each_text(value: &Value, stranger: &Value) -> Vec<Value> {
    match value {
        Value::Str(_) => vec![stranger.clone()],
        Value::Map(entries) => {
            let changed = |(at, (_, part)): (usize, &(_, Value))| {
                let with = move |part| {
                    let mut entries = entries.clone();
                    entries[at].1 = part;
                    Value::Map(entries)
                };
                with_each_text(part, stranger).into_iter().map(with)
            };
            entries.iter().enumerate().flat_map(changed).collect()
        }
        Value::List(items) => {
            let changed = |(at, part): (usize, &Value)| {
                let with = move |part| {
                    let mut items = items.clone();
                    items[at] = part;
                    Value::List(items)
                };
                with_each_text(part, stranger).into_iter().map(with)
            };
            items.iter().enumerate().flat_map(changed).collect()
        }
        _ => vec![],
    }
}
