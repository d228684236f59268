//! Compression of messages: LZW with 8-bit literals, least significant bits first, as Go's `compress/lzw` reads it.
mod encoder; // compression

use std::cell::RefCell;

use weezl::{BitOrder, LzwStatus, decode::Decoder};

use self::encoder::Encoder;

const LITERAL_BITS: u8 = 8;
/// Output that is decoded at a time, in bytes.
const STEP_BYTES: usize = 8 * 1024;

thread_local! {
    // Reused, because creating their tables takes longer than compressing a packet.
    static ENCODER: RefCell<Encoder> = RefCell::new(Encoder::new());
    static DECODER: RefCell<Decoder> = RefCell::new(Decoder::new(BitOrder::Lsb, LITERAL_BITS));
}

/// Compresses `plain`.
pub(crate) fn compress(plain: &[u8]) -> Vec<u8> {
    ENCODER.with_borrow_mut(|encoder| encoder.encode(plain))
}

/// Reason why bytes could not be decompressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LzwError {
    #[error("it is not compressed as memberlist does it")]
    Invalid,
    #[error("it expands to more than {0} bytes")]
    TooLong(usize),
}

/// Decompresses `packed` to at most `bytes_max` bytes.
pub(crate) fn decompress(packed: &[u8], bytes_max: usize) -> Result<Vec<u8>, LzwError> {
    DECODER.with_borrow_mut(|decoder| {
        decoder.reset();
        decompress_with(decoder, packed, bytes_max)
    })
}

fn decompress_with(decoder: &mut Decoder, mut packed: &[u8], bytes_max: usize) -> Result<Vec<u8>, LzwError> {
    let mut plain = Vec::new();
    let mut step = [0; STEP_BYTES];
    loop {
        let progress = decoder.decode_bytes(packed, &mut step);
        packed = &packed[progress.consumed_in..];
        plain.extend_from_slice(&step[..progress.consumed_out]);
        if plain.len() > bytes_max {
            return Err(LzwError::TooLong(bytes_max));
        }
        match progress.status {
            Ok(LzwStatus::Done) => return Ok(plain),
            Ok(LzwStatus::Ok) => {}
            Ok(LzwStatus::NoProgress) | Err(_) => return Err(LzwError::Invalid),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn text_comes_back() {
        let numbers: Vec<u8> = (0..40_000_u32).flat_map(|number| number.to_string().into_bytes()).collect();
        for plain in [&b""[..], b"a", b"ababababab", &[7; 100_000], &numbers] {
            // At some of these lengths the LZW dictionary fills up and is reset.
            for length in (0..plain.len()).step_by(997).chain([plain.len()]) {
                let packed = compress(&plain[..length]);
                assert_eq!(decompress(&packed, length).as_deref(), Ok(&plain[..length]), "{length}");
            }
        }
    }

    proptest! {
        #[test]
        fn any_bytes_come_back(plain in proptest::collection::vec(0..4_u8, 0..30_000), noise: Vec<u8>) {
            for plain in [plain, noise] {
                prop_assert_eq!(decompress(&compress(&plain), plain.len()), Ok(plain));
            }
        }
    }

    #[test]
    fn a_small_packet_cannot_expand_without_bound() {
        let packed = compress(&[0; 1 << 20]);
        assert!(packed.len() < 4096, "{}", packed.len());
        assert_eq!(decompress(&packed, 65_536), Err(LzwError::TooLong(65_536)));
    }

    #[test]
    fn an_incomplete_stream_is_an_error() {
        let packed = compress(b"hello hello hello");
        for end in 0..packed.len() - 1 {
            assert!(decompress(&packed[..end], 1000).is_err(), "{end}");
        }
    }
}
