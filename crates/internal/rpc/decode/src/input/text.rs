//! Reads bytes that are written as text, such as hex dumps and the output of packet tools.
//!
//! Each format has its own parser. All parsers return sections of pieces, where a piece is either a packet or a run of
//! bytes from one side of a conversation.

mod arrays; // array literals in C, Go or C#
mod bare; // hex digits alone
mod clock; // times before packets
mod dump; // rows of an offset and bytes
mod row; // one row of a dump
mod section; // pieces of streams and their senders
mod tshark; // packets in tshark's JSON
mod yaml; // the YAML of Wireshark and tshark

use std::{
    io::{Cursor, Read},
    time::Duration,
};

use proconsul_mux::ForeignProtocol;

use self::section::{Piece, Section};
use super::{
    Form, InputError, Item, Options, capture, drain,
    findings::EmptyReason,
    packet::{self, Packet},
    tcp::Tcp,
};
use crate::{ConnId, Decoder};

pub(super) use tshark::is_of_tshark;

/// The maximum size of a recording in a text format, such as a hex dump, which is read into memory whole.
pub const TEXT_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Returns true if a file's beginning looks like text.
///
/// Invalid UTF-8 is tolerated, because a dump's character column may contain it. It is not tolerated in the first
/// character, which is how a binary msgpack stream begins.
pub(super) fn is_text(text: &str) -> bool {
    let is_control = |byte: u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    !text.bytes().any(is_control) && !text.trim_start().starts_with(char::REPLACEMENT_CHARACTER)
}

/// Returns an explanation if the bytes would be text except for zero bytes or a terminal's escape codes.
pub(super) fn obstacle(bytes: &[u8]) -> Option<&'static str> {
    let rest = String::from_utf8_lossy(bytes).replace(['\0', '\x1b'], "");
    (is_text(&rest) && rest.trim().contains('\n')).then_some(match bytes.contains(&0) {
        true => "it is text with zero bytes, such as UTF-16 without a byte-order mark: save it as UTF-8",
        false => "it is text with a terminal's colour codes: print it without colours",
    })
}

pub(super) fn read(
    source: impl Read,
    options: &Options,
    each: &mut dyn FnMut(Item),
) -> Result<EmptyReason, InputError> {
    let mut text = Vec::new();
    source.take(TEXT_BYTES_MAX + 1).read_to_end(&mut text)?;
    if text.len() as u64 > TEXT_BYTES_MAX {
        return Err(InputError::Form(format!("a text of more than {TEXT_BYTES_MAX} bytes")));
    }
    let (decoded, ..) = encoding_rs::UTF_8.decode(&text);
    // Lines may also end in a bare CR.
    let lines = if decoded.contains('\n') { decoded } else { decoded.replace('\r', "\n").into() };
    let sections = parse(&lines).map_err(InputError::Form)?;
    drop(text);
    if let [Section { pieces, .. }] = sections.as_slice()
        && let [Piece { bytes, .. }] = pieces.as_slice()
        && Form::of(bytes) == Form::Capture
    {
        // The text is a dump of a capture file.
        return capture::read(Cursor::new(bytes), options, each);
    }
    let mut pieces = sections.iter().filter(|section| !section.followed).flat_map(|section| &section.pieces);
    Ok(match pieces.any(|piece| !matches!(packet::find(&piece.bytes), Packet::Other)) {
        true => packets(&sections, options, each),
        false => conversations(&sections, options, each),
    })
}

/// Detects how a text file shows the recorded bytes (tshark's JSON, YAML, a hex dump, array literals or bare hex), and parses it.
fn parse(text: &str) -> Result<Vec<Section>, String> {
    if is_of_tshark(text.as_bytes()) {
        return tshark::read(text);
    }
    if text.contains("!!binary") {
        return yaml::read(text);
    }
    if let Some(sections) = dump::read(text)? {
        return Ok(sections);
    }
    let read = if arrays::is(text) { arrays::read(text) } else { bare::read(text) };
    read.map_err(|why| match OTHERS.iter().find(|(mark, _)| text.contains(mark)) {
        Some((_, what)) => (*what).to_owned(),
        None => format!("{why}; `proconsul decode --help` names what is read"),
    })
}

/// Strings that identify tool output without packet bytes, each with an error text that names a command that prints the
/// bytes.
const OTHERS: [(&str, &str); 5] = [
    ("<pdml", "it is PDML, which is not read: `tshark -r CAPTURE -x` prints packets that can be"),
    ("<psml", "it lists packets without their bytes: `tshark -r CAPTURE -x` prints them"),
    (": Flags [", "it lists packets without their bytes: `tcpdump -X` prints them, and `tcpdump -w FILE` records them"),
    ("\"No.\",\"Time\"", "it lists packets without their bytes: `tshark -r CAPTURE -x` prints them"),
    (" \u{2192} ", "it lists packets without their bytes: `tshark -r CAPTURE -x` prints them"),
];

/// Decodes whole packets.
fn packets(sections: &[Section], options: &Options, each: &mut dyn FnMut(Item)) -> EmptyReason {
    let pieces: Vec<&Piece> = sections.iter().flat_map(|section| &section.pieces).collect();
    let times = clock::since_first(pieces.iter().map(|piece| piece.at));
    let (mut tcp, mut decoder) = (Tcp::new(&options.ports), Decoder::default());
    for (piece, at) in pieces.into_iter().zip(times) {
        tcp.packet(&mut decoder, at, &packet::find(&piece.bytes));
        drain(&mut decoder, each);
    }
    let why = tcp.finish(&mut decoder, &mut |note| each(Item::Note(note)));
    decoder.finish();
    drain(&mut decoder, each);
    why
}

/// Decodes streams that were reassembled by the program that printed them.
fn conversations(sections: &[Section], options: &Options, each: &mut dyn FnMut(Item)) -> EmptyReason {
    let mut decoder = Decoder::default();
    for (section, number) in sections.iter().zip(0..) {
        let conn = ConnId(number);
        let times = clock::since_first(section.pieces.iter().map(|piece| piece.at));
        let mut parties = section.parties(options);
        decoder.open_copy(conn, Duration::ZERO, parties.between());
        for (piece, at) in section.pieces.iter().zip(times) {
            parties.emit(piece, &mut |direction, bytes| decoder.bytes(conn, at, direction, bytes));
            drain(&mut decoder, each);
        }
        parties.finish(&mut |direction, bytes| decoder.bytes(conn, Duration::ZERO, direction, bytes));
    }
    decoder.finish();
    drain(&mut decoder, each);
    // A dump that shows only printable characters cannot be decoded, unless it is of a text protocol such as HTTP/1.
    let is_text = |piece: &Piece| ForeignProtocol::classify(&piece.bytes).is_some();
    if sections.iter().any(|section| section.lossy && !section.pieces.iter().any(is_text)) {
        let why = "its bytes are shown as letters, and as dots where they are none, which cannot be read: follow the stream as hex, \
                   raw or yaml (`tshark -r CAPTURE -q -z follow,tcp,hex,N`)";
        return EmptyReason::Certain(why.to_owned());
    }
    EmptyReason::Fallback("its bytes are no message of a server port".to_owned())
}

#[cfg(test)]
mod tests;
