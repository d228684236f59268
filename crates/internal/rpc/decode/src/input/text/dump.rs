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

/// The number bases in which a hex dump may print the byte offset at the start of each row, the most common first.
const BASES: [u32; 3] = [16, 8, 10];

/// The format in which tshark prints a TCP stream that it has reassembled with its "follow" option.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Followed {
    Rows,
    /// tshark's `raw` mode, which prints each chunk of the TCP stream as one line of hex digits.
    Digits,
    /// Each chunk of the stream is printed as its length, followed by its bytes as characters.
    Letters,
}

/// The state of the parser of hex dumps, which reads one line at a time.
#[derive(Debug, Default)]
struct Dump<'t> {
    sections: Vec<Section>,
    /// The previous row of the hex dump, and which end of the connection sent its bytes.
    last: Option<(Row<'t>, Origin)>,
    /// A `*` stands for omitted rows that equal the last one.
    squeezed: bool,
    /// The number base (16, 8 or 10) of the byte offsets that begin the hex dump's rows. It is inferred from two consecutive rows.
    base: Option<u32>,
    at: Option<Duration>,
    /// Sender of the next packet, by text2pcap's mark `I` or `O`.
    party: Option<usize>,
    /// The output format of the stream that tshark has reassembled ("followed"), and the indentation of that stream's header.
    followed: Option<(Followed, usize)>,
    /// Number of bytes that have been filled in for repeated rows, which the dump abbreviates as `*`.
    filled: u64,
}

/// Parses all hex dumps in `text`. Returns `None` if there is none.
///
/// # Errors
/// The repeated rows that a dump abbreviates as `*` add up to more than `FILLED_BYTES_MAX` bytes.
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

    /// Returns true if the byte offset at the start of a hex dump's row is plausible: it is zero, or it continues from the previous row.
    fn suits(&self, row: &Row<'_>) -> bool {
        let begins = is_zero(row.offset) && !row.bytes.is_empty();
        begins || self.last.as_ref().is_some_and(|(last, _)| self.squeezed || step(last, row).is_some())
    }

    fn row(&mut self, row: Row<'t>, said: Origin) -> Result<(), String> {
        let by = match (said, self.followed, self.party) {
            (Origin::Stated(_), ..) => said,
            (_, Some((_, indent)), _) => Origin::Party(usize::from(row.indent > indent)),
            (_, None, Some(party)) => Origin::Party(party),
            // A direction mark before an earlier row of the hex dump also applies to the unmarked rows after it.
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

    /// Returns true if a row of a hex dump continues the previous row, judging by their senders and byte offsets.
    ///
    /// If so, it fills in the repeated rows that a `*` between them stands for. Or, if the offsets show that part of the previous row's
    /// ASCII column was mistaken for hex, it removes those bytes.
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
            // The check above limits `missing` to `FILLED_BYTES_MAX`, so the cast to `usize` cannot truncate it.
            piece.bytes.extend(last.bytes.iter().copied().cycle().take(missing as usize));
            return Ok(true);
        }
        let Some((base, real)) = step(last, row) else { return Ok(false) };
        piece.bytes.truncate(piece.bytes.len() - (count - real));
        self.base = Some(base);
        Ok(true)
    }

    /// Parses a line between the rows of a hex dump: tshark's `Follow:` header, a peer's address, or a packet's direction and timestamp.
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

    /// Adds a new `Piece` (one packet, or one chunk of a TCP stream) from the sender `by` to the current section of the dump.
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

/// Returns the difference between the byte offsets of two rows of a hex dump, when both offsets are parsed as numbers in `base`.
fn distance(before: &Row<'_>, row: &Row<'_>, base: u32) -> Option<u64> {
    let value = |row: &Row<'_>| u64::from_str_radix(row.offset, base).ok();
    value(row)?.checked_sub(value(before)?)
}

/// Infers from the byte offsets of two consecutive hex dump rows the number base of those offsets, and the true length of `before`.
///
/// That length is less than the number of parsed bytes if part of the row's ASCII column looked like hex.
fn step(before: &Row<'_>, row: &Row<'_>) -> Option<(u32, usize)> {
    BASES.into_iter().find_map(|base| {
        let real = usize::try_from(distance(before, row, base)?).ok()?;
        (1..=before.bytes.len()).contains(&real).then_some((base, real))
    })
}
