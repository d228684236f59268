//! Decoding and dispatch of incoming packets.
use std::{net::SocketAddr, time::Instant};

use super::Memberlist;
use crate::{
    delegate::Delegate,
    message::{Ack, Alive, Dead, IndirectPing, Kind, Nack, Ping, Suspect, decode},
    node::check_names,
    packet::{PACKET_EXPANDED_BYTES_MAX, expand, split_compound, unpack, unreadable},
    trouble::Refusal,
};

/// Deepest nesting of compound messages.
const NESTING_MAX: u32 = 4;

impl<D: Delegate> Memberlist<D> {
    /// Handles a packet from `from`.
    pub fn receive_packet(&mut self, from: SocketAddr, packet: &[u8], now: Instant) {
        let taken = unpack(packet, &self.config.keyring, self.config.verify_incoming)
            .and_then(|message| self.take(from, &message, 0, now));
        if let Err(refusal) = taken {
            self.troubles.note(from.ip(), None, refusal, now);
        }
    }

    fn take(&mut self, from: SocketAddr, message: &[u8], depth: u32, now: Instant) -> Result<(), Refusal> {
        let Some((&first, body)) = message.split_first() else { return Err(Refusal::Truncated) };
        // The version byte of an encrypted packet equals the type byte of a ping or an indirect ping. So a message that
        // fails to decode may be encrypted.
        let malformed = |_| unreadable(first, message.len());
        match Kind::of(first) {
            Some(Kind::Compound) if depth >= NESTING_MAX => return Err(Refusal::Malformed),
            // Members only compress whole packets. Nested compression is refused, because each part could expand again
            // and the packet would take seconds to process.
            Some(Kind::Compressed) if depth > 0 => return Err(Refusal::Malformed),
            Some(Kind::Compound) => {
                let (parts, cut) = split_compound(body)?;
                for part in parts {
                    self.take(from, part, depth + 1, now)?;
                }
                if cut {
                    return Err(Refusal::Truncated);
                }
            }
            Some(Kind::Compressed) => {
                let message = expand(body, PACKET_EXPANDED_BYTES_MAX)?;
                self.take(from, &message, depth + 1, now)?;
            }
            Some(Kind::Ping) => {
                let ping: Ping<'_> = decode(body).map_err(malformed)?;
                check_names([&ping.node, &ping.source_node])?;
                self.answer_ping(from, &ping, now);
            }
            Some(Kind::IndirectPing) => {
                let request: IndirectPing<'_> = decode(body).map_err(malformed)?;
                check_names([&request.node, &request.source_node])?;
                self.relay(from, &request, now);
            }
            Some(Kind::Ack) => self.acked(&decode::<Ack<'_>>(body).map_err(malformed)?, now),
            Some(Kind::Nack) => self.nacked(decode::<Nack>(body).map_err(malformed)?),
            Some(Kind::Alive) => {
                if !self.config.allows(from.ip()) {
                    return Err(Refusal::Network);
                }
                let alive: Alive<'_> = decode(body).map_err(malformed)?;
                check_names([&alive.node])?;
                self.alive(from, &alive, now);
            }
            Some(Kind::Suspect) => {
                let Suspect { incarnation, node, from } = decode(body).map_err(malformed)?;
                check_names([&node, &from])?;
                self.suspect(&node, &from, incarnation, now);
            }
            Some(Kind::Dead) => {
                let Dead { incarnation, node, from } = decode(body).map_err(malformed)?;
                check_names([&node, &from])?;
                self.dead(&node, &from, incarnation, None, now);
            }
            Some(Kind::User) => self.delegate.message(body, now),
            _ => return Err(Refusal::Malformed),
        }
        Ok(())
    }
}
