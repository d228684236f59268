//! Hides the values of the headers that checks, routes, intentions and extensions configure, and the passwords in URLs.
//!
//! Any header may hold a credential, so all values are hidden, and only the names stay. Fields are found by their names, because many of
//! them have no type: the arguments of extensions, and the JSON in escape hatches.
use serde_json::Value;

use super::{HIDDEN, known_types::plain, replace};

/// Endings of the plain names of the fields that configure headers, such as `RequestHeaders` and `headers_to_add`.
const HEADER_FIELDS: [&str; 4] = ["header", "headers", "headerstoadd", "initialmetadata"];

/// Fields of a match or a change of headers that have no header's value.
const WITHOUT_VALUE: [&str; 4] = ["name", "key", "match", "remove"];

/// Plain names of headers that hold credentials wherever they stand, as in a service's `Meta`.
const CREDENTIAL_HEADERS: [&str; 4] = ["xconsultoken", "authorization", "proxyauthorization", "cookie"];

/// Parts of the plain names of the query parameters that hold credentials.
const CREDENTIAL_PARAMETERS: [&str; 4] = ["pass", "secret", "token", "key"];

pub(super) fn hide_configured(value: &mut Value) {
    match value {
        Value::String(text) => hide_in_text(text),
        Value::Array(items) => items.iter_mut().for_each(hide_configured),
        Value::Object(fields) => {
            for (key, value) in fields {
                let name = plain(key);
                match value {
                    // A check's `Header` maps names to values, and a header may have any name.
                    Value::Object(_) if key == "Header" => hide_texts(value),
                    _ if HEADER_FIELDS.iter().any(|ending| name.ends_with(ending)) => hide_header_values(value),
                    Value::String(_) if CREDENTIAL_HEADERS.contains(&name.as_str()) => replace(value),
                    _ => hide_configured(value),
                }
            }
        }
        _ => {}
    }
}

/// Hides the values in matches and changes of headers. A text that stands alone is a header's name.
fn hide_header_values(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(hide_header_values),
        Value::Object(fields) => {
            let with_values = fields.iter_mut().filter(|(key, _)| !WITHOUT_VALUE.contains(&plain(key).as_str()));
            with_values.for_each(|(_, value)| hide_texts(value));
        }
        _ => {}
    }
}

fn hide_texts(value: &mut Value) {
    match value {
        Value::String(_) => replace(value),
        Value::Array(items) => items.iter_mut().for_each(hide_texts),
        Value::Object(fields) => fields.values_mut().for_each(hide_texts),
        _ => {}
    }
}

fn hide_in_text(text: &mut String) {
    if let Ok(written @ Value::Object(_)) = serde_json::from_str(text) {
        let mut hidden = written.clone();
        hide_configured(&mut hidden);
        if hidden != written {
            *text = hidden.to_string();
        }
    } else if text.contains("://") {
        // A check's output quotes its URL among other words.
        let words = text.split_inclusive(|letter: char| letter.is_whitespace() || letter == '"');
        *text = words.map(|word| without_passwords(word).unwrap_or_else(|| word.to_owned())).collect();
    }
}

/// Hides the password of a URL, a user without one, which is then a token, and the credentials in its query. `None`: the word is no URL.
fn without_passwords(word: &str) -> Option<String> {
    let (url, end) = word.split_at(word.trim_end_matches(|letter: char| letter.is_whitespace() || letter == '"').len());
    let (scheme, rest) = url.split_once("://")?;
    let (authority, target) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let authority = authority.rsplit_once('@').map_or_else(
        || authority.to_owned(),
        |(credentials, host)| match credentials.split_once(':') {
            Some((user, password)) if !password.is_empty() => format!("{user}:{HIDDEN}@{host}"),
            _ => format!("{HIDDEN}@{host}"),
        },
    );
    let Some((path, query)) = target.split_once('?') else {
        return Some(format!("{scheme}://{authority}{target}{end}"));
    };
    let parameter = |pair: &str| match pair.split_once('=') {
        Some((name, _)) if CREDENTIAL_PARAMETERS.iter().any(|part| plain(name).contains(part)) => {
            format!("{name}={HIDDEN}")
        }
        _ => pair.to_owned(),
    };
    Some(format!("{scheme}://{authority}{path}?{}{end}", Vec::from_iter(query.split('&').map(parameter)).join("&")))
}
