//! Parses the HTTP headers that a traffic split or a route adds, sets or removes, from the `RequestHeaders` and `ResponseHeaders` fields of
//! its Consul config entry.
use http::{HeaderName, HeaderValue, header::HOST};
use proconsul_router::internal::SplitHeaders;
use serde_json::Value;

/// Returns the header changes that a traffic split or a route destination defines, and true if none of them was skipped.
///
/// A change is skipped if its value contains an Envoy variable such as `%REQ(host)%`, or if Envoy would reject it.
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

/// Converts an Envoy format string to a header value, in which `%%` becomes a percent sign. Returns `None` if the string contains a
/// variable, or is not a valid header value.
fn literal(text: &str) -> Option<HeaderValue> {
    let has_variable = text.split("%%").any(|part| part.contains('%'));
    HeaderValue::from_bytes(text.replace("%%", "%").as_bytes()).ok().filter(|_| !has_variable)
}
