//! `Some(None)`, `Some(())` and a JSON null within `Some`.
use std::{
    collections::{BTreeMap, HashMap},
    fmt::Debug,
};

use bytesize::ByteSize;
use proconsul_compact::{Budget, Parts, decode, decode_like, decode_verified, have_same_contents, offers_to};
use serde::{Deserialize, Serialize, Serializer, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{BUDGET, converted, encoded, lossy::*, verified};

const MARK: u8 = 0xc8;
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
fn jsons_idiom_gets_no_mark() {
    let sent =
        (Present { value: ERASED }, Present { value: Some(None::<Value>) }, Present { value: Some(Value::Null) });
    assert_arrives(sent.clone());
    assert!(!Parts::value_of(&verified(&sent)).unwrap().contains(&MARK));
    // The idiom beside a field that needs its mark.
    assert_arrives((sent, ERASED, ByteSize(1025)));
}

#[test]
fn a_field_may_change_to_and_from_the_idiom() {
    let (sent, expected) = (Skipping { value: ERASED }, Present { value: ERASED });
    assert_eq!(converted(&(&sent, tagged(&sent))).ok(), Some((expected.clone(), tagged(expected.clone()))));
    assert_eq!(converted::<Present<Option<Value>>>(&sent).unwrap().value, Some(None));
    // Without `Serialize`, nothing shows that the idiom has restored the `Some`.
    decode::<Present<Option<u32>>>(&verified(&sent), BUDGET).unwrap_err();
    // A layer follows its handler.
    let by_layer = decode_like(&encoded(&sent), BUDGET, offers_to::<Present<Option<u32>>>);
    assert_eq!(by_layer.ok(), Some(expected));
}

#[test]
fn a_json_value_gets_null_and_an_unknown_field_is_ignored() {
    assert_everywhere((Some(()), 1), json!([null, 1]));
    assert_everywhere(Skipping { value: ERASED }, Limits::default());
    converted::<u32>(&ERASED).unwrap_err();
}

#[test]
fn many_marks_arrive() {
    assert_arrives(vec![(ERASED, BTreeMap::from([("key".to_owned(), ERASED)])); 1000]);
}

#[test]
fn an_untagged_enum_takes_the_variant_that_keeps_the_some() {
    let sent = Either::<Plain<Option<u32>>, _>::Second(Plain { value: ERASED });
    assert_eq!(converted(&sent).ok(), Some(sent));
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
fn it_differs_from_none() {
    assert!(!have_same_contents(&ERASED, &None));
}

#[test]
fn marks_count_towards_the_budget() {
    let message = encoded(&tagged(vec![Some(Some(Some(()))); 1000]));
    let read = |bytes| decode::<Tagged<Vec<Option<Option<Option<()>>>>>>(&message, Budget::of_reply(bytes));
    read(50_000).unwrap();
    assert!(read(40_000).unwrap_err().is_too_large());
}

/// The first variant refuses the `Some`, but the message lacks its `id` anyway.
#[test]
fn a_layer_with_the_handlers_type_gets_a_null_that_another_variant_refuses() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Params {
        List(Vec<Value>),
        Map(BTreeMap<String, Value>),
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum JsonRpc {
        Request { id: u64, params: Option<Params> },
        Notification { params: Option<Value> },
    }
    let sent = JsonRpc::Notification { params: Some(Value::Null) };
    let request = encoded(&sent);
    assert_eq!(decode_like::<JsonRpc>(&request, BUDGET, offers_to::<JsonRpc>).unwrap(), sent);
    let by_name = decode::<JsonRpc>(&request, BUDGET).unwrap_err().to_string();
    assert!(by_name.contains("give the enum a tag"), "{by_name}");
}
