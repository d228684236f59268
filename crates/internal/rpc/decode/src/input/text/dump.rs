//! Parses hex dumps, whose rows have an offset and bytes.
//!
//! `hexdump`, `od`, `xxd`, `tcpdump -X`, `tshark -x` and Wireshark print them, and text2pcap accepts them. Other lines
//! are skipped, except for timestamps and the headers that tshark prints when it follows a stream.

use std::time::Duration;

use super::{
    bare, clock,
    row::Row,
    section::{Origin, Piece, Section},
};

/// The maximum number of bytes that are filled in for repeated rows, which a dump abbreviates as `*`.
const FILLED_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Number bases of offsets, the most common first.
const BASES: [u32; 3] = [16, 8, 10];

/// The format in which tshark prints a TCP stream that it has reassembled with its "follow" option.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Followed {
    Rows,
    /// Each chunk of the stream is one line of hex digits.
    Digits,
    /// Each chunk of the stream is printed as its length, followed by its bytes as characters.
    Letters,
}

/// State of the parser.
#[derive(Debug, Default)]
struct Dump<'t> {
    sections: Vec<Section>,
    /// The previous row and its sender.
    last: Option<(Row<'t>, Origin)>,
    /// A `*` stands for omitted rows that equal the last one.
    squeezed: bool,
    /// Number base of the offsets, once two rows have determined it.
    base: Option<u32>,
    at: Option<Duration>,
    /// Sender of the next packet, by text2pcap's mark `I` or `O`.
    party: Option<usize>,
    /// The output format of the stream that tshark has reassembled ("followed"), and the indentation of that stream's header.
    followed: Option<(Followed, usize)>,
    /// Number of bytes that have been filled in for repeated rows, which the dump abbreviates as `*`.
    filled: u64,
}

/// Reads all dumps; `None` if there is none.
///
/// # Errors
/// Omitted rows stand for too many bytes.
pub(super) fn read(text: &str) -> Result<Option<Vec<Section>>, String> {
    let mut dump = Dump::default();
    let mut rest = text;
    while let Some((line, after)) = rest.split_once('\n').or((!rest.is_empty()).then_some((rest, ""))) {
        rest = after;
        let line = line.trim_end();
        let Some((followed, indent)) = dump.followed.filter(|_| !line.is_empty()) else {
            dump.line(line)?;
            continue;
        };
        let by = Origin::Party(usize::from(indent_of(line) > indent));
        match (followed, line.trim().parse::<usize>(), bare::pairs(line.trim())) {
            (Followed::Letters, Ok(length), _) => {
                let (letters, after) = rest.split_at_checked(length).unwrap_or((rest, ""));
                dump.piece(by, letters.as_bytes().to_vec());
                rest = after;
            }
            (Followed::Digits, _, Some(bytes)) => dump.piece(by, bytes),
            _ => dump.line(line)?,
        }
    }
    dump.sections.retain(|section| !section.pieces.is_empty());
    Ok(Some(dump.sections).filter(|sections| !sections.is_empty()))
}

