//! TCP reassembly: puts segments in order, drops retransmitted bytes, and reports missing ones.

use std::{
    collections::{BTreeMap, HashMap},
    net::SocketAddr,
    time::Duration,
};

use super::{
    TLS,
    findings::EmptyReason,
    packet::{Packet, Segment},
};
use crate::{CONNECTIONS_MAX, ConnId, Decoder, Direction, layer::looks_like::sender};

/// The maximum number of out-of-order bytes that are buffered for one direction. Beyond this, the missing bytes before them are reported
/// as lost.
pub const EARLY_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The maximum number of out-of-order segments that are buffered for one direction.
pub const EARLY_SEGMENTS_MAX: usize = 4096;

/// A segment that is further ahead of the next expected byte than this is ignored, because it cannot belong to the
/// connection. This is TCP's largest window.
const AHEAD_MAX: i64 = 1 << 30;

/// The maximum number of other TCP ports whose traffic is counted, in order to suggest a port if the requested ports had no traffic.
const OTHER_PORTS_MAX: usize = 1024;

/// The maximum number of other ports that the error message suggests when the requested ports had no traffic.
const OTHER_PORTS_NAMED: usize = 5;

/// Reassembler of all connections to the server's ports.
#[derive(Debug)]
pub(super) struct Tcp {
    ports: Vec<u16>,
    open: HashMap<Endpoints, Connection>,
    opened: u64,
    too_many: bool,
    seen: PacketStats,
}

/// Addresses of a connection's two ends, the lower one first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Endpoints(SocketAddr, SocketAddr);

/// Counters of packets, which explain an empty result.
#[derive(Debug, Default)]
struct PacketStats {
    /// `no_ip` counts the packets that are not IP, and `no_tcp` the IP packets that are not TCP.
    no_ip: u64,
    no_tcp: u64,
    /// `ours` counts the segments to or from the server's ports, and `full` counts how many of them carry data.
    /// `cut` counts the packets that the capture has truncated.
    ours: u64,
    full: u64,
    cut: u64,
    /// Packets that begin with a TLS record of application data.
    tls: u64,
    /// The number of TCP segments that involve none of the server's ports, keyed by the lower of their two ports, which probably listens.
    others: HashMap<u16, u64>,
}

#[derive(Debug)]
struct Connection {
    id: ConnId,
    client: SocketAddr,
    halves: [Half; 2],
    /// Time of its last segment.
    last: Duration,
}

/// The reassembly state of one direction of a TCP connection.
#[derive(Debug, Default)]
struct Half {
    /// Position of the next byte: its sequence number, unwrapped to 64 bits. `None` before the first segment.
    next: Option<i64>,
    /// The segments that have arrived out of order, by position.
    early: BTreeMap<i64, (Duration, Vec<u8>)>,
    early_bytes: usize,
    /// The position at which the stream ends, once its FIN has been seen.
    fin: Option<i64>,
    ended: bool,
}

impl Tcp {
    pub(super) fn new(ports: &[u16]) -> Self {
        Self { ports: ports.to_vec(), open: HashMap::new(), opened: 0, too_many: false, seen: PacketStats::default() }
    }

    /// Handles the next packet of the recording.
    pub(super) fn packet(&mut self, decoder: &mut Decoder, at: Duration, packet: &Packet<'_>) {
        match packet {
            Packet::Tcp(segment) => self.segment(decoder, at, segment),
            Packet::Cut => self.seen.cut += 1,
            Packet::Ip => self.seen.no_tcp += 1,
            Packet::Other => self.seen.no_ip += 1,
        }
    }

    fn segment(&mut self, decoder: &mut Decoder, at: Duration, segment: &Segment<'_>) {
        if !self.seen.note(&self.ports, segment) {
            return;
        }
        let ends = Endpoints(segment.from.min(segment.to), segment.from.max(segment.to));
        let begins = segment.syn && !segment.ack;
        if begins && self.open.get(&ends).is_some_and(|open| open.is_another(segment)) {
            self.close(decoder, ends, at);
        }
        if !self.open.contains_key(&ends) {
            if (!segment.syn && segment.payload.is_empty()) || self.open.len() >= CONNECTIONS_MAX {
                self.too_many |= self.open.len() >= CONNECTIONS_MAX;
                return;
            }
            self.opened += 1;
            let id = ConnId(self.opened);
            let (client, server) = match self.direction(segment) {
                Direction::ToServer => (segment.from, segment.to),
                Direction::ToClient => (segment.to, segment.from),
            };
            decoder.open(id, at, Some((client, server)), !segment.syn);
            self.open.insert(ends, Connection { id, client, halves: Default::default(), last: at });
        }
        let Some(connection) = self.open.get_mut(&ends) else { return };
        connection.last = at;
        connection.segment(decoder, at, segment);
        if segment.rst || connection.halves.iter().all(|half| half.ended) {
            self.close(decoder, ends, at);
        }
    }

