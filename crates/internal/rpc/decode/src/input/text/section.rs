//! Defines what the parsers of hex dumps and other text recordings return: chunks of recorded bytes, with what is known about their
//! senders.

use std::{net::SocketAddr, time::Duration};

use crate::{
    Direction,
    input::{Options, split::DirectionSplitter},
    layer::looks_like::sender,
};

/// The number of bytes from each side of a conversation that are examined to tell which side is the client.
const FIRST_BYTES: usize = 4096;

/// A part of a text recording, such as a hex dump. It holds either the data of one TCP connection, or raw packets of any connections.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Section {
    /// The addresses of the two ends of the conversation, if the text has them.
    pub(super) peers: [Option<SocketAddr>; 2],
    pub(super) pieces: Vec<Piece>,
    /// True if `pieces` are chunks of a TCP stream that Wireshark or tshark has already reassembled ("followed"), and not raw packets.
    pub(super) followed: bool,
    /// True if the text shows unprintable bytes as dots, so that their values are lost.
    pub(super) lossy: bool,
}

/// One packet or one chunk of a TCP stream, parsed from a text recording such as a hex dump.
#[derive(Debug, PartialEq)]
pub(super) struct Piece {
    pub(super) at: Option<Duration>,
    pub(super) by: Origin,
    pub(super) bytes: Vec<u8>,
}

/// Which end of a connection has sent some bytes, as far as a text recording such as a hex dump shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The text recording does not show which end sent the bytes.
    Unknown,
    /// The text recording has a mark at the start of the line that says whether the bytes went to the server or to the client.
    Stated(Direction),
    /// The sender is the first (0) or the second (1) end of the conversation. Which end is the client is determined later.
    Party(usize),
    /// The indentation of the hex dump's rows, which identifies their sender, because Wireshark indents the rows of one end of a
    /// connection.
    Indent(usize),
}

/// The two ends of a conversation in a text dump, with the direction in which each sends.
pub(super) struct Parties {
    /// The direction of each party's bytes.
    directions: [Direction; 2],
    between: Option<(SocketAddr, SocketAddr)>,
    /// If a hex dump tells the two ends of a connection apart by indentation, rows that are indented at least this far are from the second.
    indent: Option<usize>,
    splitter: DirectionSplitter,
}

impl Section {
    /// Determines which party is the client: from the content if possible, otherwise from the ports, and otherwise as
    /// the side that sends first.
    pub(super) fn parties(&self, options: &Options) -> Parties {
        let mut indents: Vec<usize> = self.pieces.iter().filter_map(|piece| piece.by.indent()).collect();
        indents.sort_unstable();
        indents.dedup();
        let indent = match indents.as_slice() {
            [_, second] => Some(*second),
            _ => None,
        };
        let mut parties = Parties {
            directions: [Direction::ToServer, Direction::ToClient],
            between: None,
            indent,
            splitter: DirectionSplitter::new(options.direction),
        };
        if !self.client_is_first(&parties, options) {
            parties.directions.reverse();
        }
        parties.between = match (self.peers, parties.directions[0]) {
            ([Some(first), Some(second)], Direction::ToServer) => Some((first, second)),
            ([Some(first), Some(second)], Direction::ToClient) => Some((second, first)),
            _ => None,
        };
        parties
    }

    fn client_is_first(&self, parties: &Parties, options: &Options) -> bool {
        let said = |party: usize| {
            let mut first = Vec::new();
            for piece in self.pieces.iter().filter(|piece| parties.party(piece.by) == Some(party)) {
                first.extend(piece.bytes.iter().take(FIRST_BYTES - first.len()));
            }
            sender(&first)
        };
        let is_server = |peer: Option<SocketAddr>| peer.is_some_and(|peer| options.ports.contains(&peer.port()));
        match (said(0), said(1), self.peers.map(is_server)) {
            (Some(by), ..) => by == Direction::ToServer,
            (None, Some(by), _) => by == Direction::ToClient,
            (None, None, [first, second]) if first != second => second,
            _ => self.pieces.iter().find_map(|piece| parties.party(piece.by)) != Some(1),
        }
    }
}

impl Origin {
    fn indent(self) -> Option<usize> {
        if let Self::Indent(indent) = self { Some(indent) } else { None }
    }
}

impl Parties {
    /// Addresses of client and server, if they are known.
    pub(super) fn between(&self) -> Option<(SocketAddr, SocketAddr)> {
        self.between
    }

    /// Returns which end of the connection (0 or 1) `by` stands for, or `None` if `by` is unknown or is already a direction.
    fn party(&self, by: Origin) -> Option<usize> {
        match by {
            Origin::Party(party) => Some(party.min(1)),
            Origin::Indent(indent) => self.indent.map(|second| usize::from(indent >= second)),
            Origin::Unknown | Origin::Stated(_) => None,
        }
    }

    /// Passes a chunk of recorded bytes to `each` with its direction. If the recording does not show the direction, it is inferred from the
    /// bytes.
    pub(super) fn emit(&mut self, piece: &Piece, each: &mut dyn FnMut(Direction, &[u8])) {
        let told = match piece.by {
            Origin::Stated(direction) => Some(direction),
            by => self.party(by).map(|party| self.directions[party]),
        };
        match told {
            Some(direction) => each(direction, &piece.bytes),
            None => self.splitter.push(&piece.bytes, each),
        }
    }

    pub(super) fn finish(mut self, each: &mut dyn FnMut(Direction, &[u8])) {
        self.splitter.finish(each);
    }
}
