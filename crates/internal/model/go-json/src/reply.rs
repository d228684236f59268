//! Finds the parts of an encoded reply.
use bytes::Bytes;
use proconsul_msgpack::{GoStr, Layout};
use proconsul_structs::{
    GoDuration,
    query::{QueryBackend, QueryMeta},
};

use crate::{
    EncodeError,
    plan::Plan,
    shared::{CACHE, SHARED_BYTES_MIN},
    tokens::{Malformed, Token, Tokens},
    transcode::NIL,
};

/// The value of a reply that becomes JSON.
pub(crate) struct Selection<'a> {
    pub(crate) plan: &'static Plan,
    /// The reply from the value on, or [`NIL`] if the reply lacks the value.
    pub(crate) rest: &'a [u8],
    /// Kind of the config entries in the value, where the reply names it apart from them.
    pub(crate) kind: Option<&'a [u8]>,
}

/// Selects the whole reply, or one of its fields.
pub(crate) fn select<'a>(plan: &'static Plan, reply: &'a [u8], key: Option<&str>) -> Result<Selection<'a>, Malformed> {
    let Some(key) = key else { return Ok(Selection { plan, rest: reply, kind: None }) };
    let (mut from, mut kind) = (Tokens(reply), None);
    let (Plan::Struct(structure) | Plan::Sequence(_, structure)) = plan.content() else { return Err(Malformed) };
    let field = structure.position(key.as_bytes()).map(|at| structure.fields[at].plan()).ok_or(Malformed)?;
    if let Plan::Sequence(layout, _) = plan {
        from = Tokens(from.raw()?);
        match layout {
            Layout::WordEntryFields if key == "Entry" => {
                let kind = from.raw()?;
                return Ok(Selection {
                    plan: field,
                    rest: if kind.is_empty() { NIL } else { from.0 },
                    kind: Some(kind),
                });
            }
            Layout::CountWordFields => {
                from.skip()?;
                kind = Some(from.raw()?);
            }
            // No route answers with another part of such a reply.
            _ => return Err(Malformed),
        }
    }
    Ok(Selection { plan: field, rest: from.find(key)?.map_or(NIL, |value| value.0), kind })
}

/// Reads the embedded `QueryMeta` of an encoded reply, and skips its other fields. A large field that was seen recently is not read again.
///
/// # Errors
/// The bytes are not the msgpack of a structure.
pub fn query_meta(reply: &Bytes) -> Result<QueryMeta, EncodeError> {
    let (mut from, mut meta) = (Tokens(reply), QueryMeta::default());
    if let Token::Raw(sequence) = { from }.token()? {
        from = last_value(Tokens(sequence))?;
    }
    for _ in 0..from.map()? {
        let (key, start) = (from.raw()?, from);
        match (key, from.token()?) {
            (b"Index", Token::Uint(index)) => meta.index = index,
            (b"LastContact", Token::Uint(nanos)) => meta.last_contact = GoDuration(nanos.cast_signed()),
            (b"LastContact", Token::Int(nanos)) => meta.last_contact = GoDuration(nanos),
            (b"KnownLeader", Token::Bool(truth)) => meta.known_leader = truth,
            (b"ConsistencyLevel", Token::Raw(level)) => meta.consistency_level = GoStr::from(level),
            (b"NotModified", Token::Bool(truth)) => meta.not_modified = truth,
            (b"Backend", Token::Uint(backend)) => meta.backend = QueryBackend(backend.cast_signed()),
            (b"ResultsFilteredByACLs", Token::Bool(truth)) => meta.results_filtered_by_acls = truth,
            (_, Token::List(1..) | Token::Map(1..)) if start.0.len() >= SHARED_BYTES_MIN => {
                from = Tokens(&start.0[CACHE.value(reply, start.0)?.msgpack.len()..]);
            }
            (_, Token::List(1..) | Token::Map(1..)) => {
                from = start;
                from.skip()?;
            }
            _ => {}
        }
    }
    Ok(meta)
}

/// True if this field of an encoded reply is a list with at least one item. The items are not read.
pub fn has_items(reply: &[u8], key: &str) -> Result<bool, EncodeError> {
    let Some(mut field) = Tokens(reply).find(key)? else { return Ok(false) };
    Ok(matches!(field.token()?, Token::List(1..)))
}

/// Returns the last of several values. In a reply with config entries it is the map of the reply's own fields.
fn last_value(mut from: Tokens<'_>) -> Result<Tokens<'_>, Malformed> {
    loop {
        let value = from.skip()?;
        if from.0.is_empty() {
            return Ok(Tokens(value));
        }
    }
}
