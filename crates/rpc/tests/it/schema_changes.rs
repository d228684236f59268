//! Versions of one field, compared in every pair. If the schemas pass, then values travel in both directions and keep their meaning.
use std::{
    collections::BTreeSet,
    fmt::Debug,
    net::{IpAddr, SocketAddr},
    num::NonZeroU8,
};

use fastrand::Rng;
use proconsul_rpc::{
    Result, Schema,
    internal::{Codec, SchemaExt},
};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

/// What a field means to its program. `None` for a value that the version knows it cannot understand.
type Meaning = Option<String>;

struct Version {
    name: &'static str,
    schema: Schema,
    send: fn(&mut Rng, Codec) -> (Vec<u8>, Meaning),
    receive: fn(&[u8]) -> Result<Meaning>,
}

/// Returns a value's `Debug` text, without the names of newtypes.
fn meaning(value: &impl Debug) -> Meaning {
    let text = format!("{value:?}");
    let inner = text.strip_prefix("Wrapped(").and_then(|rest| rest.strip_suffix(')')).unwrap_or(&text);
    (text != "Unknown" && text != "Absent").then(|| inner.to_owned())
}

/// Each row is a name, the attributes and the type of the field, and values that the version may send.
macro_rules! versions {
    ($($name:ident: $(#[$attribute:meta])* $type:ty = $values:expr;)*) => {
        $(mod $name {
            use super::*;

            #[derive(Serialize, Deserialize)]
            pub(super) struct Record {
                /// It validates its input, which must not hide the field behind it.
                #[serde(deserialize_with = "mail_address")]
                pub(super) mail: String,
                $(#[$attribute])*
                pub(super) field: $type,
            }

            #[proconsul_rpc::service]
            pub(super) trait Store {
                async fn load(&self) -> Result<Vec<Record>>;
            }
        })*

        fn versions() -> Vec<Version> {
            vec![$(Version {
                name: stringify!($name),
                schema: Schema::of::<$name::StoreClient>(),
                send: |random, codec| {
                    let field = random.choice($values).unwrap();
                    let record = $name::Record { mail: format!("{}@example.com", random.u32(..)), field };
                    (codec.encode(&[&record]).unwrap(), meaning(&record.field))
                },
                receive: |bytes| Ok(meaning(&Codec::Consul.decode::<Vec<$name::Record>>(bytes)?[0].field)),
            }),*]
        }
    };
}

versions! {
    absent: #[serde(skip)] Absent = [Absent];
    number: u8 = [0, 1, 3, 255];
    wrapped: Wrapped = [0, 255].map(Wrapped);
    wider: u16 = [0, 256];
    non_zero: NonZeroU8 = [NonZeroU8::MIN, NonZeroU8::MAX];
    with_default: #[serde(default)] u8 = [0, 3, 255];
    with_preset: #[serde(default = "three")] u8 = [0, 3, 255];
    skips_zero: #[serde(default, skip_serializing_if = "is::<0>")] u8 = [0, 3, 255];
    skips_preset: #[serde(default = "three", skip_serializing_if = "is::<3>")] u8 = [0, 3, 255];
    never_written: #[serde(default, skip_serializing)] u8 = [0, 3];
    written_as_other: #[serde(default, rename(serialize = "other"))] u8 = [0, 3];
    written_as_text: #[serde(serialize_with = "as_text")] u8 = [0, 3];
    renamed: #[serde(default, rename = "other")] u8 = [0, 3];
    optional: Option<u8> = [None, Some(0)];
    skips_none: #[serde(skip_serializing_if = "Option::is_none")] Option<u8> = [None, Some(0)];
    required_option: #[serde(deserialize_with = "Deserialize::deserialize")] Option<u8> = [None, Some(0)];
    list: Vec<u8> = [vec![], vec![1, 1]];
    skips_empty: #[serde(default, skip_serializing_if = "Vec::is_empty")] Vec<u8> = [vec![], vec![1, 1]];
    set: BTreeSet<u8> = [[].into(), [1].into()];
    text: String = ["", "a@b", "::1"].map(String::from);
    mail: #[serde(deserialize_with = "mail_address")] String = [String::from("a@b")];
    address: IpAddr = [[10, 0, 0, 1].into()];
    socket: SocketAddr = [([10, 0, 0, 1], 80).into()];
    user: #[serde(rename = "user")] Option<User> = [None, Some(User { id: 7 })];
    account: #[serde(rename = "account")] Option<Account> = [None, Some(Account { id: 7 })];
    one_variant: One = [One::Open];
    two_variants: Two = [Two::Open, Two::Closed];
    with_content: Content = [Content::Open(())];
    open_enum: Open = [Open::Open];
    larger_open_enum: LargerOpen = [LargerOpen::Open, LargerOpen::Closed];
    one_number: Numbered<1> = [Numbered(0)];
    clamped: Clamped = [Clamped(0), Clamped(1)];
    two_numbers: Numbered<2> = [Numbered(0), Numbered(1)];
}

#[derive(Debug, Default)]
struct Absent;

#[derive(Debug, Serialize, Deserialize)]
struct Wrapped(u8);

#[derive(Debug, Serialize, Deserialize)]
struct User {
    id: u32,
}

#[derive(Debug, Serialize, Deserialize)]
struct Account {
    id: u32,
}

#[derive(Debug, Serialize, Deserialize)]
enum One {
    Open,
}

#[derive(Debug, Serialize, Deserialize)]
enum Two {
    Open,
    Closed,
}

#[derive(Debug, Serialize, Deserialize)]
enum Content {
    Open(()),
}

#[derive(Debug, Serialize, Deserialize)]
enum Open {
    Open,
    #[serde(other)]
    Unknown,
}

#[derive(Debug, Serialize, Deserialize)]
enum LargerOpen {
    Closed,
    Open,
    #[serde(other)]
    Unknown,
}

/// An enum that travels as a number.
#[derive(Debug, Serialize, Deserialize)]
#[serde(try_from = "u8")]
struct Numbered<const VARIANTS: u8>(u8);

impl<const VARIANTS: u8> TryFrom<u8> for Numbered<VARIANTS> {
    type Error = &'static str;

    fn try_from(number: u8) -> Result<Self, Self::Error> {
        if number < VARIANTS { Ok(Self(number)) } else { Err("no such state") }
    }
}

/// An enum that travels as a number, with a last variant for all unknown ones.
#[derive(Debug, Serialize, Deserialize)]
#[serde(from = "u8")]
struct Clamped(u8);

impl From<u8> for Clamped {
    fn from(number: u8) -> Self {
        Self(number.min(1))
    }
}

fn three() -> u8 {
    3
}

fn is<const VALUE: u8>(value: &u8) -> bool {
    *value == VALUE
}

fn as_text<S: Serializer>(value: &u8, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(value)
}

fn mail_address<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    Some(String::deserialize(from)?).filter(|text| text.contains('@')).ok_or(Error::custom("no mail address"))
}

/// Returns what `assert_compatible` reports for `new`, given the committed file of `old`.
fn breaks(old: &Version, new: &Version) -> Vec<String> {
    new.schema.breaking_changes(&old.schema.to_string().parse().unwrap())
}

fn reported(versions: &[Version], old: &str, new: &str) -> String {
    let [old, new] = [old, new].map(|name| versions.iter().find(|version| version.name == name).unwrap());
    breaks(old, new).join("; ")
}

#[test]
fn if_the_check_passes_then_values_travel_in_both_directions_and_keep_their_meaning() {
    let versions = versions();
    let mut passed = 0;
    for (old, new) in versions.iter().flat_map(|old| versions.iter().map(move |new| (old, new))) {
        if old.name == new.name || !breaks(old, new).is_empty() {
            continue;
        }
        passed += 1;
        for (seed, codec) in (0..40).zip([Codec::Consul, Codec::Compact].into_iter().cycle()) {
            for (sender, receiver) in [(old, new), (new, old)] {
                let (bytes, sent) = (sender.send)(&mut Rng::with_seed(seed), codec);
                // What a version does not even send to itself is not lost by a change.
                let sent = sent.filter(|sent| (sender.receive)(&bytes).is_ok_and(|own| own.as_ref() == Some(sent)));
                let case = format!("{} became {}; {} sends {sent:?} with seed {seed}", old.name, new.name, sender.name);
                let received = (receiver.receive)(&bytes).unwrap_or_else(|error| panic!("{case}: {error}"));
                // A field of another type under another name is a new field, and its old value is meant to go.
                let is_replaced = [old, new].iter().any(|it| ["user", "account", "renamed"].contains(&it.name))
                    && type_of_field(old) != type_of_field(new);
                assert!(
                    sent.is_none() || received.is_none() || is_replaced || sent == received,
                    "{case}: {received:?}"
                );
            }
        }
    }
    assert!(passed > 30, "{passed}");
}

fn type_of_field(version: &Version) -> String {
    let field = version.schema.find("Record").unwrap().members.last().unwrap();
    field.ty.to_string().replace("Account", "User")
}

#[test]
fn safe_changes_pass() {
    let versions = versions();
    for (old, new) in [
        ("absent", "optional"),
        ("absent", "with_default"),
        ("skips_empty", "absent"),
        ("number", "wrapped"),
        ("number", "with_default"),
        ("with_default", "with_preset"),
        ("with_default", "skips_zero"),
        ("with_preset", "skips_preset"),
        ("optional", "skips_none"),
        ("open_enum", "larger_open_enum"),
        ("non_zero", "non_zero"),
        ("address", "address"),
        ("mail", "mail"),
    ] {
        assert_eq!(reported(&versions, old, new), "", "{old} became {new}");
    }
}

#[test]
fn a_report_says_what_has_changed_or_what_cannot_be_checked() {
    let versions = versions();
    for (old, new, expected) in [
        ("user", "account", "Record: the field `user` seems renamed to `account`"),
        ("list", "skips_empty", "Record: the field `field` is now skipped for some values, and old peers require it"),
        ("one_number", "two_numbers", "Record: the field `field` accepted `0`, and accepts `0..1`"),
        ("two_numbers", "two_numbers", "`.allow_unchecked(\"Record.field\")`"),
        ("clamped", "clamped", "gives its own meaning to a few numbers"),
        ("absent", "required_option", "Record: the new field `field` has no default"),
        ("text", "mail", "accepted every value, and accepts `mail`"),
        ("with_preset", "skips_zero", "is skipped for a value that a peer does not have as its default"),
        ("with_default", "never_written", "`Serialize` writes the field `field` differently"),
    ] {
        let report = reported(&versions, old, new);
        assert!(report.contains(expected), "{old} became {new}: {report}");
    }
}

#[derive(Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Code(String);

impl TryFrom<String> for Code {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if text.starts_with("ord-") { Ok(Self(text)) } else { Err("no code") }
    }
}

#[derive(Serialize, Deserialize)]
struct Order {
    code: Code,
    note: Option<String>,
    #[serde(deserialize_with = "Deserialize::deserialize")]
    seen_at: Option<u64>,
}

#[proconsul_rpc::service]
trait Orders {
    async fn place(&self, order: Order) -> Result<()>;
}

#[test]
fn a_type_without_a_sample_is_named_and_a_required_option_behind_it_is_found() {
    let schema = Schema::of::<OrdersClient>();
    let earlier = schema.to_string().replace("  field seen_at option<u64>\n", "").parse().unwrap();
    assert_eq!(schema.breaking_changes(&earlier).len(), 3);
    let allowed = schema.allow_unchecked("Order.code").allow_unchecked("Order");
    assert_eq!(allowed.breaking_changes(&earlier), ["Order: the new field `seen_at` has no default"]);
}
