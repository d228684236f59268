//! An LZW encoder. A member of a large pool compresses the whole member list for each push/pull exchange, and this
//! encoder needs about a third of the time of `weezl`'s.

/// The LZW code that tells the decompressor to reset its dictionary.
const CLEAR: u32 = 256;
/// The LZW code that marks the end of the compressed data.
const END: u32 = 257;
/// The code width in bits starts at `BITS_MIN`, and grows to `BITS_MAX` before the dictionary is cleared.
const BITS_MIN: u32 = 9;
const BITS_MAX: u32 = 12;
/// The highest 12-bit LZW code. It is never assigned to a string: the encoder resets its dictionary when it gets there.
const LAST: u32 = (1 << BITS_MAX) - 1;

/// The size of the hash table that holds the LZW dictionary. It is at least twice the maximum number of entries.
const SLOTS: usize = 1 << 13;
/// Marks an unused slot in the hash table that holds the LZW dictionary.
const EMPTY: u32 = u32::MAX;
/// If the LZW dictionary has at most this many entries, a reset clears only their slots instead of the whole hash table.
const FEW: usize = 1 << 9;

/// An LZW compressor that can be reused. Its dictionary is empty between two inputs.
pub(super) struct Encoder {
    /// A hash table with open addressing. The upper bits of a slot hold its key, which is the code of a prefix and the
    /// next byte. The lower bits hold the code of that longer string.
    slots: Box<[u32; SLOTS]>,
    /// The indexes of the occupied hash table slots, so that a small dictionary can be cleared quickly.
    used: Vec<u16>,
}

/// Writes the LZW codes of one input, packed with the least significant bit first.
struct CodeWriter {
    bytes: Vec<u8>,
    pending: u64,
    pending_bits: u32,
    /// The width of the next code in bits.
    bits: u32,
    /// The highest code that the decompressor has in its dictionary when it reads the next code.
    highest: u32,
}

impl CodeWriter {
    fn put(&mut self, code: u32) {
        self.pending |= u64::from(code) << self.pending_bits;
        self.pending_bits += self.bits;
        while self.pending_bits >= 8 {
            self.bytes.push(self.pending as u8);
            self.pending >>= 8;
            self.pending_bits -= 8;
        }
    }

    /// Assigns the next LZW code to a new dictionary entry, and widens the codes if necessary. If the codes are used up, it writes `CLEAR`
    /// and returns `None`, and the caller must reset the dictionary.
    fn add(&mut self) -> Option<u32> {
        self.highest += 1;
        if self.highest == 1 << self.bits {
            self.bits += 1;
        }
        if self.highest < LAST {
            return Some(self.highest);
        }
        self.put(CLEAR);
        (self.bits, self.highest) = (BITS_MIN, END);
        None
    }
}

impl Encoder {
    pub(super) fn new() -> Self {
        Self { slots: Box::new([EMPTY; SLOTS]), used: Vec::new() }
    }

    fn clear(&mut self) {
        if self.used.len() > FEW {
            self.slots.fill(EMPTY);
        } else {
            self.used.iter().for_each(|slot| self.slots[usize::from(*slot) % SLOTS] = EMPTY);
        }
        self.used.clear();
    }

    /// Looks up a key, which is a prefix code and the next byte. Returns its code, or as the error the free slot in
    /// which to insert it.
    fn find(&self, key: u32) -> Result<u32, usize> {
        let mut slot = (key.wrapping_mul(0x9e37_79b1) >> 19) as usize % SLOTS;
        loop {
            match self.slots[slot] {
                EMPTY => return Err(slot),
                entry if entry >> BITS_MAX == key => return Ok(entry & LAST),
                _ => slot = (slot + 1) % SLOTS,
            }
        }
    }

    pub(super) fn encode(&mut self, plain: &[u8]) -> Vec<u8> {
        let bytes = Vec::with_capacity(plain.len() / 2 + 8);
        let mut output = CodeWriter { bytes, pending: 0, pending_bits: 0, bits: BITS_MIN, highest: END };
        output.put(CLEAR);
        if let Some((&first, rest)) = plain.split_first() {
            let mut code = u32::from(first);
            for &byte in rest {
                let key = code << 8 | u32::from(byte);
                match self.find(key) {
                    Ok(longer) => code = longer,
                    Err(slot) => {
                        output.put(code);
                        match output.add() {
                            Some(new) => {
                                self.slots[slot] = key << BITS_MAX | new;
                                self.used.push(slot as u16);
                            }
                            None => self.clear(),
                        }
                        code = byte.into();
                    }
                }
            }
            output.put(code);
            output.add();
        }
        output.put(END);
        self.clear();
        if output.pending_bits > 0 {
            output.bytes.push(output.pending as u8);
        }
        output.bytes
    }
}
