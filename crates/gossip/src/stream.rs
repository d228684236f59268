//! Framing, encryption and compression of the messages on TCP streams. An unencrypted message has no length prefix, so
//! its end is found by scanning its MessagePack values.
use proconsul_msgpack::{Scan, Scanner};

use crate::{
    keyring::{Keyring, SealVersion},
    message::{Kind, PushPullHeader, UserHeader, decode},
    packet::{compress, expand},
    trouble::Refusal,
};

/// The maximum size of a message on a stream before decompression, in bytes.
pub const STREAM_BYTES_MAX: usize = 20 * 1024 * 1024;

/// The maximum size of a message on a stream after decompression, in bytes.
pub const STREAM_EXPANDED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes before the ciphertext of a stream: type and length.
const SEALED_HEADER_BYTES: usize = 5;

/// Reassembles, from the chunks that are read from a TCP stream, the single message that the peer sends on it.
#[derive(Debug, Default)]
pub struct Assembler {
    bytes: Vec<u8>,
    stage: Stage,
}

/// The parser's position within a memberlist message that is arriving on a TCP stream.
#[derive(Debug, Default)]
enum Stage {
    /// The parser waits for the message's first byte, which is its type. For an encrypted message it also waits for the length after it.
    #[default]
    Head,
    /// MessagePack values, the first of which begins at offset `from`.
    Values { kind: Kind, scanner: Scanner, from: usize, values: u64, header_read: bool, raw: u64 },
    /// The rest of the message, such as a ciphertext, needs no parsing. The parser waits until the message has this many bytes in total.
    Raw(usize),
}

impl Assembler {
    /// Adds the next bytes of the stream. Returns true once the message is complete. Any further bytes are ignored.
    ///
    /// # Errors
    /// The bytes are not a valid message, or the message is too long.
    pub fn feed(&mut self, chunk: &[u8]) -> Result<bool, Refusal> {
        if self.bytes.len() + chunk.len() > STREAM_BYTES_MAX + SEALED_HEADER_BYTES {
            return Err(Refusal::TooLong(STREAM_BYTES_MAX));
        }
        let mut scanned = self.bytes.len();
        self.bytes.extend_from_slice(chunk);
        loop {
            match &mut self.stage {
                Stage::Head => match begin(&self.bytes)? {
                    Some(stage) => {
                        scanned = scanned.max(1);
                        self.stage = stage;
                    }
                    None => return Ok(false),
                },
                Stage::Raw(length) => {
                    let is_whole = self.bytes.len() >= *length;
                    self.bytes.truncate(*length);
                    return Ok(is_whole);
                }
                Stage::Values { kind, scanner, from, values, header_read, raw } => {
                    if *values == 0 {
                        let length = scanned.saturating_add(usize::try_from(*raw).unwrap_or(usize::MAX));
                        if length > STREAM_BYTES_MAX {
                            return Err(Refusal::TooLong(STREAM_BYTES_MAX));
                        }
                        self.stage = Stage::Raw(length);
                        continue;
                    }
                    match scanner.feed(&self.bytes[scanned..]).map_err(|_| Refusal::Malformed)? {
                        Scan::More => return Ok(false),
                        Scan::Complete { used } => scanned += used,
                    }
                    *values -= 1;
                    if !*header_read {
                        *header_read = true;
                        (*values, *raw) = what_follows(*kind, &self.bytes[*from..scanned])?;
                    }
                }
            }
        }
    }

    /// The message, once it is whole.
    pub fn into_message(self) -> Vec<u8> {
        self.bytes
    }
}

/// Reads a message's type, and its length if it has one.
fn begin(bytes: &[u8]) -> Result<Option<Stage>, Refusal> {
    let Some(&first) = bytes.first() else { return Ok(None) };
    let kind = Kind::of(first).ok_or(Refusal::Malformed)?;
    match kind {
        Kind::Labelled => Err(Refusal::Labelled),
        Kind::Encrypted => {
            let Some(length) = bytes.get(1..SEALED_HEADER_BYTES) else { return Ok(None) };
            let length = length.iter().fold(0, |length, byte| length << 8 | usize::from(*byte));
            if length > STREAM_BYTES_MAX {
                return Err(Refusal::TooLong(STREAM_BYTES_MAX));
            }
            Ok(Some(Stage::Raw(SEALED_HEADER_BYTES + length)))
        }
        Kind::Compressed | Kind::PushPull | Kind::User | Kind::Ping | Kind::Ack | Kind::Error => {
            let scanner = Scanner::new();
            Ok(Some(Stage::Values { kind, scanner, from: 1, values: 1, header_read: false, raw: 0 }))
        }
        _ => Err(Refusal::Malformed),
    }
}

/// Returns how many MessagePack values, and how many raw bytes after them, follow a message's first value.
fn what_follows(kind: Kind, first: &[u8]) -> Result<(u64, u64), Refusal> {
    let count = |number: i64| u64::try_from(number).map_err(|_| Refusal::Malformed);
    match kind {
        Kind::PushPull => {
            let header: PushPullHeader = decode(first).map_err(|_| Refusal::Malformed)?;
            Ok((count(header.nodes)?, count(header.user_state_len)?))
        }
        Kind::User => {
            let header: UserHeader = decode(first).map_err(|_| Refusal::Malformed)?;
            Ok((0, count(header.user_msg_len)?))
        }
        _ => Ok((0, 0)),
    }
}

