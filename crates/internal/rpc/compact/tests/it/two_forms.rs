//! Values with a readable and a binary representation, and visitors that know only one kind of format.
use std::{
    collections::{BTreeMap, HashMap},
    fmt::{self, Debug},
    net::{IpAddr, Ipv6Addr, SocketAddrV6},
};

use bytes::Bytes;
use bytesize::ByteSize;
use proconsul_compact::{Parts, decode, decode_verified};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{DeserializeOwned, SeqAccess, Visitor},
    ser::Error,
};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{BUDGET, encoded, lossy::Tagged, verified};

/// Its text is "5.0 GiB".
const SIZE: ByteSize = ByteSize(5_400_000_000);

/// Sends a value as a generated client and as a call by name does, and reads it as a handler and as a call by name does.
#[track_caller]
fn assert_arrives<T: Debug + PartialEq + Serialize + DeserializeOwned>(value: &T) {
    assert_eq!(&decode_verified::<T>(&verified(value), BUDGET).unwrap(), value);
    assert_eq!(&decode_verified::<T>(&encoded(value), BUDGET).unwrap(), value);
    assert_eq!(&decode::<T>(&verified(value), BUDGET).unwrap(), value);
}

#[test]
fn a_type_that_occurs_only_as_a_key_keeps_its_value() {
    let map = BTreeMap::from([(SIZE, 1), (ByteSize(SIZE.0 + 1), 2)]);
    assert_arrives(&map);
    // Neither side of a call by name can check its value.
    assert_eq!(decode::<BTreeMap<ByteSize, i32>>(&encoded(&map), BUDGET).unwrap(), map);
}

#[test]
fn each_part_takes_the_representation_that_keeps_it() {
    let scoped = SocketAddrV6::new(Ipv6Addr::LOCALHOST, 80, 0, 7);
    assert_arrives(&(SIZE, scoped, Some(SIZE), BTreeMap::from([(SIZE, 1), (ByteSize(SIZE.0 + 1), 2)])));
    assert_arrives(&Tagged::Has { value: (SIZE, IpAddr::from([10, 0, 0, 1]), scoped) });
    assert_arrives(&(0..50).map(|key| (key, (ByteSize(SIZE.0 + key), scoped))).collect::<HashMap<_, _>>());
}

#[test]
fn an_alternative_follows_its_part_when_a_head_changes_its_length() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Open {
        first: ByteSize,
        #[serde(flatten)]
        rest: BTreeMap<String, ByteSize>,
    }
    let open =
        |count| Open { first: SIZE, rest: (0..count).map(|key| (key.to_string(), ByteSize(SIZE.0 + key))).collect() };
    assert_arrives(&(SIZE, open(20), open(1), SIZE));
}

#[test]
fn a_message_has_only_the_alternatives_that_it_needs_and_its_value_is_readable() {
    let exact = (IpAddr::from([10, 0, 0, 1]), ByteSize(1024), Uuid::max());
    assert_eq!(verified(&exact).last(), Parts::value_of(&verified(&exact)).unwrap().last());
    assert_eq!(encoded(&Uuid::max()), verified(&Uuid::max()));

    let message = verified(&(SIZE,));
    let appendix =
        b"\x91\xdb\0\0\0\x1b\xcf\0\0\0\0\0\0\0\x01\x09\xc4\x09\xcf\0\0\0\x01\x41\xdd\x76\0\0\0\0\x1b\x01\xff";
    assert_eq!(message[10..], [&b"\x91\xd9\x075.0 GiB"[..], appendix].concat());
    assert_eq!(decode::<Value>(&message, BUDGET).unwrap(), json!(["5.0 GiB"]));
    assert_eq!(decode_verified::<(String,)>(&message, BUDGET).unwrap().0, "5.0 GiB");
}

#[test]
fn a_mutated_appendix_is_an_error_or_a_value() {
    type Sizes = (ByteSize, Vec<ByteSize>);
    let original = verified(&(SIZE, vec![SIZE; 2]));
    let mut malformed = 0;
    for seed in 0..5000 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut bytes = original.clone();
        bytes[random.usize(10..original.len())] = random.u8(..);
        let results = [decode_verified::<Sizes>(&bytes, BUDGET), decode(&bytes, BUDGET)];
        malformed +=
            results.iter().filter(|it| it.as_ref().is_err_and(|it| it.to_string().contains("appendix"))).count();
    }
    assert!(malformed > 1000, "{malformed}");
}

