//! The headers `tracestate` and `baggage`, which are forwarded and not interpreted. Sources: W3C Trace Context, section
//! 3.3, and W3C Baggage, section 3.3.
use std::sync::Arc;

/// The name of the W3C header for vendor-specific trace data, in HTTP and in gRPC metadata.
pub const STATE_KEY: &str = "tracestate";

/// Length of the longest `tracestate` that is forwarded. Members that do not fit are left out.
pub const STATE_BYTES_MAX: usize = 512;

/// Name of the baggage's header in HTTP, and of its metadata in gRPC and net/rpc.
pub const BAGGAGE_KEY: &str = "baggage";

/// Length of the longest `baggage` that is forwarded. Members that do not fit are left out, as are those after the 64th.
pub const BAGGAGE_BYTES_MAX: usize = 8192;

/// The limits of a header that is a list of `key=value` members.
pub(crate) struct List {
    bytes_max: usize,
    members_max: usize,
    /// True if the header's `key=value` members may contain tabs, as in `baggage`. They are forwarded as spaces, because gRPC metadata
    /// allows no tab.
    allows_tabs: bool,
}

pub(crate) const STATE: List = List { bytes_max: STATE_BYTES_MAX, members_max: 32, allows_tabs: false };
pub(crate) const BAGGAGE: List = List { bytes_max: BAGGAGE_BYTES_MAX, members_max: 64, allows_tabs: true };

impl List {
    /// Joins all values of a `tracestate` or `baggage` header into one comma-separated list. Members are dropped if they are not
    /// `key=value` in printable ASCII, or exceed the limits.
    pub(crate) fn join(&self, values: impl IntoIterator<Item: AsRef<[u8]>>) -> Option<Arc<str>> {
        let mut list = String::new();
        let mut members_left = self.members_max;
        let is_allowed = |byte: &u8| (b' '..=b'~').contains(byte) || self.allows_tabs && *byte == b'\t';
        for value in values {
            for member in value.as_ref().split(|byte| *byte == b',').map(<[u8]>::trim_ascii).take(members_left) {
                members_left -= 1;
                let separator = if list.is_empty() { "" } else { "," };
                let fits = list.len() + separator.len() + member.len() <= self.bytes_max;
                if fits && member.contains(&b'=') && member.iter().all(is_allowed) {
                    list.push_str(separator);
                    list.extend(member.iter().map(|byte| if *byte == b'\t' { ' ' } else { char::from(*byte) }));
                }
            }
        }
        (!list.is_empty()).then(|| list.into())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn headers_are_joined_and_only_whole_members_are_left_out() {
        for (list, bytes_max, members_max) in [(STATE, 512, 32), (BAGGAGE, 8192, 64)] {
            assert_eq!(&*list.join(["a=1 , b=2", "", "nothing,c=\u{7},d=4"]).unwrap(), "a=1,b=2,d=4");
            assert_eq!(&*list.join([format!("a=1,long={},b=2", "x".repeat(bytes_max))]).unwrap(), "a=1,b=2");
            assert_eq!(list.join([format!("a={}", "x".repeat(bytes_max - 2))]).unwrap().len(), bytes_max);
            assert_eq!(list.join(["a=1"; 100]).unwrap().split(',').count(), members_max);
        }
    }

    #[test]
    fn only_baggage_may_have_tabs_within_a_member() {
        assert_eq!(BAGGAGE.join(["a\t=1;\tb"]).as_deref(), Some("a =1; b"));
        assert_eq!(STATE.join(["a\t=1"]), None);
    }

    proptest! {
        #[test]
        fn a_list_is_bounded_and_passes_the_next_process_unchanged(values in prop::collection::vec("[a-z=, \té]{0,400}", 0..4)) {
            for list in [STATE, BAGGAGE] {
                let joined = list.join(&values);
                prop_assert!(joined.iter().all(|text| text.len() <= list.bytes_max && text.is_ascii()));
                prop_assert_eq!(list.join(joined.as_deref()), joined);
            }
        }
    }
}