/// Makes a message ready for a stream: compressed, and encrypted if there is a `key`.
pub(crate) fn pack(message: Vec<u8>, key: Option<(&Keyring, SealVersion)>) -> Option<Vec<u8>> {
    let message = compress(&message);
    let Some((keyring, version)) = key else { return Some(message) };
    let length = u32::try_from(version.sealed_len(message.len())).ok()?;
    let mut sealed = vec![Kind::Encrypted as u8];
    sealed.extend_from_slice(&length.to_be_bytes());
    let header = sealed.clone();
    keyring.seal(version, &header, &message, &mut sealed).then_some(sealed)
}

/// Decrypts and decompresses a message. The result begins with the type byte of the inner message.
pub(crate) fn unpack(mut message: Vec<u8>, keyring: &Keyring, verify_incoming: bool) -> Result<Vec<u8>, Refusal> {
    if message.first() == Some(&(Kind::Encrypted as u8)) {
        if keyring.is_empty() {
            return Err(Refusal::Encrypted);
        }
        let (header, sealed) = message.split_at_checked(SEALED_HEADER_BYTES).ok_or(Refusal::Truncated)?;
        message = keyring.open(header, sealed).map_err(|_| Refusal::OtherKey)?;
    } else if !keyring.is_empty() && verify_incoming {
        return Err(Refusal::InClear);
    }
    if message.first() == Some(&(Kind::Compressed as u8)) {
        message = expand(&message[1..], STREAM_EXPANDED_BYTES_MAX)?;
    }
    Ok(message)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::message::{PushNode, append, encode};

    fn exchange(nodes: usize, state: &[u8]) -> Vec<u8> {
        let header = PushPullHeader { nodes: nodes as i64, user_state_len: state.len() as i64, join: true };
        let mut message = encode(Kind::PushPull, &header);
        for _ in 0..nodes {
            append(
                &mut message,
                &PushNode { name: "node".into(), addr: vec![127, 0, 0, 1].into(), ..Default::default() },
            );
        }
        message.extend_from_slice(state);
        message
    }

    proptest! {
        #[test]
        fn a_message_is_whole_at_its_last_byte(nodes in 0..5_usize, state: Vec<u8>, packed: bool, encrypted: bool, cut in 1..99_usize) {
            let message = exchange(nodes, &state);
            let keyring = Keyring::new([[1; 32]]).unwrap();
            let key = encrypted.then_some((&keyring, SealVersion::Plain));
            let wire = if packed || encrypted { pack(message.clone(), key).unwrap() } else { message.clone() };
            let mut assembler = Assembler::default();
            let mut rest = &wire[..];
            while !rest.is_empty() {
                let (chunk, more) = rest.split_at(cut.min(rest.len()));
                rest = more;
                prop_assert_eq!(assembler.feed(chunk).unwrap(), rest.is_empty());
            }
            let keyring = if encrypted { keyring } else { Keyring::default() };
            prop_assert_eq!(unpack(assembler.into_message(), &keyring, true).unwrap(), message);
        }

        #[test]
        fn any_bytes_are_taken_or_refused(bytes: Vec<u8>) {
            let mut assembler = Assembler::default();
            if assembler.feed(&bytes) == Ok(true) {
                let _ = unpack(assembler.into_message(), &Keyring::default(), true);
            }
        }
    }

    #[test]
    fn bytes_behind_a_message_do_not_matter() {
        let keyring = Keyring::new([[1; 32]]).unwrap();
        let message = exchange(1, b"state");
        let mut wire = pack(message.clone(), Some((&keyring, SealVersion::Plain))).unwrap();
        wire.extend_from_slice(b"more");
        let mut assembler = Assembler::default();
        assert_eq!(assembler.feed(&wire), Ok(true));
        assert_eq!(unpack(assembler.into_message(), &keyring, true), Ok(message));
    }

    #[test]
    fn a_declared_length_is_checked_before_anything_arrives() {
        let feed = |bytes: &[u8]| Assembler::default().feed(bytes);
        assert_eq!(feed(&[10, 0xff, 0xff, 0xff, 0xff]), Err(Refusal::TooLong(STREAM_BYTES_MAX)));
        let header =
            |nodes, user_state_len| encode(Kind::PushPull, &PushPullHeader { nodes, user_state_len, join: false });
        assert_eq!(feed(&header(0, i64::MAX)), Err(Refusal::TooLong(STREAM_BYTES_MAX)));
        assert_eq!(feed(&header(i64::MAX, 0)), Ok(false), "values are counted down as they arrive");
        assert_eq!(feed(&header(-1, 0)), Err(Refusal::Malformed));
        assert_eq!(feed(b"GET / HTTP/1.1\r\n"), Err(Refusal::Malformed));
        assert_eq!(feed(&[244, 1, b'x']), Err(Refusal::Labelled));
    }
}
