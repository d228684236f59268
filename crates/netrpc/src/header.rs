//! Reads and writes the headers of net/rpc requests and responses. Each header is one msgpack value.
use std::{borrow::Cow, collections::BTreeMap, fmt, net::SocketAddr, sync::Arc, time::Duration};

use proconsul_msgpack::{DecodeError, Decoder, GoStr, Value, Wire};
use proconsul_types::{RequestSeq, Secret};

use crate::{
    extras::{Arity, Form},
    metadata::Metadata,
};

/// Largest request header that is read. The longest method name of the protocol has 38 bytes; the rest is room for unknown
/// fields, and for unknown method names, which are repeated in the error.
pub const HEADER_BYTES_MAX: usize = 16 * 1024;

/// A request header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader<'b> {
    /// The method name, as `Service.Method`. It may contain any bytes, because it is not validated as UTF-8.
    pub method: Cow<'b, [u8]>,
    /// The sequence number, which the client chooses and the response repeats.
    pub seq: RequestSeq,
    /// How long the caller will wait for the response. This key is proconsul's extension, which Go peers neither send nor read.
    pub timeout: Option<Duration>,
}

/// The fields of Go's `rpc.Request`. If the header is encoded as a list, any values after these two are ignored.
#[derive(Clone, Debug, Default, Wire)]
struct RequestFields {
    service_method: GoStr,
    seq: u64,
}

/// A request header that is encoded as a map. It has Go's fields and the keys that proconsul adds.
#[derive(Clone, Debug, Default, Wire)]
struct NamedFields {
    #[wire(embed)]
    usual: RequestFields,
    /// The caller's timeout in nanoseconds. Zero or a negative value means no timeout.
    timeout: i64,
    /// The address of the original caller, if a server has forwarded the call.
    caller: GoStr,
    /// The caller's token, for `proconsul-rpc` services. Consul's methods carry their token in the argument instead.
    token: GoStr,
    /// True if the server may cache the request's token for the stream's next request. See [`TokenUse`].
    keep_token: Value,
    same_token: Value,
    /// A W3C `traceparent`. A value of any other type is ignored.
    traceparent: Value,
    /// The W3C `tracestate` that accompanies `traceparent`.
    tracestate: Value,
    /// True if the caller wants the server to return the call's trace spans in the response header.
    hops: Value,
    /// The call's metadata, a map of strings. Consul's methods do not read it, and only users' services do.
    metadata: Value,
    arguments: Value,
    streams: Value,
}

/// Converts the value of a header key to a `T`. A value of another type yields `None` and no error, because a Go server would ignore the
/// key entirely.
fn typed<T: serde::de::DeserializeOwned>(value: &Value) -> Option<T> {
    if matches!(value, Value::Nil) {
        return None;
    }
    let encoded = proconsul_msgpack::to_vec(value).ok()?;
    proconsul_msgpack::internal::decoding_leniently(|| proconsul_msgpack::from_slice(&encoded)).ok()
}

/// Length of a W3C `traceparent` in version 0.
const TRACEPARENT_BYTES: usize = 55;

/// Whether the server caches a request's authentication token for the next request on the same stream, or reuses the cached token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum TokenUse {
    /// The token, if there is one, applies only to this request, and the server does not cache it.
    #[default]
    Once,
    /// The request header has the flag `KeepToken`, which allows the server to cache the request's authentication token for the next
    /// request on the same stream.
    Keep,
    /// `SameToken`: the request omits its token, and uses the token that the server has cached for the stream.
    Same,
}

/// The keys that proconsul adds to Go's request header, except for `Timeout`. Go peers neither send nor read them.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Additions {
    /// The method name as the client sent it. It is set only on a server that accepts any name, whose method table cannot supply it.
    pub(crate) method: Option<GoStr>,
    pub(crate) caller: Option<SocketAddr>,
    pub(crate) token: Option<GoStr>,
    pub(crate) token_use: TokenUse,
    /// The authentication token that the server has cached for this request's stream, if the request uses the cache. The server sets this
    /// field when the call starts.
    pub(crate) kept_token: Option<Arc<Secret>>,
    pub(crate) traceparent: Option<[u8; TRACEPARENT_BYTES]>,
    pub(crate) tracestate: Option<Box<str>>,
    pub(crate) wants_hops: bool,
    pub(crate) metadata: Metadata,
    pub(crate) form: Form,
}

