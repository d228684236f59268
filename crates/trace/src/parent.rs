//! The `traceparent` header. Source: W3C Trace Context, section 3.2.
use std::{
    cell::Cell,
    fmt,
    hash::{BuildHasher, RandomState},
};

/// The content of a `traceparent` header: it identifies a trace and one span in it to the next process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TraceParent {
    /// ID of the trace; never zero.
    pub trace_id: u128,
    /// ID of the span; never zero.
    pub span_id: u64,
    /// The sender records the trace, and asks the receiver to do so too.
    pub is_sampled: bool,
    /// The process that began the trace has declared its ID to be random, which samplers may rely on.
    pub is_random: bool,
}

impl TraceParent {
    /// Name of the header in HTTP and gRPC.
    pub const KEY: &str = "traceparent";

    /// Length of the header's value in version 0.
    pub const BYTES: usize = 55;

    /// Parses `00-TRACE-SPAN-FLAGS`, in lower-case hex. A later version may have more fields, which are ignored. Returns `None` for
    /// anything else.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let (known, more) = text.split_at_checked(Self::BYTES)?;
        let version = from_hex(&known[..2])?;
        let has_valid_end = more.is_empty() || (version > 0 && more[0] == b'-');
        if version == 0xff || !has_valid_end || [known[2], known[35], known[52]] != *b"---" {
            return None;
        }
        Self::new(from_hex(&known[3..35])?, from_hex(&known[36..52])? as u64, from_hex(&known[53..])? as u8)
    }

    /// Takes the header's fields. Unknown flags are ignored. Returns `None` if an ID is zero.
    pub fn new(trace_id: u128, span_id: u64, flags: u8) -> Option<Self> {
        let parent = Self { trace_id, span_id, is_sampled: flags & 1 != 0, is_random: flags & 2 != 0 };
        (trace_id != 0 && span_id != 0).then_some(parent)
    }

    /// Returns the header's field `trace-flags`.
    pub fn flags(self) -> u8 {
        u8::from(self.is_sampled) | u8::from(self.is_random) << 1
    }

    /// Returns the header's value, in ASCII.
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut text = [b'-'; Self::BYTES];
        to_hex(0, &mut text[..2]);
        to_hex(self.trace_id, &mut text[3..35]);
        to_hex(self.span_id.into(), &mut text[36..52]);
        to_hex(self.flags().into(), &mut text[53..]);
        text
    }

    /// Creates random IDs for a new trace, which is not sampled.
    pub(crate) fn random() -> Self {
        Self {
            trace_id: u128::from(random_id()) << 64 | u128::from(random_id()),
            span_id: random_id(),
            is_sampled: false,
            is_random: false,
        }
    }

    /// Returns a new span in the same trace.
    pub(crate) fn child(self) -> Self {
        Self { span_id: random_id(), ..self }
    }
}

impl fmt::Display for TraceParent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.to_bytes()))
    }
}

fn from_hex(digits: &[u8]) -> Option<u128> {
    digits.iter().try_fold(0, |number, digit| match digit {
        b'0'..=b'9' => Some(number << 4 | u128::from(digit - b'0')),
        b'a'..=b'f' => Some(number << 4 | u128::from(digit - b'a' + 10)),
        _ => None,
    })
}

fn to_hex(mut number: u128, digits: &mut [u8]) {
    for digit in digits.iter_mut().rev() {
        *digit = b"0123456789abcdef"[(number & 0xf) as usize];
        number >>= 4;
    }
}

/// Returns a number that is not zero, by SplitMix64 from a seed of the operating system. IDs must be unique, but need not be secret.
fn random_id() -> u64 {
    thread_local! {
        static STATE: Cell<u64> = Cell::new(RandomState::new().hash_one(0));
    }
    let mut id = STATE.get().wrapping_add(0x9e37_79b9_7f4a_7c15);
    STATE.set(id);
    id = (id ^ (id >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    id = (id ^ (id >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (id ^ (id >> 31)).max(1)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const VALID: &str = "00-000000000000000000000000000000a1-00000000000000b2-01";

    #[test]
    fn only_a_well_formed_header_is_a_parent() {
        let parent = |is_sampled| Some(TraceParent { trace_id: 0xa1, span_id: 0xb2, is_sampled, is_random: false });
        for (text, expected) in [
            (VALID.to_owned(), parent(true)),
            (VALID.replace("b2-01", "b2-00"), parent(false)),
            (VALID.replace("b2-01", "b2-07"), parent(true).map(|parent| TraceParent { is_random: true, ..parent })),
            (VALID.replacen("00", "01", 1) + "-later", parent(true)),
            (VALID.replacen("00", "01", 1) + "later", None),
            (VALID.to_owned() + "-later", None),
            (VALID.replacen("00", "ff", 1), None),
            (VALID.replace("a1", "00"), None),
            (VALID.replace("b2", "00"), None),
            (VALID.replace("a1", "A1"), None),
            (VALID.replace("a1", "+1"), None),
            (VALID.replace('-', "_"), None),
            (VALID[1..].to_owned(), None),
            (String::new(), None),
        ] {
            assert_eq!(TraceParent::parse(text.as_bytes()), expected, "{text}");
        }
    }

    proptest! {
        #[test]
        fn a_written_header_is_read_back(trace_id in 1_u128.., span_id in 1_u64.., is_sampled: bool, is_random: bool) {
            let parent = TraceParent { trace_id, span_id, is_sampled, is_random };
            prop_assert_eq!(TraceParent::parse(&parent.to_bytes()), Some(parent));
        }
    }
}
