//! A value is sent as one type and received as another. The result is `serde_json`'s, and so is the choice between a result and an error.
use std::{
    any::type_name,
    collections::BTreeMap,
    fmt::Debug,
    net::{IpAddr, Ipv4Addr},
};

use bytes::Bytes;
use fastrand::Rng;
use proconsul_compact::{decode, decode_verified};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{BUDGET, encoded, verified};

const SEEDS: u64 = 12;

trait Sample: Debug + Serialize + DeserializeOwned {
    fn sample(random: &mut Rng) -> Self;
}

macro_rules! samples {
    ($($type:ty = $values:expr;)*) => {$(
        impl Sample for $type {
            fn sample(random: &mut Rng) -> Self {
                random.choice($values).unwrap()
            }
        }
    )*};
}

samples! {
    () = [()];
    bool = [false, true];
    u8 = [0, 1, 97, 255];
    u32 = [0, 1, 5, 9001];
    i64 = [-1, 0, i64::MAX];
    f32 = [0.0, 0.1, 3.0];
    f64 = [0.1, 1.0, -2.5];
    char = ['a', '1'];
    String = ["", "a", "1", "01", "+1", "true", "Open", "10.0.0.1"].map(String::from);
    Bytes = [&b""[..], b"ab", b"\xff\x01"].map(Bytes::from_static);
    IpAddr = [Ipv4Addr::new(10, 0, 0, 1).into()];
    State = [State::Open, State::Closed(1), State::Lost { since: 2 }];
    Flat = [Flat::Open, Flat::Closed, Flat::Lost];
    Value = [json!(null), json!(1), json!([1, 2, 3]), json!({ "Open": null }), json!({ "id": 1 })];
}

impl<T: Sample> Sample for Option<T> {
    fn sample(random: &mut Rng) -> Self {
        random.bool().then(|| T::sample(random))
    }
}

impl<T: Sample> Sample for Vec<T> {
    fn sample(random: &mut Rng) -> Self {
        (0..random.u8(..4)).map(|_| T::sample(random)).collect()
    }
}

impl<A: Sample, B: Sample> Sample for (A, B) {
    fn sample(random: &mut Rng) -> Self {
        (A::sample(random), B::sample(random))
    }
}

impl<K: Sample + Ord, V: Sample> Sample for BTreeMap<K, V> {
    fn sample(random: &mut Rng) -> Self {
        (0..random.u8(1..3)).map(|_| Sample::sample(random)).collect()
    }
}

#[derive(Debug, Serialize, Deserialize)]
enum State {
    Open,
    Closed(u8),
    Lost { since: u8 },
}

#[derive(Debug, Serialize, Deserialize)]
enum Flat {
    Lost,
    Open,
    Closed,
}

