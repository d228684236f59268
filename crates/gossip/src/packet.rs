//! The layers of a UDP packet, from the inside out: compound messages, compression, a checksum, and encryption.
use std::borrow::Cow;

use bytes::Bytes;

use crate::{
    keyring::{Keyring, OpenError, SealVersion},
    lzw::{self, LzwError},
    message::{Compressed, Kind, decode, encode},
    trouble::Refusal,
};

/// The maximum size in bytes to which a compressed message in a packet may expand.
pub const PACKET_EXPANDED_BYTES_MAX: usize = 256 * 1024;

/// The size of a compound message's header, which precedes the lengths of its parts.
pub(crate) const COMPOUND_HEADER_BYTES: usize = 2;
/// The overhead in bytes for each part of a compound message: its length field.
pub(crate) const COMPOUND_ENTRY_BYTES: usize = 2;
/// The maximum number of parts in one compound message.
pub(crate) const COMPOUND_MESSAGES_MAX: usize = 255;

/// Combines messages into one compound message. At most [`COMPOUND_MESSAGES_MAX`] are taken, each shorter than 64 KiB.
pub(crate) fn compound(messages: &[Bytes]) -> Vec<u8> {
    let messages = &messages[..messages.len().min(COMPOUND_MESSAGES_MAX)];
    let mut joined = vec![Kind::Compound as u8, messages.len() as u8];
    for message in messages {
        joined.extend_from_slice(&(message.len() as u16).to_be_bytes());
    }
    for message in messages {
        joined.extend_from_slice(message);
    }
    joined
}

/// Splits the body of a compound message into its complete parts. The flag is true if the message was truncated.
pub(crate) fn split_compound(bytes: &[u8]) -> Result<(Vec<&[u8]>, bool), Refusal> {
    let (&count, rest) = bytes.split_first().ok_or(Refusal::Truncated)?;
    let (lengths, mut rest) = rest.split_at_checked(usize::from(count) * 2).ok_or(Refusal::Truncated)?;
    let mut parts = Vec::with_capacity(count.into());
    for length in lengths.as_chunks().0 {
        let length = u16::from_be_bytes(*length);
        let Some((part, more)) = rest.split_at_checked(length.into()) else { return Ok((parts, true)) };
        parts.push(part);
        rest = more;
    }
    Ok((parts, false))
}

/// Compresses a message.
pub(crate) fn compress(message: &[u8]) -> Vec<u8> {
    encode(Kind::Compressed, &Compressed { algo: 0, buf: lzw::compress(message).into() })
}

/// Decompresses the body of a compressed message.
pub(crate) fn expand(bytes: &[u8], bytes_max: usize) -> Result<Vec<u8>, Refusal> {
    let Compressed { algo: 0, buf } = decode(bytes).map_err(|_| Refusal::Malformed)? else {
        return Err(Refusal::Malformed);
    };
    lzw::decompress(&buf, bytes_max).map_err(|error| match error {
        LzwError::Invalid => Refusal::Malformed,
        LzwError::TooLong(bytes_max) => Refusal::TooLong(bytes_max),
    })
}

/// Makes a packet of a message: compressed if that makes it shorter, with a `checksum` for members that understand it, encrypted if
/// there is a `key`.
pub(crate) fn pack(message: Vec<u8>, checksum: bool, key: Option<(&Keyring, SealVersion)>) -> Option<Vec<u8>> {
    let packed = compress(&message);
    let mut message = if packed.len() < message.len() { packed } else { message };
    if checksum {
        let mut checked = vec![Kind::Checksummed as u8];
        checked.extend_from_slice(&crc32fast::hash(&message).to_be_bytes());
        checked.append(&mut message);
        message = checked;
    }
    let Some((keyring, version)) = key else { return Some(message) };
    let mut sealed = Vec::new();
    keyring.seal(version, &[], &message, &mut sealed).then_some(sealed)
}

/// Decrypts a packet and checks its checksum.
pub(crate) fn unpack<'a>(packet: &'a [u8], keyring: &Keyring, verify_incoming: bool) -> Result<Cow<'a, [u8]>, Refusal> {
    if packet.first() == Some(&(Kind::Labelled as u8)) {
        return Err(Refusal::Labelled);
    }
    let mut message = Cow::Borrowed(packet);
    if !keyring.is_empty() {
        match keyring.open(&[], packet) {
            Ok(plain) => message = Cow::Owned(plain),
            Err(_) if !verify_incoming => {}
            Err(OpenError::NotSealed) => return Err(Refusal::InClear),
            Err(OpenError::NoKeyFits) if looks_clear(packet) => return Err(Refusal::InClear),
            Err(OpenError::NoKeyFits | OpenError::Padding) => return Err(Refusal::OtherKey),
        }
    }
    let Some((&[kind, a, b, c, d], rest)) = message.split_first_chunk::<5>() else { return Ok(message) };
    if kind != Kind::Checksummed as u8 {
        return Ok(message);
    }
    if crc32fast::hash(rest) != u32::from_be_bytes([a, b, c, d]) {
        return Err(Refusal::Checksum);
    }
    Ok(match message {
        Cow::Borrowed(message) => Cow::Borrowed(&message[5..]),
        Cow::Owned(mut message) => Cow::Owned(message.split_off(5)),
    })
}

