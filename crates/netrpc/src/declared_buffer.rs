//! The buffer for a large message whose length its sender has declared.
use proconsul_budget::spare::{self, Loan};

/// Moves the first bytes of a message of `declared` bytes into a spare buffer, which has room for the whole message. Without one, their
/// buffer [grows](grow_declared).
pub(crate) fn reserve_declared(buffer: &mut Vec<u8>, declared: usize, step: usize) -> Loan {
    if let Some((mut spare, loan)) = spare::borrow(declared) {
        spare.extend_from_slice(buffer);
        *buffer = spare;
        return loan;
    }
    grow_declared(buffer, declared, step);
    Loan::default()
}

/// Lets the buffer grow that has the first bytes of a message of `declared` bytes.
///
/// It gets room for the whole message only if that fits into `step`, which the caller derives from the bytes that have arrived. So a
/// declared length can make an allocation smaller, but a false one allocates no more.
pub(crate) fn grow_declared(buffer: &mut Vec<u8>, declared: usize, step: usize) {
    // The allocator can remap the pages of a large buffer, where a copy would stall the thread.
    let capacity = if declared <= step { spare::size_class(declared) } else { step };
    buffer.reserve_exact(capacity.saturating_sub(buffer.len()));
}