/// Declares versions of one struct, whose field `amount` has any type.
macro_rules! layouts {
    ($($(#[$outer:meta])* $name:ident { $($(#[$inner:meta])* $field:ident: $type:ty),* })*) => {$(
        #[derive(Debug, Serialize, Deserialize)]
        $(#[$outer])*
        struct $name<A> { $($(#[$inner])* $field: $type),* }

        impl<A: Sample> Sample for $name<A> {
            fn sample(random: &mut Rng) -> Self {
                Self { $($field: Sample::sample(random)),* }
            }
        }
    )*};
}

layouts! {
    Only { amount: A }
    Plain { id: u32, amount: A }
    Reordered { amount: A, id: u32 }
    BothNames { id: u32, old_id: u32, amount: A }
    OldName { old_id: u32, amount: A }
    Aliased { #[serde(alias = "old_id")] id: u32, amount: A }
    Defaulted { #[serde(default)] id: u32, #[serde(default)] old_id: u32, amount: A }
    Skipping { #[serde(skip_serializing_if = "Option::is_none")] id: Option<u32>, amount: A }
    #[serde(deny_unknown_fields)] Closed { id: u32, amount: A }
    Flattened { #[serde(flatten)] inner: Only<A> }
}

struct Version {
    name: &'static str,
    /// Returns the JSON of a value, and its messages from a sender that reads it back and from one that cannot.
    send: fn(&mut Rng) -> (String, [Vec<u8>; 2]),
    /// Returns what `serde_json` reads, and what is decoded.
    receive: fn(&str, &[u8]) -> [Received; 2],
}

/// The text of a value that was read, or of the error.
type Received = Result<String, String>;

fn version<T: Sample>() -> Version {
    Version {
        name: type_name::<T>(),
        send: |random| {
            let value = T::sample(random);
            (serde_json::to_string(&value).unwrap(), [verified(&value), encoded(&value)])
        },
        receive: |json, message| {
            let of_json = serde_json::from_str::<T>(json).map_err(|error| error.to_string());
            let decoded = decode_verified::<T>(message, BUDGET).map_err(|error| error.to_string());
            [of_json, decoded].map(|result| result.map(|value| format!("{value:?}")))
        },
    }
}

macro_rules! versions {
    ($([$($layout:ident),*] of $types:tt)*) => {
        [$($(versions!($layout $types)),*),*].into_iter().flatten().collect::<Vec<_>>()
    };
    ($layout:ident [$($type:ty),*]) => { vec![$(version::<$layout<$type>>()),*] };
}

#[test]
fn between_different_types_the_result_and_the_error_are_those_of_serde_json() {
    let versions = versions! {
        [Plain, Reordered, BothNames, OldName, Aliased, Defaulted, Skipping, Closed] of [u32, Option<u32>]
        [Only, Flattened] of [
            (), bool, u8, u32, i64, f32, f64, char, String, Bytes, IpAddr, State, Flat, Value, Option<u32>, Option<String>, Vec<u8>,
            (u8, u8), BTreeMap<String, u8>, BTreeMap<u8, u8>, Plain<u8>, Defaulted<Option<u8>>
        ]
    };
    let (mut results, mut errors) = (0, 0);
    for (sender, seed) in versions.iter().flat_map(|sender| (0..SEEDS).map(move |seed| (sender, seed))) {
        let (json, messages) = (sender.send)(&mut Rng::with_seed(seed));
        for (receiver, message) in versions.iter().flat_map(|it| messages.iter().map(move |message| (it, message))) {
            let case = || format!("{json} from {} to {}", sender.name, receiver.name);
            // Unlike JSON, the compact form brings numeric keys through serde's buffer.
            let has_numeric_keys = [sender, receiver].iter().all(|it| it.name.contains("BTreeMap<u8"));
            match (receiver.receive)(&json, message) {
                [Err(_), Ok(decoded)] if has_numeric_keys => {
                    let [exact, _] = (version::<Only<BTreeMap<u8, u8>>>().receive)(&json, message);
                    assert_eq!(decoded, format!("Flattened {{ inner: {} }}", exact.unwrap()), "{}", case());
                }
                [Err(_), Err(_)] => errors += 1,
                [of_json, decoded] => {
                    assert_eq!(decoded, of_json, "{}", case());
                    results += 1;
                }
            }
        }
    }
    assert!(results > 5000 && errors > 5000, "{results} results and {errors} errors");
}

#[test]
fn a_number_is_neither_a_tag_nor_the_position_of_a_variant() {
    #[derive(Debug, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        Erase,
    }
    decode::<Tagged>(&encoded(&json!({ "type": 0 })), BUDGET).unwrap_err();
    decode::<State>(&encoded(&BTreeMap::from([(1, 1)])), BUDGET).unwrap_err();
}

/// Writes what a `serde_json::Number` writes if its build has the feature `arbitrary_precision`, and reads as such a `Number` does.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename = "$serde_json::private::Number")]
struct Precise {
    #[serde(rename = "$serde_json::private::Number")]
    digits: String,
}

#[test]
fn a_number_of_arbitrary_precision_arrives_as_its_digits_would() {
    for digits in ["5", "-5", "0.5", "1.10", "1e3", "123456789012345678901234567890"] {
        let message = encoded(&Only { amount: Precise { digits: digits.into() } });
        let json = format!(r#"{{"amount":{digits}}}"#);
        for receiver in versions!([Only, Flattened] of [Value, f64, u8, String, Defaulted<Option<u8>>]) {
            let [of_json, decoded] = (receiver.receive)(&json, &message);
            assert_eq!(decoded.ok(), of_json.ok(), "{digits} to {}", receiver.name);
        }
        assert_eq!(decode::<Value>(&message, BUDGET).unwrap().to_string(), json.parse::<Value>().unwrap().to_string());
    }
    let exact = Precise { digits: "1.10".into() };
    assert_eq!(decode_verified::<Precise>(&encoded(&exact), BUDGET).unwrap(), exact);
}

/// The length of a string, whose visitor accepts only a string that is borrowed from the message.
#[derive(Debug, PartialEq)]
struct Length(usize);

impl<'de> Deserialize<'de> for Length {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_string(OnlyBorrowed)
    }
}

struct OnlyBorrowed;

impl<'de> serde::de::Visitor<'de> for OnlyBorrowed {
    type Value = Length;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a borrowed string")
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Length, E> {
        Ok(Length(text.len()))
    }
}

#[test]
fn a_string_of_any_length_can_be_borrowed() {
    for length in 0..300 {
        assert_eq!(decode::<Length>(&encoded(&"a".repeat(length)), BUDGET).unwrap(), Length(length));
    }
}
