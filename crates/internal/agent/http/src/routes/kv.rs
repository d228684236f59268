//! Routes of the key/value store.
use bytes::Bytes;
use percent_encoding::{percent_decode, percent_encode};
use proconsul_structs::{
    Token,
    kvs::{DirEntry, IndexedDirEntries, IndexedKeyList, KeyListRequest, KeyRequest, KvOp, KvsRequest},
    methods::kvs,
    query::WriteRequest,
};

use super::{
    common::quoted,
    read::{self, Headers, Query, Read},
};
use crate::{dispatch::QUERY_ESCAPES, json, prelude::*, request::decode_reply};

pub(super) static ROUTES: &[Route] = &[
    Route::get("/v1/kv/{key}", handler!(read::serve, prepare_read))
        .calls("KVS.Get, KVS.List, KVS.ListKeys")
        .needs("key:read")
        .summary("Reads a key, or the keys below a prefix. A list leaves out the keys that the caller may not read.")
        .params(&[
            Param::QUERY,
            Param::new("recurse", "Takes the key as a prefix."),
            Param::new("keys", "Takes the key as a prefix, and returns only the names of the keys."),
            Param::new("separator", "With `keys`, cuts each name after the first separator that follows the prefix."),
            Param::new("raw", "Returns the value alone, not JSON."),
        ]),
    Route::put("/v1/kv/{key}", handler!(put))
        .calls("KVS.Apply")
        .needs("key:write")
        .summary("Sets a key to the body. The response is `false` if a check-and-set or a lock operation fails.")
        .params(&[
            Param::DC,
            Param::new("flags", "Unsigned 64-bit number that is stored with the value."),
            Param::new("cas", "Writes only if the key has this `ModifyIndex`. With 0, the key must not exist."),
            Param::new("acquire", "Locks the key for this session."),
            Param::new("release", "Unlocks the key, if this session holds it."),
        ]),
    Route::delete("/v1/kv/{key}", handler!(delete))
        .calls("KVS.Apply")
        .needs("key:write")
        .summary("Deletes a key, or all keys below a prefix.")
        .params(&[
            Param::DC,
            Param::new("recurse", "Takes the key as a prefix."),
            Param::new("cas", "Deletes only if the key has this `ModifyIndex`."),
        ]),
];

const MISSING_KEY: &str = "Missing key name";

/// Start of the link in Consul's errors about size limits. The name of the limit follows it.
const LIMITS_URL: &str = "https://developer.hashicorp.com/docs/agent/config/config-files#";

fn prepare_read(request: &Request) -> Result<Read> {
    let (datacenter, query_options) = (request.datacenter(), request.query_options()?);
    let key = request.argument().clone();
    let (lists_keys, recurses) = (request.has("keys"), request.has("recurse"));
    if key.is_empty() && !lists_keys && !recurses {
        return Err(Error::bad_request(MISSING_KEY));
    }
    request.reject_enterprise()?;
    if lists_keys {
        // Old clients misspell the parameter.
        let separator =
            request.params("separator").chain(request.params("seperator")).next().cloned().unwrap_or_default();
        let respond = if key.is_empty() { all_keys } else { keys_below_prefix };
        let args = KeyListRequest { datacenter, prefix: key, separator, query_options };
        return Ok(Query::plain::<kvs::ListKeys>(request, &args)?.with_headers(Headers::OnSuccess).respond(respond));
    }
    let args = KeyRequest { datacenter, key, query_options };
    let query =
        if recurses { Query::plain::<kvs::List>(request, &args) } else { Query::plain::<kvs::Get>(request, &args) };
    let respond = if !recurses && request.has("raw") { raw_value } else { entries };
    Ok(query?.with_headers(Headers::OnSuccess).respond(respond))
}

fn entries(_: &Request, reply: Bytes) -> Result<Response> {
    if !json::has_items(&reply, "Entries")? {
        return Ok(Response::status(StatusCode::NOT_FOUND));
    }
    Ok(Response::json(Document::reply::<IndexedDirEntries>(reply).field("Entries")))
}

fn raw_value(request: &Request, reply: Bytes) -> Result<Response> {
    let entries = decode_reply::<IndexedDirEntries>(&reply)?.entries;
    let Some(entry) = entries.into_iter().flatten().next() else { return Ok(Response::status(StatusCode::NOT_FOUND)) };
    // A browser must not run what a user has stored.
    request.set_header("x-content-type-options", "nosniff");
    request.set_header("content-security-policy", "sandbox");
    Ok(Response::bytes("text/plain", entry.value.unwrap_or_default()))
}

fn all_keys(_: &Request, reply: Bytes) -> Result<Response> {
    Ok(Response::json(Document::reply::<IndexedKeyList>(reply).field("Keys").or_empty()))
}

fn keys_below_prefix(request: &Request, reply: Bytes) -> Result<Response> {
    if json::has_items(&reply, "Keys")? {
        all_keys(request, reply)
    } else {
        Ok(Response::status(StatusCode::NOT_FOUND))
    }
}

