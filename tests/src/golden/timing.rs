//! Tells the differences that a busy machine can cause from wrong responses.
use serde_json::Value;

use super::compare::{self, Difference};

/// Fields that the runner measures by its clock.
const MEASURED: [&str; 2] = ["when", "left_open"];

/// The runner's words for a wait that has reached its time limit.
const EXPIRED: [&str; 5] = ["open", "(open)", "still waiting", "no reply in time", "DeadlineExceeded"];

/// Returns true if the first step that differs does so by its timing. Later steps may differ as a consequence.
///
/// Either a measured field differs, or the step's time limit passed when only a part of the expected data had arrived.
pub(super) fn explains(expected: &[Value], got: &[Value], strict: bool) -> bool {
    let differences = compare::outcomes(expected, got, strict);
    let Some(first) = differences.chunk_by(|a, b| a.step == b.step).next() else { return false };
    let outcome = &got[first[0].step];
    let has_expired = [outcome, &outcome["then"], &outcome["code"], &outcome["fault"]].into_iter().any(is_expiry);
    first.iter().all(|it| MEASURED.contains(&it.path.as_str()) || (has_expired && is_incomplete(it)))
}

fn is_expiry(value: &Value) -> bool {
    value.as_str().is_some_and(|word| EXPIRED.contains(&word))
}

fn is_incomplete(difference: &Difference) -> bool {
    let expected = difference.expected.as_ref().unwrap_or(&Value::Null);
    let got = difference.got.as_ref().unwrap_or(&Value::Null);
    match (difference.path.as_str(), expected, got) {
        ("" | "then" | "code" | "message" | "fault", ..) | ("some", _, Value::Bool(false)) => true,
        ("hex", Value::String(expected), Value::String(got)) => expected.starts_with(got),
        ("frames" | "messages", Value::Array(expected), Value::Array(got)) => expected.starts_with(got),
        ("data_bytes", ..) => got.as_u64() < expected.as_u64(),
        (path, ..) => got.is_null() && !path.contains('.'),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn late_responses_are_timing_and_wrong_ones_are_not() {
        let reply = json!({"reply": 1, "when": "prompt"});
        let stream = json!({"messages": [{"a": 1}, 2], "code": "(open)"});
        let bytes = json!({"hex": "abcd", "then": "closed"});
        for (expected, got, is_timing) in [
            (&reply, json!({"reply": 1, "when": "short"}), true),
            (&reply, json!("still waiting"), true),
            (&reply, json!({"reply": 2, "when": "prompt"}), false),
            (&reply, json!({"reply": 2, "when": "short"}), false),
            (&stream, json!({"messages": [{"a": 1}], "code": "(open)"}), true),
            (&stream, json!({"messages": [2], "code": "(open)"}), false),
            (&stream, json!({"messages": [{}, 2], "code": "(open)"}), false),
            (&bytes, json!({"then": "open"}), true),
            (&bytes, json!({"hex": "ab", "then": "open"}), true),
            (&bytes, json!({"hex": "ab", "then": "closed"}), false),
        ] {
            let found = explains(&[expected.clone(), json!(1)], &[got.clone(), json!(2)], true);
            assert_eq!(found, is_timing, "{got}");
        }
    }
}