impl Additions {
    /// Returns the approximate memory, in bytes, of these optional request header fields, including their heap allocations.
    #[cfg(feature = "tokio")]
    pub(crate) fn memory_bytes(&self) -> usize {
        let texts = self.token.as_ref().map_or(0, |token| token.len()) + self.tracestate.as_deref().map_or(0, str::len);
        size_of::<Self>() + texts + self.metadata.memory_bytes()
    }

    #[inline]
    fn boxed_if_any(self) -> Option<Box<Self>> {
        let has_token = self.token.is_some() || self.token_use == TokenUse::Same;
        let has_extras = has_token || !self.metadata.is_empty() || self.form != Form::default();
        (self.caller.is_some() || self.traceparent.is_some() || has_extras).then(|| Box::new(self))
    }
}

fn address(text: &[u8]) -> Option<SocketAddr> {
    str::from_utf8(text).ok()?.parse().ok()
}

impl fmt::Debug for Additions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Additions").field("caller", &self.caller).finish_non_exhaustive()
    }
}

/// Reads one header from the front of `data`. Returns the header and its length, or `None` when more bytes are needed.
///
/// On the wire, the header is a map `{Seq: uint, ServiceMethod: str}`, or a list of the same two values with the method first, as Go
/// declares them. The golden tests of the group `netrpc`, cases `header-*` and `seq-*`, record these forms.
///
/// # Errors
/// The bytes are not a valid header. The start of the next request is then unknown.
pub fn read_request_header(data: &[u8]) -> Result<Option<(RequestHeader<'_>, usize)>, DecodeError> {
    Ok(read_header_and_additions(data)?.map(|(header, _, used)| (header, used)))
}

/// A parsed request header, the keys that proconsul adds if it has any, and its length in bytes.
type ParsedHeader<'b> = (RequestHeader<'b>, Option<Box<Additions>>, usize);

/// Like [`read_request_header`], but also returns the keys that proconsul adds to Go's header.
pub(crate) fn read_header_and_additions(data: &[u8]) -> Result<Option<ParsedHeader<'_>>, DecodeError> {
    if let Some(read) = read_usual(data) {
        return Ok(Some(read));
    }
    let mut decoder = Decoder::new(data);
    let listed = matches!(data.first(), Some(0x90..=0x9f | 0xdc | 0xdd));
    let decoded = if listed {
        decoder.decode().map(|usual| NamedFields { usual, ..NamedFields::default() })
    } else {
        decoder.decode::<NamedFields>()
    };
    match decoded {
        Ok(NamedFields {
            usual,
            timeout,
            caller,
            token,
            keep_token,
            same_token,
            traceparent,
            tracestate,
            hops,
            metadata,
            arguments,
            streams,
        }) => {
            let header = RequestHeader {
                method: Cow::Owned(usual.service_method.as_bytes().to_vec()),
                seq: RequestSeq(usual.seq),
                timeout: u64::try_from(timeout).ok().filter(|nanos| *nanos > 0).map(Duration::from_nanos),
            };
            let additions = Additions {
                method: None,
                caller: address(&caller),
                token: Some(token).filter(|token| !token.as_bytes().is_empty()),
                token_use: match (keep_token, same_token) {
                    (Value::Bool(true), _) => TokenUse::Keep,
                    (_, Value::Bool(true)) => TokenUse::Same,
                    _ => TokenUse::Once,
                },
                kept_token: None,
                traceparent: traceparent.as_str().and_then(|text| text.as_bytes().try_into().ok()),
                tracestate: tracestate.as_str().and_then(|text| str::from_utf8(text.as_bytes()).ok()).map(Box::from),
                wants_hops: matches!(hops, Value::Bool(true)),
                metadata: typed::<BTreeMap<String, String>>(&metadata).into_iter().flatten().collect(),
                form: Form {
                    arguments: typed(&arguments).map(|(all, required)| Arity { all, required }),
                    streams: typed(&streams).unwrap_or(0),
                },
            };
            Ok(Some((header, additions.boxed_if_any(), decoder.position())))
        }
        Err(error) if error.is_incomplete() => Ok(None),
        Err(error) => Err(error),
    }
}

