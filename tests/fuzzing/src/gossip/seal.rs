//! Messages inside of packets and streams: compressed, with a checksum, encrypted. It is written apart from the crate under test, and
//! with a fixed nonce, so that an input always gives the same bytes.
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use proconsul_msgpack::{Value, from_slice, to_vec};
use weezl::{BitOrder, decode::Decoder, encode::Encoder};

/// Key of encrypted pools.
pub(super) const KEY: [u8; 32] = [7; 32];

const COMPRESSED: u8 = 9;
const ENCRYPTED: u8 = 10;
const CHECKSUMMED: u8 = 12;

/// Layers around a message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Layers {
    /// The pool has a key.
    pub(super) has_key: bool,
    encrypted: bool,
    compressed: bool,
    checksummed: bool,
}

impl Layers {
    /// Reads the layers from the bits of an input's first byte. No bit is set for a message in clear.
    pub(super) fn of(facts: u8) -> Self {
        let bit = |number: u8| facts >> number & 1 == 1;
        Self { has_key: bit(0), encrypted: bit(0) && !bit(1), compressed: bit(2), checksummed: bit(3) }
    }

    /// Makes a packet of a message.
    pub(super) fn packet(self, message: &[u8]) -> Vec<u8> {
        let mut message = if self.compressed { compress(message) } else { message.to_vec() };
        if self.checksummed {
            let sum = crc32fast::hash(&message).to_be_bytes();
            message = [&[CHECKSUMMED], &sum[..], &message].concat();
        }
        if self.encrypted { seal(&[], &message) } else { message }
    }

    /// Makes the bytes of a stream of a message.
    pub(super) fn stream(self, message: &[u8]) -> Vec<u8> {
        let message = if self.compressed { compress(message) } else { message.to_vec() };
        if !self.encrypted {
            return message;
        }
        let length = (1 + NONCE_LEN + message.len() + AES_256_GCM.tag_len()) as u32;
        let header = [&[ENCRYPTED], &length.to_be_bytes()[..]].concat();
        [&header[..], &seal(&header, &message)].concat()
    }
}

fn compress(message: &[u8]) -> Vec<u8> {
    let packed = Encoder::new(BitOrder::Lsb, 8).encode(message).expect("any bytes can be compressed");
    let body = Value::Map(vec![("Algo".into(), Value::Int(0)), ("Buf".into(), Value::Bytes(packed.into()))]);
    [&[COMPRESSED], &to_vec(&body).expect("it is short")[..]].concat()
}

/// Returns the message in a packet or stream that a member sent in clear.
pub(super) fn open(sent: &[u8]) -> Vec<u8> {
    let sent = if sent.first() == Some(&CHECKSUMMED) { &sent[5..] } else { sent };
    let Some((&COMPRESSED, body)) = sent.split_first() else { return sent.to_vec() };
    let body: Value = from_slice(body).expect("a member sent it");
    let packed = match body.get("Buf") {
        Some(Value::Bytes(packed)) => &packed[..],
        Some(Value::Str(packed)) => packed.as_bytes(),
        other => panic!("{other:?}"),
    };
    Decoder::new(BitOrder::Lsb, 8).decode(packed).expect("a member sent it")
}

fn seal(associated: &[u8], message: &[u8]) -> Vec<u8> {
    let nonce = [5; NONCE_LEN];
    let mut text = message.to_vec();
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &KEY).expect("it has 32 bytes"));
    key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(associated), &mut text)
        .expect("it is short");
    [&[1], &nonce[..], &text].concat()
}
