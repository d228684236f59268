//! Replaces listeners that Envoy has rejected, so that the intentions and certificates in them still arrive.
//!
//! Only Envoy can check an access log's file, a JWT provider's keys, a script, or the filters of an escape hatch. If it rejects a listener
//! for one of them, it keeps the earlier listener with the earlier intentions. The stream then offers the listener from each of the
//! [`Alternatives`] in turn.
use std::collections::BTreeSet;

use proconsul_msgpack::GoStr;
use proconsul_xds_stream::internal::{is_inbound, with_listeners};

use super::{Resource, ResourceType::Listener, Resources, Version};
use crate::needs::{Alternative, Alternatives};

/// Most JWT providers that lose their keys one by one, each for a NACK and new translations. After that all providers lose them.
const BLAMED_PROVIDERS_MAX: usize = 8;

/// The state of a stream between the rejection of a listener and the next attempt with the real configuration.
pub(super) struct Substitutes {
    /// The real configuration.
    pub(super) wanted: Resources,
    pub(super) alternatives: Alternatives,
    /// The JWT providers whose keys Envoy could not load. A NACK reports only the first fault of a listener.
    pub(super) blamed: BTreeSet<GoStr>,
    rejected: BTreeSet<Version>,
}

impl Substitutes {
    pub(super) fn new(wanted: Resources) -> Self {
        Self { wanted, alternatives: Alternatives::default(), blamed: BTreeSet::new(), rejected: BTreeSet::new() }
    }

    /// Records JWT providers that a NACK points to. Returns true if the alternatives must be made again.
    pub(super) fn blame(&mut self, providers: Vec<GoStr>) -> bool {
        let known = self.blamed.len();
        if known < BLAMED_PROVIDERS_MAX {
            self.blamed.extend(providers);
        }
        self.blamed.len() > known
    }

    /// Records the versions of rejected listeners, and returns the configuration to offer now.
    pub(super) fn after(&mut self, rejected: impl Iterator<Item = Version>) -> Alternative {
        self.rejected.extend(rejected);
        let chosen: Vec<_> = self.wanted.of(Listener).iter().filter_map(|listener| self.choose(listener)).collect();
        let denials: BTreeSet<_> = chosen.iter().flat_map(|&(_, denials)| denials).collect();
        Alternative {
            resources: with_listeners(self.wanted.clone(), chosen.iter().map(|&(form, _)| form.clone()).collect()),
            denials: denials.into_iter().cloned().collect(),
        }
    }

    /// Returns the first form of a listener that was not rejected, with its [denials](Alternative::denials). `None`: the listener is
    /// removed, because it would otherwise go on admitting callers by outdated intentions.
    fn choose<'a>(&'a self, wanted: &'a Resource) -> Option<(&'a Resource, &'a [String])> {
        let real: (_, &[String]) = (wanted, &[]);
        let others = self.alternatives.configurations.iter();
        let others =
            others.filter_map(|other| Some((other.resources.get(Listener, wanted.name())?, &other.denials[..])));
        let usable = std::iter::once(real).chain(others).find(|(form, _)| !self.rejected.contains(&form.version()));
        let fails_closed = is_inbound(wanted) && self.alternatives.has_custom_filters;
        usable.or((!fails_closed).then_some(real))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An inbound listener named `a`, with one byte in its `stat_prefix`.
    fn listener(form: u8) -> Resource {
        Resource::from_encoded(Listener, &[0x0a, 1, b'a', 0x80, 0x01, 1, 0xe2, 0x01, 1, form])
    }

    #[test]
    fn each_form_is_offered_once_and_custom_filters_then_fail_closed() {
        for has_custom_filters in [false, true] {
            let configurations = [1, 2]
                .map(|form| Alternative { resources: Resources::new([listener(form)]), ..Default::default() })
                .into();
            let mut substitutes = Substitutes::new(Resources::new([listener(0)]));
            substitutes.alternatives = Alternatives { configurations, has_custom_filters };
            let offers = [0, 1, 2].map(|form| substitutes.after([listener(form).version()].into_iter()).resources);
            assert_eq!(offers[2].may_be_empty(Listener), has_custom_filters);
            let expected = [Some(listener(1)), Some(listener(2)), (!has_custom_filters).then(|| listener(0))];
            assert_eq!(offers.map(|offer| offer.get(Listener, "a").cloned()), expected);
        }
    }
}
