//! Calls whose responses carry their spans, for `rpc call --trace`.
use std::sync::Arc;

use proconsul_trace::internal::Hops;
use proconsul_types::RequestSeq;

/// Such calls in flight on one connection. A further one displaces the oldest, which may have been cancelled, and gets no hops.
const ASKED_HOPS_MAX: usize = 32;

/// A call by the ID of its stream and its number.
pub(super) type CallKey = (Option<u32>, RequestSeq);

/// The collectors of a connection's calls. It is one pointer while there are none.
#[derive(Default)]
pub(super) struct AskedHops(Option<Box<Collectors>>);

type Collectors = Vec<(CallKey, Arc<Hops>)>;

impl AskedHops {
    pub(super) fn insert(&mut self, call: CallKey, hops: Arc<Hops>) {
        let asked = self.0.get_or_insert_default();
        asked.retain(|(key, _)| *key != call);
        if asked.len() >= ASKED_HOPS_MAX {
            asked.remove(0);
        }
        asked.push((call, hops));
    }

    /// Returns the text for the response of a call, if its caller has asked for it.
    #[inline]
    pub(super) fn take(&mut self, call: impl FnOnce() -> CallKey) -> Option<String> {
        let asked = self.0.as_mut()?;
        let call = call();
        let position = asked.iter().position(|(key, _)| *key == call)?;
        Some(asked.remove(position).1.encode())
    }
}
