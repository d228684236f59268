//! Depth, memory and malformed messages.
use std::collections::BTreeMap;

use bytes::Bytes;
use proconsul_compact::{Budget, ELEMENT_BYTES, Parts, decode, decode_verified, encode_into};
use serde::{Deserialize, Serialize, de::IgnoredAny};
use serde_json::{Value, json};

use crate::{BUDGET, converted, encoded};

fn message(value: &[u8], table: &[u8]) -> Vec<u8> {
    let length = |bytes: usize| u32::try_from(bytes).unwrap().to_be_bytes();
    [&[0xc9][..], &length(4 + value.len() + table.len()), &[0x50], &length(value.len()), value, table].concat()
}

#[test]
fn the_sender_refuses_the_depth_that_the_receiver_refuses() {
    let nested = |depth| (0..depth).fold(Value::Null, |inner, _| Value::Array(vec![inner]));
    assert_eq!(converted::<Value>(&nested(192)).unwrap(), nested(192));
    assert!(encode_into(&mut Vec::new(), &nested(193)).unwrap_err().to_string().contains("nested deeper than 192"));

    let deep = message(&[&[0x91; 100_000][..], &[0xc0]].concat(), &[]);
    assert!(decode::<Value>(&deep, BUDGET).unwrap_err().to_string().contains("nested deeper than 192"));
    decode::<IgnoredAny>(&deep, BUDGET).unwrap();
}

#[test]
fn a_request_has_as_many_elements_as_its_budget_says() {
    let budget = Budget::of_request(1000 * ELEMENT_BYTES);
    let objects = |count| decode::<Value>(&encoded(&vec![json!({ "n": 1 }); count]), budget);
    objects(500).unwrap();
    assert!(objects(501).unwrap_err().is_too_large());
    assert_eq!(decode::<Vec<u64>>(&encoded(&vec![1; 100_000]), budget).unwrap().len(), 100_000);
}

#[test]
fn elements_that_are_far_larger_than_their_bytes_count_in_a_reply_too() {
    type Row = Option<[u64; 32]>;
    let rows = |count| decode::<Vec<Row>>(&encoded(&vec![Row::None; count]), Budget::of_reply(1 << 20));
    rows(4000).unwrap();
    assert!(rows(5000).unwrap_err().is_too_large());
}

#[test]
fn a_long_name_counts_for_each_record_that_repeats_it() {
    let table = [&b"\x91\xda\xff\xff"[..], &[b'n'; 0xffff]].concat();
    let records = [&b"\xdc\x10\x00"[..], &b"\xd4\0\x01".repeat(0x1000)].concat();
    assert!(decode::<Value>(&message(&records, &table), Budget::of_reply(1 << 20)).unwrap_err().is_too_large());
    assert!(decode::<u8>(&message(&[1], &[0x90; 100_000]), Budget::of_reply(1 << 20)).unwrap_err().is_too_large());
}

#[test]
fn bytes_stay_bytes_beside_a_text_and_beside_a_list_and_are_cheap_under_a_tag() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Either<T> {
        Other(T),
        Data(Bytes),
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        File { content: Bytes },
    }
    for content in [&b""[..], b"text", b"\xff"].map(Bytes::from_static) {
        let (beside_text, beside_list) = (Either::Data(content.clone()), Either::Data(content));
        assert_eq!(converted::<Either<String>>(&beside_text).unwrap(), beside_text);
        assert_eq!(decode::<Either<String>>(&encoded(&beside_text), BUDGET).unwrap(), beside_text);
        assert_eq!(converted::<Either<Vec<u8>>>(&beside_list).unwrap(), beside_list);
    }
    let (large, small) = (Bytes::from(vec![b'x'; 100_000]), Budget::of_request(1000));
    let file = Tagged::File { content: large.clone() };
    assert_eq!(decode_verified::<Tagged>(&encoded(&file), small).unwrap(), file);
    assert!(decode_verified::<Either<String>>(&encoded(&large), small).unwrap_err().is_too_large());
}

#[test]
fn a_wide_number_in_serdes_buffer_is_refused_with_the_remedy() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Event {
        Paid { amount: u128 },
    }
    for amount in [1, u128::MAX] {
        assert!(converted::<Event>(&Event::Paid { amount }).unwrap_err().to_string().contains("add `content`"));
    }
}

#[test]
fn a_malformed_message_names_its_fault() {
    for (bytes, fault) in [
        (message(&[1], &[])[..10].to_vec(), "not a whole message"),
        (message(&[0xdd, 0xff, 0xff, 0xff, 0xff], &[]), "end inside a value"),
        (message(&[0xc9], &[]), "0xc9 begins no value"),
        (message(&[0xc7, 8, 0xdd, 0xff, 0xff, 0xff, 0xff], &[]), "end inside a value"),
        (message(&[0xc7, 0, 0xdd, 0xff, 0xff, 0xff, 0xff], &[]), "0x00 begins no value"),
        (message(&[0xc7, 0x21, 0x91, 1], &[]), "0x21 begins no value"),
        (message(&[0xc8, 1], &[]), "0xc8 begins no value"),
        (message(&[0xc8; 100_000], &[]), "nested deeper than 192"),
        (message(&[0xd4, 1], &[0x90]), "the shape 1"),
        (message(&[1], &[0x91, 1]), "lists of names"),
        (message(&[0xa1, 0xff], &[]), "not UTF-8"),
        (message(&[1, 2], &[]), "1 bytes follow"),
    ] {
        let error = decode::<Value>(&bytes, BUDGET).unwrap_err().to_string();
        assert!(error.contains(fault), "{bytes:02x?}: {error}");
    }
}

#[test]
fn whatever_decodes_after_a_mutation_is_one_value_to_the_skipper() {
    #[derive(Serialize, Deserialize)]
    enum Tree {
        Leaf(i128, f32, Bytes, Vec<i32>, Vec<[u16; 2]>, Option<Option<u8>>),
        Node { name: String, children: BTreeMap<u8, Tree> },
    }
    let leaf = || Tree::Leaf(i128::MIN, 0.5, "abc".into(), vec![-70_000; 8], vec![[1, 300]; 8], Some(None));
    let original = encoded(&Tree::Node { name: "root".into(), children: [(1, leaf()), (200, leaf())].into() });
    let mut decoded = 0;
    for seed in 0..20_000 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut bytes = original.clone();
        for _ in 0..random.usize(1..4) {
            bytes[random.usize(..original.len())] = random.u8(..);
        }
        if decode_verified::<Tree>(&bytes, BUDGET).is_ok() | decode::<Value>(&bytes, BUDGET).is_ok() {
            let parts = Parts::of(&bytes, BUDGET).unwrap();
            assert_eq!(parts.split_first(parts.value()), Some((parts.value(), &[][..])), "seed {seed}");
            decoded += 1;
        }
    }
    assert!(decoded > 1000, "{decoded}");
}

#[test]
fn a_short_string_of_any_length_is_validated() {
    for length in 0..40 {
        let sent = (format!("{}é", "a".repeat(length)), "z".repeat(40));
        let mut message = encoded(&sent);
        assert_eq!(decode::<(String, String)>(&message, BUDGET).unwrap(), sent);
        // The string now ends within a letter.
        let at = message.iter().rposition(|byte| *byte == 0xc3).unwrap();
        message[at..at + 2].copy_from_slice(b"a\xc3");
        assert!(decode::<(String, String)>(&message, BUDGET).unwrap_err().to_string().contains("not UTF-8"));
    }
}
