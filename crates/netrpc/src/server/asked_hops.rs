//! Tracks the calls whose callers have asked to get the server's trace spans, called *hops*, back in the response header.
//! `rpc call --trace` uses this.
use std::sync::Arc;

use proconsul_trace::internal::Hops;
use proconsul_types::RequestSeq;

/// Limit on the calls per connection whose trace spans are being collected for their responses.
///
/// At the limit, a new call evicts the oldest, which may have been cancelled. An evicted call's response has no spans.
const ASKED_HOPS_MAX: usize = 32;

/// Identifies a call by its yamux stream ID, if it has one, and its sequence number.
pub(super) type CallKey = (Option<u32>, RequestSeq);

/// The buffers that collect trace spans for those calls of a connection whose callers want the spans back in the response. The list is
/// allocated on first use.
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

    /// Stops collecting a call's trace spans, and returns them encoded for the response header. Returns `None` if the caller did not ask
    /// for spans.
    #[inline]
    pub(super) fn take(&mut self, call: impl FnOnce() -> CallKey) -> Option<String> {
        let asked = self.0.as_mut()?;
        let call = call();
        let position = asked.iter().position(|(key, _)| *key == call)?;
        Some(asked.remove(position).1.encode())
    }
}
