//! Validates the host names, URLs, JSON and regular expressions inside entries. Each check is one pass without recursion.
pub(crate) mod json; // JSON, with Go's texts for faults
pub(crate) mod url; // URLs, with Go's texts for faults

use base64::{
    Engine, alphabet,
    engine::{GeneralPurpose, general_purpose::PAD},
};
use proconsul_msgpack::GoStr;
use proconsul_types::WireText;

use crate::refusal::{Verdict, require};

/// Largest size of a regular expression in a route or a permission, in characters once all counted repetitions are written
/// out. Every proxy would compile it; Consul has no limit.
pub const REGEX_STEPS_MAX: u64 = 100_000;

/// Largest size of all regular expressions of one router, HTTP route or `service-intentions` entry, in the same unit. Only counted
/// repetitions can reach it.
pub const ENTRY_REGEX_STEPS_MAX: u64 = 10_000_000;

pub(crate) const LABEL_BYTES_MAX: usize = 63;
const NAME_BYTES_MAX: usize = 256;

/// True if the name fits into a DNS message. Labels may hold any bytes, also as `\.` or `\046`.
pub(crate) fn is_domain_name(name: &[u8]) -> bool {
    let (mut rest, mut label, mut total) = (name, 0, 0);
    loop {
        (rest, label) = match rest {
            [] => return total > 0 && total + usize::from(label > 0) <= NAME_BYTES_MAX,
            [b'.', ..] if label == 0 => return name == b".",
            [b'.', rest @ ..] => (rest, 0),
            _ if label == LABEL_BYTES_MAX => return false,
            [b'\\', b'0'..=b'9', b'0'..=b'9', b'0'..=b'9', rest @ ..] | [b'\\', _, rest @ ..] | [_, rest @ ..] => {
                (rest, label + 1)
            }
        };
        total += 1;
    }
}

/// True for lower-case letters and digits, with hyphens between them.
pub(crate) fn is_lower_case_label(label: &[u8]) -> bool {
    !matches!(label, [] | [b'-', ..] | [.., b'-'])
        && label.iter().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
}

/// True if a host name has a `*` other than as its first label.
pub(crate) fn has_inner_wildcard(host: &[u8]) -> bool {
    host.strip_prefix(b"*.").unwrap_or(host).contains(&b'*')
}

/// Decodes padded base64, in which line ends do not count.
pub(crate) fn base64(text: &[u8]) -> Option<Vec<u8>> {
    const AS_GO: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true));
    AS_GO.decode(text.iter().copied().filter(|byte| !b"\r\n".contains(byte)).collect::<Vec<_>>()).ok()
}

/// Refuses a regular expression beyond [`REGEX_STEPS_MAX`], without compiling it. Its syntax is left to the proxies.
pub(crate) fn bounded_regex(pattern: &[u8]) -> Verdict {
    regex_steps(pattern).map(drop)
}

/// Refuses regular expressions beyond [`ENTRY_REGEX_STEPS_MAX`] together.
pub(crate) fn bounded_regexes<'a>(patterns: impl Iterator<Item = &'a GoStr>) -> Verdict {
    let total: u64 = patterns.map(|pattern| regex_steps(pattern).unwrap_or(REGEX_STEPS_MAX)).sum();
    require!(
        total <= ENTRY_REGEX_STEPS_MAX,
        "the regular expressions of this entry expand to more than {ENTRY_REGEX_STEPS_MAX} steps together; use fewer of \
         them, or smaller repetition counts"
    );
    Ok(())
}

/// Returns true if a pattern has RE2's syntax, which is also Go's, and an estimate of its program fits into RE2's memory limit.
pub fn compiles_in_envoy(pattern: &[u8]) -> bool {
    // RE2 has room for about six instructions for each allowed step. It matches bytes, so a Unicode class takes up to 1,500.
    let weight = |item: &[u8]| match item {
        [b'.' | b'[' | b'\\', ..] => {
            2 + 250 * item.windows(2).filter(|pair| pair.eq_ignore_ascii_case(b"\\p")).count() as u64
        }
        _ => 1,
    };
    !pattern.is_empty() && weighted_steps(pattern, weight).is_ok() && proconsul_bexpr::GoRegex::check(pattern).is_ok()
}

fn regex_steps(pattern: &[u8]) -> Result<u64, WireText> {
    weighted_steps(pattern, |_| 1)
}

/// `weight` returns the steps of one character, class or escape, which are at least 1.
fn weighted_steps(mut pattern: &[u8], weight: fn(&[u8]) -> u64) -> Result<u64, WireText> {
    // `last` is the size of the item that a repetition would apply to; `groups` has the total at each open parenthesis.
    let (mut total, mut last, mut groups) = (0_u64, 0_u64, Vec::new());
    while let [first, rest @ ..] = pattern {
        let item = std::mem::replace(&mut pattern, rest);
        if *first == b'{'
            && let Some((times, after)) = repetition(rest)
        {
            let repeated = last.saturating_mul(times.max(1));
            (total, last, pattern) = ((total - last).saturating_add(repeated), repeated, after);
        } else {
            (total, last) = (total + 1, 1);
            match (first, rest) {
                (b'(', _) => groups.push(total - 1),
                (b')', _) => last = groups.pop().map_or(1, |start| total - start),
                (b'[', _) => pattern = after_closing(rest, b']'),
                (b'\\', [b'x' | b'p' | b'P', b'{', ..]) => pattern = after_closing(rest, b'}'),
                (b'\\', [b'p' | b'P', _, after @ ..] | [_, after @ ..]) => pattern = after,
                _ => {}
            }
            let extra = weight(&item[..item.len() - pattern.len()]) - 1;
            (total, last) = (total + extra, last + extra);
        }
        require!(total <= REGEX_STEPS_MAX, "regular expression expands to more than {REGEX_STEPS_MAX} steps");
    }
    Ok(total)
}

/// Reads `n}`, `n,}` or `n,m}`: the larger count, and the text after it.
fn repetition(text: &[u8]) -> Option<(u64, &[u8])> {
    let (counts, rest) = text.split_at(text.iter().take_while(|byte| matches!(byte, b'0'..=b'9' | b',')).count());
    let most = std::str::from_utf8(counts).ok()?.split(',').filter_map(|count| count.parse().ok()).max()?;
    Some((most, rest.strip_prefix(b"}")?))
}

fn after_closing(mut text: &[u8], closing: u8) -> &[u8] {
    loop {
        text = match text {
            [] => return text,
            [first, rest @ ..] if *first == closing => return rest,
            [b'\\', _, rest @ ..] | [_, rest @ ..] => rest,
        };
    }
}
