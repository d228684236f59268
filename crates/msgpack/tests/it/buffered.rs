//! This crate's types decode under `flatten` and in enums with an inner tag or none as they do in a plain field.
use std::collections::BTreeMap;
use std::fmt::Debug;

use bytes::Bytes;
use proconsul_msgpack::{GoStr, Offset, Time, Value, Verbatim, Wire, from_slice, nested, to_vec};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Plain<T> {
    x: T,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Flat<T> {
    #[serde(flatten)]
    inner: T,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(tag = "t")]
enum Tagged<T> {
    A(T),
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(tag = "t", content = "x")]
enum Adjacent<T> {
    A(T),
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(untagged)]
enum Untagged<T> {
    A(T),
}

/// Decodes `value` as a `T` in every place where serde buffers it, and compares it with a plain field.
#[track_caller]
pub(crate) fn same_everywhere<T: DeserializeOwned + PartialEq + Debug>(value: &[u8]) -> T {
    let bytes = [b"\x82\xa1x", value, b"\xa1t\xa1A"].concat();
    let plain = || from_slice::<Plain<T>>(&bytes).unwrap();
    assert_eq!(from_slice(&bytes), Ok(Flat { inner: plain() }), "{value:x?}");
    assert_eq!(from_slice(&bytes), Ok(Tagged::A(plain())), "{value:x?}");
    assert_eq!(from_slice(&bytes), Ok(Adjacent::A(plain().x)), "{value:x?}");
    assert_eq!(from_slice(&bytes), Ok(Untagged::A(plain())), "{value:x?}");
    assert_eq!(from_slice(&bytes), Ok(Tagged::A(Flat { inner: plain() })), "{value:x?}");
    plain().x
}

#[test]
fn a_time_decodes_in_every_form_at_every_instant() {
    for step in 0..300u32 {
        let (secs, nanos) = (1_799_000_000 + step * 105_121, step % 2 * step * 3_333_331);
        let (whole, exact) = (Time::from_unix(secs.into(), 0), Time::from_unix(secs.into(), nanos));
        let packed = (u64::from(nanos) << 34 | u64::from(secs)).to_be_bytes();
        let wide = [&nanos.to_be_bytes()[..], &i64::from(secs).to_be_bytes()].concat();
        let forms: [(&[u8], &[u8], Time); 6] = [
            (b"\xa4", &secs.to_be_bytes(), whole),
            (b"\xd6\xff", &secs.to_be_bytes(), whole),
            (b"\xa8", &packed, exact),
            (b"\xd7\xff", &packed, exact),
            (b"\xac", &wide, exact),
            (b"\xc7\x0c\xff", &wide, exact),
        ];
        for (header, content, time) in forms {
            assert_eq!(same_everywhere::<Time>(&[header, content].concat()), time);
            assert_eq!(same_everywhere::<Option<Time>>(&[header, content].concat()), Some(time));
        }
    }
    for offset in [Offset::Utc, Offset::East(0), Offset::East(3600), Offset::East(3601)] {
        let time = Time::ZERO.with_offset(offset);
        assert_eq!(same_everywhere::<Time>(&to_vec(&time).unwrap()), time);
    }
    assert_eq!(same_everywhere::<Time>(b"\xc0"), Time::ZERO);
}

#[test]
fn another_extension_or_a_map_is_no_time() {
    for value in [&b"\xd6\x07\x01\x02\x03\x04"[..], b"\xd4\xff\x01", b"\x80", b"\x07"] {
        assert!(from_slice::<Flat<Plain<Time>>>(&[b"\x81\xa1x", value].concat()).is_err(), "{value:x?}");
    }
}

#[test]
fn a_go_string_keeps_its_bytes_and_nil_is_empty() {
    for value in [&b"\xa1a"[..], b"\xa1\xfc", b"\xa0", b"\xc0"] {
        same_everywhere::<GoStr>(value);
    }
}

#[test]
fn an_untyped_value_keeps_its_kind() {
    let scalars = [&b"\xc0"[..], b"\xc3", b"\x05", b"\xff", b"\xcc\x05", b"\xd1\x01\x2c", b"\xca\x3f\xc0\0\0"];
    let others = [&b"\xa1a"[..], b"\xa1\xfc", b"\xc4\x01a", b"\xd4\x0a\xfc", b"\xc7\x00\x0a", b"\x81\xa1\xfc\x91\x05"];
    for value in scalars.into_iter().chain(others) {
        same_everywhere::<Value>(value);
    }
    same_everywhere::<Verbatim>(b"\x92\xa1\xfc\x05");
}

#[derive(Clone, Debug, Default, PartialEq, Wire)]
struct Entry {
    value: Bytes,
    key: GoStr,
    count: u64,
    tags: Vec<String>,
    meta: BTreeMap<String, String>,
    #[wire(with = "nested")]
    ports: Vec<u16>,
}

fn entries() -> [Entry; 2] {
    // The first value is also valid base64.
    [&b"abcd"[..], b"\xfc"].map(|it| Entry { value: it.into(), key: it.into(), ports: vec![80], ..Entry::default() })
}

#[test]
fn a_wire_structure_keeps_its_byte_strings_and_takes_nil_for_zero() {
    for entry in entries() {
        let bytes = to_vec(&entry).unwrap();
        assert_eq!(same_everywhere::<Entry>(&bytes), entry);
        assert_eq!(from_slice(&bytes), Ok(Flat { inner: entry }));
    }
    let nils = b"\x86\xa5Value\xc0\xa3Key\xc0\xa5Count\xc0\xa4Tags\xc0\xa4Meta\xc0\xa5Ports\xc0";
    assert_eq!(same_everywhere::<Entry>(nils), Entry::default());
    assert_eq!(same_everywhere::<Entry>(b"\xc0"), Entry::default());
}

#[test]
fn a_variant_of_a_flattened_enum_round_trips() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Change {
        Set { entry: Entry, at: Time },
    }
    for entry in entries() {
        let change = Flat { inner: Change::Set { entry, at: Time::from_unix(1_799_000_000, 5) } };
        assert_eq!(from_slice(&to_vec(&change).unwrap()), Ok(change));
    }
}

#[test]
fn a_go_string_in_a_flattened_variant_keeps_its_bytes_in_another_binary_format() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Change {
        Rename { to: GoStr },
    }
    for bytes in [&b"text"[..], b"\xfc"] {
        let change = Flat { inner: Change::Rename { to: bytes.into() } };
        assert_eq!(rmp_serde::from_slice(&rmp_serde::to_vec_named(&change).unwrap()).ok(), Some(change));
    }
}
