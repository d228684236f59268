//! Replaces the parts of a response that differ from run to run.
use std::collections::BTreeMap;

use serde_json::value::RawValue;

use super::{agent::NODE_ID, scenario::Step};
use crate::support::http::Response;

const HEADERS_LEFT_OUT: [&str; 4] = ["date", "content-length", "transfer-encoding", "connection"];
const UUID: &[u8] = b"xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";
const TIME: &[u8] = b"9999-99-99T99:99:99";
/// Shortest saved value that is replaced in responses; a shorter one could be there by chance.
const SAVED_BYTES_MIN: usize = 8;

/// What a scenario knows about its responses.
pub(crate) struct Known<'a> {
    pub(crate) variables: &'a BTreeMap<String, String>,
    /// Text of all requests.
    pub(crate) requests: &'a str,
}

/// Returns the lines of a response as they are recorded.
pub(crate) fn lines(step: &Step, response: &Response, known: &Known<'_>) -> Vec<String> {
    let mut lines = vec![response.status.to_string()];
    if step.option("status").is_some() {
        return lines;
    }
    let mut headers: Vec<_> = response.headers.iter().collect();
    headers.retain(|(name, _)| !HEADERS_LEFT_OUT.contains(&name.to_lowercase().as_str()));
    headers.sort_by_key(|(name, _)| name.to_lowercase());
    lines.extend(headers.into_iter().map(|(name, value)| {
        let value = match name.to_lowercase() {
            _ if step.masks().any(|mask| mask.eq_ignore_ascii_case(name)) => "<masked>".to_owned(),
            name if name.ends_with("index") && value != "0" => "<index>".to_owned(),
            name if name.ends_with("lastcontact") => "<age>".to_owned(),
            _ => text(step, value, known),
        };
        format!("{name}: {value}")
    }));
    if step.option("no-body").is_some() || response.body.is_empty() {
        return lines;
    }
    let body = str::from_utf8(&response.body).unwrap_or("<binary>");
    let body = match serde_json::from_str::<Vec<&RawValue>>(body) {
        Ok(items) if step.option("sort").is_some() => {
            let mut items: Vec<_> = items.iter().map(|item| text(step, item.get(), known)).collect();
            items.sort();
            format!("[{}]", items.join(","))
        }
        _ => text(step, body, known),
    };
    let body = body.strip_suffix('\n').map(|rest| format!("{rest}<newline>")).unwrap_or(body);
    lines.push(String::new());
    lines.extend(body.lines().map(str::to_owned));
    lines
}

fn text(step: &Step, mut rest: &str, known: &Known<'_>) -> String {
    let mut normal = String::new();
    while let Some(next) = rest.chars().next() {
        let follows_word = normal.ends_with(|last: char| last.is_ascii_alphanumeric());
        let (len, replacement) = replacement(step, rest, follows_word, known).unwrap_or((next.len_utf8(), next.into()));
        normal += &replacement;
        rest = &rest[len..];
    }
    normal
}

/// Returns the length of the varying value at the start of `rest`, and the text that stands for it.
fn replacement(step: &Step, rest: &str, follows_word: bool, known: &Known<'_>) -> Option<(usize, String)> {
    if let Some((key, after)) = rest.strip_prefix('"').and_then(|rest| rest.split_once('"'))
        && let Some(value) = after.strip_prefix(':').map(str::trim_start)
    {
        let before = &rest[..rest.len() - value.len()];
        let len = || Some(serde_json::Deserializer::from_str(value).into_iter::<&RawValue>().next()?.ok()?.get().len());
        if step.masks().any(|mask| mask == key) {
            return Some((before.len() + len()?, format!("{before}<masked>")));
        }
        if key.ends_with("Index")
            && key != "LockIndex"
            && key != "OpIndex"
            && digits(value) > 0
            && !value.starts_with('0')
        {
            return Some((before.len() + digits(value), format!("{before}<index>")));
        }
    }
    if rest.starts_with("-----BEGIN ") {
        let end = rest.find("-----END ")? + "-----END ".len();
        return Some((end + rest[end..].find("-----")? + "-----".len(), "<pem>".into()));
    }
    let saved = known.variables.iter().find(|(name, value)| match value.parse::<u64>() {
        Ok(_) => name.ends_with("_port") && !follows_word && rest[..digits(rest)] == **value,
        Err(_) => value.len() >= SAVED_BYTES_MIN && rest.starts_with(*value),
    });
    if let Some((name, value)) = saved {
        return Some((value.len(), format!("{{{{{name}}}}}")));
    }
    if has_form(rest, UUID) {
        let uuid = &rest[..UUID.len()];
        let is_fixed = uuid == NODE_ID || uuid.starts_with("00000000-0000-") || known.requests.contains(uuid);
        return Some((UUID.len(), if is_fixed { uuid } else { "<uuid>" }.into()));
    }
    if has_form(rest, TIME) && !rest.starts_with("0001-") && !known.requests.contains(&rest[..TIME.len()]) {
        let len = rest.find(|next: char| !next.is_ascii_digit() && !"-:TZ.+".contains(next)).unwrap_or(rest.len());
        return Some((len, "<time>".into()));
    }
    None
}

fn digits(text: &str) -> usize {
    text.bytes().take_while(u8::is_ascii_digit).count()
}

/// True if the text begins as `form` does, in which `x` is a hexadecimal digit and `9` a decimal one.
fn has_form(text: &str, form: &[u8]) -> bool {
    text.len() >= form.len()
        && text.bytes().zip(form).all(|(byte, wanted)| match wanted {
            b'x' => byte.is_ascii_hexdigit(),
            b'9' => byte.is_ascii_digit(),
            _ => byte == *wanted,
        })
}
