//! Sizes the receive buffer for a large message whose sender has declared its length, in such a way that a false length cannot force a
//! large allocation.
use proconsul_budget::spare::{self, Loan};

/// Makes room in `buffer`, which holds the first bytes of a message whose sender has declared a length of `declared` bytes.
///
/// If the buffer cache has a buffer for the whole message, the bytes move into it. Otherwise `buffer` [grows](grow_declared) by
/// reallocation.
pub(crate) fn reserve_declared(buffer: &mut Vec<u8>, declared: usize, step: usize) -> Loan {
    if let Some((mut spare, loan)) = spare::borrow(declared) {
        spare.extend_from_slice(buffer);
        *buffer = spare;
        return loan;
    }
    grow_declared(buffer, declared, step);
    Loan::default()
}

/// Grows `buffer`, which holds the first bytes of a message whose sender has declared a length of `declared` bytes.
///
/// `step` is the next capacity, which the caller derives from the number of bytes that have really arrived. The buffer is sized for the
/// whole message only if `declared` is at most `step`. So a peer cannot force a large allocation by declaring a false length.
pub(crate) fn grow_declared(buffer: &mut Vec<u8>, declared: usize, step: usize) {
    // Grow by reallocation: the allocator can remap the pages of a large buffer, whereas copying to a new buffer would stall the thread.
    let capacity = if declared <= step { spare::size_class(declared) } else { step };
    buffer.reserve_exact(capacity.saturating_sub(buffer.len()));
}