/// Returns whether bytes that no key decrypts are a probe in clear. The first byte does not tell, because the version byte of an encrypted
/// packet equals the type byte of a ping or an indirect ping. Both kinds of probe have the key `SeqNo`, and with its MessagePack header
/// that is six bytes, too many to occur by chance in a nonce or a ciphertext.
fn looks_clear(packet: &[u8]) -> bool {
    const SEQ_NO_KEY: &[u8] = b"\xa5SeqNo";
    packet.windows(SEQ_NO_KEY.len()).any(|window| window == SEQ_NO_KEY)
}

/// Returns the refusal reason for a message that cannot be parsed as plaintext: that it is encrypted if it looks so, and otherwise that
/// it is malformed.
pub(crate) fn unreadable(first: u8, length: usize) -> Refusal {
    if first <= 1 && length >= SealVersion::Plain.overhead() { Refusal::Encrypted } else { Refusal::Malformed }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn keyring(byte: u8) -> Keyring {
        Keyring::new([[byte; 16]]).unwrap()
    }

    proptest! {
        #[test]
        fn a_packet_comes_back(message: Vec<u8>, encrypted: bool) {
            let keyring = if encrypted { keyring(1) } else { Keyring::default() };
            let key = encrypted.then_some((&keyring, SealVersion::Plain));
            let packet = pack(message.clone(), true, key).unwrap();
            let mut back = unpack(&packet, &keyring, true).unwrap().into_owned();
            if back != message {
                prop_assert_eq!(back[0], Kind::Compressed as u8);
                back = expand(&back[1..], PACKET_EXPANDED_BYTES_MAX).unwrap();
            }
            prop_assert_eq!(back, message);
        }

        #[test]
        fn compound_messages_come_back(messages in proptest::collection::vec(any::<Vec<u8>>(), 0..255)) {
            let messages: Vec<Bytes> = messages.into_iter().map(Bytes::from).collect();
            let joined = compound(&messages);
            let (parts, cut) = split_compound(&joined[1..]).unwrap();
            prop_assert!(!cut);
            prop_assert_eq!(parts, messages);
        }
    }

    #[test]
    fn a_refused_packet_says_why() {
        let ping = encode(Kind::Ping, &crate::message::Ping { seq_no: 1, node: "a".into(), ..Default::default() });
        let sealed = pack(ping.clone(), false, Some((&keyring(2), SealVersion::Plain))).unwrap();
        assert_eq!(unpack(&ping, &keyring(1), true), Err(Refusal::InClear));
        assert_eq!(unpack(&sealed, &keyring(1), true), Err(Refusal::OtherKey));
        assert_eq!(unpack(&ping, &keyring(1), false).as_deref(), Ok(&ping[..]), "while a pool moves to encryption");
        let mut damaged = pack(ping, true, None).unwrap();
        *damaged.last_mut().unwrap() ^= 1;
        assert_eq!(unpack(&damaged, &Keyring::default(), true), Err(Refusal::Checksum));
        assert_eq!(unpack(&[244, 1, b'x', 0], &Keyring::default(), true), Err(Refusal::Labelled));
    }

    #[test]
    fn a_nonce_that_begins_like_a_probe_does_not_hide_another_key() {
        let ping = encode(Kind::Ping, &crate::message::Ping { seq_no: 1, node: "a".into(), ..Default::default() });
        let indirect = encode(Kind::IndirectPing, &crate::message::IndirectPing::default());
        for (clear, version) in [(ping, SealVersion::Padded), (indirect, SealVersion::Plain)] {
            // Trailing bytes after a probe are allowed. They make this plaintext probe long enough to be mistaken for an encrypted
            // packet.
            let clear = [clear, vec![0; version.overhead()]].concat();
            assert_eq!(unpack(&clear, &keyring(1), true), Err(Refusal::InClear));

            let mut sealed = pack(clear.clone(), false, Some((&keyring(2), version))).unwrap();
            // The version byte is the probe's type byte. The nonce gets the headers of its map and of its first key.
            assert_eq!(sealed[0], clear[0]);
            sealed[1..3].copy_from_slice(&clear[1..3]);
            assert_eq!(unpack(&sealed, &keyring(1), true), Err(Refusal::OtherKey));
        }
    }

    #[test]
    fn a_cut_compound_message_keeps_what_is_whole() {
        let joined = compound(&[Bytes::from_static(b"one"), Bytes::from_static(b"two")]);
        let (parts, cut) = split_compound(&joined[1..joined.len() - 1]).unwrap();
        assert_eq!((parts, cut), (vec![&b"one"[..]], true));
        assert_eq!(split_compound(&[3, 0, 1]), Err(Refusal::Truncated));
    }
}
