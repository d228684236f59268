//! A row of a dump: an offset, bytes in hex, and optionally the same bytes as characters.

/// One line of a hex dump: a byte offset, followed by bytes in hex.
#[derive(Debug, PartialEq)]
pub(super) struct Row<'t> {
    /// The length of the white space at the start of the line.
    pub(super) indent: usize,
    /// Digits of its offset, in any base.
    pub(super) offset: &'t str,
    /// True if the line is certainly a row of a hex dump, because a colon or several spaces follow its offset. Otherwise it is accepted
    /// only if its offset is zero or continues from the previous row.
    pub(super) sure: bool,
    /// True if the hex dump prints this row as little-endian 16-bit words, as `hexdump` and `od -x` do.
    pub(super) words: bool,
    pub(super) bytes: Vec<u8>,
}

/// A gap of at least this many spaces ends the hex columns. No program puts so wide a gap between bytes.
const WIDE: usize = 3;

impl<'t> Row<'t> {
    /// Parses a line of a hex dump, such as `0010  82 a3 53  ..S`. Returns `None` if the line does not have that form.
    pub(super) fn read(line: &'t str) -> Option<Self> {
        let row = line.trim_start();
        let end = row.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(row.len());
        let (word, rest) = row.split_at(end);
        let after_sign = word.strip_prefix("0x").or_else(|| word.strip_prefix("0X"));
        let offset = after_sign.unwrap_or(word).trim_end_matches(['h', 'H']);
        let colon = rest.strip_prefix(':');
        let rest = colon.unwrap_or(rest);
        let is_offset = offset.len() >= 3 && offset.len() <= 16 && offset.bytes().all(|byte| byte.is_ascii_hexdigit());
        if !is_offset || !(rest.is_empty() || rest.starts_with(char::is_whitespace)) {
            return None;
        }
        let (mut bytes, width) = bytes(rest);
        let gap = rest.len() - rest.trim_start().len();
        let words = colon.is_none() && width == 4 && matches!(offset.len(), 6 | 7);
        // `hexdump` and `od` end their output with a line that has only the final byte offset.
        let ends = rest.trim().is_empty() && offset.len() >= 6;
        if words {
            // `hexdump` and `od -x` print little-endian words.
            bytes.as_chunks_mut::<2>().0.iter_mut().for_each(|word| word.reverse());
        } else if colon.is_none() && width != 2 && !ends {
            return None;
        }
        let sure = colon.is_some() || gap > 1;
        Some(Self { indent: line.len() - row.len(), offset, sure, words, bytes })
    }
}

/// Parses the space-separated groups of hex digits at the start of `text`. Also returns the first group's length: 4 for `82a3 5365`.
fn bytes(text: &str) -> (Vec<u8>, usize) {
    let (mut bytes, mut width, mut at) = (Vec::new(), 0, 0);
    // The positions at which the hex dump's ASCII column may begin, each with the number of bytes that were parsed before it.
    let mut splits = Vec::new();
    loop {
        let rest = &text[at..];
        let gap = rest.len() - rest.trim_start().len();
        let start = at + gap;
        let word = text[start..].split(char::is_whitespace).next().unwrap_or_default();
        let group = Some(word).filter(|word| !word.is_empty() && word.len() <= 32).and_then(super::bare::pairs);
        let (Some(group), true) = (group, bytes.is_empty() || gap < WIDE) else { break };
        if bytes.is_empty() {
            width = word.len();
        } else if gap > 1 {
            splits.push((bytes.len(), start));
        }
        bytes.extend(group);
        at = start + word.len();
    }
    // A hex dump's ASCII column may itself look like hex digits. Recognise it by checking that it spells the bytes parsed before it.
    let letters = splits.iter().find(|(count, start)| shows(&text[*start..], &bytes[..*count]));
    if let Some((count, _)) = letters {
        bytes.truncate(*count);
    }
    (bytes, width)
}

/// Returns true if `text` is what a hex dump prints for `bytes` in its ASCII column. Some programs show a space as a dot.
fn shows(text: &str, bytes: &[u8]) -> bool {
    let text = text.trim().trim_start_matches(['|', '>']).trim_end_matches(['|', '<']);
    let letters = text.bytes().filter(|letter| *letter != b' ');
    let shown = |space: Option<u8>| {
        bytes.iter().filter_map(move |byte| match byte {
            b'!'..=b'~' => Some(*byte),
            b' ' => space,
            _ => Some(b'.'),
        })
    };
    letters.clone().eq(shown(None)) || letters.eq(shown(Some(b'.')))
}
