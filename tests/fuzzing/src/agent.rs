//! Requests of the HTTP API, and files of the agent.
use proconsul_agent::watches::Watch;
use proconsul_http::json::{self, Document, Mode, Style};
use proconsul_structs::catalog::RegisterRequest;

/// Input: the head of an HTTP/1 request.
///
/// Its end does not depend on how it is cut, and a redirect for its URL stays on the host.
pub fn http_head(data: &[u8]) {
    // The check scans every prefix.
    proconsul_http::check_head(&data[..data.len().min(1024)]);
    if let Some(url) = String::from_utf8_lossy(data).split([' ', '\r', '\n']).find(|word| word.starts_with('/')) {
        proconsul_http::check_url(url);
    }
}

/// Input: the JSON body of a request, or an entry of `watches`.
///
/// A registration that is accepted is written as valid JSON.
pub fn http_body(data: &[u8]) {
    let _refused = json::decode_config_entry(data);
    if let Ok(serde_json::Value::Object(params)) = json::parse(data) {
        let _refused = Watch::parse(params);
    }
    let Ok(request) = json::decode::<RegisterRequest>(data, Mode::Strict) else { return };
    let msgpack = proconsul_msgpack::to_vec(&request).expect("a decoded request has a wire form");
    if let Ok(written) = Document::reply::<RegisterRequest>(msgpack.into()).encode_now(Style::Pretty) {
        serde_json::from_slice::<serde::de::IgnoredAny>(&written).expect("it is JSON");
    }
}

/// Input: a file in `services/` or `checks/` of a data directory.
///
/// It is read or refused, without a panic.
pub fn saved_registration(data: &[u8]) {
    proconsul_agent::decode_saved_file(data);
}