const SEQ_KEY: &[u8] = b"\xa3Seq";
const USUAL_METHOD: &[u8] = b"\xadServiceMethod";
const TIMEOUT_KEY: &[u8] = b"\xa7Timeout";
const CALLER_KEY: &[u8] = b"\xa6Caller";
const TRACEPARENT_KEY: &[u8] = b"\xabTraceparent";
const TRACESTATE_KEY: &[u8] = b"\xaaTracestate";
const TOKEN_KEY: &[u8] = b"\xa5Token";
/// A MessagePack map entry of the request header: the key `KeepToken` with the value `true`. The next two constants have the same form.
const KEEP_TOKEN: &[u8] = b"\xa9KeepToken\xc3";
const SAME_TOKEN: &[u8] = b"\xa9SameToken\xc3";
#[cfg(feature = "tokio")]
const TOKEN_KEPT: &[u8] = b"\xa9TokenKept\xc3";
/// The request header's key `Arguments` in MessagePack, followed by the first byte of its value, which is a list of two elements.
const ARGUMENTS_KEY: &[u8] = b"\xa9Arguments\x92";
const STREAMS_KEY: &[u8] = b"\xa7Streams";
/// The request header's key `Metadata` in MessagePack, followed by the first byte of its value, which is a map with a 32-bit length.
const METADATA_KEY: &[u8] = b"\xa8Metadata\xdf";
const HOPS_KEY: &[u8] = b"\xa4Hops";

/// The fast path parses `Metadata` with up to this many entries. A larger map is left to the general decoder.
const USUAL_METADATA_MAX: u32 = 32;

/// The fast path for request headers. It matches the exact bytes that Go clients write, optionally followed by `Timeout` and proconsul's
/// common keys.
///
/// Returns `None` if the header has any other layout or is incomplete. The caller then uses the general decoder.
#[inline]
fn read_usual(data: &[u8]) -> Option<ParsedHeader<'_>> {
    let (&keys @ 0x82..=0x8a, rest) = data.split_first()? else { return None };
    let (seq, rest) = read_uint(rest.strip_prefix(SEQ_KEY)?)?;
    let (method, mut rest) = read_raw(rest.strip_prefix(USUAL_METHOD)?)?;
    let mut keys_left = keys - 0x82;
    let mut timeout = None;
    if let Some(value) = rest.strip_prefix(TIMEOUT_KEY).filter(|_| keys_left > 0) {
        let nanos;
        (nanos, rest) = read_uint(value)?;
        // If the number overflows Go's `time.Duration`, fall back to the general decoder, which reports the error.
        timeout = (i64::try_from(nanos).ok()? > 0).then(|| Duration::from_nanos(nanos));
        keys_left -= 1;
    }
    let additions = if keys_left == 0 { None } else { read_usual_additions(&mut rest, keys_left)?.boxed_if_any() };
    let header = RequestHeader { method: Cow::Borrowed(method), seq: RequestSeq(seq), timeout };
    Some((header, additions, data.len() - rest.len()))
}

/// Parses the remaining `keys` entries of a request header on the fast path.
///
/// They must be a subset of `Caller`, `Token`, `Traceparent`, `KeepToken` or `SameToken`, `Arguments`, `Streams` and `Metadata`, in this
/// order. Otherwise the result is `None`.
fn read_usual_additions(rest: &mut &[u8], mut keys: u8) -> Option<Additions> {
    let mut text_of = |key: &[u8]| {
        let (text, after) = read_raw(rest.strip_prefix(key).filter(|_| keys > 0)?)?;
        *rest = after;
        keys -= 1;
        Some(text)
    };
    let caller = text_of(CALLER_KEY).and_then(address);
    let token = text_of(TOKEN_KEY).filter(|token| !token.is_empty()).map(GoStr::from);
    let traceparent = text_of(TRACEPARENT_KEY).and_then(|text| text.try_into().ok());
    let mut token_use = TokenUse::Once;
    let flag = |entry, meaning| Some((meaning, rest.strip_prefix(entry).filter(|_| keys > 0)?));
    if let Some(read) = flag(SAME_TOKEN, TokenUse::Same).or_else(|| flag(KEEP_TOKEN, TokenUse::Keep)) {
        (token_use, *rest) = read;
        keys -= 1;
    }
    let mut form = Form::default();
    if let Some(&[all @ ..0x80, required @ ..0x80, ref after @ ..]) =
        rest.strip_prefix(ARGUMENTS_KEY).filter(|_| keys > 0)
    {
        form.arguments = Some(Arity { all, required });
        *rest = after;
        keys -= 1;
    }
    if let Some(&[streams @ ..0x80, ref after @ ..]) = rest.strip_prefix(STREAMS_KEY).filter(|_| keys > 0) {
        form.streams = streams;
        *rest = after;
        keys -= 1;
    }
    let mut metadata = Metadata::default();
    if let Some(entries) = rest.strip_prefix(METADATA_KEY).filter(|_| keys > 0) {
        (metadata, *rest) = read_usual_metadata(entries)?;
        keys -= 1;
    }
    (keys == 0).then(|| Additions { caller, token, token_use, form, traceparent, metadata, ..Additions::default() })
}