    /// Returns the direction of the first captured segment of a connection. It is taken from the SYN flag if that is
    /// set, otherwise from the payload, and otherwise from the port.
    fn direction(&self, segment: &Segment<'_>) -> Direction {
        let by_port = || match self.ports.contains(&segment.to.port()) {
            true => Direction::ToServer,
            false => Direction::ToClient,
        };
        match (segment.syn, segment.ack) {
            (true, false) => Direction::ToServer,
            (true, true) => Direction::ToClient,
            _ => sender(segment.payload).unwrap_or_else(by_port),
        }
    }

    fn close(&mut self, decoder: &mut Decoder, ends: Endpoints, at: Duration) {
        if let Some(mut connection) = self.open.remove(&ends) {
            connection.flush(decoder);
            decoder.end(connection.id, at);
        }
    }

    /// Ends the recording: emits the buffered segments, and adds notes about packets that were skipped or truncated.
    /// Returns the explanation to give if nothing was found.
    pub(super) fn finish(mut self, decoder: &mut Decoder, note: &mut dyn FnMut(String)) -> EmptyReason {
        let mut left: Vec<_> = self.open.drain().map(|(_, connection)| connection).collect();
        left.sort_by_key(|connection| connection.id);
        for mut connection in left {
            connection.flush(decoder);
        }
        if self.too_many {
            note(format!("more than {CONNECTIONS_MAX} connections at once: newer connections are skipped"));
        }
        if self.seen.cut > 0 {
            note(format!("cut when they were recorded: {}; {WHOLE}", packets(self.seen.cut)));
        }
        self.seen.why(&self.ports)
    }
}

fn packets(count: u64) -> String {
    if count == 1 { "1 packet".to_owned() } else { format!("{count} packets") }
}

/// The advice for a capture with truncated packets.
const WHOLE: &str = "`tcpdump -s 0` records them whole";

impl PacketStats {
    /// Counts a segment, and returns true if it is to or from one of `ports`.
    fn note(&mut self, ports: &[u16], segment: &Segment<'_>) -> bool {
        let (from, to) = (segment.from.port(), segment.to.port());
        if !ports.contains(&from) && !ports.contains(&to) {
            let port = from.min(to);
            if self.others.len() < OTHER_PORTS_MAX || self.others.contains_key(&port) {
                *self.others.entry(port).or_default() += 1;
            }
            return false;
        }
        self.ours += 1;
        self.full += u64::from(!segment.payload.is_empty());
        self.cut += u64::from(segment.cut > 0);
        self.tls += u64::from(matches!(segment.payload, [0x17, 3, 1..=4, ..]));
        true
    }

    /// Explains, from the packet counts, why the capture contained nothing to decode on `ports`.
    fn why(&self, ports: &[u16]) -> EmptyReason {
        let ports: Vec<String> = ports.iter().map(u16::to_string).collect();
        let ports = ports.join(", ");
        let Self { no_ip, no_tcp, ours, full, cut, tls, others } = self;
        EmptyReason::Certain(match (ours, others.len()) {
            (1.., _) if *tls > 0 => TLS.to_owned(),
            (1.., _) if *cut > *full / 2 => {
                format!("the packets of port {ports} were cut when they were recorded; {WHOLE}")
            }
            (1.., _) if *full == 0 => format!("what was recorded of port {ports} carries no data: {}", packets(*ours)),
            (1.., _) => {
                let all = packets(*ours);
                return EmptyReason::Fallback(format!(
                    "no message of a server port is in what was recorded of port {ports}: {all}"
                ));
            }
            (0, 0) if no_ip + no_tcp + cut == 0 => "it has no packets".to_owned(),
            (0, 0) if *cut > 0 => format!("its packets were cut within their headers when they were recorded; {WHOLE}"),
            (0, 0) => format!("there is no TCP at all in it: {}", packets(no_ip + no_tcp)),
            (0, _) => {
                let (named, first) = self.others();
                format!("no packet is of port {ports}, but of {named}; --port {first} looks there")
            }
        })
    }

    /// Returns a list of the other ports with the most packets, as text, and the busiest of them.
    fn others(&self) -> (String, u16) {
        let mut others: Vec<_> = self.others.iter().map(|(port, packets)| (*port, *packets)).collect();
        others.sort_by_key(|(port, packets)| (std::cmp::Reverse(*packets), *port));
        let named = others.iter().take(OTHER_PORTS_NAMED).map(|(port, count)| format!("{port} ({})", packets(*count)));
        (named.collect::<Vec<_>>().join(", "), others.first().map_or(0, |(port, _)| *port))
    }
}

impl Connection {
    fn direction(&self, segment: &Segment<'_>) -> Direction {
        if segment.from == self.client { Direction::ToServer } else { Direction::ToClient }
    }

