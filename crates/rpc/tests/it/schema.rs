//! The schema of a service, and the changes that it reports.
use std::{collections::BTreeMap, num::NonZeroU8};

use proconsul_rpc::{Denied, Incoming, Result, Schema, Server, Streaming};
use serde::{Deserialize, Serialize};
use tower::filter::FilterLayer;

use crate::{fixture::*, jobs::JobsClient};

#[derive(Serialize, Deserialize)]
struct Tree {
    #[serde(rename = "a <name>", alias = "title")]
    name: String,
    weight: (NonZeroU8, Id),
    #[serde(default)]
    children: Vec<Tree>,
    kinds: Option<BTreeMap<Email, Kind>>,
    owner: Email,
    flat: Flat,
    nested: Nested,
}

#[derive(Serialize, Deserialize)]
struct Id(u64);

#[derive(Serialize, Deserialize)]
struct Nested(Vec<Nested>);

#[derive(Serialize, Deserialize)]
struct Flat {
    #[serde(flatten)]
    rest: BTreeMap<String, u8>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Email(String);

impl TryFrom<String> for Email {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        if text.contains('@') { Ok(Self(text)) } else { Err("no address") }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
enum Kind {
    Photo {
        data: bytes::Bytes,
    },
    #[serde(other)]
    Unknown,
}

type Limit = Option<u8>;
type Outcome<T> = Result<T, std::io::Error>;
type Done = Result<()>;

#[proconsul_rpc::service]
trait Forest {
    #[rpc(repeatable)]
    async fn find(&self, from: u32, to: u32, limit: Limit) -> Outcome<Streaming<Tree>>;
    async fn count(&self) -> Outcome<u64>;
    async fn clear(&self) -> Done;
}

/// A schema file in format 1.
const FOREST: &str = "\
method Forest.Find repeatable
  argument from u32
  argument to u32
  argument limit option<u8> default
  replies Tree
method Forest.Count
  reply u64
method Forest.Clear
  reply unit
enum Kind other
  variant Photo Kind::Photo
  variant Unknown unit
struct Kind::Photo deny_unknown_fields
  field data bytes
struct Tree
  field a%20%3cname%3e string
  field weight tuple<u8,u64>
  field children list<Tree> default
  field kinds option<map<string,Kind>> default
  field owner string
  field flat any
  field nested list<any>
";

#[test]
fn a_schema_has_the_types_that_serde_reads() {
    let schema = Schema::of::<ForestClient>();
    let expected = [
        ("method Forest.Find", "# format 2\nmethod Forest.Find"),
        ("tuple<u8,u64>", "tuple<u8,u64> accepts=1..255 example=[1,1]"),
        ("Kind>> default", r#"Kind>> default accepts=mail example={"a@example.com":{"Photo":{"data":[]}}}"#),
        ("owner string", r#"owner string accepts=mail example="a@example.com""#),
        ("flat any", "flat any example={}"),
        ("list<any>", "list<any> example=[[]]"),
    ];
    let expected = expected.iter().fold(FOREST.to_owned(), |text, (line, with_flags)| text.replace(line, with_flags));
    assert_eq!(schema.to_string(), expected);
    assert_eq!(expected.parse::<Schema>().unwrap(), schema);
    assert!("method A.B\n  reply list<u8".parse::<Schema>().unwrap_err().to_string().starts_with("line 2"));
}

#[test]
fn a_file_in_format_1_passes_for_the_types_that_it_was_written_from() {
    let schema = Schema::of::<ForestClient>().allow_unchecked("Tree.flat").allow_unchecked("Tree.nested");
    assert_eq!(schema.breaking_changes(&FOREST.parse().unwrap()), [""; 0]);
}

#[test]
fn each_breaking_change_is_named_and_no_safe_one() {
    for (before, after, expected) in [
        ("Tree", "Plant", ""),
        ("argument from", "argument start", ""),
        ("  replies", "  argument more option<u8> default\n  replies", ""),
        ("  argument limit option<u8> default\n", "", ""),
        ("  field flat", "  field more u8 default\n  field flat", ""),
        ("  variant Unknown", "  variant More unit\n  variant Unknown", ""),
        ("Count", "Count repeatable\n  error Kind", ""),
        ("Count", "Number", "Forest.Count: the method was removed or renamed"),
        (" repeatable", "", "Forest.Find: it is no longer repeatable, and old clients still repeat it"),
        ("Count", "Count standard_msgpack", "Forest.Count: the option `standard_msgpack` has changed"),
        ("reply u64", "replies u64", "Forest.Count: it now has a stream of replies"),
        ("reply u64", "reply u32", "Forest.Count: the reply was u64, and is u32"),
        (
            "from u32\n  argument to",
            "to u32\n  argument from",
            "Forest.Find: the argument `from` has moved; Forest.Find: the argument `to` has moved",
        ),
        ("  field owner string\n", "", "Tree: the removed field `owner` has no default"),
        ("field kinds", "field sorts", "Tree: the field `kinds` seems renamed to `sorts`"),
        ("list<Tree> default", "list<Tree>", "Tree: the field `children` no longer has a default"),
        (
            "data bytes",
            "data bytes\n field more u8 default",
            "Kind::Photo: the new field `more` is refused by `deny_unknown_fields`",
        ),
        (
            "  variant Unknown",
            "  variant More u8\n  variant Unknown",
            "Kind: the new variant `More` cannot be decoded by a peer without it",
        ),
    ] {
        assert!(FOREST.contains(before));
        let changed: Schema = FOREST.replace(before, after).parse().unwrap();
        let changed = ["Tree.flat", "Tree.nested"]
            .iter()
            .fold(changed, |schema, place| schema.allow_unchecked(place.replace(before, after)));
        assert_eq!(changed.breaking_changes(&FOREST.parse().unwrap()).join("; "), expected);
    }
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum Internal {
    Made { id: u8 },
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type", content = "content")]
enum Adjacent {
    Made { id: u8 },
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Made { id: u8 },
}

#[proconsul_rpc::service]
trait Hidden {
    async fn note(&self, internal: Internal, adjacent: Adjacent, untagged: Vec<Untagged>) -> Result<Option<Flat>>;
}

#[test]
fn an_optional_argument_that_another_has_replaced_is_reported_unless_it_is_allowed() {
    #[proconsul_rpc::service(name = "Shop")]
    trait Old {
        async fn buy(&self, item: String, note: Option<String>);
        async fn find(&self, note: Option<String>);
    }
    #[proconsul_rpc::service(name = "Shop")]
    trait New {
        async fn buy(&self, article: String, coupon: Option<String>);
        async fn find(&self, coupon: Option<String>);
    }
    let (old, new) = (Schema::of::<OldClient>(), Schema::of::<NewClient>());
    let change = "the argument `note` seems replaced by `coupon`, which would get its value";
    assert_eq!(new.breaking_changes(&old), [format!("Shop.Buy: {change}"), format!("Shop.Find: {change}")]);
    assert_eq!(new.allow_unchecked("Shop.Buy.note to coupon").breaking_changes(&old), [format!("Shop.Find: {change}")]);
}

#[test]
fn a_type_that_hides_its_content_passes_only_where_it_is_allowed() {
    let mut schema = Schema::of::<HiddenClient>();
    for place in ["Hidden.Note.internal", "Hidden.Note.untagged", "Hidden.Note.reply", "Adjacent.content"] {
        let changes = schema.breaking_changes(&schema);
        assert!(changes[0].ends_with(&format!("`.allow_unchecked({place:?})`")), "{changes:?}");
        schema = schema.allow_unchecked(place);
    }
    assert_eq!(schema.breaking_changes(&schema), [""; 0]);
}

#[test]
fn the_example_is_compatible_with_its_committed_schema() {
    Schema::of::<JobsClient>().assert_compatible("tests/it/jobs.schema");
}

#[test]
#[should_panic = "Forest.Count: the method was removed"]
fn a_breaking_change_fails_the_test() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, FOREST).unwrap();
    Schema::of::<JobsClient>().assert_compatible(&file);
}

#[tokio::test(start_paused = true)]
async fn a_server_gives_its_schema_behind_its_layers_unless_that_is_turned_off() {
    let ask = async |builder: proconsul_rpc::ServerBuilder| {
        let server = builder.service(LaboratoryServer::new(Node::new("alpha"))).in_memory().await.unwrap();
        server.client().await.unwrap().call::<String>("Rpc.Schema", &()).await
    };
    assert_eq!(ask(Server::builder()).await.unwrap(), Schema::of::<LaboratoryClient>().to_string());
    assert_not_run(ask(Server::builder().without_schema()).await, "can't find");
    let refuse = FilterLayer::new(|_: Incoming| Err::<Incoming, _>(Denied::new("no token")));
    assert_not_run(ask(Server::builder().layer(refuse)).await, "no token");
}
