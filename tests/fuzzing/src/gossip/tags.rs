//! Metadata that a member announces: serf's tags, and the facts that Consul reads from them.
use std::{iter, sync::Arc, time::Instant};

use bytes::Bytes;
use proconsul_gossip::{
    Config, Delegate, Identity, Memberlist, Refusal, Rules, Serf, SerfConfig, TAGS_BYTES_MAX, Tags, Transmit,
    consul::{LanRules, ServerMeta, WanRules},
    encode_tags,
};

use super::machine::{OWN, address, whole};

/// Name of the member that announces the metadata.
const OTHER: &str = "b.dc1";

/// Delegate whose metadata is the input.
struct Meta(Bytes);

impl Delegate for Meta {
    fn meta(&self) -> Bytes {
        self.0.clone()
    }
}

/// Input: the pool with its rules, then metadata of a member that joins.
///
/// Tags that were read survive another announcement. Metadata that is too long is refused.
pub fn gossip_tags(data: &[u8]) {
    let Some((&facts, meta)) = data.split_first() else { return };
    let rules: Arc<dyn Rules> = if facts & 1 == 0 {
        Arc::new(LanRules { datacenter: "dc1".into(), node_id: "own-id".into(), node_name: OWN.into() })
    } else {
        Arc::new(WanRules)
    };
    let Some(tags) = announce(&rules, Bytes::copy_from_slice(meta)) else { return };
    assert!(meta.len() <= TAGS_BYTES_MAX, "{} bytes", meta.len());
    let again = encode_tags(&tags);
    if again.len() <= TAGS_BYTES_MAX {
        assert_eq!(announce(&rules, again.into()), Some(tags));
    }
}

/// Announces metadata to a member with these rules. Returns the tags that it reads, or `None` if it refuses them.
fn announce(rules: &Arc<dyn Rules>, meta: Bytes) -> Option<Tags> {
    let now = Instant::now();
    let config = SerfConfig { rules: Arc::clone(rules), ..SerfConfig::new(OWN, Tags::new(), Config::lan()) };
    let mut member = Serf::new(config, address(1), 1, now).expect("it has no tags");
    let identity = Identity { name: OTHER.into(), address: address(2), protocol: 2, delegate_versions: [2, 5, 4] };
    let mut other = Memberlist::new(identity, Config::lan(), Meta(meta), 2, now);
    other.join(address(1), None, now);
    for transmit in iter::from_fn(|| other.poll_transmit()) {
        let Transmit::Stream { bytes, .. } = transmit else { continue };
        member.receive_stream(address(2), whole(&bytes), now);
    }
    let refusals: Vec<Refusal> = member.troubles(now).map(|trouble| trouble.refusal.clone()).collect();
    let Some(joined) = member.member(OTHER) else {
        assert!(!refusals.is_empty(), "it is refused without a reason");
        return None;
    };
    assert_eq!(refusals, []);
    let timeout = rules.reconnect_timeout(&joined, Config::lan().dead_node_reclaim);
    assert!(!timeout.is_zero(), "a failed member is forgotten at once");
    if let Some(server) = ServerMeta::of(&joined) {
        assert_eq!((&*server.name, server.datacenter.as_str()), (OTHER, joined.tag("dc")));
    }
    Some((*joined.tags).clone())
}
