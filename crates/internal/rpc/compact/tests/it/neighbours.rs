//! No field pays for another, and a change of one field does not damage the others.
use std::{
    cell::Cell,
    collections::{BTreeMap, HashMap, HashSet},
    fmt::{self, Debug},
    time::Duration,
};

use bytes::Bytes;
use bytesize::ByteSize;
use proconsul_compact::{Budget, check_fallback, decode, decode_like, decode_verified, offers_to, settle};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{DeserializeOwned, Visitor},
    ser::Error,
};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{BUDGET, converted, encoded, lossy::*, verified};

const SIZE: ByteSize = ByteSize(5_400_000_000);

trait Message: Debug + PartialEq + Serialize + DeserializeOwned {}

impl<T: Debug + PartialEq + Serialize + DeserializeOwned> Message for T {}

#[track_caller]
fn assert_arrives<T: Message>(sent: &impl Message, expected: &T) {
    assert_eq!(&decode_verified::<T>(&verified(sent), BUDGET).unwrap(), expected, "between typed peers");
    assert_eq!(&converted::<T>(sent).unwrap(), expected, "as the argument of a call by name");
    assert_eq!(&decode::<T>(&verified(sent), BUDGET).unwrap(), expected, "as the reply of a call by name");
}

/// Only a type with `Serialize` can show that the value has arrived, so it fails as the reply of a call by name.
#[track_caller]
fn assert_arrives_only_if_verified<T: Message>(sent: &impl Message, expected: &T) {
    assert_eq!(&decode_verified::<T>(&verified(sent), BUDGET).unwrap(), expected, "between typed peers");
    assert_eq!(&converted::<T>(sent).unwrap(), expected, "as the argument of a call by name");
    let error = decode::<T>(&verified(sent), BUDGET).unwrap_err();
    assert!(error.to_string().contains("generated client"), "{error}");
}

#[track_caller]
fn assert_as_in_json<T: Message>(sent: &T) {
    assert_arrives::<T>(sent, &by_json(sent).unwrap());
}

/// A later version of [`Plain`].
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Signed<T> {
    value: T,
    #[serde(default)]
    signature: Bytes,
}

#[test]
fn a_size_does_not_become_a_count() {
    assert_as_in_json(&(ByteSize::mb(100), Keep::Size(ByteSize::gb(5))));
}

#[test]
fn a_time_is_not_multiplied_by_a_thousand() {
    assert_as_in_json(&(Millis(2500), tagged(Millis(1500))));
}

#[test]
fn a_flattened_option_does_not_vanish() {
    let at = |millis| Stamp(Duration::from_millis(millis));
    assert_as_in_json(&(at(10_250), flat(at(70_250))));
}

#[test]
fn a_new_field_does_not_turn_bytes_into_text() {
    let value = Body::Binary(Bytes::from_static(&[8, 1, 16, 2]));
    assert_arrives(&Plain { value: value.clone() }, &Signed { value, signature: Bytes::new() });
}

#[test]
fn bytes_and_a_text_do_not_swap_their_kinds() {
    assert_as_in_json(&(Body::Binary("ab".into()), Either::<Bytes, String>::Second("ab".into())));
}

#[test]
fn numbers_as_keys_arrive_under_a_tag() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Open {
        #[serde(flatten)]
        ports: BTreeMap<u16, u8>,
    }
    let ports = || BTreeMap::from([(0, 1), (80, 2)]);
    assert_as_in_json(&tagged(ParsedKeys(ports())));
    assert_as_in_json(&flat(ParsedKeys(ports())));
    let beside_strings = Either::<BTreeMap<String, u8>, _>::Second(ports());
    assert_arrives_only_if_verified(&beside_strings, &beside_strings);
    let plain = tagged((BTreeMap::from([(1, ports())]), Open { ports: ports() }));
    assert_arrives(&plain, &plain);
    let beside_a_struct = Either::<Signed<String>, _>::Second(ports());
    assert_arrives(&beside_a_struct, &beside_a_struct);

    let error = converted::<Tagged<(BTreeMap<u16, u8>, ParsedKeys)>>(&tagged((ports(), ports()))).unwrap_err();
    assert!(error.to_string().contains("read a map's keys as the type that they were sent as"), "{error}");
}

