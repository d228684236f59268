//! The buffer for a large message whose length its sender has declared.
use proconsul_budget::spare::{self, Loan};

/// Returns a buffer that begins with the bytes that have `arrived` of a message of `declared` bytes.
///
/// A spare buffer has room for the whole message at once. A new buffer has that only if the message fits into `step`, which the caller
/// derives from the bytes that have arrived. So a declared length can make an allocation smaller, but a false one allocates no more.
pub(crate) fn declared_buffer(arrived: &[u8], declared: usize, step: usize) -> (Vec<u8>, Loan) {
    let (mut buffer, loan) = spare::borrow(declared).unwrap_or_else(|| {
        let capacity = if declared <= step { spare::size_class(declared) } else { step };
        (Vec::with_capacity(capacity), Loan::default())
    });
    buffer.extend_from_slice(arrived);
    (buffer, loan)
}
