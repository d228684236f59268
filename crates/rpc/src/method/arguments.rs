//! Adds or removes trailing optional arguments in an encoded request, if the caller's version of a method has fewer or more than the
//! server's.
//!
//! Zero arguments are encoded as an empty map, one as itself, and several as a list. So `[1, 2]` may be one argument or two. A generated
//! client sends the count in the field `Arguments` of the request header. Clients in other languages do not, so the server tries each
//! interpretation until one decodes. The body is rewritten before the tower layers run, so that a layer never authorizes another argument
//! than the handler gets.
//!
//! The same code serves MessagePack and `proconsul-compact`'s encoding, which write nil, lists and the empty map alike. A compact message
//! only needs its outer framing removed, and its own way of finding the end of a value.
use proconsul_compact::{Budget, Parts, is_compact};
use proconsul_msgpack::{REQUEST_MEMORY_BYTES_MAX, Scan, Scanner};
use proconsul_netrpc::internal::Arity;

const NIL: u8 = 0xc0;
const NO_ARGUMENT: &[u8] = &[0x80];

/// The byte values 0 to 255. A rewritten request body is a list of borrowed slices, and takes its list headers and nil markers from here.
static BYTES: [u8; 256] = {
    let mut bytes = [0; 256];
    let mut byte = 0;
    while byte < bytes.len() {
        bytes[byte] = byte as u8;
        byte += 1;
    }
    bytes
};

/// The maximum number of arguments of a method. An encoded list with more elements is never taken for a list of arguments.
const PARTS_MAX: usize = 16;

/// Splits bytes after their first value.
type SplitFirst<'s> = &'s dyn Fn(&[u8]) -> Option<(&[u8], &[u8])>;

/// An encoded value as slices to be concatenated. Each argument stays a slice of the original message, so that `proconsul-compact` can tell
/// from its address which part of that message has moved.
type Pieces<'b> = Vec<&'b [u8]>;

/// A function that returns true if the concatenation of the given slices decodes as the method's argument types.
type Fits<'f> = &'f dyn Fn(&[&[u8]]) -> bool;

/// Returns true if `body`, the encoding of a single argument, is an empty map or a short list. Those also encode zero arguments and several
/// arguments, so a server could misread it.
pub(crate) fn is_ambiguous(body: &[u8]) -> bool {
    let body = Parts::value_of(body).unwrap_or(body);
    body == NO_ARGUMENT || list(body).is_some()
}

/// Returns true if `body` certainly has the number of arguments that the server's method declares, so that none must be added or removed.
///
/// It looks only at `sent`, the count from the caller, and the first bytes.
pub(crate) fn is_as_declared(body: &[u8], sent: Option<Arity>, declared: Arity) -> bool {
    let body = if sent.is_none() { Parts::value_of(body).unwrap_or(body) } else { body };
    match (sent, declared.all) {
        (Some(sent), all) => sent.all == all,
        // The method ignores its body, but the decoder for Consul's MessagePack fails to skip some values. So a body of more than one byte
        // may have to be replaced by an empty map.
        (None, 0) => body.len() == 1,
        (None, 1) => !is_ambiguous(body),
        (None, all) => declared.required > 1 && list(body).is_some_and(|(length, _)| length == usize::from(all)),
    }
}

/// Rewrites a request body from the caller's number of arguments (`sent`) to the server's (`declared`). Returns `None` if the body stays as
/// it is.
///
/// If `is_query` is true, the body is a long-poll request, whose field `Argument` holds the arguments. `fits` tests whether a message
/// decodes as the method's arguments.
///
/// # Errors
/// One side requires an argument that the other does not have.
pub fn adapt(
    body: &[u8],
    is_query: bool,
    sent: Option<Arity>,
    declared: Arity,
    fits: &dyn Fn(&[u8]) -> bool,
) -> Result<Option<Vec<u8>>, String> {
    if !is_compact(body) {
        let pieces = if is_query { split_query(body) } else { Some([&[], body, &[]]) };
        let Some([before, arguments, after]) = pieces else { return Ok(None) };
        let adapted = adapt_value(arguments, sent, declared, &|pieces| fits(&pieces.concat()), &value)?;
        return Ok(adapted.map(|arguments| [before, &arguments.concat(), after].concat()));
    }
    let parts = Parts::of(body, Budget::of_request(REQUEST_MEMORY_BYTES_MAX)).map_err(|error| error.to_string())?;
    let pieces = if is_query { parts.split_field("Argument") } else { Some([&[], parts.value(), &[]]) };
    let Some([before, arguments, after]) = pieces else { return Ok(None) };
    let fits = |pieces: &[&[u8]]| parts.with_value(pieces).is_ok_and(|message| fits(&message));
    let adapted = adapt_value(arguments, sent, declared, &fits, &|bytes| parts.split_first(bytes))?;
    adapted
        .map(|arguments| parts.with_value(&[&[before], &arguments[..], &[after]].concat()))
        .transpose()
        .map_err(|error| error.to_string())
}

