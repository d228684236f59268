//! Members with their tags and states.
use std::{sync::Arc, time::Instant};

pub use proconsul_members::{Member, Status, Tags};
use proconsul_msgpack::{encode_into, from_slice};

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

/// Reads the tags of a member. Metadata of old members is their role.
pub(super) fn decode_tags(meta: &[u8]) -> Tags {
    match meta.split_first() {
        Some((&TAGS, tags)) => from_slice(tags).unwrap_or_default(),
        _ => Tags::from([("role".to_owned(), String::from_utf8_lossy(meta).into_owned())]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_come_back_and_old_metadata_is_a_role() {
        let tags = Tags::from([("role".into(), "consul".into()), ("dc".into(), "dc1".into())]);
        assert_eq!(decode_tags(&encode_tags(&tags)), tags);
        assert_eq!(encode_tags(&tags), b"\xff\x82\xa2dc\xa3dc1\xa4role\xa6consul");
        assert_eq!(decode_tags(b"web"), Tags::from([("role".into(), "web".into())]));
        assert_eq!(decode_tags(b"\xff\xc1"), Tags::new());
    }
}
