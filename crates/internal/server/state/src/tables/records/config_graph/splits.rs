//! Flattens nested splitters. A proxy splits traffic only once, so each path to a target becomes one split.

use std::collections::BTreeSet;

use proconsul_structs::config_entry::{HttpHeaderModifiers, LoadBalancer, LoadBalancerPolicy, ServiceSplit};
use proconsul_structs::discovery_chain::{DiscoveryGraphNode, DiscoveryGraphNodeType, DiscoverySplit};
use proconsul_types::WireText;

use super::chain::{Chain, Hop, Step, qualified};
use crate::tables::records::refusal::{Verdict, quoted, refuse_if};

/// Size in bytes of all splits of one chain, inner ones included, at most. Their number can double with each nested splitter.
pub(crate) const SPLITS_BYTES_MAX: usize = 16 << 20;
/// Bytes that count for a split besides its texts.
const SPLIT_BYTES: usize = 256;
/// Bytes that count for each text of a header besides its length.
const TEXT_BYTES: usize = 32;

/// Compiler of one chain's splitters.
pub(super) struct Splitters<'a> {
    chain: &'a Chain<'a>,
    bytes: usize,
}

/// Path through splitters so far.
struct Share<'a> {
    /// Last split, with the header changes of all splits on the path.
    definition: ServiceSplit,
    /// Percentage of the outermost splitter's traffic.
    weight: f32,
    to: Hop<'a>,
}

impl<'a> Splitters<'a> {
    pub(super) fn of(chain: &'a Chain<'a>) -> Self {
        Self { chain, bytes: 0 }
    }

    /// Compiles the splitter of a service, with all splitters behind it.
    pub(super) fn node(&mut self, service: &'a [u8]) -> Result<DiscoveryGraphNode, WireText> {
        let (mut pending, mut splits) = (Vec::new(), Vec::new());
        self.divide(service, None, &mut pending)?;
        while let Some(share) = pending.pop() {
            if let Hop::Splitter(inner) = share.to {
                self.divide(inner, Some(&share), &mut pending)?;
            } else {
                let Share { definition, weight, to } = share;
                splits.push(DiscoverySplit { definition: Some(definition), weight, next_node: to.key() });
            }
        }
        Ok(DiscoveryGraphNode {
            node_type: DiscoveryGraphNodeType::Splitter,
            name: qualified(service),
            splits: Some(splits),
            load_balancer: self.hashing_balancer(service).cloned(),
            ..DiscoveryGraphNode::default()
        })
    }

    /// Pushes the shares of one splitter, the first on top.
    fn divide(&mut self, service: &'a [u8], outer: Option<&Share<'a>>, pending: &mut Vec<Share<'a>>) -> Verdict {
        let scope = &self.chain.resolution.scope;
        let splits = scope.splitter(service).and_then(|entry| entry.splits.as_deref()).unwrap_or_default();
        for (split, &to) in splits.iter().zip(self.chain.hops(Step::Splitter(service))).rev() {
            let mut share = Share { definition: split.clone(), weight: split.weight, to };
            if let Some(outer) = outer {
                share.nest_in(outer);
            }
            self.bytes += share.bytes();
            refuse_if!(
                self.bytes > SPLITS_BYTES_MAX,
                "the splits of discovery chain {} exceed {SPLITS_BYTES_MAX} bytes; nest fewer splitters",
                quoted(scope.service)
            );
            pending.push(share);
        }
        Ok(())
    }

    /// First load balancer directly behind a splitter that hashes requests. Proxies need its policies before they split.
    fn hashing_balancer(&self, service: &'a [u8]) -> Option<&'a LoadBalancer> {
        self.chain.hops(Step::Splitter(service)).iter().find_map(|hop| {
            let Hop::End(target) = hop else { return None };
            let balancer = self.chain.resolution.scope.resolver(target.service)?.load_balancer.as_ref()?;
            matches!(balancer.policy, LoadBalancerPolicy::Maglev | LoadBalancerPolicy::RingHash).then_some(balancer)
        })
    }
}

impl Share<'_> {
    /// Takes this share out of another. A request passes the outer split first, a response last.
    fn nest_in(&mut self, outer: &Self) {
        let percent = outer.weight * self.weight / 100.0;
        self.weight = (percent * 100.0).round() / 100.0;
        let (inner, outer) = (&mut self.definition, &outer.definition);
        inner.request_headers = in_turn(outer.request_headers.clone(), inner.request_headers.take());
        inner.response_headers = in_turn(inner.response_headers.take(), outer.response_headers.clone());
    }

    fn bytes(&self) -> usize {
        let ServiceSplit { service, request_headers, response_headers, .. } = &self.definition;
        let headers: usize = request_headers.iter().chain(response_headers).map(header_bytes).sum();
        SPLIT_BYTES + service.len() + self.to.key().len() + headers
    }
}

/// Joins two sets of header changes. Of two values for one header the second holds.
fn in_turn(first: Option<HttpHeaderModifiers>, second: Option<HttpHeaderModifiers>) -> Option<HttpHeaderModifiers> {
    let Some(mut both) = first.filter(|first| header_bytes(first) > 0) else { return second };
    let second = second.unwrap_or_default();
    for (own, more) in [(&mut both.add, second.add), (&mut both.set, second.set)] {
        for (name, value) in more.into_iter().flatten() {
            own.get_or_insert_default().insert(name, value);
        }
    }
    let removed: BTreeSet<_> = both.remove.iter().flatten().cloned().collect();
    for name in second.remove.into_iter().flatten().filter(|name| !removed.contains(name)) {
        both.remove.get_or_insert_default().push(name);
    }
    Some(both)
}

fn header_bytes(HttpHeaderModifiers { add, set, remove, .. }: &HttpHeaderModifiers) -> usize {
    let pairs = add.iter().chain(set).flatten().flat_map(|(name, value)| [name, value]);
    pairs.chain(remove.iter().flatten()).map(|text| TEXT_BYTES + text.len()).sum()
}