async fn put(request: &Request) -> Result<Response> {
    let token = token_of_write(request)?;
    let mut entry = DirEntry { key: request.required_argument(MISSING_KEY)?, ..DirEntry::default() };
    if let Some(response) = conflicting_flags(request, &["cas", "acquire", "release"]) {
        return Ok(response);
    }
    entry.flags = request.uint_param("flags")?.unwrap_or_default();
    let mut op = KvOp::Set;
    if let Some(index) = request.uint_param("cas")? {
        (op, entry.raft_index.modify_index) = (KvOp::Cas, index);
    } else if request.has("acquire") {
        (op, entry.session) = (KvOp::Lock, request.param_or_empty("acquire"));
    } else if request.has("release") {
        (op, entry.session) = (KvOp::Unlock, request.param_or_empty("release"));
    }
    validate_key(request, &op, &entry.key)?;
    let bytes_max = request.settings().kv_max_value_size;
    entry.value = Some(limited_body(request, bytes_max, "kv_max_value_size").await?);
    apply(request, op, entry, token).await
}

async fn delete(request: &Request) -> Result<Response> {
    let token = token_of_write(request)?;
    if let Some(response) = conflicting_flags(request, &["recurse", "cas"]) {
        return Ok(response);
    }
    let mut entry = DirEntry { key: request.argument().clone(), ..DirEntry::default() };
    let mut op = if request.has("recurse") { KvOp::DeleteTree } else { KvOp::Delete };
    if op == KvOp::Delete && entry.key.is_empty() {
        return Err(Error::bad_request(MISSING_KEY));
    }
    if let Some(index) = request.uint_param("cas")? {
        (op, entry.raft_index.modify_index) = (KvOp::DeleteCas, index);
    }
    apply(request, op, entry, token).await
}

/// Returns the caller's token. As in Consul, a write is rejected if it has invalid options of a read.
fn token_of_write(request: &Request) -> Result<Token> {
    let token = request.query_options()?.token;
    request.reject_enterprise()?;
    Ok(token)
}

async fn apply(request: &Request, op: KvOp, dir_ent: DirEntry, token: Token) -> Result<Response> {
    // The reply of an operation without a condition is always `false`.
    let is_unconditional = matches!(op, KvOp::Set | KvOp::Delete | KvOp::DeleteTree);
    let args = KvsRequest { datacenter: request.datacenter(), op, dir_ent, write_request: WriteRequest { token } };
    let is_applied = request.call::<kvs::Apply>(args).await?;
    Ok(Response::boolean(is_applied || is_unconditional))
}

/// Rejects the write of a key that a proxy or a file system could take for another path, if validation is on. Existing keys of this kind
/// stay readable, and can be unlocked and deleted.
pub(super) fn validate_key(request: &Request, op: &KvOp, key: &[u8]) -> Result<()> {
    if request.settings().disable_kv_key_validation || !matches!(op, KvOp::Set | KvOp::Cas | KvOp::Lock) {
        return Ok(());
    }
    let is_parent = |segment: &[u8]| segment == b"..";
    let decoded: Vec<u8> = percent_decode(key).collect();
    let fault = match key {
        [b'/', ..] => "begins with /",
        _ if key.trim_ascii().len() < key.len() => "begins or ends with white space",
        _ if decoded.split(|byte| *byte == b'/').any(is_parent) => "has a segment .. (path traversal)",
        _ => return Ok(()),
    };
    Err(Error::bad_request(format!(
        "invalid key {}: it {fault}; rename it, or set disable_kv_key_validation",
        quoted(key)
    )))
}

/// Reads a body whose size the setting `limits.{key}` limits.
pub(super) async fn limited_body(request: &Request, bytes_max: u64, key: &str) -> Result<Bytes> {
    let declared = request.content_length();
    request.body_within(bytes_max).await?.ok_or_else(|| {
        let size = declared.map(|bytes| format!("({bytes} bytes)")).unwrap_or_default();
        let text = format!("Request body{size} too large, max size: {bytes_max} bytes. See {LIMITS_URL}{key}.");
        Error::new(StatusCode::PAYLOAD_TOO_LARGE, text)
    })
}

/// Returns status 400 if the query has more than one of these parameters. The text repeats the query, which may have a token, so it is
/// not an [`Error`], which would be logged.
fn conflicting_flags(request: &Request, flags: &[&str]) -> Option<Response> {
    flags.iter().filter(|flag| request.has(flag)).nth(1)?;
    let mut params: Vec<_> = request.params.iter().collect();
    params.sort_by_key(|(name, _)| name);
    let escape = |text: &GoStr| percent_encode(text, QUERY_ESCAPES).to_string().replace("%20", "+");
    let pairs: Vec<_> = params.iter().map(|(name, value)| format!("{}={}", escape(name), escape(value))).collect();
    Some(Response::text(format!("Conflicting flags: {}\n", pairs.join("&"))).with_status(StatusCode::BAD_REQUEST))
}
