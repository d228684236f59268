//! Parses packets to TCP segments: link layer, IP, TCP.

use std::net::{IpAddr, SocketAddr};

use etherparse::{EtherType, LaxNetSlice, LaxSlicedPacket, TransportSlice};

/// A TCP segment.
#[derive(Clone, Debug)]
pub(super) struct Segment<'p> {
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    pub(super) sequence: u32,
    pub(super) syn: bool,
    pub(super) ack: bool,
    pub(super) fin: bool,
    pub(super) rst: bool,
    pub(super) payload: &'p [u8],
    /// The number of payload bytes that were not captured, because the packet exceeded the capture's snap length.
    pub(super) cut: usize,
}

/// Parsed packet.
#[derive(Clone, Debug)]
pub(super) enum Packet<'p> {
    Tcp(Segment<'p>),
    /// A TCP segment that the capture has truncated within its header.
    Cut,
    /// An IP packet that does not carry TCP.
    Ip,
    /// Not IP, or of an unknown link layer.
    Other,
}

/// The supported link types, with the numbers that pcap files use for them.
const NULL: i32 = 0;
const ETHERNET: i32 = 1;
const RAW: [i32; 5] = [12, 14, 101, 228, 229];
const LOOP: i32 = 108;
const LINUX_SLL: i32 = 113;
const LINUX_SLL2: i32 = 276;

/// If the link type is unknown or the packet is in a tunnel, the IP header is searched for within this many bytes.
const LINK_BYTES_MAX: usize = 160;

/// The longest padding of a short Ethernet frame.
const PADDING_BYTES_MAX: usize = 46;

const TCP: u8 = 6;

/// Protocols that carry packets of their own: IP in IP, UDP (VXLAN, Geneve), IPv6 in IP, GRE.
const TUNNELS: [u8; 4] = [4, 17, 41, 47];

/// Parses a packet of a known link layer.
pub(super) fn of(link: i32, packet: &[u8]) -> Packet<'_> {
    let ether_type = |bytes: &[u8]| Some(EtherType(u16::from_be_bytes(*bytes.first_chunk()?)));
    let sliced = match link {
        ETHERNET => LaxSlicedPacket::from_ethernet(packet).ok(),
        NULL | LOOP => packet.get(4..).and_then(|ip| LaxSlicedPacket::from_ip(ip).ok()),
        LINUX_SLL => packet.get(14..).and_then(|rest| Some((ether_type(rest)?, rest.get(2..)?))).map(of_type),
        LINUX_SLL2 => ether_type(packet).and_then(|kind| Some((kind, packet.get(20..)?))).map(of_type),
        raw if RAW.contains(&raw) => LaxSlicedPacket::from_ip(packet).ok(),
        _ => return find(packet),
    };
    sliced.map_or(Packet::Other, |sliced| parsed(&sliced))
}

fn of_type((kind, packet): (EtherType, &[u8])) -> LaxSlicedPacket<'_> {
    LaxSlicedPacket::from_ether_type(kind, packet)
}

/// Parses a packet whose link type is unknown, by searching for the first offset with a plausible IP header.
pub(super) fn find(packet: &[u8]) -> Packet<'_> {
    let places = 0..packet.len().min(LINK_BYTES_MAX);
    let found = places.map(|at| &packet[at..]).find(|ip| is_ip(ip));
    found.and_then(|ip| LaxSlicedPacket::from_ip(ip).ok()).map_or(Packet::Other, |sliced| parsed(&sliced))
}

/// Recognises an IP header by its length field and checksum.
fn is_ip(bytes: &[u8]) -> bool {
    match *bytes {
        [first @ 0x45..=0x4f, _, l0, l1, ..] => {
            let header = usize::from(first & 0x0f) * 4;
            let length = usize::from(u16::from_be_bytes([l0, l1]));
            let Some(words) = bytes.get(..header) else { return false };
            let sum: u32 = words.as_chunks().0.iter().map(|word| u32::from(u16::from_be_bytes(*word))).sum();
            // The ones' complement sum of a header with a correct checksum is all ones (RFC 1071).
            let right = (sum & 0xffff) + (sum >> 16) == 0xffff;
            // With checksum offloading, the checksum of a captured outgoing packet is still zero.
            let left_out = words[10..12] == [0, 0] && length == bytes.len();
            length >= header && length + PADDING_BYTES_MAX >= bytes.len() && (right || left_out)
        }
        [0x60..=0x6f, _, _, _, l0, l1, next, _, ..] if bytes.len() > 40 => {
            let known = next == TCP || next == 0 || next == 58 || TUNNELS.contains(&next);
            let length = 40 + usize::from(u16::from_be_bytes([l0, l1]));
            known && length <= bytes.len() && length + PADDING_BYTES_MAX >= bytes.len()
        }
        _ => false,
    }
}

fn parsed<'p>(packet: &LaxSlicedPacket<'p>) -> Packet<'p> {
    let (from, to, carried, declared): (IpAddr, IpAddr, _, usize) = match packet.net.as_ref() {
        Some(LaxNetSlice::Ipv4(ip)) => {
            let header = ip.header();
            let declared = usize::from(header.total_len()).saturating_sub(header.slice().len());
            (header.source_addr().into(), header.destination_addr().into(), ip.payload(), declared)
        }
        Some(LaxNetSlice::Ipv6(ip)) => {
            let header = ip.header();
            let extensions = ip.extensions().slice().len();
            let declared = usize::from(header.payload_length()).saturating_sub(extensions);
            (header.source_addr().into(), header.destination_addr().into(), ip.payload(), declared)
        }
        _ => return Packet::Other,
    };
    let Some(TransportSlice::Tcp(tcp)) = packet.transport.as_ref() else {
        return match carried.ip_number.0 {
            TCP if !carried.fragmented => Packet::Cut,
            other if TUNNELS.contains(&other) => match find(carried.payload) {
                Packet::Other => Packet::Ip,
                within => within,
            },
            _ => Packet::Ip,
        };
    };
    Packet::Tcp(Segment {
        from: SocketAddr::new(from, tcp.source_port()),
        to: SocketAddr::new(to, tcp.destination_port()),
        sequence: tcp.sequence_number(),
        syn: tcp.syn(),
        ack: tcp.ack(),
        fin: tcp.fin(),
        rst: tcp.rst(),
        payload: tcp.payload(),
        cut: if carried.incomplete { declared.saturating_sub(carried.payload.len()) } else { 0 },
    })
}

#[cfg(test)]
mod tests;
