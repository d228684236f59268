//! An LZW encoder. A member of a large pool compresses the whole member list for each push/pull exchange, and this
//! encoder needs about a third of the time of `weezl`'s.

/// Code that empties the dictionary.
const CLEAR: u32 = 256;
/// The LZW code that marks the end of the compressed data.
const END: u32 = 257;
/// The code width in bits starts at `BITS_MIN`, and grows to `BITS_MAX` before the dictionary is cleared.
const BITS_MIN: u32 = 9;
const BITS_MAX: u32 = 12;
/// The highest code, which is never assigned. When it is reached, the dictionary is cleared instead.
const LAST: u32 = (1 << BITS_MAX) - 1;

/// Slots of the dictionary, at least twice as many as it has entries.
const SLOTS: usize = 1 << 13;
/// An empty slot.
const EMPTY: u32 = u32::MAX;
/// With up to this many entries, the dictionary is cleared slot by slot instead of being overwritten as a whole.
const FEW: usize = 1 << 9;

/// An LZW compressor that can be reused. Its dictionary is empty between two inputs.
pub(super) struct Encoder {
    /// A hash table with open addressing. The upper bits of a slot hold its key, which is the code of a prefix and the
    /// next byte. The lower bits hold the code of that longer string.
    slots: Box<[u32; SLOTS]>,
    /// Slots that are not empty.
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

    /// Counts a new entry. Returns its code, or `None` if the dictionary is full and begins anew.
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