/// Parses a small map of strings with distinct keys. `data` starts at the map's 32-bit length. Returns the map and the bytes after it.
fn read_usual_metadata(data: &[u8]) -> Option<(Metadata, &[u8])> {
    let (length, start) = data.split_first_chunk()?;
    let length = Some(u32::from_be_bytes(*length)).filter(|length| *length <= USUAL_METADATA_MAX)?;
    let mut rest = start;
    for _ in 0..2 * length {
        (_, rest) = read_raw(rest)?;
    }
    let mut map = &start[..start.len() - rest.len()];
    let entries = std::iter::from_fn(move || {
        let (key, after_key) = read_raw(map)?;
        let value;
        (value, map) = read_raw(after_key)?;
        Some((key, value))
    });
    Some((Metadata::from_wire(entries, map.len())?, rest))
}

/// The fast path for the header of a successful response, which matches the exact bytes that servers write. Returns the sequence number and
/// the header's length.
///
/// Returns `None` for an error response, for any other layout, and for an incomplete header.
#[cfg(feature = "tokio")]
#[inline]
pub(crate) fn read_usual_response(data: &[u8]) -> Option<(RequestSeq, usize)> {
    let (seq, rest) = read_uint(data.strip_prefix(b"\x83\xa5Error\xa0")?.strip_prefix(SEQ_KEY)?)?;
    let (_, rest) = read_raw(rest.strip_prefix(USUAL_METHOD)?)?;
    Some((RequestSeq(seq), data.len() - rest.len()))
}

/// The fast path for the header of a successful response that ends with `TokenKept: true`, by which the server confirms that it has cached
/// the request's token.
///
/// Returns the sequence number and the header's length, or `None` for any other or incomplete header.
#[cfg(feature = "tokio")]
pub(crate) fn read_confirming_response(data: &[u8]) -> Option<(RequestSeq, usize)> {
    let (seq, rest) = read_uint(data.strip_prefix(b"\x84\xa5Error\xa0")?.strip_prefix(SEQ_KEY)?)?;
    let (_, rest) = read_raw(rest.strip_prefix(USUAL_METHOD)?)?;
    Some((RequestSeq(seq), data.len() - rest.strip_prefix(TOKEN_KEPT)?.len()))
}

/// Returns an unsigned integer, and the bytes after it.
#[inline]
fn read_uint(data: &[u8]) -> Option<(u64, &[u8])> {
    Some(match data.split_first()? {
        (&small @ 0..=0x7f, rest) => (small.into(), rest),
        (0xcc, rest) => rest.split_first().map(|(byte, rest)| ((*byte).into(), rest))?,
        (0xcd, rest) => rest.split_first_chunk().map(|(bytes, rest)| (u16::from_be_bytes(*bytes).into(), rest))?,
        (0xce, rest) => rest.split_first_chunk().map(|(bytes, rest)| (u32::from_be_bytes(*bytes).into(), rest))?,
        (0xcf, rest) => rest.split_first_chunk().map(|(bytes, rest)| (u64::from_be_bytes(*bytes), rest))?,
        _ => return None,
    })
}