fn adapt_value<'b>(
    body: &'b [u8],
    sent: Option<Arity>,
    declared: Arity,
    fits: Fits<'_>,
    first: SplitFirst<'_>,
) -> Result<Option<Pieces<'b>>, String> {
    if is_as_declared(body, sent, declared) {
        return Ok(None);
    }
    let Some(sent) = sent else { return Ok(guess(body, declared, fits, first)) };
    if sent.all >= declared.required && sent.required <= declared.all {
        return Ok(split_by(body, sent.all, first).map(|arguments| pieces(&arguments, declared.all)));
    }
    // One side may have a tuple where the other has several arguments, or `()` where the other has none.
    let is_unit = sent.all == 0 && declared.all == 1;
    if (sent.all.min(declared.all) == 1 || is_unit) && fits(&[body]) {
        return Ok(None);
    }
    Err(format!(
        "the caller's version has {} and the server's has {} arguments: only an `Option` can be added, at the end",
        sent.all, declared.all
    ))
}

/// Rewrites `body` to the `declared` number of arguments, for a caller that has not sent its count. It tries reading the body as zero, one
/// and several arguments, and prefers a reading that decodes (`fits`).
fn guess<'b>(body: &'b [u8], declared: Arity, fits: Fits<'_>, first: SplitFirst<'_>) -> Option<Pieces<'b>> {
    // Leave the body of a method without parameters unchanged. The handler ignores it, but a tower layer may read it: Go clients have their
    // token there.
    if declared.all == 0 && fits(&[body]) {
        return None;
    }
    let required = usize::from(declared.required);
    let none = (body == NO_ARGUMENT).then(Vec::new);
    let one = Some(vec![body]);
    // If the method takes one argument and gets a list, the caller has more likely sent the wrong type than added optional arguments. So
    // read the list as several arguments only if all elements after the first are nil.
    let is_plausible =
        |parts: &Vec<&[u8]>| declared.all > 1 || (parts.len() > 1 && parts[1..].iter().all(|part| *part == [NIL]));
    let several = list(body).and_then(|(length, rest)| values(rest, length, first)).filter(is_plausible);
    let readings = match &several {
        Some(parts) if parts.len() > 1 && declared.all > 1 => [several, one, none],
        _ if declared.all > 1 => [none, one, several],
        _ => [one, none, several],
    };
    let mut readings: Vec<_> = readings.into_iter().flatten().filter(|parts| parts.len() >= required).collect();
    if readings.len() > 1
        && let Some(position) = readings.iter().position(|parts| fits(&pieces(parts, declared.all)))
    {
        readings.swap(0, position);
    }
    readings.first().map(|parts| pieces(parts, declared.all))
}

/// Returns the encoded arguments of a body that has `count` of them.
fn split_by<'b>(body: &'b [u8], count: u8, first: SplitFirst<'_>) -> Option<Vec<&'b [u8]>> {
    match count {
        0 => Some(Vec::new()),
        1 => Some(vec![body]),
        _ => list(body)
            .filter(|(length, _)| *length == usize::from(count))
            .and_then(|(length, rest)| values(rest, length, first)),
    }
}

/// Builds a request body with exactly `count` arguments, as slices to be concatenated. Surplus `arguments` are dropped, and missing ones
/// become nil.
fn pieces<'b>(arguments: &[&'b [u8]], count: u8) -> Pieces<'b> {
    let byte = |byte: u8| std::slice::from_ref(&BYTES[usize::from(byte)]);
    let mut pieces = match count {
        0 => vec![NO_ARGUMENT],
        1 => Vec::new(),
        2..16 => vec![byte(0x90 | count)],
        _ => vec![byte(0xdc), byte(0), byte(count)],
    };
    pieces.extend((0..usize::from(count)).map(|position| arguments.get(position).copied().unwrap_or(byte(NIL))));
    pieces
}

/// Splits a long-poll request, a MessagePack map, around the value of its key `Argument`. Returns the bytes before that value, the value,
/// and the bytes after it.
pub fn split_query(query: &[u8]) -> Option<[&[u8]; 3]> {
    let (&head @ 0x80..=0x8f, mut rest) = query.split_first()? else { return None };
    for _ in 0..head & 0x0f {
        let (key, from_value) = value(rest)?;
        let (argument, after) = value(from_value)?;
        if key == b"\xa8Argument" {
            return Some([&query[..query.len() - from_value.len()], argument, after]);
        }
        rest = after;
    }
    None
}

/// If `body` is a MessagePack list of at most 16 elements, the most arguments that a method can have, returns its length and the bytes of
/// its elements.
fn list(body: &[u8]) -> Option<(usize, &[u8])> {
    match body {
        [head @ 0x90..=0x9f, rest @ ..] => Some((usize::from(head & 0x0f), rest)),
        [0xdc, 0, length, rest @ ..] if usize::from(*length) <= PARTS_MAX => Some((usize::from(*length), rest)),
        _ => None,
    }
}

fn values<'b>(mut bytes: &'b [u8], count: usize, first: SplitFirst<'_>) -> Option<Vec<&'b [u8]>> {
    let next = |_| {
        let (value, rest) = first(bytes)?;
        bytes = rest;
        Some(value)
    };
    (0..count).map(next).collect()
}

/// Splits `bytes` into their first MessagePack value and the rest. Returns `None` if that value is incomplete or invalid.
fn value(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let Ok(Scan::Complete { used }) = Scanner::standard().feed(bytes) else { return None };
    bytes.split_at_checked(used)
}
