//! Lets a handler keep a large request without copying it.
//!
//! A [`Call`] borrows its body, so a handler that answers later has to own a copy. Copying 16 MiB would stall the other connections
//! of the thread. So the owner of a large buffer lends it to the thread for the duration of a call, and [`Call::body_to_keep`]
//! shares that buffer.
use std::cell::RefCell;

use bytes::Bytes;
use proconsul_budget::{LARGE_REQUEST_BYTES, Scoped, spare};

use crate::Call;

thread_local! {
    static LENT: RefCell<Option<Bytes>> = const { RefCell::new(None) };
}

/// Runs `calls`. Meanwhile, [`Call::body_to_keep`] shares a body that lies within `buffer` instead of copying it.
pub fn lending<T>(buffer: &Bytes, calls: impl FnOnce() -> T) -> T {
    let _loan = (buffer.len() >= LARGE_REQUEST_BYTES).then(|| Scoped::set(&LENT, buffer.clone()));
    calls()
}

impl Call<'_> {
    /// Returns the body for a handler that needs it after the call has returned. A large body is shared with the server's receive
    /// buffer, and a small one is copied.
    pub fn body_to_keep(&self) -> Bytes {
        let body = self.body.as_ptr_range();
        let share = |lent: &Bytes| {
            let buffer = lent.as_ptr_range();
            // A shared body keeps the whole buffer alive, so it has to be most of that buffer.
            let is_shared = buffer.start <= body.start && body.end <= buffer.end && self.body.len() > lent.len() / 2;
            is_shared.then(|| lent.slice_ref(self.body))
        };
        LENT.with_borrow(|lent| lent.as_ref().and_then(share)).unwrap_or_else(|| copy(self.body))
    }
}

#[inline]
fn copy(body: &[u8]) -> Bytes {
    if body.len() < LARGE_REQUEST_BYTES || !proconsul_compact::is_compact(body) {
        return Bytes::copy_from_slice(body);
    }
    let mut buffer = Vec::new();
    spare::reserve(&mut buffer, body.len());
    buffer.extend_from_slice(body);
    proconsul_compact::recycled(buffer)
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use proconsul_types::{CallInfo, MethodRow};

    use super::*;

    static ROW: MethodRow = MethodRow::bare("Test.Keep");

    fn is_shared(body: &[u8]) -> bool {
        let peer = ([127, 0, 0, 1], 1).into();
        let info = CallInfo { method: &ROW, method_index: 0, peer, received: Instant::now(), deadline: None };
        let kept = Call { info, body }.body_to_keep();
        assert_eq!(kept, body);
        kept.as_ptr() == body.as_ptr()
    }

    #[test]
    fn only_a_body_that_fills_most_of_the_lent_buffer_is_shared() {
        let (buffer, other) = (Bytes::from(vec![1; LARGE_REQUEST_BYTES]), vec![2; LARGE_REQUEST_BYTES]);
        lending(&buffer, || {
            assert!(is_shared(&buffer[10..]));
            assert!(!is_shared(&buffer[..10]));
            assert!(!is_shared(&other));
        });
        assert!(!is_shared(&buffer), "the loan is over");
        assert!(buffer.is_unique());
    }
}
