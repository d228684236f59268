//! A packed list means what the plain list of the first version means.
use std::{
    collections::{BTreeSet, HashSet},
    fmt::Debug,
    num::NonZeroU16,
};

use bytes::Bytes;
use bytesize::ByteSize;
use fastrand::Rng;
use proconsul_compact::{Budget, ELEMENT_BYTES, Parts, decode, decode_verified};
use serde::{
    Deserialize, Serialize, Serializer,
    de::{DeserializeOwned, IgnoredAny},
    ser::SerializeSeq,
};
use serde_json::Value;

use crate::{BUDGET, converted, encoded, lossy::*, verified};

const PACKED: u8 = 0xc7;
const LENGTH: usize = 17;

/// Encodes a value without packed lists. The encoder packs nothing within a type that asks whether the format is human-readable.
fn plain(value: &impl Serialize) -> Vec<u8> {
    struct OnlyReadable<T>(T);

    impl<T: Serialize> Serialize for OnlyReadable<T> {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            if to.is_human_readable() { self.0.serialize(to) } else { Err(serde::ser::Error::custom("it is readable")) }
        }
    }
    encoded(&OnlyReadable(value))
}

fn is_packed(value: &impl Serialize) -> bool {
    Parts::value_of(&encoded(value)).unwrap()[0] == PACKED
}

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(untagged)]
enum Element {
    U8(u8),
    U16(u16),
    U32(u32),
    U64(u64),
    I8(i8),
    I16(i16),
    I32(i32),
    I64(i64),
    F32(f32),
    F64(f64),
    Wide(u128),
    Optional(Option<u8>),
    Text(char),
}

fn element(kind: u8, bits: i64) -> Element {
    match kind {
        0 => Element::U8(bits as u8),
        1 => Element::U16(bits as u16),
        2 => Element::U32(bits.unsigned_abs() as u32),
        3 => Element::U64(bits.unsigned_abs()),
        4 => Element::I8(bits as i8),
        5 => Element::I16(bits as i16),
        6 => Element::I32(bits as i32),
        7 => Element::I64(bits),
        8 => Element::F32(bits as f32 / (bits % 11) as f32),
        9 => Element::F64(bits as f64 / (bits % 11) as f64),
        10 => Element::Wide(bits as u128),
        11 => Element::Optional((bits % 20 != 0).then_some(bits as u8)),
        _ => Element::Text('a'),
    }
}

/// Passes its elements one by one, as an array does, and may declare a wrong length.
struct OneByOne<'a>(&'a [Element], usize);

impl Serialize for OneByOne<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut list = to.serialize_seq(Some(self.1))?;
        self.0.iter().try_for_each(|element| list.serialize_element(element))?;
        list.end()
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Id(u64);

#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Either {
    Bytes(Vec<u8>),
    Signed(Vec<i64>),
    Floats(Vec<f32>),
}

fn read<T: Debug + Serialize + DeserializeOwned>(message: &[u8]) -> String {
    format!("{:?}", decode_verified::<T>(message, BUDGET))
}

macro_rules! readers {
    ($($type:ty),*) => { [$(read::<Plain<$type>>),*] };
}

/// Returns numbers of one kind, among which one element may be of another kind or size.
fn random_list(seed: u64, length: usize) -> Vec<Element> {
    let random = &mut Rng::with_seed(seed);
    let (kind, shift) = (random.u8(..12), random.u8(..64));
    let mut list = Vec::from_iter((0..length).map(|_| element(kind, random.i64(..) >> shift)));
    match random.u8(..6) {
        0 => list[random.usize(..length)] = element(random.u8(..13), 1),
        1 => list[random.usize(..length)] = element(kind, random.choice([i64::MIN, i64::MAX]).unwrap()),
        _ => {}
    }
    list
}

#[test]
fn every_reader_gets_the_result_or_the_error_of_the_plain_list() {
    let typed = readers! {
        Vec<u8>, Vec<i8>, Vec<u16>, Vec<i32>, Vec<u64>, Vec<i64>, Vec<u128>, Vec<f32>, Vec<f64>, Vec<Id>, Vec<NonZeroU16>, Vec<ByteSize>,
        Vec<Option<u32>>, Vec<Value>, Vec<Keep>, Vec<bool>, Vec<String>, Vec<()>, Vec<Vec<u8>>, Vec<Limits>, Vec<Result<u8, u8>>,
        [u8; LENGTH], [i64; LENGTH], [f32; LENGTH + 1], (u8, u8), BTreeSet<i64>, Bytes, String, Limits, Value, Either, ()
    };
    let buffered =
        [read::<Tagged<Vec<f32>>>, read::<Untagged<Vec<u8>>>, read::<Flat<[i32; LENGTH]>>, read::<Flat<Bytes>>];
    let mut packed = 0;
    for seed in 0..400 {
        let list = random_list(seed, LENGTH);
        packed += usize::from(is_packed(&list));
        let (message, expected) = (encoded(&tagged(&list)), plain(&tagged(&list)));
        assert!(message.len() <= expected.len() + 2, "seed {seed}");
        assert_eq!(encoded(&tagged(OneByOne(&list, LENGTH))), message, "seed {seed}");
        assert_eq!(encoded(&OneByOne(&list, 70_000))[10..], plain(&list)[10..], "seed {seed}");
        decode::<IgnoredAny>(&message, BUDGET).unwrap();
        for read in typed.iter().chain(&buffered) {
            assert_eq!(read(&message), read(&expected), "seed {seed}");
        }
    }
    assert!((200..350).contains(&packed), "{packed}");
}