#[test]
fn a_number_as_a_key_selects_no_field_and_no_variant() {
    let sent = tagged(BTreeMap::from([(0_u8, 7_u8)]));
    assert_arrives(&sent, &tagged(Limits::default()));
    converted::<Tagged<Result<u8, u8>>>(&sent).unwrap_err();
    decode::<Tagged<Result<u8, u8>>>(&encoded(&sent), BUDGET).unwrap_err();
    decode::<Tagged<Plain<u8>>>(&encoded(&sent), BUDGET).unwrap_err();
}

#[test]
fn a_number_as_a_key_selects_no_variant_that_drops_a_field() {
    let sent = Signed { value: ParsedKeys([(80, 1)].into()), signature: "signed".into() };
    let arrived = converted::<Either<Plain<BTreeMap<u16, u8>>, Signed<ParsedKeys>>>(&sent).unwrap();
    assert_eq!(arrived, Either::Second(sent));
}

#[test]
fn values_stay_exact_when_a_field_is_added_or_dropped() {
    let sizes: HashSet<_> = (0..20).map(|more| ByteSize(SIZE.0 + more)).collect();
    let value = (Millis(1500), flat((sizes, HashMap::from([(1_u8, SIZE), (2, SIZE)]))));
    let (older, newer) = (Plain { value: value.clone() }, Signed { value, signature: Bytes::new() });
    assert_arrives(&older, &newer);
    assert_arrives(&newer, &older);
    let with_another_size = BTreeMap::from([("value".to_owned(), SIZE), ("more".into(), ByteSize(1025))]);
    assert_arrives(&tagged(with_another_size), &tagged(Plain { value: SIZE }));
}

#[test]
fn a_set_may_change_its_order_where_another_variant_has_a_tuple() {
    let set = |first| Either::Second(HashSet::from([first, first + 1]));
    let sent = (SIZE, Vec::from_iter([Either::First((true, false))].into_iter().chain((0..30_u8).map(set))));
    assert_arrives(&sent, &sent);
}

#[test]
fn a_time_that_the_receiver_has_moved_into_serdes_buffer_is_not_multiplied() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Secret {
        Has {
            #[serde(skip_serializing)]
            value: Millis,
        },
    }
    let message = verified(&(Millis(2500), Plain { value: Millis(1500) }));
    let results = [decode_verified::<(Millis, Secret)>(&message, BUDGET), decode(&message, BUDGET)];
    for (first, Secret::Has { value }) in results.map(Result::unwrap) {
        assert_eq!([first, value], [Millis(2500), Millis(1000)]);
    }
}

#[test]
fn a_json_value_gets_the_text_of_a_size_under_a_tag() {
    assert_arrives::<Value>(&tagged(SIZE), &json!(tagged(SIZE)));
}

#[test]
fn large_bytes_stay_cheap_beside_bytes_that_need_a_list() {
    let (large, small) = (Bytes::from(vec![0xff; 100_000]), Budget::of_request(10_000));
    let sent = tagged(Signed { value: Body::Binary("ab".into()), signature: large.clone() });
    assert_eq!(decode::<Tagged<Signed<Body>>>(&encoded(&sent), small).unwrap(), sent);
    assert_eq!(decode_verified::<Tagged<Plain<Body>>>(&encoded(&sent), small).unwrap(), by_json(&sent).unwrap());
    assert!(decode_verified::<Flat<Vec<u8>>>(&encoded(&flat(large)), small).unwrap_err().is_too_large());
}

#[test]
fn a_value_without_a_readable_form_fails_where_its_binary_form_is_misread() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct OnlyBinary(Millis);

    impl Serialize for OnlyBinary {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            if to.is_human_readable() { Err(Error::custom("it has no text")) } else { self.0.serialize(to) }
        }
    }
    assert_arrives(&OnlyBinary(Millis(1500)), &OnlyBinary(Millis(1500)));
    let message = verified(&tagged(OnlyBinary(Millis(1500))));
    for result in [decode_verified::<Tagged<OnlyBinary>>(&message, BUDGET), decode(&message, BUDGET)] {
        assert!(result.unwrap_err().to_string().contains("give the type a readable representation"));
    }
    settle::<Tagged<OnlyBinary>>(&message, BUDGET).unwrap_err();
}

