//! Packets that arrive one after another.
use std::time::Duration;

use proconsul_gossip::{Memberlist, Serf};

use super::{
    machine::{Machine, Subject, address},
    seal::Layers,
};

/// Time after a packet, by the upper two bits of its length.
const PAUSES: [Duration; 4] =
    [Duration::ZERO, Duration::from_millis(200), Duration::from_secs(2), Duration::from_secs(60)];

/// Input: layers around the packets, then packets, each after its length in two bytes. The upper two bits of a length choose the time
/// that passes after the packet.
pub fn gossip_packets(data: &[u8]) {
    let Some((&facts, packets)) = data.split_first() else { return };
    let layers = Layers::of(facts);
    take::<Memberlist<()>>(layers, packets, data);
    take::<Serf>(layers, packets, data);
}

fn take<M: Machine>(layers: Layers, packets: &[u8], input: &[u8]) {
    let mut subject = Subject::<M>::new(layers.has_key);
    let mut rest = packets;
    while let Some((&[high, low], behind)) = rest.split_first_chunk() {
        let length = usize::from(high & 0x3f) << 8 | usize::from(low);
        let (packet, behind) = behind.split_at(length.min(behind.len()));
        let packet = layers.packet(packet);
        subject.with(|member, now| member.receive_packet(address(2), &packet, now));
        subject.pass(PAUSES[usize::from(high >> 6)]);
        rest = behind;
    }
    subject.check(input);
}

/// Encodes packets as the target reads them, each followed by a pause of this number.
pub(super) fn input(facts: u8, packets: &[(Vec<u8>, u8)]) -> Vec<u8> {
    let mut input = vec![facts];
    for (packet, pause) in packets {
        input.extend_from_slice(&(packet.len() as u16 | u16::from(*pause) << 14).to_be_bytes());
        input.extend_from_slice(packet);
    }
    input
}