/// Returns a string of less than 64 KiB, and the bytes after it.
#[inline]
fn read_raw(data: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = match data.split_first()? {
        (&fix @ 0xa0..=0xbf, rest) => (usize::from(fix & 0x1f), rest),
        (0xda, rest) => rest.split_first_chunk().map(|(bytes, rest)| (u16::from_be_bytes(*bytes).into(), rest))?,
        _ => return None,
    };
    rest.split_at_checked(length)
}

/// Appends a request header as Go writes it, plus `Timeout` if there is one.
pub fn write_request_header(out: &mut Vec<u8>, method: &str, seq: RequestSeq, timeout: Option<Duration>) {
    write_header_with_additions(out, method, seq, timeout, Written::default());
}

/// The keys that proconsul adds to a request header, borrowed for writing. [`Additions`] is the counterpart for reading.
#[derive(Clone, Copy, Default)]
pub(crate) struct Written<'a> {
    pub(crate) caller: Option<SocketAddr>,
    pub(crate) token: Option<&'a [u8]>,
    pub(crate) token_use: TokenUse,
    pub(crate) traceparent: Option<[u8; TRACEPARENT_BYTES]>,
    pub(crate) tracestate: Option<&'a str>,
    pub(crate) wants_hops: bool,
    pub(crate) metadata: Option<&'a Metadata>,
    pub(crate) form: Form,
}

/// Appends a request header: Go's fields `Seq` and `ServiceMethod`, followed by each of proconsul's optional keys that has a value, such as
/// `Timeout` or `Token`.
pub(crate) fn write_header_with_additions(
    out: &mut Vec<u8>,
    method: &str,
    seq: RequestSeq,
    timeout: Option<Duration>,
    Written { caller, token, token_use, traceparent, tracestate, wants_hops, metadata, form }: Written<'_>,
) {
    let metadata = metadata.filter(|metadata| !metadata.is_empty());
    let optional = [
        timeout.is_some(),
        caller.is_some(),
        token.is_some(),
        token_use != TokenUse::Once,
        traceparent.is_some(),
        tracestate.is_some(),
        wants_hops,
        form.arguments.is_some(),
        form.streams != 0,
        metadata.is_some(),
    ];
    out.push(0x82 + optional.into_iter().map(u8::from).sum::<u8>());
    out.extend_from_slice(SEQ_KEY);
    write_uint(out, seq.0);
    out.extend_from_slice(USUAL_METHOD);
    write_raw(out, method.as_bytes());
    if let Some(timeout) = timeout {
        out.extend_from_slice(TIMEOUT_KEY);
        write_uint(out, u64::try_from(timeout.as_nanos()).unwrap_or(i64::MAX as u64).min(i64::MAX as u64));
    }
    if let Some(caller) = caller {
        out.extend_from_slice(CALLER_KEY);
        write_raw(out, caller.to_string().as_bytes());
    }
    if let Some(token) = token {
        out.extend_from_slice(TOKEN_KEY);
        write_raw(out, token);
    }
    if let Some(traceparent) = traceparent {
        out.extend_from_slice(TRACEPARENT_KEY);
        write_raw(out, &traceparent);
    }
    match token_use {
        TokenUse::Once => {}
        TokenUse::Keep => out.extend_from_slice(KEEP_TOKEN),
        TokenUse::Same => out.extend_from_slice(SAME_TOKEN),
    }
    if let Some(tracestate) = tracestate {
        out.extend_from_slice(TRACESTATE_KEY);
        write_raw(out, tracestate.as_bytes());
    }
    if wants_hops {
        out.extend_from_slice(HOPS_KEY);
        out.push(0xc3);
    }
    if let Some(Arity { all, required }) = form.arguments {
        out.extend_from_slice(ARGUMENTS_KEY);
        write_uint(out, all.into());
        write_uint(out, required.into());
    }
    if form.streams != 0 {
        out.extend_from_slice(STREAMS_KEY);
        write_uint(out, form.streams.into());
    }
    if let Some(metadata) = metadata {
        out.extend_from_slice(METADATA_KEY);
        // The length of the map is known only after its entries.
        let (length_at, mut length) = (out.len(), 0_u32);
        out.extend_from_slice(&length.to_be_bytes());
        for (key, value) in metadata.entries() {
            write_raw(out, key.as_bytes());
            write_raw(out, value.as_bytes());
            length += 1;
        }
        out[length_at..][..size_of_val(&length)].copy_from_slice(&length.to_be_bytes());
    }
}

