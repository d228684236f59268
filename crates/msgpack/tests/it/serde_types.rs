//! Ordinary serde types: a value that survives a round trip through `rmp-serde` survives one here, or the error names the construct.
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::ffi::CString;
use std::fmt::{self, Debug};
use std::marker::PhantomData;
use std::net::{IpAddr, SocketAddr};
use std::num::{NonZeroI128, NonZeroU32};
use std::ops::{Bound, Range, RangeInclusive};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use proconsul_msgpack::{DEPTH_MAX, Scan, Scanner, from_slice, to_vec};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use serde::de::{self, DeserializeOwned, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::ByteBuf;
use serde_json::{Value as Json, json};

trait Data: Clone + Debug + PartialEq + Serialize + DeserializeOwned {}
impl<T: Clone + Debug + PartialEq + Serialize + DeserializeOwned> Data for T {}

macro_rules! data {
    ($($item:item)*) => {$(#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)] $item)*};
}

data! {
    struct Unit;
    struct Newtype<T>(T);
    struct Pair<T>(T, u8);
    struct Field<T> { value: T }
    enum Colour { Red, Green }
    enum External<T> { Unit, Newtype(T), Tuple(T, u8), Struct { value: T } }
    #[serde(tag = "type")]
    enum Internal<T> { Unit, Newtype(Field<T>), Struct { value: T } }
    #[serde(tag = "t", content = "c")]
    enum Adjacent<T> { Unit, Newtype(T), Tuple(T, u8), Struct { value: T } }
    #[serde(untagged)]
    enum Untagged<T> { Unit, Struct { value: T }, Tuple(T, u8), Newtype(T) }
    struct Flat<T> { id: u8, #[serde(flatten)] rest: T }
    #[serde(rename_all = "PascalCase", deny_unknown_fields)]
    struct Attributes<T> {
        #[serde(skip_serializing_if = "Option::is_none")]
        left_out: Option<u8>,
        #[serde(default, skip_serializing_if = "String::is_empty")]
        with_a_name_of_more_than_thirty_one_bytes: String,
        #[serde(rename = "v")]
        value: T,
    }
    enum Tree { Leaf(i8), Pair(Box<Tree>, Box<Tree>), Many { children: Vec<Tree> } }
    struct Evens(#[serde(serialize_with = "evens")] Vec<u8>);
}

/// Writes a sequence whose length is unknown at its start.
fn evens<S: Serializer>(numbers: &[u8], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(numbers.iter().filter(|number| number.is_multiple_of(2)))
}

/// The positions in which every value is tried. They are one list, so that each type of value compiles one encoder and decoder.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Position<T> {
    Option(Option<T>),
    Attributes(Attributes<T>),
    External(External<T>),
    Internal(Internal<T>),
    Adjacent(Adjacent<T>),
    Untagged(Untagged<T>),
    Flattened(Flat<Field<T>>),
}

fn positions<T: Data>(value: &T) -> Vec<Position<T>> {
    let v = || value.clone();
    let attributes = |left_out, text: &str| Attributes {
        left_out,
        with_a_name_of_more_than_thirty_one_bytes: text.into(),
        value: v(),
    };
    let external = [External::Unit, External::Newtype(v()), External::Tuple(v(), 1), External::Struct { value: v() }];
    let internal = [Internal::Unit, Internal::Newtype(Field { value: v() }), Internal::Struct { value: v() }];
    let adjacent = [Adjacent::Unit, Adjacent::Newtype(v()), Adjacent::Tuple(v(), 1), Adjacent::Struct { value: v() }];
    let untagged = [Untagged::Unit, Untagged::Newtype(v()), Untagged::Tuple(v(), 1), Untagged::Struct { value: v() }];
    let mut all = vec![Position::Option(Some(v())), Position::Flattened(Flat { id: 1, rest: Field { value: v() } })];
    all.extend([attributes(None, ""), attributes(Some(1), "x")].map(Position::Attributes));
    all.extend(external.map(Position::External));
    all.extend(internal.map(Position::Internal));
    all.extend(adjacent.map(Position::Adjacent));
    all.extend(untagged.map(Position::Untagged));
    all
}

/// Checks the property for one value. Returns true if the value survived both round trips.
fn check<T: Data>(value: &T) -> bool {
    let theirs = rmp_serde::to_vec_named(value).ok().and_then(|bytes| rmp_serde::from_slice::<T>(&bytes).ok());
    if theirs.as_ref() != Some(value) {
        return false;
    }
    let bytes = match to_vec(value) {
        Ok(bytes) => bytes,
        Err(error) => {
            assert!(error.to_string().contains("128 bit integer"), "{value:?}: {error}");
            return false;
        }
    };
    assert_eq!(Scanner::new().feed(&bytes), Ok(Scan::Complete { used: bytes.len() }), "{value:?}");
    assert_eq!(from_slice::<T>(&bytes).as_ref(), Ok(value));
    true
}

/// Runs `survives` on generated values. Some must survive, so that the property does not hold merely because `rmp-serde` fails.
fn for_all<T: Debug>(values: impl Strategy<Value = T>, survives: impl Fn(&T) -> bool) {
    let config = ProptestConfig::default();
    let survivors = std::cell::Cell::new(0);
    let mut runner =
        TestRunner::new(ProptestConfig { cases: config.cases.div_ceil(4), failure_persistence: None, ..config });
    let outcome = runner.run(&values, |value| {
        survivors.set(survivors.get() + u32::from(survives(&value)));
        Ok(())
    });
    outcome.unwrap();
    assert!(survivors.get() > 0, "no {} survived", std::any::type_name::<T>());
}

/// Checks values alone, in every position, and as a field that the reader does not know.
fn everywhere<T: Data>(values: impl Strategy<Value = T>) {
    for_all(values, |value| {
        for position in positions(value) {
            check(&position);
        }
        if let Ok(bytes) = to_vec(&Flat { id: 7, rest: Field { value: value.clone() } }) {
            assert_eq!(from_slice(&bytes), Ok(OnlyId { id: 7 }), "{value:?}");
        }
        check(value)
    });
}

data! { struct OnlyId { id: u8 } }

/// Returns integers of every width.
fn wide() -> impl Strategy<Value = i128> {
    let edges = [i64::MIN.into(), i64::MAX.into(), i128::from(i64::MAX) + 1, u64::MAX.into(), 1 << 64];
    prop_oneof![(any::<i128>(), 0..128).prop_map(|(bits, shift)| bits >> shift), prop::sample::select(edges.to_vec())]
}

fn text() -> impl Strategy<Value = String> {
    vec(any::<char>(), 0..20).prop_map(String::from_iter)
}

/// Returns byte strings, both UTF-8 and not.
fn blob() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![vec(any::<u8>(), 0..40), text().prop_map(String::into_bytes)]
}

fn colour() -> impl Strategy<Value = Colour> {
    prop_oneof![Just(Colour::Red), Just(Colour::Green)]
}

fn keyed<K: Debug + Ord>(keys: impl Strategy<Value = K>) -> impl Strategy<Value = BTreeMap<K, u8>> {
    btree_map(keys, any::<u8>(), 0..3)
}

fn json() -> impl Strategy<Value = Json> {
    let leaf = prop_oneof![
        any::<Option<bool>>().prop_map(|v| json!(v)),
        wide().prop_map(|v| json!([v as i64, v as u64])),
        any::<f64>().prop_map(Json::from),
        text().prop_map(Json::from),
    ];
    leaf.prop_recursive(2, 6, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..3).prop_map(Json::from),
            btree_map(text(), inner, 0..3).prop_map(|v| json!(v))
        ]
    })
}

