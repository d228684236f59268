//! Converts memberlist's nodes to Serf's members, and encodes and decodes the tags that Serf stores in a node's metadata.
use std::{sync::Arc, time::Instant};

pub use proconsul_members::{Member, Status, Tags};
use proconsul_msgpack::{encode_into, from_slice, internal::decoding_leniently};

use crate::node::{META_BYTES_MAX, Node};

/// Longest encoded tags, in bytes.
pub const TAGS_BYTES_MAX: usize = META_BYTES_MAX;

/// First byte of encoded tags.
const TAGS: u8 = 255;

/// Describes a node of memberlist as a member of serf.
pub(crate) fn member_of(node: &Node, status: Status, now: Instant) -> Member {
    Member {
        name: Arc::clone(&node.name),
        address: node.address.to_canonical(),
        port: node.port,
        tags: Arc::new(decode_tags(&node.meta)),
        status,
        versions: node.versions,
        since: now,
    }
}

/// Encodes tags as the metadata of a member.
pub fn encode_tags(tags: &Tags) -> Vec<u8> {
    let mut meta = vec![TAGS];
    let encoded = encode_into(&mut meta, tags);
    debug_assert!(encoded.is_ok(), "only lengths above 4 GiB have no encoding");
    meta
}

/// Reads the tags of a member. Members from before Serf had tags send only their role as metadata.
pub(super) fn decode_tags(meta: &[u8]) -> Tags {
    match meta.split_first() {
        Some((&TAGS, tags)) => decoding_leniently(|| from_slice(tags)).unwrap_or_default(),
        _ => Tags::from([("role".to_owned(), String::from_utf8_lossy(meta).into_owned())]),
    }
}

/// Returns false if no tag in the metadata can have this value, without decoding it. A missing tag counts as empty.
///
/// In every form of a MessagePack string, the byte before the text has the lowest five bits of its length. Without that byte, a search
/// for the role `consul` would match every agent that has the tag `proconsul`.
#[cfg(any(feature = "tokio", test))]
pub(super) fn may_have_value(meta: &[u8], value: &str) -> bool {
    let is_value = |window: &[u8]| usize::from(window[0]) % 32 == value.len() % 32 && window[1..] == *value.as_bytes();
    value.is_empty() || meta.first() != Some(&TAGS) || meta.windows(value.len() + 1).any(is_value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_of_any_length_is_found_but_not_the_end_of_a_longer_text() {
        let meta = |name: &str, value: &str| encode_tags(&Tags::from([(name.into(), value.into())]));
        for value in (0..300).map(|length| "v".repeat(length)) {
            assert!(may_have_value(&meta("role", &value), &value), "{value}");
        }
        assert!(may_have_value(b"consul", "consul"));
        assert!(!may_have_value(&meta("proconsul", "0.2.0"), "consul"));
    }

    #[test]
    fn tags_come_back_and_old_metadata_is_a_role() {
        let tags = Tags::from([("role".into(), "consul".into()), ("dc".into(), "dc1".into())]);
        assert_eq!(decode_tags(&encode_tags(&tags)), tags);
        assert_eq!(encode_tags(&tags), b"\xff\x82\xa2dc\xa3dc1\xa4role\xa6consul");
        assert_eq!(decode_tags(b"web"), Tags::from([("role".into(), "web".into())]));
        assert_eq!(decode_tags(b"\xff\xc1"), Tags::new());
    }

    #[test]
    fn a_tag_that_is_not_utf8_does_not_cost_a_member_its_other_tags() {
        let tags = decode_tags(b"\xff\x82\xa2dc\xa3dc1\xa4site\xa1\xfc");
        assert_eq!(tags, Tags::from([("dc".into(), "dc1".into()), ("site".into(), "\u{fffd}".into())]));
    }
}