/// A response header.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
pub struct ResponseHeader {
    /// The method name from the request.
    pub service_method: GoStr,
    /// The sequence number from the request.
    pub seq: u64,
    /// Error text. If it is empty, the body is the reply; otherwise the body is an empty map.
    pub error: GoStr,
}

/// Appends a response header. `error` is empty for success.
pub fn write_response_header(out: &mut Vec<u8>, error: &[u8], seq: RequestSeq, method: &[u8]) {
    out.extend_from_slice(b"\x83\xa5Error");
    write_raw(out, error);
    out.extend_from_slice(SEQ_KEY);
    write_uint(out, seq.0);
    out.extend_from_slice(USUAL_METHOD);
    write_raw(out, method);
}

/// A response header with the keys that Go peers neither send nor read.
#[cfg(feature = "tokio")]
#[derive(Clone, Debug, Default, Wire)]
pub(crate) struct ExtendedResponse {
    #[wire(embed)]
    pub(crate) usual: ResponseHeader,
    /// The server's trace spans for this call. They are present only if the request asked for them.
    pub(crate) hops: Value,
    /// True if the server rejected the call before any handler ran. A handler controls only the text of an error, so it cannot forge this
    /// flag.
    pub(crate) not_run: Value,
    /// True if the server has cached the request's authentication token, as the client asked, so that the stream's next request may omit
    /// it.
    pub(crate) token_kept: Value,
}

/// The flags of an [`ExtendedResponse`].
#[cfg(feature = "tokio")]
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ResponseFlags {
    pub(crate) is_refusal: bool,
    pub(crate) is_token_kept: bool,
}

/// Appends a response header with proconsul's optional keys: `Hops` with the server's trace spans, `TokenKept` if the request's token was
/// cached, and `NotRun` if no handler ran.
#[cfg(feature = "tokio")]
pub(crate) fn write_extended_response(
    out: &mut Vec<u8>,
    error: &[u8],
    seq: RequestSeq,
    method: &[u8],
    hops: Option<&str>,
    ResponseFlags { is_refusal, is_token_kept }: ResponseFlags,
) {
    let map = out.len();
    write_response_header(out, error, seq, method);
    if let Some(hops) = hops {
        out[map] += 1;
        out.extend_from_slice(HOPS_KEY);
        write_raw(out, hops.as_bytes());
    }
    if is_token_kept {
        out[map] += 1;
        out.extend_from_slice(TOKEN_KEPT);
    }
    if is_refusal {
        out[map] += 1;
        out.extend_from_slice(b"\xa6NotRun\xc3");
    }
}

/// Appends a complete error response: the header, and the empty map that takes the place of a body.
pub fn write_error(out: &mut Vec<u8>, error: &[u8], seq: RequestSeq, method: &[u8]) {
    write_response_header(out, error, seq, method);
    out.push(0x80);
}

#[inline]
fn write_uint(out: &mut Vec<u8>, value: u64) {
    match value {
        0..=0x7f => out.push(value as u8),
        0x80..=0xff => out.extend_from_slice(&[0xcc, value as u8]),
        0x100..=0xffff => {
            out.push(0xcd);
            out.extend_from_slice(&(value as u16).to_be_bytes());
        }
        0x1_0000..=0xffff_ffff => {
            out.push(0xce);
            out.extend_from_slice(&(value as u32).to_be_bytes());
        }
        _ => {
            out.push(0xcf);
            out.extend_from_slice(&value.to_be_bytes());
        }
    }
}

#[inline]
fn write_raw(out: &mut Vec<u8>, bytes: &[u8]) {
    match bytes.len() {
        length @ 0..=31 => out.push(0xa0 | length as u8),
        length @ 32..=0xffff => {
            out.push(0xda);
            out.extend_from_slice(&(length as u16).to_be_bytes());
        }
        length => {
            out.push(0xdb);
            out.extend_from_slice(&(length as u32).to_be_bytes());
        }
    }
    out.extend_from_slice(bytes);
}

#[cfg(test)]
mod tests;
