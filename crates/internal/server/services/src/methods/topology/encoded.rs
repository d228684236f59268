//! Encodes a topology with the cached encodings of its instances, which are nearly all of its bytes.
use proconsul_msgpack::{EncodeError, GoStr, Verbatim, Wire, encode_into};
use proconsul_structs::{
    List, Map,
    health::CheckServiceNode,
    query::QueryMeta,
    topology::{IndexedServiceTopology, IntentionDecisionSummary, ServiceTopology},
};

use crate::methods::fragments::{Elements, Fragments, reserve};

/// A [`ServiceTopology`] whose instances are encoded.
#[derive(Wire, Default)]
struct EncodedTopology {
    upstreams: List<Verbatim>,
    downstreams: List<Verbatim>,
    upstream_decisions: Map<IntentionDecisionSummary>,
    downstream_decisions: Map<IntentionDecisionSummary>,
    metrics_protocol: GoStr,
    transparent_proxy: bool,
    upstream_sources: Map<GoStr>,
    downstream_sources: Map<GoStr>,
}

/// An [`IndexedServiceTopology`] whose instances are encoded.
#[derive(Wire, Default)]
struct EncodedReply {
    service_topology: Option<EncodedTopology>,
    #[wire("FilteredByACLs")]
    filtered_by_acls: bool,
    #[wire(embed)]
    query_meta: QueryMeta,
}

impl Elements<CheckServiceNode> for IndexedServiceTopology {
    fn encode_with(&self, fragments: &Fragments<CheckServiceNode>, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let Some(topology) = &self.service_topology else { return encode_into(out, self) };
        let ServiceTopology {
            upstreams,
            downstreams,
            upstream_decisions,
            downstream_decisions,
            metrics_protocol,
            transparent_proxy,
            upstream_sources,
            downstream_sources,
        } = topology;
        let (upstreams, downstreams) = (fragments.list(upstreams)?, fragments.list(downstreams)?);
        reserve(out, &[&upstreams, &downstreams]);
        let service_topology = Some(EncodedTopology {
            upstreams,
            downstreams,
            upstream_decisions: upstream_decisions.clone(),
            downstream_decisions: downstream_decisions.clone(),
            metrics_protocol: metrics_protocol.clone(),
            transparent_proxy: *transparent_proxy,
            upstream_sources: upstream_sources.clone(),
            downstream_sources: downstream_sources.clone(),
        });
        let (filtered_by_acls, query_meta) = (self.filtered_by_acls, self.query_meta.clone());
        encode_into(out, &EncodedReply { service_topology, filtered_by_acls, query_meta })
    }
}

#[cfg(test)]
mod tests {
    use proconsul_structs::node::Node;

    use super::*;

    #[test]
    fn the_bytes_are_those_of_the_plain_reply() {
        let instances = |node: &str| {
            let node = Some(Node { node: node.into(), ..Node::default() }.into());
            Some(vec![CheckServiceNode { node, ..CheckServiceNode::default() }])
        };
        let full = ServiceTopology {
            upstreams: instances("up"),
            downstreams: instances("down"),
            upstream_decisions: Some([("a".into(), IntentionDecisionSummary::default())].into()),
            downstream_decisions: Some([("b".into(), IntentionDecisionSummary::default())].into()),
            metrics_protocol: "http".into(),
            transparent_proxy: true,
            upstream_sources: Some([("a".into(), "c".into())].into()),
            downstream_sources: Some([("b".into(), "d".into())].into()),
        };
        for service_topology in [None, Some(ServiceTopology::default()), Some(full)] {
            let query_meta = QueryMeta { index: 7, ..QueryMeta::default() };
            let (reply, mut out) =
                (IndexedServiceTopology { service_topology, filtered_by_acls: true, query_meta }, Vec::new());
            reply.encode_with(&Fragments::new(), &mut out).expect("it can be written");
            assert_eq!(out, proconsul_msgpack::to_vec(&reply).expect("it is plain"));
        }
    }
}
