//! A query for SRV records, and the records of its response (RFC 1035 and RFC 2782).

const HEADER_BYTES: usize = 12;
const NAME_BYTES_MAX: usize = 255;
const LABEL_BYTES_MAX: u8 = 63;
const TYPE_SRV: u16 = 33;
const CLASS_INTERNET: u16 = 1;

// Bits of the header's second word.
const RESPONSE: u16 = 0x8000;
const TRUNCATED: u16 = 0x0200;
const RECURSION_DESIRED: u16 = 0x0100;
const CODE: u16 = 0x000f;

/// The code for a name that does not exist.
const NAME_ERROR: u16 = 3;

/// Marks a pointer in place of a label's length.
const POINTER: u16 = 0xc000;

/// Encodes a query; `None` if the name is invalid.
pub(super) fn query(id: u16, name: &str) -> Option<Vec<u8>> {
    let mut query = [id, RECURSION_DESIRED, 1, 0, 0, 0].map(u16::to_be_bytes).concat();
    for label in name.strip_suffix('.').unwrap_or(name).split('.') {
        query.push(u8::try_from(label.len()).ok().filter(|length| (1..=LABEL_BYTES_MAX).contains(length))?);
        query.extend_from_slice(label.as_bytes());
    }
    query.push(0);
    let fits = query.len() - HEADER_BYTES <= NAME_BYTES_MAX;
    query.extend([TYPE_SRV, CLASS_INTERNET].map(u16::to_be_bytes).concat());
    fits.then_some(query)
}

/// Returns true if a message is a response with the ID and the question of a query.
pub(super) fn responds_to(message: &[u8], query: &[u8]) -> bool {
    let question = message.get(HEADER_BYTES..query.len()).zip(query.get(HEADER_BYTES..));
    word(message, 0) == word(query, 0)
        && word(message, 2).is_some_and(|flags| flags & RESPONSE != 0)
        && question.is_some_and(|(one, other)| one.eq_ignore_ascii_case(other))
}

pub(super) fn is_truncated(response: &[u8]) -> bool {
    word(response, 2).is_some_and(|flags| flags & TRUNCATED != 0)
}

/// Returns `HOST:PORT` of each record, by priority; `None` if the response is malformed or reports a failure.
pub(crate) fn records(response: &[u8]) -> Option<Vec<String>> {
    if ![0, NAME_ERROR].contains(&(word(response, 2)? & CODE)) {
        return None;
    }
    let mut at = HEADER_BYTES;
    for _ in 0..word(response, 4)? {
        at = name(response, at)?.1 + 4;
    }
    let mut found = std::collections::BTreeSet::new();
    for _ in 0..word(response, 6)? {
        // After the name: type, class, TTL of two words, length. The data of SRV: priority, weight, port, target.
        let fixed = name(response, at)?.1;
        let data = fixed + 10;
        if word(response, fixed)? == TYPE_SRV {
            let (target, _) = name(response, data + 6)?;
            let fits = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.".contains(byte);
            // The root as the target says that the service is not offered.
            if !target.is_empty() && target.iter().all(fits) {
                let address = format!("{}:{}", String::from_utf8_lossy(&target), word(response, data + 4)?);
                found.insert((word(response, data)?, address));
            }
        }
        at = data + usize::from(word(response, fixed + 8)?);
    }
    Some(found.into_iter().map(|(_, address)| address).collect())
}

fn word(message: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_be_bytes(*message.get(at..)?.first_chunk()?))
}

/// Reads a name, and returns it with the offset of what follows it.
fn name(message: &[u8], mut at: usize) -> Option<(Vec<u8>, usize)> {
    let mut labels: Vec<&[u8]> = Vec::new();
    let mut end = None;
    // No valid name has more labels and pointers, so this ends a loop of pointers.
    for _ in 0..NAME_BYTES_MAX {
        match *message.get(at)? {
            0 => {
                return Some((labels.join(&b'.'), end.unwrap_or(at + 1)))
                    .filter(|(name, _)| name.len() <= NAME_BYTES_MAX);
            }
            length @ 1..=LABEL_BYTES_MAX => {
                labels.push(message.get(at + 1..)?.get(..length.into())?);
                at += 1 + usize::from(length);
            }
            _ => {
                end.get_or_insert(at + 2);
                at = word(message, at)?.checked_sub(POINTER)?.into();
            }
        }
    }
    None
}
