//! Rewrites the body of a caller whose version of a method has fewer or more optional arguments.
//!
//! No argument travels as an empty map, one as it is, and several as a list. So `[1, 2]` may be one argument or two. A generated client
//! says which in the header's key `Arguments`. Clients in other languages do not, and then the first reading that decodes is taken.
//! The body is rewritten before the layers, so that a layer never authorizes another argument than the handler gets.
//!
//! The compact form writes nil, lists and the empty map as MessagePack does. It differs in its envelope, and in where a value ends.
use proconsul_compact::{Budget, Parts, is_compact};
use proconsul_msgpack::{REQUEST_MEMORY_BYTES_MAX, Scan, Scanner};
use proconsul_netrpc::internal::Arity;

const NIL: u8 = 0xc0;
const NO_ARGUMENT: &[u8] = &[0x80];

/// Every byte, for the pieces that are no arguments.
static BYTES: [u8; 256] = {
    let mut bytes = [0; 256];
    let mut byte = 0;
    while byte < bytes.len() {
        bytes[byte] = byte as u8;
        byte += 1;
    }
    bytes
};

/// Most arguments of a method, and most keys of a watch's query that are searched for its argument.
const PARTS_MAX: usize = 16;

/// Splits bytes after their first value.
type SplitFirst<'s> = &'s dyn Fn(&[u8]) -> Option<(&[u8], &[u8])>;

/// An encoded value in pieces. Arguments stay slices of their message, which tells the compact form where they have moved.
type Pieces<'b> = Vec<&'b [u8]>;

/// Says whether a value decodes as the arguments.
type Fits<'f> = &'f dyn Fn(&[&[u8]]) -> bool;

/// Returns true if one argument with this encoding could be taken for none or for several.
pub(crate) fn is_ambiguous(body: &[u8]) -> bool {
    let body = Parts::value_of(body).unwrap_or(body);
    body == NO_ARGUMENT || list(body).is_some()
}

/// Returns true if the body certainly needs no rewriting. It looks only at the first bytes.
pub(crate) fn is_as_declared(body: &[u8], sent: Option<Arity>, declared: Arity) -> bool {
    let body = if sent.is_none() { Parts::value_of(body).unwrap_or(body) } else { body };
    match (sent, declared.all) {
        (Some(sent), all) => sent.all == all,
        // Consul's dialect cannot skip every value, so a longer body may have to be replaced.
        (None, 0) => body.len() == 1,
        (None, 1) => !is_ambiguous(body),
        (None, all) => declared.required > 1 && list(body).is_some_and(|(length, _)| length == usize::from(all)),
    }
}

/// Returns the body with the declared number of arguments, or `None` if it stays as it is. With `is_query`, the arguments are within the
/// query of a watch. `fits` says whether a message decodes as the arguments.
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

/// Finds the arguments of a caller that has not said how many it sends.
fn guess<'b>(body: &'b [u8], declared: Arity, fits: Fits<'_>, first: SplitFirst<'_>) -> Option<Pieces<'b>> {
    // The handler ignores such a body, but a layer may read it: Go clients have their token there.
    if declared.all == 0 && fits(&[body]) {
        return None;
    }
    let required = usize::from(declared.required);
    let none = (body == NO_ARGUMENT).then(Vec::new);
    let one = Some(vec![body]);
    // A list in place of the only argument is more likely a mistake than a newer caller, unless the rest of the list is nil.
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

/// Returns the body of the first `count` arguments. Missing ones are nil.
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

/// Splits the query of a watch into what comes before its argument, the argument, and what follows.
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

/// Returns the length of a list that is short enough to be one of arguments, and the bytes of its elements.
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

/// The [`SplitFirst`] of MessagePack.
fn value(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let Ok(Scan::Complete { used }) = Scanner::standard().feed(bytes) else { return None };
    bytes.split_at_checked(used)
}
