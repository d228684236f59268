//! The `tracestate` header, which is passed on and not interpreted. Source: W3C Trace Context, section 3.3.

/// Name of the header in HTTP and gRPC.
pub const STATE_KEY: &str = "tracestate";

/// Length of the longest `tracestate` that is passed on. Members that do not fit are left out.
pub const STATE_BYTES_MAX: usize = 512;

/// Members of a list at most.
const MEMBERS_MAX: usize = 32;

/// Joins the values of the header to one list, without the members that are not `key=value` in printable ASCII.
pub(crate) fn join(values: impl IntoIterator<Item: AsRef<[u8]>>) -> String {
    let mut list = String::new();
    let mut members_left = MEMBERS_MAX;
    for value in values {
        for member in value.as_ref().split(|byte| *byte == b',').map(<[u8]>::trim_ascii).take(members_left) {
            members_left -= 1;
            let separator = if list.is_empty() { "" } else { "," };
            let fits = list.len() + separator.len() + member.len() <= STATE_BYTES_MAX;
            if fits && member.contains(&b'=') && member.iter().all(|byte| (b' '..=b'~').contains(byte)) {
                list.push_str(separator);
                list.extend(member.iter().copied().map(char::from));
            }
        }
    }
    list
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn headers_are_joined_and_only_whole_members_are_left_out() {
        assert_eq!(join(["a=1 , b=2", "", "nothing,c=\u{7},d=4"]), "a=1,b=2,d=4");
        assert_eq!(join([format!("a=1,long={},b=2", "x".repeat(STATE_BYTES_MAX))]), "a=1,b=2");
        assert_eq!(join(["a=1"; 40]).split(',').count(), MEMBERS_MAX);
    }

    proptest! {
        #[test]
        fn a_list_is_bounded_and_passes_the_next_process_unchanged(values in prop::collection::vec("[a-z=, \té]{0,400}", 0..4)) {
            let list = join(values);
            prop_assert!(list.len() <= STATE_BYTES_MAX && list.is_ascii());
            prop_assert_eq!(join([&list]), list);
        }
    }
}
