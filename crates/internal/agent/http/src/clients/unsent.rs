//! Limits the large responses that a client has asked for and not read.
//!
//! With HTTP/2, a client can leave the response of each of its streams in memory by granting no window. Blocking queries that one change
//! wakes share a buffer, so each buffer counts once, however many responses it is the body of.
use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;

use super::count_rejection;

/// Size from which a body is charged.
const CHARGED_BYTES_MIN: usize = 64 << 10;

/// Bytes of unsent bodies from which on a client gets no further large one.
const UNSENT_BYTES_MAX: usize = 512 << 20;

/// The large bodies that are on their way to one client.
#[derive(Default)]
pub(super) struct UnsentResponses(Mutex<Ledger>);

#[derive(Default)]
struct Ledger {
    bytes: usize,
    /// Number of responses for each buffer, by its address and length.
    responses: HashMap<(usize, usize), usize>,
}

/// A body that is charged until hyper drops it.
struct ChargedBody {
    body: Bytes,
    unsent: Arc<UnsentResponses>,
}

impl UnsentResponses {
    /// Returns the same bytes, which stay charged while they exist; `None` if the limit has been reached.
    pub(super) fn charge(self: &Arc<Self>, body: Bytes) -> Option<Bytes> {
        if body.len() < CHARGED_BYTES_MIN {
            return Some(body);
        }
        let ledger = &mut *self.0.lock();
        if !ledger.responses.contains_key(&identity(&body)) {
            if ledger.bytes >= UNSENT_BYTES_MAX {
                count_rejection("unsent_bytes");
                return None;
            }
            ledger.bytes += body.len();
        }
        *ledger.responses.entry(identity(&body)).or_default() += 1;
        Some(Bytes::from_owner(ChargedBody { body, unsent: Arc::clone(self) }))
    }
}

impl AsRef<[u8]> for ChargedBody {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

impl Drop for ChargedBody {
    fn drop(&mut self) {
        let ledger = &mut *self.unsent.0.lock();
        match ledger.responses.get_mut(&identity(&self.body)) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                ledger.responses.remove(&identity(&self.body));
                ledger.bytes -= self.body.len();
            }
        }
    }
}

fn identity(body: &Bytes) -> (usize, usize) {
    (body.as_ptr().addr(), body.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_body_counts_once_and_different_ones_reach_the_limit() {
        const BODY_BYTES: usize = UNSENT_BYTES_MAX / 512;
        let (unsent, buffer) = (Arc::new(UnsentResponses::default()), Bytes::from(vec![0; 2 * BODY_BYTES]));
        let body = |offset: usize| buffer.slice(offset..offset + BODY_BYTES);
        let shared: Vec<_> = (0..1000).map(|_| unsent.charge(body(0)).unwrap()).collect();
        let different: Vec<_> = (1..1000).map_while(|offset| unsent.charge(body(offset))).collect();
        assert_eq!(different.len(), 511);
        assert!(unsent.charge(body(0)).is_some() && unsent.charge(buffer.slice(..100)).is_some());
        drop((shared, different));
        assert_eq!(unsent.0.lock().bytes, 0);
    }
}
