//! Decoding of HPACK's Huffman code.
//!
//! The code is canonical: sorted by length and then by symbol, each code is the successor of the code before it, extended with zeros to
//! its own length. So the lengths define it, and with all codes aligned to the left, the codes of one length form one range.
//! Source: RFC 7541, 5.2 and appendix B.

/// The length in bits of the Huffman code of each byte value. The last entry is for the end-of-string symbol.
const CODE_BITS: [u8; 257] = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28,
    28, 28, 28, 6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12,
    10, 13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6, 15, 5, 6,
    5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28, 20, 22, 20, 20, 22, 22,
    22, 23, 22, 23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24, 22, 21, 20,
    22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23,
    26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28,
    27, 27, 27, 20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28,
    27, 27, 27, 27, 27, 26, 30,
];

const SHORTEST_BITS: usize = 5;
const LONGEST_BITS: usize = 30;

/// The range of the Huffman codes that have the same length in bits.
#[derive(Clone, Copy)]
struct CodeRange {
    /// First code, aligned to the left of 32 bits.
    start: u64,
    /// The exclusive end of the range of codes, aligned to the left of 32 bits.
    end: u64,
    /// Position of the first code's symbol in [`Code::symbols`].
    first_symbol: usize,
}

struct Code {
    /// The range of the Huffman codes of each length, indexed by that length in bits.
    ranges: [CodeRange; LONGEST_BITS + 1],
    /// The symbols (byte values and end-of-string), sorted by their Huffman codes.
    symbols: [u16; CODE_BITS.len()],
}

static CODE: Code = {
    let mut code = Code {
        ranges: [CodeRange { start: 0, end: 0, first_symbol: 0 }; LONGEST_BITS + 1],
        symbols: [0; CODE_BITS.len()],
    };
    let (mut bits, mut next, mut count) = (SHORTEST_BITS, 0, 0);
    while bits <= LONGEST_BITS {
        let (start, first_symbol, mut symbol) = (next, count, 0);
        while symbol < CODE_BITS.len() {
            if CODE_BITS[symbol] as usize == bits {
                code.symbols[count] = symbol as u16;
                count += 1;
                next += 1 << (32 - bits);
            }
            symbol += 1;
        }
        code.ranges[bits] = CodeRange { start, end: next, first_symbol };
        bits += 1;
    }
    assert!(next == 1 << 32, "every sequence of bits begins with a code");
    code
};

/// Appends the decoded string to `text`. `None`: it contains the end-of-string symbol, or its padding is invalid.
pub fn decode(mut coded: &[u8], text: &mut Vec<u8>) -> Option<()> {
    text.reserve(coded.len() * 8 / SHORTEST_BITS);
    // The highest `held` bits of `window` are the next bits of the string, and the others are zero.
    let (mut window, mut held) = (0u64, 0);
    loop {
        while held <= 56
            && let Some(&byte) = coded.split_off_first()
        {
            window |= u64::from(byte) << (56 - held);
            held += 8;
        }
        let next = window >> 32;
        let bits = (SHORTEST_BITS..=LONGEST_BITS).find(|bits| next < CODE.ranges[*bits].end)?;
        if bits > held {
            // The rest is padding: at most seven bits, all ones.
            return (held < 8 && window.leading_ones() as usize == held).then_some(());
        }
        let range = &CODE.ranges[bits];
        let symbol = CODE.symbols.get(range.first_symbol + ((next - range.start) >> (32 - bits)) as usize)?;
        text.push(u8::try_from(*symbol).ok()?);
        window <<= bits;
        held -= bits;
    }
}

/// Encodes a string in HPACK's Huffman code, and pads the last byte with one bits.
#[cfg(test)]
pub(super) fn encode(text: &[u8]) -> Vec<u8> {
    let mut bits = Vec::new();
    for &byte in text {
        let length = usize::from(CODE_BITS[usize::from(byte)]);
        let range = CODE.ranges[length];
        let at = CODE.symbols.iter().position(|symbol| *symbol == u16::from(byte)).expect("every byte has a code");
        let code = (range.start >> (32 - length)) + (at - range.first_symbol) as u64;
        bits.extend((0..length).rev().map(|bit| (code >> bit) as u8 & 1));
    }
    bits.resize(bits.len().next_multiple_of(8), 1);
    bits.chunks(8).map(|byte| byte.iter().fold(0, |all, bit| all << 1 | bit)).collect()
}