#[test]
fn every_reader_gets_the_result_or_the_error_of_the_plain_rows() {
    let typed = readers! {
        Vec<[u8; 2]>, Vec<[i64; 2]>, Vec<[f32; 2]>, Vec<[f64; 2]>, Vec<[f32; 3]>, Vec<[i32; 2]>, Vec<(f64, u16)>,
        Vec<[u64; 3]>, Vec<[u8; 1]>, Vec<Vec<i32>>, Vec<Vec<Vec<u8>>>,
        Vec<Option<(Id, Id)>>, Vec<Limits>, Vec<Bytes>, Vec<Value>, Vec<Either>, Vec<u8>, Vec<u64>, Vec<f32>, Vec<f64>, Vec<String>,
        Vec<()>, Vec<Result<u8, u8>>, [[u16; 2]; LENGTH], BTreeSet<(i64, i64)>, Bytes, Limits, Value
    };
    let buffered = [read::<Tagged<Vec<[f32; 2]>>>, read::<Untagged<Vec<Vec<u8>>>>, read::<Flat<Vec<Limits>>>];
    let mut packed = 0;
    for seed in 0..300 {
        let rows = Vec::from(random_list(seed, 2 * LENGTH).as_chunks::<2>().0);
        packed += usize::from(is_packed(&rows));
        let (message, expected) = (encoded(&tagged(&rows)), plain(&tagged(&rows)));
        assert!(message.len() <= expected.len(), "seed {seed}");
        for read in typed.iter().chain(&buffered) {
            assert_eq!(read(&message), read(&expected), "seed {seed}");
        }
    }
    assert!((120..270).contains(&packed), "{packed}");
    assert_eq!(
        encoded(&vec![(1_u32, 0x0203_u32); LENGTH])[10..20],
        [PACKED, 0x42, 2, 0xdc, 0, LENGTH as u8, 1, 0, 3, 2]
    );
}

#[test]
fn rows_count_towards_the_budget_as_lists_do() {
    let rows = vec![[200_u8; 2]; 1000];
    for message in [encoded(&rows), plain(&rows)] {
        let read = |rows| decode::<Vec<Vec<u8>>>(&message, Budget::of_request(rows * ELEMENT_BYTES));
        read(1000).unwrap();
        assert!(read(999).unwrap_err().is_too_large());
    }
}

#[test]
fn integers_take_the_width_that_they_need() {
    let bytes = |list: &[i64]| Parts::value_of(&encoded(&list.repeat(100))).unwrap().len() / 100 / list.len();
    assert_eq!([&[0][..], &[127, -128], &[128], &[-129], &[1 << 16], &[i64::MIN]].map(bytes), [1, 1, 2, 2, 3, 8]);
    assert!(!is_packed(&[&[0; 100][..], &[u64::MAX]].concat()));
    assert_eq!(encoded(&[0x0102_u32; LENGTH])[10..17], [PACKED, 2, 0xdc, 0, LENGTH as u8, 2, 1]);
}

#[test]
fn a_list_of_arguments_is_not_packed() {
    assert!(!is_packed(&[1_u8; 16]));
    assert!(!encoded(&Plain { value: [1_u8; 16] }).contains(&PACKED));
    assert!(encoded(&[[1_u8; 16]]).contains(&PACKED));
}

#[test]
fn numbers_with_two_representations_and_their_neighbours_stay_exact() {
    let sent = (
        vec![Millis(1500); LENGTH],
        HashSet::<_>::from_iter(0..100_u8),
        [ByteSize(1025)],
        [0.5; LENGTH],
        HashSet::<_>::from_iter((0..100_u8).map(|x| (x, 1_u8))),
        vec![[Millis(1500); 2]; LENGTH],
    );
    assert_eq!(decode_verified(&verified(&sent), BUDGET).ok().as_ref(), Some(&sent));
    assert_eq!(converted(&sent).ok().as_ref(), Some(&sent));
}

#[test]
fn a_packed_list_takes_the_budget_of_a_plain_one_within_the_size_limit() {
    // A budget of 64,000 belongs to a size limit of 16,000. In serde's buffer, a number takes 32 bytes.
    let fits = |message: Vec<u8>| match decode::<Tagged<Vec<u8>>>(&message, Budget::of_request(64_000)) {
        Ok(_) => true,
        Err(error) => !error.is_too_large(),
    };
    for (byte, count, expected) in [(1_u8, 3900, true), (1, 4100, false), (200, 7900, true)] {
        let sent = tagged(vec![byte; count]);
        assert_eq!([fits(encoded(&sent)), fits(plain(&sent))], [expected; 2], "{count} of {byte}");
    }
    assert!(!fits(encoded(&tagged(vec![200_u8; 15_000]))));
    let rows = decode::<Vec<Option<[u64; 32]>>>(&encoded(&vec![1_u8; 5000]), Budget::of_reply(100));
    assert!(rows.unwrap_err().is_too_large());
}
