//! Replays what hashicorp/hcl 1.0.1 made of every text of `corpus.txt`: the same value, or refused as well.
//!
//! `golden.jsonl` is the output of `go run ./cmd/hclgolden` in `tests/interop/go`, given the corpus. `PROCONSUL_HCL_GOLDEN` names
//! another recording to replay, such as one of generated texts.
use proconsul_hcl::{Node, Object, Value as Hcl, parse};
use serde_json::{Map, Value, json};

/// A value in the form of the recording.
fn told(value: &Hcl) -> Value {
    match value {
        Hcl::Bool(yes) => json!(yes),
        Hcl::Int(number) => json!(number),
        Hcl::Float(number) => json!({"float": number}),
        Hcl::Text(text) => json!(text),
        Hcl::List(items) => items.iter().map(|Node { value, .. }| told(value)).collect(),
        Hcl::Object(object) => map(object),
        Hcl::Blocks(blocks) => json!({"blocks": blocks.iter().map(map).collect::<Vec<_>>()}),
    }
}

fn map(object: &Object) -> Value {
    let values: Map<String, Value> =
        object.entries.iter().map(|entry| (entry.key.clone(), told(&entry.node.value))).collect();
    json!({"map": values})
}

/// The recording with its floats, which Go has written, as numbers.
fn recorded(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(recorded).collect(),
        Value::Object(entries) => match entries.get("float").and_then(Value::as_str) {
            Some(float) if entries.len() == 1 => json!({"float": float.parse::<f64>().expect("a float")}),
            _ => entries.iter().map(|(key, value)| (key.clone(), recorded(value))).collect::<Map<_, _>>().into(),
        },
        other => other.clone(),
    }
}

#[test]
fn every_recorded_text_has_the_same_value_or_is_refused() {
    let golden = std::env::var_os("PROCONSUL_HCL_GOLDEN")
        .map_or_else(|| include_str!("../golden.jsonl").to_owned(), |path| std::fs::read_to_string(path).unwrap());
    let mut differing = Vec::new();
    let mut count = 0;
    for line in golden.lines() {
        let record: Value = serde_json::from_str(line).unwrap();
        let ours = parse(record["text"].as_str().unwrap());
        let same = match (&ours, record.get("value")) {
            (Ok(object), Some(value)) => map(object) == recorded(value),
            (Err(_), None) => true,
            _ => false,
        };
        count += 1;
        if !same {
            let ours = ours.map(|object| map(&object).to_string()).unwrap_or_else(|error| error.to_string());
            differing.push(format!("{line}\n  ours: {ours}"));
        }
    }
    assert!(count > 150, "only {count} records");
    let shown = differing.iter().take(40).map(String::as_str).collect::<Vec<_>>().join("\n");
    assert!(differing.is_empty(), "{} of {count} differ:\n{shown}", differing.len());
}

#[test]
fn the_recording_is_of_this_corpus() {
    let texts = include_str!("../corpus.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let records = include_str!("../golden.jsonl").lines();
    assert_eq!(texts.clone().count(), records.clone().count());
    for (text, record) in texts.zip(records) {
        let record: Value = serde_json::from_str(record).unwrap();
        assert!(text.starts_with('\\') || record["text"] == text, "{text}: record the goldens again");
    }
}