    /// Returns true if a SYN starts a new connection between the same addresses, and is not a retransmission.
    fn is_another(&self, syn: &Segment<'_>) -> bool {
        let half = &self.halves[self.direction(syn).index()];
        half.next.is_none_or(|next| half.ended || near(next, syn.sequence.wrapping_add(1)) != next)
    }

    fn segment(&mut self, decoder: &mut Decoder, at: Duration, segment: &Segment<'_>) {
        let direction = self.direction(segment);
        let half = &mut self.halves[direction.index()];
        // A SYN takes up one sequence number, so the data begins after it.
        let sequence = segment.sequence.wrapping_add(u32::from(segment.syn));
        let next = *half.next.get_or_insert(i64::from(sequence));
        let position = near(next, sequence);
        if position - next > AHEAD_MAX {
            return;
        }
        if segment.fin {
            half.fin = Some(position + (segment.payload.len() + segment.cut) as i64);
        }
        if position > next {
            half.hold(position, at, segment.payload);
        } else {
            // Skip the bytes that were already delivered, which this segment retransmits.
            let seen = usize::try_from(next - position).unwrap_or(usize::MAX);
            if let Some(new) = segment.payload.get(seen..).filter(|new| !new.is_empty()) {
                half.next = Some(next + new.len() as i64);
                decoder.bytes(self.id, at, direction, new);
            }
            // Bytes that the capture has truncated will never appear, so report them as lost now.
            let end = position + (segment.payload.len() + segment.cut) as i64;
            let missing = half.next.and_then(|next| u64::try_from(end - next).ok()).filter(|missing| *missing > 0);
            if let Some(missing) = missing.filter(|_| segment.cut > 0) {
                decoder.lost(self.id, at, direction, missing);
                half.next = Some(end);
            }
        }
        half.hand_on(decoder, self.id, direction);
        while half.early_bytes > EARLY_BYTES_MAX || half.early.len() > EARLY_SEGMENTS_MAX {
            half.skip(decoder, self.id, direction);
        }
        half.end(decoder, self.id, at, direction);
    }

    /// Emits all buffered out-of-order segments, and reports the gaps between them.
    fn flush(&mut self, decoder: &mut Decoder) {
        for direction in [Direction::ToServer, Direction::ToClient] {
            let half = &mut self.halves[direction.index()];
            while !half.early.is_empty() {
                half.skip(decoder, self.id, direction);
            }
            half.end(decoder, self.id, self.last, direction);
        }
    }
}

impl Half {
    fn hold(&mut self, position: i64, at: Duration, bytes: &[u8]) {
        let longer = self.early.get(&position).is_none_or(|(_, held)| held.len() < bytes.len());
        if !bytes.is_empty() && longer {
            let before = self.early.insert(position, (at, bytes.to_vec()));
            self.early_bytes += bytes.len();
            self.early_bytes -= before.map_or(0, |(_, held)| held.len());
        }
    }

    /// Emits the buffered out-of-order segments that have become contiguous with the stream.
    fn hand_on(&mut self, decoder: &mut Decoder, id: ConnId, direction: Direction) {
        while let (Some(next), Some(first)) = (self.next, self.early.first_entry())
            && *first.key() <= next
        {
            let (position, (at, bytes)) = first.remove_entry();
            self.early_bytes -= bytes.len();
            let seen = usize::try_from(next - position).unwrap_or(usize::MAX);
            if let Some(new) = bytes.get(seen..).filter(|new| !new.is_empty()) {
                self.next = Some(next + new.len() as i64);
                decoder.bytes(id, at, direction, new);
            }
        }
    }

    /// Reports the gap before the first buffered out-of-order segment as lost, and emits that segment.
    fn skip(&mut self, decoder: &mut Decoder, id: ConnId, direction: Direction) {
        let Some((position, at)) = self.early.first_key_value().map(|(position, (at, _))| (*position, *at)) else {
            return;
        };
        if let Some(missing) = self.next.and_then(|next| u64::try_from(position - next).ok()).filter(|some| *some > 0) {
            decoder.lost(id, at, direction, missing);
            self.next = Some(position);
        }
        self.hand_on(decoder, id, direction);
    }

    fn end(&mut self, decoder: &mut Decoder, id: ConnId, at: Duration, direction: Direction) {
        if !self.ended && self.fin.is_some_and(|fin| self.next.is_some_and(|next| next >= fin)) {
            self.ended = true;
            decoder.half_end(id, at, direction);
        }
    }
}

/// Unwraps a 32-bit sequence number to the 64-bit position that is nearest to `next` (serial number arithmetic, RFC
/// 1982).
fn near(next: i64, sequence: u32) -> i64 {
    // The truncation is intended: a sequence number is the low half of a position.
    next + i64::from(sequence.wrapping_sub(next as u32) as i32)
}

#[cfg(test)]
mod tests;
