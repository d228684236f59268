//! `Some(None)`, `Some(())` and a JSON null within `Some`.
use std::{
    collections::{BTreeMap, HashMap},
    fmt::Debug,
};

use bytesize::ByteSize;
use proconsul_compact::{Budget, Parts, Version, decode, decode_verified, encode_verified, have_same_contents};
use serde::{Deserialize, Serialize, Serializer, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{BUDGET, converted, encoded, lossy::*, verified};

const ERASED: Option<Option<u32>> = Some(None);

trait Message: Debug + PartialEq + Serialize + DeserializeOwned {}

impl<T: Debug + PartialEq + Serialize + DeserializeOwned> Message for T {}

#[track_caller]
fn assert_read_as<T: Message>(sent: &impl Message, expected: &T) {
    assert_eq!(&decode_verified::<T>(&verified(sent), BUDGET).unwrap(), expected, "between typed peers");
    assert_eq!(&converted::<T>(sent).unwrap(), expected, "as the argument of a call by name");
    assert_eq!(&decode::<T>(&verified(sent), BUDGET).unwrap(), expected, "as the reply of a call by name");
}

/// Also under each of serde's attributes that buffer a value.
#[track_caller]
fn assert_everywhere<A: Message + Clone, B: Message + Clone>(sent: A, expected: B) {
    fn wrapped<T: Clone>(value: &T) -> (Tagged<T>, Untagged<T>, Flat<T>) {
        (tagged(value.clone()), Untagged::Has(Plain { value: value.clone() }), flat(value.clone()))
    }
    assert_read_as(&sent, &expected);
    let (sent, expected) = (wrapped(&sent), wrapped(&expected));
    assert_read_as(&sent, &expected);
    assert_read_as(&sent.2, &expected.2);
}

#[track_caller]
fn assert_arrives<T: Message + Clone>(value: T) {
    assert_everywhere(value.clone(), value);
}

fn for_first_version<T: Message>(value: &T) -> Result<Vec<u8>, String> {
    let mut message = Vec::new();
    encode_verified::<T>(&mut message, Version::V1, None, value).map(|_| message).map_err(|error| error.to_string())
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Skipping {
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Option<u32>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Limit {
    Count(u32),
    Unlimited,
}

#[test]
fn each_some_of_nil_arrives() {
    let nested = vec![None, Some(None), Some(Some(None)), Some(Some(Some(1)))];
    assert_arrives((ERASED, Some(()), Some(Value::Null), nested, Skipping { value: ERASED }));
    let by_key = HashMap::<_, _>::from_iter((0..50).map(|key| (key.to_string(), (key % 2 == 0).then_some(()))));
    assert_arrives((by_key, ByteSize(5_400_000_000)));
    assert_read_as(&Some(Limit::Unlimited), &Some(Limit::Unlimited));
    assert_eq!(converted::<Tagged<Option<Limit>>>(&tagged(Some(()))).unwrap(), tagged(Some(Limit::Unlimited)));
}

#[test]
fn jsons_idiom_gets_no_mark_and_reaches_the_first_version() {
    let sent =
        (Present { value: ERASED }, Present { value: Some(None::<Value>) }, Present { value: Some(Value::Null) });
    assert_arrives(sent.clone());
    assert_eq!(Parts::value_of(&verified(&sent)), Parts::value_of(&for_first_version(&sent).unwrap()));
    // The idiom beside a field that needs its mark.
    assert_arrives((sent, ERASED, ByteSize(1025)));
}

#[test]
fn a_field_may_change_to_and_from_the_idiom() {
    assert_everywhere(Skipping { value: ERASED }, Present { value: ERASED });
    assert_eq!(converted::<Present<Option<Value>>>(&Skipping { value: ERASED }).unwrap().value, Some(None));
}

#[test]
fn a_reader_that_cannot_take_it_gets_none_and_its_other_fields_keep_their_marks() {
    assert_everywhere(ERASED, None::<u32>);
    assert_everywhere((ERASED, ERASED, ERASED), (None::<String>, ERASED, ()));
    assert_everywhere((Some(()), 1), json!([null, 1]));
    assert_read_as(&vec![(ERASED, ERASED); 1000], &vec![(None::<Limits>, ERASED); 1000]);
    converted::<u32>(&ERASED).unwrap_err();
}

#[test]
fn many_marks_arrive_beside_those_that_a_reader_refuses() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Open<A, B> {
        own: A,
        #[serde(flatten)]
        rest: BTreeMap<String, B>,
    }
    fn open<A, B: Clone>(own: A, count: usize, other: B) -> Open<A, B> {
        Open { own, rest: (0..count).map(|key| (key.to_string(), other.clone())).collect() }
    }
    for count in [12, 40, 300] {
        assert_everywhere(open(ERASED, count, ERASED), open(None::<u32>, count, ERASED));
        assert_everywhere(open(ERASED, count, ERASED), open(None::<u32>, count, None::<u32>));
        assert_everywhere(vec![open(ERASED, 3, ERASED); count], vec![open(ERASED, 3, None::<u32>); count]);
        assert_everywhere(vec![(ERASED, ERASED); count], vec![(None::<u32>, ERASED); count]);
    }
}

#[test]
fn variants_with_one_name_for_a_field_take_their_marks_by_themselves() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Change<T> {
        Name { to: T },
        Phone { to: Option<Option<u32>> },
    }
    fn changes<T: Clone>(to: T) -> Vec<Change<T>> {
        (0..200)
            .map(|at| if at == 77 { Change::Phone { to: ERASED } } else { Change::Name { to: to.clone() } })
            .collect()
    }
    assert_everywhere(changes(ERASED), changes(None::<u32>));
}

#[test]
fn marks_that_are_too_mixed_for_the_limit_on_passes_fail_their_message() {
    let read = |text: usize| {
        let sent = tagged(([(ERASED, ERASED); 32], "x".repeat(text)));
        converted::<Tagged<([(Option<u32>, Option<Option<u32>>); 32], String)>>(&sent)
    };
    assert_eq!(read(0).unwrap(), tagged(([(None, ERASED); 32], String::new())));
    let error = read(10_000).unwrap_err();
    assert!(error.to_string().contains("give these fields the sender's type"), "{error}");
}

#[test]
fn a_type_that_refuses_none_gets_its_some() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(try_from = "Option<Option<u32>>")]
    struct Change(Option<Option<u32>>);

    impl TryFrom<Option<Option<u32>>> for Change {
        type Error = &'static str;

        fn try_from(value: Option<Option<u32>>) -> Result<Self, Self::Error> {
            value.map(|value| Self(Some(value))).ok_or("it changes nothing")
        }
    }
    assert_read_as(&[Change(ERASED), Change(ERASED)], &[Change(ERASED), Change(ERASED)]);
}

#[test]
fn a_nil_with_two_representations_keeps_its_some() {
    #[derive(Clone, Debug, PartialEq, Deserialize)]
    struct Asking(Option<ByteSize>);

    impl Serialize for Asking {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            to.is_human_readable();
            self.0.serialize(to)
        }
    }
    assert_arrives((Some(Asking(None)), Some(Asking(Some(ByteSize(1025))))));
}

#[test]
fn it_fails_for_the_first_version_and_differs_from_none() {
    for result in [for_first_version(&ERASED), for_first_version(&flat(Skipping { value: ERASED }))] {
        assert!(result.unwrap_err().contains("would arrive as `None`: use an enum"));
    }
    assert!(!have_same_contents(&ERASED, &None));
}

#[test]
fn marks_count_towards_the_budget() {
    let message = encoded(&tagged(vec![Some(Some(Some(()))); 1000]));
    let read = |bytes| decode::<Tagged<Vec<Option<Option<Option<()>>>>>>(&message, Budget::of_reply(bytes));
    read(50_000).unwrap();
    assert!(read(40_000).unwrap_err().is_too_large());
}
