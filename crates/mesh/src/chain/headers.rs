//! Reads the `RequestHeaders` and the `ResponseHeaders` of a split, or of a route's destination.
use http::{HeaderName, HeaderValue, header::HOST};
use proconsul_router::internal::SplitHeaders;
use serde_json::Value;

/// Returns the changes in a definition, and whether they are complete. A change is left out if it has one of Envoy's variables,
/// such as `%REQ(host)%`, or if Envoy would reject it.
pub(crate) fn read(definition: &Value) -> (SplitHeaders, bool) {
    let name = |text: &str| HeaderName::try_from(text).ok().filter(|name| name != HOST);
    let mut headers = SplitHeaders::default();
    let mut is_complete = true;
    for (changes, field) in [(&mut headers.request, "RequestHeaders"), (&mut headers.response, "ResponseHeaders")] {
        for removed in super::items(&definition[field]["Remove"]).map(|text| name(text.as_str()?)) {
            is_complete &= removed.is_some();
            changes.removed.extend(removed);
        }
        for (pairs, verb) in [(&mut changes.set, "Set"), (&mut changes.added, "Add")] {
            // Envoy ignores a change with an empty value.
            for (key, value) in definition[field][verb].as_object().into_iter().flatten().filter(|(_, it)| *it != "") {
                let pair = name(key).zip(value.as_str().and_then(literal));
                is_complete &= pair.is_some();
                pairs.extend(pair);
            }
        }
    }
    (headers, is_complete)
}

/// Returns a value without variables. In Envoy's format strings, `%%` is a percent sign.
fn literal(text: &str) -> Option<HeaderValue> {
    let has_variable = text.split("%%").any(|part| part.contains('%'));
    HeaderValue::from_bytes(text.replace("%%", "%").as_bytes()).ok().filter(|_| !has_variable)
}
