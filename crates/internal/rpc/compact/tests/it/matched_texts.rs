//! The texts of serde and of `type_name` that the encodings match on. Neither serde nor Rust promises them, and a change
//! could alter a value without an error. Each test names the code that depends on its text.
use std::{
    any::type_name,
    collections::{BTreeSet, HashSet},
};

use serde::{
    Deserialize,
    de::{DeserializeOwned, Deserializer, IntoDeserializer, Visitor, value::Error},
    forward_to_deserialize_any,
};

fn error_of<T: DeserializeOwned>(value: impl IntoDeserializer<'static, Error>) -> String {
    T::deserialize(value.into_deserializer()).err().unwrap().to_string()
}

/// `JSON_FORMS` in `error.rs`.
#[test]
fn strings_keys_and_lists_say_what_they_expect() {
    assert!(error_of::<String>(true).ends_with("expected a string"));
    assert!(error_of::<Vec<u8>>(true).ends_with("expected a sequence"));
    let borrowed: Result<&str, Error> = Deserialize::deserialize(true.into_deserializer());
    assert!(borrowed.unwrap_err().to_string().ends_with("expected a borrowed string"));
    let key = error_of::<serde_json::Value>(std::collections::BTreeMap::from([(true, true)]));
    assert!(key.ends_with("expected a string key"), "{key}");
}

/// `TAG` in `error.rs`.
#[test]
fn a_tag_says_what_it_expects() {
    #[derive(Deserialize)]
    #[serde(tag = "type")]
    enum Event {
        Tick,
    }
    let error = error_of::<Event>(std::collections::BTreeMap::from([("type", vec![true])]));
    assert!(error.ends_with("invalid type: sequence, expected variant identifier"), "{error}");
}

/// `WIDE_IN_BUFFER` in `error.rs`.
#[test]
fn serdes_buffer_refuses_wide_numbers_in_both_directions() {
    #[derive(Deserialize)]
    struct Outer {
        #[serde(flatten)]
        _inner: Inner,
    }
    #[derive(Deserialize)]
    struct Inner {
        _number: u128,
    }
    let given = error_of::<Outer>(std::collections::BTreeMap::from([("_number", u128::MAX)]));
    let asked = error_of::<Outer>(std::collections::BTreeMap::from([("_number", 1_u8)]));
    assert!(given.contains("128, expected any value"), "{given}");
    assert!(asked.contains("128 is not supported"), "{asked}");
}

/// `visit_text_or_bytes` of `proconsul-msgpack`, and the tracer of the schema.
#[test]
fn type_names_have_their_crates_and_modules() {
    assert_eq!(type_name::<serde_json::Value>(), "serde_json::value::Value");
    assert!(type_name::<proconsul_msgpack::Time>().starts_with("proconsul_msgpack::"));
    assert_eq!(type_name::<Option<u8>>(), "core::option::Option<u8>");
    for set in [type_name::<BTreeSet<u8>>(), type_name::<HashSet<u8>>()] {
        assert!(set.split('<').next().unwrap().ends_with("Set"), "{set}");
    }
}

/// `plain_name` in the schema's `hidden.rs`.
#[test]
fn a_type_within_a_generic_function_follows_its_parameters() {
    struct Generic<T>(T);
    impl<T> Generic<T> {
        fn name_of_local() -> &'static str {
            struct Local;
            type_name::<Local>()
        }
    }
    let name = Generic::<u8>::name_of_local();
    assert!(name.ends_with(">::name_of_local::Local"), "{name}");
}

/// Fails with the name of its visitor.
struct VisitorName;

impl<'de> Deserializer<'de> for VisitorName {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(serde::de::Error::custom(type_name::<V>()))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct
        seq tuple tuple_struct map struct enum identifier ignored_any
    }
}

impl IntoDeserializer<'_, Error> for VisitorName {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// `is_derived` in `de.rs`.
#[test]
fn the_derived_visitor_of_a_struct_has_its_name() {
    #[derive(Deserialize)]
    struct Derived {
        _field: u8,
    }
    let name = error_of::<Derived>(VisitorName);
    assert!(name.ends_with("::__Visitor<'_>"), "{name}");
}

/// `serde_key` of `proconsul-msgpack`. The schema's `note` skips the helper types of derived code by their underscores.
#[test]
fn the_derived_visitor_of_keys_has_its_name() {
    #[derive(Deserialize)]
    struct Derived {
        _field: u8,
    }
    let map = serde::de::value::MapDeserializer::<_, Error>::new(std::iter::once((VisitorName, 0_u8)));
    let name = Derived::deserialize(map).err().unwrap().to_string();
    assert!(name.ends_with("::__FieldVisitor"), "{name}");
}
