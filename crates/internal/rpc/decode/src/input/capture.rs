//! pcap and pcapng: packets with their times.

use std::{io::Read, time::Duration};

use pcap_parser::{Block, PcapBlockOwned, PcapError, create_reader, traits::PcapNGPacketBlock};

use super::{InputError, Item, Options, drain, findings::EmptyReason, packet, tcp::Tcp};
use crate::Decoder;

/// Largest block of a capture that is read. Packets are smaller, but a block may hold the keys of many TLS sessions.
pub const BLOCK_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Initial buffer size, enough for tcpdump's largest packet. It grows for larger blocks.
const BUFFER_BYTES: usize = 1024 * 1024;

/// The maximum number of network interfaces that are tracked for one section of a pcapng file.
pub const INTERFACES_MAX: usize = 4096;

/// Mask of the link type in a pcap's field; the other bits are about checksums.
const LINK_TYPE: i32 = 0x03ff_ffff;

/// Interface that packets were captured on.
#[derive(Clone, Copy, Debug)]
struct Interface {
    link: i32,
    /// The number of timestamp units in one second.
    resolution: u64,
    /// The offset in seconds that is added to the timestamps of this interface's packets.
    offset: i64,
}

/// State of reading a capture.
struct CaptureReader<'e> {
    decoder: Decoder,
    tcp: Tcp,
    interfaces: Vec<Interface>,
    /// Time of the first packet.
    begun: Option<Duration>,
    secrets: bool,
    each: &'e mut dyn FnMut(Item),
}

pub(super) fn read(
    source: impl Read + Send,
    options: &Options,
    each: &mut dyn FnMut(Item),
) -> Result<EmptyReason, InputError> {
    let mut reader = create_reader(BUFFER_BYTES, source).map_err(|error| broken(&error, 0))?;
    let mut reading = CaptureReader {
        decoder: Decoder::default(),
        tcp: Tcp::new(&options.ports),
        interfaces: Vec::new(),
        begun: None,
        secrets: false,
        each,
    };
    let (mut blocks, mut room, mut asked_again) = (0u64, BUFFER_BYTES, false);
    let ended = loop {
        match reader.next() {
            Ok((length, block)) => {
                reading.block(block);
                blocks += 1;
                asked_again = false;
                reader.consume(length);
            }
            Err(PcapError::Eof) => break None,
            Err(PcapError::Incomplete(_)) => {
                if asked_again && reader.reader_exhausted() {
                    break Some(format!("it ends within a block, after {blocks} blocks"));
                }
                if asked_again {
                    room *= 2;
                    if room > BLOCK_BYTES_MAX || !reader.grow(room) {
                        break Some(format!("a block is too large, after {blocks} blocks"));
                    }
                }
                asked_again = true;
                if reader.refill().is_err() {
                    break Some(format!("it cannot be read further, after {blocks} blocks"));
                }
            }
            Err(error) => break Some(broken(&error, blocks).to_string()),
        }
    };
    Ok(reading.finish(ended))
}

fn broken(error: &PcapError<&[u8]>, blocks: u64) -> InputError {
    let why = match error {
        PcapError::UnexpectedEof => "it ends within a block".to_owned(),
        PcapError::Eof => "it is empty".to_owned(),
        PcapError::ReadError => "it cannot be read on".to_owned(),
        PcapError::HeaderNotRecognized => "it is no pcap and no pcapng".to_owned(),
        // The parser's own message is not used, as it may quote the file.
        _ => "it makes no sense".to_owned(),
    };
    InputError::Form(format!("{why}, after {blocks} blocks"))
}

impl CaptureReader<'_> {
    fn block(&mut self, block: PcapBlockOwned<'_>) {
        match block {
            PcapBlockOwned::LegacyHeader(header) => {
                let resolution = if header.is_nanosecond_precision() { 1_000_000_000 } else { 1_000_000 };
                self.interfaces = vec![Interface { link: header.network.0 & LINK_TYPE, resolution, offset: 0 }];
            }
            PcapBlockOwned::Legacy(packet) => {
                let Some(interface) = self.interfaces.first().copied() else { return };
                let parts = u64::from(packet.ts_usec) * (1_000_000_000 / interface.resolution);
                let at = Duration::from_secs(packet.ts_sec.into()) + Duration::from_nanos(parts);
                self.packet(interface, at, packet.data);
            }
            PcapBlockOwned::NG(Block::SectionHeader(_)) => self.interfaces.clear(),
            PcapBlockOwned::NG(Block::InterfaceDescription(interface)) => {
                if self.interfaces.len() < INTERFACES_MAX {
                    let resolution =
                        interface.ts_resolution().filter(|resolution| *resolution > 0).unwrap_or(1_000_000);
                    let offset = interface.ts_offset();
                    self.interfaces.push(Interface { link: interface.linktype.0, resolution, offset });
                }
            }
            PcapBlockOwned::NG(Block::EnhancedPacket(packet)) => {
                let Some(interface) = self.interfaces.get(packet.if_id as usize).copied() else { return };
                let units = u64::from(packet.ts_high) << 32 | u64::from(packet.ts_low);
                let at = interface.time(units);
                self.packet(interface, at, packet.packet_data());
            }
            PcapBlockOwned::NG(Block::SimplePacket(packet)) => {
                let Some(interface) = self.interfaces.first().copied() else { return };
                let at = self.begun.unwrap_or_default();
                self.packet(interface, at, packet.packet_data());
            }
            PcapBlockOwned::NG(Block::DecryptionSecrets(_)) => self.secrets = true,
            PcapBlockOwned::NG(_) => {}
        }
    }

    fn packet(&mut self, interface: Interface, at: Duration, bytes: &[u8]) {
        let begun = *self.begun.get_or_insert(at);
        self.tcp.packet(&mut self.decoder, at.saturating_sub(begun), &packet::of(interface.link, bytes));
        drain(&mut self.decoder, self.each);
    }

    fn finish(self, ended: Option<String>) -> EmptyReason {
        let Self { mut decoder, tcp, each, .. } = self;
        if self.secrets {
            each(Item::Note("it has secrets of TLS sessions, which are not used: TLS stays encrypted".to_owned()));
        }
        let mut notes = Vec::new();
        let why = tcp.finish(&mut decoder, &mut |note| notes.push(note));
        decoder.finish();
        drain(&mut decoder, each);
        notes.extend(ended.map(|why| format!("the capture cannot be read on: {why}")));
        notes.into_iter().for_each(|note| each(Item::Note(note)));
        why
    }
}

impl Interface {
    /// Converts a time in this interface's units to the time since 1970.
    fn time(&self, units: u64) -> Duration {
        let seconds = (units / self.resolution).saturating_add_signed(self.offset);
        let part = u128::from(units % self.resolution) * 1_000_000_000 / u128::from(self.resolution);
        // `part` is less than a billion nanoseconds, so the cast loses nothing.
        Duration::new(seconds, part as u32)
    }
}