fn indent_of(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

impl<'t> Dump<'t> {
    fn line(&mut self, line: &'t str) -> Result<(), String> {
        let (said, line) = bare::split_mark(line);
        if let Some(row) = Row::read(line).filter(|row| row.sure || self.suits(row)) {
            return self.row(row, said);
        }
        if line.trim() == "*" {
            self.squeezed = self.last.is_some();
            return Ok(());
        }
        // text2pcap accepts the first row on the same line as the packet's description.
        let rows = line.match_indices(" 000").filter_map(|(at, _)| Some((&line[..at], Row::read(&line[at + 1..])?)));
        let first = rows.into_iter().find(|(_, row)| !row.bytes.is_empty() && is_zero(row.offset));
        self.about(first.as_ref().map_or(line, |(about, _)| *about));
        first.map_or(Ok(()), |(_, row)| self.row(row, said))
    }

    /// Returns true if a row's offset starts a new dump or continues the previous row.
    fn suits(&self, row: &Row<'_>) -> bool {
        let begins = is_zero(row.offset) && !row.bytes.is_empty();
        begins || self.last.as_ref().is_some_and(|(last, _)| self.squeezed || step(last, row).is_some())
    }

    fn row(&mut self, row: Row<'t>, said: Origin) -> Result<(), String> {
        let by = match (said, self.followed, self.party) {
            (Origin::Stated(_), ..) => said,
            (_, Some((_, indent)), _) => Origin::Party(usize::from(row.indent > indent)),
            (_, None, Some(party)) => Origin::Party(party),
            // A stated sender also applies to the following rows.
            _ => match self.last {
                Some((_, before @ Origin::Stated(_))) => before,
                _ => Origin::Indent(row.indent),
            },
        };
        if !self.goes_on(&row, by)? {
            if row.bytes.is_empty() {
                return Ok(());
            }
            self.piece(by, Vec::new());
        }
        self.squeezed = false;
        if let Some(piece) = self.sections.last_mut().and_then(|section| section.pieces.last_mut()) {
            piece.bytes.extend_from_slice(&row.bytes);
        }
        self.last = Some((row, by)).filter(|(row, _)| !row.bytes.is_empty());
        Ok(())
    }

    /// Returns true if a row continues the previous row.
    ///
    /// If so, it fills in the repeated rows that a `*` between them stands for. Or, if the offsets show that part of
    /// the previous row's character column was mistaken for hex, it removes those bytes.
    fn goes_on(&mut self, row: &Row<'_>, by: Origin) -> Result<bool, String> {
        let Some((last, _)) = self.last.as_ref().filter(|(_, before)| *before == by) else { return Ok(false) };
        let Some(piece) = self.sections.last_mut().and_then(|section| section.pieces.last_mut()) else {
            return Ok(false);
        };
        let count = last.bytes.len();
        if self.squeezed {
            // `od` prints octal offsets by default.
            let likely = if last.offset.len() == 7 && !last.words { 8 } else { 16 };
            let between = distance(last, row, self.base.unwrap_or(likely));
            let Some(missing) = between.and_then(|between| between.checked_sub(count as u64)) else { return Ok(false) };
            self.filled += missing;
            if self.filled > FILLED_BYTES_MAX {
                return Err(format!(
                    "rows that were left out (*) stand for more than {FILLED_BYTES_MAX} bytes; `xxd`, `od -v` and `hexdump -v` print all"
                ));
            }
            // At most `FILLED_BYTES_MAX`, which fits.
            piece.bytes.extend(last.bytes.iter().copied().cycle().take(missing as usize));
            return Ok(true);
        }
        let Some((base, real)) = step(last, row) else { return Ok(false) };
        piece.bytes.truncate(piece.bytes.len() - (count - real));
        self.base = Some(base);
        Ok(true)
    }

    /// Reads a line that is not a row: the header of a followed stream, an address, or a timestamp.
    fn about(&mut self, line: &str) {
        let said = line.trim();
        if let Some(form) = said.strip_prefix("Follow: ") {
            let followed = match form.rsplit_once(',').map_or(form, |(_, mode)| mode) {
                "hex" => Followed::Rows,
                "raw" => Followed::Digits,
                _ => Followed::Letters,
            };
            self.followed = Some((followed, indent_of(line)));
            let lossy = followed == Followed::Letters;
            self.sections.push(Section { followed: true, lossy, ..Section::default() });
            self.last = None;
        } else if let Some((party, address)) = said.strip_prefix("Node ").and_then(|node| node.split_once(": ")) {
            if let (Some(section), Ok(party @ 0..=1)) = (self.sections.last_mut(), party.parse::<usize>()) {
                section.peers[party] = address.parse().ok();
            }
        } else {
            let (party, time) = match said.split_at_checked(1) {
                Some(("I", time)) => (Some(0), time),
                Some(("O", time)) => (Some(1), time),
                _ => (None, said),
            };
            let at = clock::of(time);
            if at.is_some() || party.is_some() && time.is_empty() {
                (self.at, self.party) = (at.or(self.at), party);
            }
        }
    }

    /// Begins a new run of bytes from the sender `by`.
    fn piece(&mut self, by: Origin, bytes: Vec<u8>) {
        if self.sections.is_empty() {
            self.sections.push(Section::default());
        }
        if let Some(section) = self.sections.last_mut() {
            section.pieces.push(Piece { at: self.at, by, bytes });
        }
    }
}

fn is_zero(offset: &str) -> bool {
    offset.bytes().all(|digit| digit == b'0')
}

/// Distance between the offsets of two rows in a number base.
fn distance(before: &Row<'_>, row: &Row<'_>, base: u32) -> Option<u64> {
    let value = |row: &Row<'_>| u64::from_str_radix(row.offset, base).ok();
    value(row)?.checked_sub(value(before)?)
}

/// Returns the number base of the offsets, and the true length of the row `before` according to the offsets. That
/// length is less than the number of parsed bytes if part of its character column looked like hex.
fn step(before: &Row<'_>, row: &Row<'_>) -> Option<(u32, usize)> {
    BASES.into_iter().find_map(|base| {
        let real = usize::try_from(distance(before, row, base)?).ok()?;
        (1..=before.bytes.len()).contains(&real).then_some((base, real))
    })
}