#[test]
fn numbers_and_text_survive() {
    everywhere((wide(), any::<(bool, char, f32, f64)>(), text()).prop_map(|(n, others, text)| {
        ((n as i8, n as i16, n as i32, n as i64), (n as u8, n as u16, n as u32, n as u64), others, text)
    }));
}

#[test]
fn integers_of_128_bits_survive_or_are_refused_by_name() {
    everywhere(wide());
    for_all(wide(), |n| check(&(*n as u128)) | check(&NonZeroI128::new(*n)));
    assert!(check(&i128::from(u64::MAX)) && check(&i128::from(i64::MIN)) && check(&u128::from(u64::MAX)));
}

#[test]
fn byte_strings_survive() {
    everywhere((blob(), any::<[u8; 4]>()).prop_map(|(blob, array)| {
        let c_string = CString::new(blob.clone()).ok();
        (
            ByteBuf::from(blob.clone()),
            Bytes::from(blob.clone()),
            blob,
            array,
            serde_bytes::ByteArray::new(array),
            c_string,
        )
    }));
}

#[test]
fn options_units_and_wrappers_survive() {
    everywhere(any::<Option<Option<u8>>>());
    everywhere(Just(Unit));
    everywhere(
        any::<(u8, Result<u8, i8>)>().prop_map(|(n, result)| {
            ((), PhantomData::<u8>, [0u8; 0], Newtype(n), Pair(n, n), Box::new(n), (n,), result)
        }),
    );
}

#[test]
fn collections_survive() {
    let maps = (keyed(any::<i8>()), keyed(any::<u64>()), keyed(any::<(u8, bool)>()), keyed(colour()), keyed(text()));
    everywhere(
        (maps, vec(any::<u8>(), 0..40)).prop_map(|(maps, list)| (maps, Evens(list.iter().map(|n| n & !1).collect()))),
    );
    for_all(vec(any::<i16>(), 0..20), |list| {
        let items = || list.iter().copied();
        let map: HashMap<_, _> = items().zip(items()).collect();
        check(&(BTreeSet::from_iter(items()), HashSet::<_>::from_iter(items()), VecDeque::from_iter(items()), map))
    });
}

#[test]
fn types_of_the_standard_library_survive() {
    let time = any::<(u32, u32)>().prop_map(|(secs, nanos)| SystemTime::UNIX_EPOCH + Duration::new(secs.into(), nanos));
    everywhere((any::<(Duration, NonZeroU32, Range<u8>, RangeInclusive<i8>, Bound<u8>)>(), time));
    for_all(any::<(IpAddr, u16)>(), |&(ip, port)| check(&(ip, SocketAddr::new(ip, port))));
}

