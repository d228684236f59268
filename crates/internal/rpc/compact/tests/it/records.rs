//! Shapes, and other versions of a struct.
use std::{collections::BTreeMap, fmt};

use proconsul_compact::{EncodeVerdict, Parts, decode, encode_into};
use proconsul_msgpack::{GoStr, Scan, Scanner};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{IgnoredAny, MapAccess, Visitor},
    ser::{SerializeSeq, SerializeStruct},
};
use serde_json::json;

use crate::{BUDGET, converted, encoded};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Line {
    item: String,
    count: u32,
}

fn line() -> Line {
    Line { item: "tea".into(), count: 2 }
}

#[test]
fn a_message_is_one_extension_with_each_list_of_names_once() {
    let message = encoded(&[line(), line()]);
    let expected = b"\xc9\0\0\0\x1f\x51\0\0\0\x0f\x92\xd4\0\xa3tea\x02\xd4\0\xa3tea\x02\x92\xa4item\xa5count";
    assert_eq!(message, expected);
    assert_eq!(Scanner::standard().feed(&message), Ok(Scan::Complete { used: message.len() }));
}

#[test]
fn another_version_of_a_struct_finds_its_fields_by_name() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Newer {
        count: u32,
        note: Option<Vec<Line>>,
        item: String,
    }
    assert_eq!(converted::<Newer>(&line()).unwrap(), Newer { count: 2, note: None, item: "tea".into() });
    assert_eq!(converted::<Line>(&Newer { count: 2, note: Some(vec![line()]), item: "tea".into() }).unwrap(), line());
    assert_eq!(converted::<Line>(&json!({ "count": 2, "item": "tea" })).unwrap(), line());
}

#[test]
fn a_handwritten_visitor_gets_a_map_although_a_derived_one_reads_the_same_shape() {
    struct Fields(usize);

    impl<'de> Visitor<'de> for Fields {
        type Value = Self;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a map")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self, A::Error> {
            let entries = std::iter::from_fn(|| map.next_entry::<String, IgnoredAny>().transpose());
            entries.map(|entry| Ok(entry?.0.len())).sum::<Result<_, _>>().map(Self)
        }
    }

    impl<'de> Deserialize<'de> for Fields {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            from.deserialize_struct("Line", &["item", "count"], Self(0))
        }
    }
    let (_, fields, last) = decode::<(Line, Fields, Line)>(&encoded(&[line(), line(), line()]), BUDGET).unwrap();
    assert_eq!((fields.0, last), (9, line()));
}

/// Has a field for each bit that is set.
struct Bits(u32);

impl Bits {
    fn names(&self) -> impl Iterator<Item = &'static str> {
        (0..17).filter(|bit| self.0 >> bit & 1 == 1).map(|bit| &"abcdefghijklmnopq"[bit..=bit])
    }
}

impl Serialize for Bits {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut fields = to.serialize_struct("Bits", 0)?;
        self.names().try_for_each(|name| fields.serialize_field(name, &self.0))?;
        fields.end()
    }
}

#[test]
fn a_message_may_have_more_shapes_than_two_bytes_can_number() {
    for count in [300, 66_000, 300] {
        let sent: Vec<_> = (0..count).map(Bits).collect();
        let message = encoded(&sent);
        let maps: Vec<BTreeMap<String, u32>> = decode(&message, proconsul_compact::Budget::of_reply(64 << 20)).unwrap();
        assert!(
            maps.into_iter().eq(sent.iter().map(|bits| bits.names().map(|name| (name.to_owned(), bits.0)).collect()))
        );
    }
}

#[test]
fn a_wrong_or_missing_length_is_corrected() {
    struct Claims(Option<usize>, usize);

    impl Serialize for Claims {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            let mut list = to.serialize_seq(self.0)?;
            (0..self.1).try_for_each(|number| list.serialize_element(&number))?;
            list.end()
        }
    }
    for claimed in [None, Some(1), Some(70_000)] {
        for length in [0, 15, 16, 65_536] {
            assert_eq!(converted::<Vec<usize>>(&Claims(claimed, length)).unwrap(), Vec::from_iter(0..length));
        }
    }
    for length in [0, 255, 256, 70_000] {
        let text = "x".repeat(length);
        assert_eq!(converted::<(String, u8)>(&(format_args!("{text}"), 1)).unwrap(), (text.clone(), 1));
    }
}

#[test]
fn a_go_string_asks_for_consuls_dialect() {
    let mut out = vec![1];
    assert_eq!(
        encode_into(&mut out, &(line(), [Box::new(GoStr::from(&b"\xff"[..]))])),
        Ok(EncodeVerdict::NeedsDialect)
    );
    assert_eq!(out, [1]);
}

#[test]
fn a_field_is_replaced_without_decoding_the_message() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Query<A> {
        argument: A,
        last: Line,
    }
    let message = encoded(&Query { argument: (line(), 7), last: line() });
    let parts = Parts::of(&message, BUDGET).unwrap();
    let [before, pair, after] = parts.split_field("argument").unwrap();
    let shorter = parts.with_value(&[before, parts.split_first(&pair[1..]).unwrap().0, after]).unwrap();
    assert_eq!(decode::<Query<Line>>(&shorter, BUDGET).unwrap(), Query { argument: line(), last: line() });
    assert_eq!(parts.split_field("item"), None);
    assert_eq!(["item", "count"].map(|name| proconsul_compact::number_field(&encoded(&line()), name)), [None, Some(2)]);
}
