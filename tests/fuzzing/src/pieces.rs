//! Splitting of input into chunks, as a peer's writes may end anywhere.

/// Splits `data` into pieces whose lengths follow from `seed`. Seed 0 gives pieces of one byte.
pub(super) fn pieces(seed: u8, data: &[u8]) -> impl Iterator<Item = &[u8]> {
    let (mut rest, mut state) = (data, u32::from(seed));
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        // A linear congruential generator: its high bits are good enough to choose a length.
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        let length = if seed == 0 { 1 } else { 1 + (state >> 24) as usize % 29 };
        let piece;
        (piece, rest) = rest.split_at(length.min(rest.len()));
        Some(piece)
    })
}