#[test]
fn recursive_types_survive() {
    everywhere(json());
    let tree = any::<i8>().prop_map(Tree::Leaf).prop_recursive(4, 16, 3, |inner| {
        prop_oneof![
            (inner.clone(), inner.clone()).prop_map(|(a, b)| Tree::Pair(a.into(), b.into())),
            vec(inner, 0..3).prop_map(|children| Tree::Many { children }),
        ]
    });
    for_all(tree, check);
}

#[test]
fn flattened_maps_and_enums_survive() {
    fn flattened<T: Data>(values: impl Strategy<Value = T>) {
        for_all(values.prop_map(|rest| Flat { id: 1, rest }), check);
    }
    flattened(keyed(text()));
    flattened(keyed(any::<char>()));
    flattened(keyed(any::<i8>()));
    flattened(keyed(any::<u64>()));
    flattened(keyed(any::<bool>()));
    flattened(keyed(colour()));
    flattened(json().prop_map(|value| json!({ "key": value })));
    flattened(
        any::<u8>()
            .prop_map(|n| (External::Tuple(n, n), Internal::Struct { value: n }))
            .prop_map(|(a, b)| Both { a, b }),
    );
}

data! { struct Both { #[serde(flatten)] a: External<u8>, #[serde(flatten)] b: Internal<u8> } }

/// A field's name whose visitor, like the example in serde's manual, accepts text only.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Name(char);

/// A number whose visitor accepts only the type that was written.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
enum Number {
    Count(u64),
    Ratio(f32),
}

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Text;
        impl Visitor<'_> for Text {
            type Value = Name;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a name")
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<Name, E> {
                text.parse().map(Name).map_err(E::custom)
            }
        }
        from.deserialize_identifier(Text)
    }
}

impl<'de> Deserialize<'de> for Number {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Exact;
        impl Visitor<'_> for Exact {
            type Value = Number;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a count or a ratio")
            }
            fn visit_u64<E>(self, count: u64) -> Result<Number, E> {
                Ok(Number::Count(count))
            }
            fn visit_f32<E>(self, ratio: f32) -> Result<Number, E> {
                Ok(Number::Ratio(ratio))
            }
        }
        from.deserialize_any(Exact)
    }
}

#[test]
fn visitors_that_are_not_derived_get_the_type_that_was_written() {
    for_all(keyed(any::<char>().prop_map(Name)), check);
    for_all(any::<(u8, f32)>(), |&(count, ratio)| check(&[Number::Count(count.into()), Number::Ratio(ratio)]));
}

#[test]
fn deep_nesting_is_refused_by_name() {
    let deep = (0..=DEPTH_MAX).fold(Json::Null, |inner, _| Json::Array(vec![inner]));
    let error = from_slice::<Json>(&to_vec(&deep).unwrap()).unwrap_err();
    assert!(error.to_string().contains("nested deeper"), "{error}");
}

#[test]
fn unit_comes_from_an_empty_go_structure_and_from_nil() {
    for bytes in [[0x80], [0xc0]] {
        assert_eq!(from_slice(&bytes), Ok(()));
        assert_eq!(from_slice(&bytes), Ok(Unit));
    }
}

#[test]
fn tuples_are_lists() {
    assert_eq!(to_vec(&(1, "a", true)).unwrap(), b"\x93\x01\xa1a\xc3");
    assert_eq!(to_vec(&(1,)).unwrap(), b"\x91\x01");
    assert_eq!(to_vec(&Pair(1, 2)).unwrap(), b"\x92\x01\x02");
}

#[test]
fn a_small_negative_key_takes_two_bytes() {
    assert_eq!(
        to_vec(&BTreeMap::from([(-32, -1), (-1, -1), (0, -1)])).unwrap(),
        b"\x83\xd0\xe0\xff\xd0\xff\xff\x00\xff"
    );
}

#[test]
fn an_unknown_field_that_is_cut_short_is_incomplete() {
    let bytes = b"\x82\xa2id\x07\xa1x\x81\xff\xa2ab";
    assert_eq!(from_slice(bytes), Ok(OnlyId { id: 7 }));
    for cut in 0..bytes.len() {
        assert!(from_slice::<OnlyId>(&bytes[..cut]).unwrap_err().is_incomplete(), "{cut}");
    }
}

/// A known gap: the dialect has one form for strings and byte strings, so no decoder can tell these two values apart.
#[test]
fn an_untagged_enum_takes_bytes_that_are_utf8_for_text() {
    data! { #[serde(untagged)] enum Either { Letter(char), Blob(ByteBuf) } }
    let bytes = to_vec(&Either::Blob(ByteBuf::from(*b"a"))).unwrap();
    assert_eq!(bytes, to_vec(&Either::Letter('a')).unwrap());
    assert_eq!(from_slice(&bytes), Ok(Either::Letter('a')));
}