#[test]
fn types_that_rely_on_how_json_presents_numbers_arrive() {
    #[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    enum Port {
        #[serde(rename = "80")]
        Web,
    }
    #[derive(Debug, PartialEq, Serialize)]
    struct Code(u64);

    impl Visitor<'_> for Code {
        type Value = Self;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a code")
        }

        fn visit_u64<E>(self, code: u64) -> Result<Self, E> {
            Ok(Self(code))
        }
    }

    impl<'de> Deserialize<'de> for Code {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            from.deserialize_i32(Self(0))
        }
    }
    let sent = (404, BTreeMap::from([(80, u128::MAX)]), BTreeMap::from([(true, 1)]));
    assert_arrives::<(Code, BTreeMap<Port, f32>, BTreeMap<Bytes, u8>)>(&sent, &by_json(&sent).unwrap());
}

#[test]
fn numeric_and_parsed_keys_arrive_in_one_message() {
    let ports = || BTreeMap::from([(80_u16, 2)]);
    let sent = (tagged(ports()), flat(ParsedKeys(ports())));
    assert_arrives_only_if_verified(&sent, &sent);
    assert_as_in_json(&vec![flat(ParsedKeys(ports())); 100]);
}

#[test]
fn bytes_that_are_too_long_for_a_list_do_not_become_text_in_a_reply_by_name() {
    let (text, small) = (Bytes::from(vec![b'x'; 100_000]), Budget::of_request(10_000));
    let error = decode::<Body>(&encoded(&text), small).unwrap_err();
    assert!(error.to_string().contains("give the untagged enum a tag"), "{error}");

    let sent = Either::Second((text, 1));
    assert_eq!(decode::<Either<(String, bool), (Bytes, u8)>>(&encoded(&sent), small).unwrap(), sent);
}

#[test]
fn long_bytes_do_not_vanish_where_the_receiver_has_a_list() {
    let blob = Bytes::from(vec![0xff; 2000]);
    let sent = (tagged(blob.clone()), flat(blob.clone()), flat(blob.clone()));
    assert_arrives_only_if_verified::<(Tagged<Bytes>, Flat<Vec<u8>>, Flat<Value>)>(&sent, &by_json(&sent).unwrap());
    let lists = (sent.1, sent.2);
    assert_arrives::<(Flat<Vec<u8>>, Flat<Value>)>(&lists, &by_json(&lists).unwrap());
    let beside_a_list = Either::<Vec<u8>, _>::Second(blob);
    assert_arrives_only_if_verified(&beside_a_list, &beside_a_list);
}

#[test]
fn a_layer_that_flattens_a_field_gets_the_handlers_value_or_none() {
    fn by_layer<T: Message, Layer: DeserializeOwned>(value: T) -> Option<Layer> {
        let settled = settle::<Plain<T>>(&encoded(&Plain { value }), BUDGET).unwrap().unwrap();
        decode_like(&settled, BUDGET, offers_to::<Plain<T>>).ok()
    }
    assert_eq!(by_layer::<_, Flat<Millis>>(Millis(1500)), None);
    assert_eq!(by_layer::<_, Flat<Stamp>>(Stamp(Duration::from_millis(1500))), None);
    assert_eq!(by_layer::<_, Flat<Keep>>(SIZE), None);
    assert_eq!(by_layer::<_, Flat<ByteSize>>(SIZE), None);
    // These types ignore the time, or do not interpret it.
    assert_eq!(by_layer(Plain { value: Millis(1500) }), Some(flat(Limits::default())));
    assert_eq!(by_layer(Millis(1500)), Some(json!(tagged(1500))));
}

