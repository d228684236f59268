//! A message whose gaps are filled is the message without gaps.
use std::net::SocketAddrV6;

use bytes::Bytes;
use proconsul_compact::{Gaps, SHARED_BYTES_MIN, encode_verified, lending};
use serde::{Deserialize, Serialize, Serializer};

#[derive(Serialize, Deserialize)]
struct Node {
    content: Bytes,
    #[serde(serialize_with = "without_length")]
    children: Vec<Self>,
    size: Option<bytesize::ByteSize>,
    address: Option<SocketAddrV6>,
}

/// The encoder replaces the head of such a list at its end, which moves the gaps within it.
fn without_length<S: Serializer>(children: &[Node], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(children.iter().filter(|_| true))
}

fn tree(random: &mut fastrand::Rng, buffer: &Bytes, depth: u8, has_two_forms: bool) -> Node {
    Node {
        content: buffer.slice(random.usize(..100)..if depth == 2 || random.u8(..8) == 0 { buffer.len() } else { 100 }),
        children: (0..if depth > 0 { random.u8(12..20) } else { 0 })
            .map(|_| tree(random, buffer, depth - 1, has_two_forms))
            .collect(),
        size: has_two_forms.then(|| bytesize::ByteSize(random.u64(..1 << 40))),
        address: has_two_forms.then(|| SocketAddrV6::new(1.into(), 80, 0, 3)),
    }
}

#[test]
fn gaps_change_no_byte_of_a_message() {
    let buffer = Bytes::from_iter((0..251).cycle().take(SHARED_BYTES_MIN + 100));
    for seed in 0..12 {
        let has_two_forms = seed % 3 == 0;
        let value = tree(&mut fastrand::Rng::with_seed(seed), &buffer, 2, has_two_forms);
        let (mut expected, mut message, mut gaps) = (vec![7], vec![7], Gaps::default());
        encode_verified::<Node>(&mut expected, None, &value).unwrap();
        lending(&buffer, || encode_verified::<Node>(&mut message, Some(&mut gaps), &value)).unwrap();
        assert_eq!(gaps.places.is_empty(), has_two_forms);
        for (&place, content) in gaps.places.iter().zip(&gaps.contents).rev() {
            message = [&message[..place], content, &message[place..]].concat();
        }
        assert!(message == expected, "seed {seed}");
    }
}