#[test]
fn a_value_without_a_readable_representation_arrives() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct OnlyBinary(u8);

    impl Serialize for OnlyBinary {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            if to.is_human_readable() { Err(Error::custom("it has no text")) } else { to.serialize_u8(self.0) }
        }
    }
    assert_arrives(&(OnlyBinary(7), SIZE));
}

#[test]
fn a_struct_whose_visitor_takes_only_a_list_arrives() {
    #[derive(Debug, PartialEq, Serialize)]
    struct Point {
        x: u8,
        y: u8,
    }
    struct ByPosition;

    impl<'de> Visitor<'de> for ByPosition {
        type Value = Point;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("two numbers")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Point, A::Error> {
            Ok(Point { x: list.next_element()?.unwrap(), y: list.next_element()?.unwrap() })
        }
    }

    impl<'de> Deserialize<'de> for Point {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            from.deserialize_struct("Point", &["x", "y"], ByPosition)
        }
    }
    assert_arrives(&vec![Point { x: 1, y: 2 }, Point { x: 3, y: 4 }]);
}

#[test]
fn a_digest_does_not_become_an_id() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Key {
        Id(Uuid),
        Digest(Bytes),
    }
    assert_arrives(&[Key::Digest(vec![0xd4; 16].into()), Key::Id(Uuid::from_bytes([0xd4; 16]))]);
}

#[test]
fn a_part_that_changes_is_found_among_parts_that_do_not() {
    let (exact, address) = (ByteSize(1024), IpAddr::from([10, 0, 0, 1]));
    // The text of 1025 is read as 1024, which the message has too.
    assert_arrives(&(exact, ByteSize(1025), exact, Uuid::max()));
    for changed in [0, 17, 99, 100] {
        let size = |key| if key == changed { ByteSize(1025) } else { exact };
        let sent =
            (vec![Uuid::max(); 100], HashMap::<_, _>::from_iter((0..100).map(|key| (key, (address, size(key))))));
        assert_arrives(&sent);
        assert_eq!(verified(&sent).last() == Some(&0xff), changed < 100, "only a changed part needs an appendix");
    }
}

#[test]
fn a_text_that_lacks_some_hex_digits_gets_its_bytes() {
    #[derive(Debug, PartialEq)]
    struct Abbreviated(Uuid);

    impl Serialize for Abbreviated {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            let kept_bits = if to.is_human_readable() { !0xf } else { !0 };
            Uuid::from_u128(self.0.as_u128() & kept_bits).serialize(to)
        }
    }

    impl<'de> Deserialize<'de> for Abbreviated {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            Uuid::deserialize(from).map(Self)
        }
    }
    assert_arrives(&Abbreviated(Uuid::max()));
}

#[test]
fn a_text_that_spells_its_numbers_but_not_its_variant_gets_its_binary_representation() {
    #[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
    enum Release {
        Stable(u8, u8),
        Beta(u8, u8),
    }
    #[derive(Clone, Debug, PartialEq)]
    struct Shown(Release);

    impl Serialize for Shown {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            let (Release::Stable(major, minor) | Release::Beta(major, minor)) = self.0;
            // It shows only one digit of the minor number.
            if to.is_human_readable() { format!("{major}.{}", minor % 10).serialize(to) } else { self.0.serialize(to) }
        }
    }

    impl<'de> Deserialize<'de> for Shown {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            if !from.is_human_readable() {
                return Release::deserialize(from).map(Self);
            }
            let text = String::deserialize(from)?;
            let (major, minor) = text.split_once('.').unwrap();
            Ok(Self(Release::Stable(major.parse().unwrap(), minor.parse().unwrap())))
        }
    }
    for last in [Release::Stable(7, 3), Release::Beta(1, 2), Release::Stable(1, 12)] {
        assert_arrives(&[vec![Shown(Release::Stable(1, 2)); 100], vec![Shown(last)]].concat());
    }
}
