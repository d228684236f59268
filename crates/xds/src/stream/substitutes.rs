//! Replaces listeners that Envoy has rejected, so that the intentions and certificates in them still arrive.
//!
//! Only Envoy can check an access log's file, a script, or the filters of an escape hatch. If it rejects a listener for one of them, it
//! keeps the earlier listener with the earlier intentions. The stream then offers the listener from each of the [`Alternatives`] in turn.
use std::collections::BTreeSet;

use super::{Resource, ResourceType::Listener, Resources, Version};
use crate::needs::Alternatives;

/// The state of a stream between the rejection of a listener and the next attempt with the real configuration.
pub(super) struct Substitutes {
    /// The real configuration.
    pub(super) wanted: Resources,
    alternatives: Alternatives,
    rejected: BTreeSet<Version>,
}

impl Substitutes {
    pub(super) fn new(wanted: Resources, alternatives: Alternatives) -> Self {
        Self { wanted, alternatives, rejected: BTreeSet::new() }
    }

    /// Records the versions of rejected listeners, and returns the configuration to offer now.
    pub(super) fn after(&mut self, rejected: impl Iterator<Item = Version>) -> Resources {
        self.rejected.extend(rejected);
        let listeners = self.wanted.of(Listener).iter().filter_map(|listener| self.choose(listener));
        self.wanted.clone().with_listeners(listeners.cloned().collect())
    }

    /// Returns the first form of a listener that was not rejected. `None`: the listener is removed, because it would otherwise go on
    /// admitting callers by outdated intentions.
    fn choose<'a>(&'a self, wanted: &'a Resource) -> Option<&'a Resource> {
        let others = self.alternatives.configurations.iter().filter_map(|other| other.get(Listener, wanted.name()));
        let usable = std::iter::once(wanted).chain(others).find(|form| !self.rejected.contains(&form.version()));
        let fails_closed = wanted.is_inbound() && self.alternatives.has_custom_filters;
        usable.or((!fails_closed).then_some(wanted))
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
            let configurations = [1, 2].map(|form| Resources::new([listener(form)])).into();
            let mut substitutes =
                Substitutes::new(Resources::new([listener(0)]), Alternatives { configurations, has_custom_filters });
            let offers = [0, 1, 2].map(|form| substitutes.after([listener(form).version()].into_iter()));
            assert_eq!(offers[2].may_be_empty(Listener), has_custom_filters);
            let expected = [Some(listener(1)), Some(listener(2)), (!has_custom_filters).then(|| listener(0))];
            assert_eq!(offers.map(|offer| offer.get(Listener, "a").cloned()), expected);
        }
    }
}
