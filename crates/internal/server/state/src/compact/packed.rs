//! Several byte strings in one allocation.

use proconsul_msgpack::GoStr;

/// Bits of a length in each of its bytes. The remaining bit says that another byte follows.
const LENGTH_BITS: u32 = 7;
const MORE: u8 = 1 << LENGTH_BITS;

/// Sequence of byte strings, each behind its length. An empty string takes one byte, where a [`GoStr`] takes 24.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Packed(Box<[u8]>);

impl Packed {
    /// Reads the strings from the first one on.
    pub(crate) fn read(&self) -> Unpacker<'_> {
        Unpacker(&self.0)
    }

    /// Returns the string at a position; the empty string if there are fewer.
    pub(crate) fn get(&self, position: usize) -> &[u8] {
        self.read().nth(position).unwrap_or_default()
    }

    /// Returns the packed form.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Builder of a [`Packed`].
pub(crate) struct Packer(Vec<u8>);

impl Packer {
    pub(crate) fn new() -> Self {
        Self(Vec::with_capacity(256))
    }

    /// Appends a string.
    pub(crate) fn text(&mut self, text: &[u8]) -> &mut Self {
        let mut length = text.len();
        while length >= usize::from(MORE) {
            self.0.push(length as u8 | MORE);
            length >>= LENGTH_BITS;
        }
        self.0.push(length as u8);
        self.0.extend_from_slice(text);
        self
    }

    /// Appends a number, as the string of its little-endian bytes without the zeros at the end.
    pub(crate) fn number(&mut self, number: i64) -> &mut Self {
        let bytes = number.to_le_bytes();
        self.text(&bytes[..bytes.len() - number.leading_zeros() as usize / 8])
    }

    /// Copies the strings into an allocation of their size.
    pub(crate) fn finish(&self) -> Packed {
        Packed(self.0.as_slice().into())
    }
}

/// Reader of a [`Packed`]. Its caller knows which strings are numbers.
pub(crate) struct Unpacker<'a>(&'a [u8]);

impl Unpacker<'_> {
    /// Reads what [`Packer::text`] wrote.
    pub(crate) fn text(&mut self) -> GoStr {
        self.next().filter(|text| !text.is_empty()).map_or(GoStr::EMPTY, GoStr::from)
    }

    /// Reads what [`Packer::number`] wrote.
    pub(crate) fn number(&mut self) -> i64 {
        self.next().unwrap_or_default().iter().rfold(0, |number, byte| number << 8 | i64::from(*byte))
    }
}

impl<'a> Iterator for Unpacker<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let (mut length, mut shift) = (0, 0);
        loop {
            let byte = *self.0.split_off_first()?;
            length |= usize::from(byte & !MORE) << shift;
            if byte < MORE {
                return self.0.split_off(..length);
            }
            shift += LENGTH_BITS;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_and_numbers_are_read_as_they_were_written() {
        let texts = [0, 1, 127, 128, 16_383, 16_384].map(|length| vec![0xff; length]);
        let numbers = [0, 255, 256, -1, i64::MIN, i64::MAX];
        let mut packer = Packer::new();
        for (text, number) in texts.iter().zip(numbers) {
            packer.text(text).number(number);
        }
        let packed = packer.finish();
        let mut read = packed.read();
        for (text, number) in texts.iter().zip(numbers) {
            assert_eq!((read.text().to_vec(), read.number()), (text.clone(), number));
        }
        assert_eq!(read.next(), None);
    }
}