#[test]
fn an_argument_that_fits_only_as_messagepack_is_not_multiplied() {
    fn received<T: Message>(sent: &T, bytes_max: usize) -> Result<(), String> {
        let mut bytes = Vec::new();
        proconsul_msgpack::encode_into(&mut bytes, sent).unwrap();
        let value: T = proconsul_msgpack::from_slice(&bytes).unwrap();
        check_fallback(&value, bytes.len(), bytes_max).map_err(|error| error.to_string())
    }
    let value = vec![Millis(1500); 100];
    assert!(received(&tagged(value.clone()), 500).unwrap_err().contains("raise netrpc_message_bytes_max"));
    // This is no fallback. A peer in another language may have meant seconds.
    received(&tagged(value.clone()), 4000).unwrap();
    received(&Plain { value }, 500).unwrap();
}

thread_local! {
    /// How often a [`Counter`] was serialized and deserialized.
    static PASSES: Cell<[u16; 2]> = const { Cell::new([0; 2]) };
}

struct Counter;

impl Serialize for Counter {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        PASSES.set([PASSES.get()[0] + 1, PASSES.get()[1]]);
        to.serialize_unit()
    }
}

impl<'de> Deserialize<'de> for Counter {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        PASSES.set([PASSES.get()[0], PASSES.get()[1] + 1]);
        <()>::deserialize(from).map(|()| Self)
    }
}

#[test]
fn only_a_doubtful_message_takes_further_passes() {
    fn passes<T: Message>(value: T) -> [[u16; 2]; 2] {
        let (message, of_sender) = (verified(&(Counter, value)), PASSES.take());
        decode_verified::<(Counter, T)>(&message, BUDGET).unwrap();
        [of_sender, PASSES.take()]
    }
    assert_eq!([passes(1), passes(Uuid::max())], [[[1, 0], [0, 1]]; 2]);
    let counted = [passes(ByteSize(1024)), passes(SIZE), passes(tagged(BTreeMap::from([(1, 1)])))];
    assert_eq!(counted, [[[2, 1], [0, 1]], [[5, 3], [1, 1]], [[1, 0], [1, 2]]]);
}

#[test]
fn the_senders_trial_leaves_out_a_long_list_beside_a_part() {
    fn decoded_by_sender<T: Message>(value: T) -> u16 {
        let counters = Vec::from_iter((0..100).map(|_| (Counter, "a text".to_owned())));
        let sent = (value, counters);
        let (message, [_, decoded]) = (verified(&sent), PASSES.take());
        assert_eq!(decode_verified::<(T, Vec<((), String)>)>(&message, BUDGET).unwrap().0, sent.0);
        decoded
    }
    assert_eq!([decoded_by_sender(ByteSize(1024)), decoded_by_sender(SIZE), decoded_by_sender(Millis(1500))], [0; 3]);
    // These types refuse to be emptied.
    let (array, flattened) = ([[0.5_f64; 32]; 2], flat("x".repeat(300)));
    assert_eq!(decoded_by_sender((SIZE, array, flattened)), 0);
    // In serde's buffer, the list might select the variant that reads the part.
    assert_eq!(decoded_by_sender(tagged(SIZE)), 200);
}

#[test]
fn parts_within_and_beside_long_values_stay_exact() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(try_from = "Vec<String>")]
    struct NotEmpty(Vec<String>);

    impl TryFrom<Vec<String>> for NotEmpty {
        type Error = &'static str;

        fn try_from(texts: Vec<String>) -> Result<Self, Self::Error> {
            if texts.is_empty() { Err("it is empty") } else { Ok(Self(texts)) }
        }
    }
    let texts = || vec!["a text".repeat(10); 100];
    let rows = (0..100).map(|key| (key, (texts(), (key % 40 == 7).then_some(ByteSize(SIZE.0 + key)))));
    let sent = (BTreeMap::from_iter(rows), vec![7_u8; 1000], SIZE);
    assert_arrives(&sent, &sent);
    let sent = (NotEmpty(texts()), SIZE);
    assert_arrives(&sent, &sent);
    assert_as_in_json(&(texts(), ByteSize::mb(100), Keep::Size(ByteSize::gb(5))));
}

#[test]
fn a_uuid_needs_no_trial() {
    verified(&(Counter, vec![Uuid::max(); 100], Some(Uuid::nil()), BTreeMap::from([(Uuid::max(), 1)])));
    assert_eq!(PASSES.take(), [1, 0]);
}
