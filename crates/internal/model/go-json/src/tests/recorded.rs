//! Compares with what Consul 1.21.4's structures and Go 1.26's `encoding/json` produce.
//!
//! `tests/go-replies.jsonl` has `json.Marshal` of values from `tests/golden/wire/encodings.jsonl`. `tests/go-bodies.jsonl` has bodies,
//! each with the error of `lib.DecodeJSON`, or with `json.Marshal` of the decoded value.
use std::{collections::HashMap, fs, path::Path};

use proconsul_msgpack::{Shape, Shaped};
use proconsul_structs::{registry, service::ServiceDefinition};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::compact;
use crate::{
    Document, UnknownFields,
    body::to_wire,
    omitted::OMIT_EMPTY,
    plan::{Plan, Structure},
    rules::{GO_TYPES, KINDS, RULES},
};

#[derive(Deserialize)]
struct Row {
    #[serde(rename = "type")]
    name: String,
    #[serde(default)]
    case: String,
    #[serde(default)]
    variant: String,
    #[serde(default)]
    msgpack_hex: String,
    #[serde(default)]
    body: String,
    json: Option<Box<RawValue>>,
    error: Option<String>,
}

impl Row {
    fn shape(&self) -> fn() -> Shape {
        match self.name.as_str() {
            "structs.ServiceDefinition" => ServiceDefinition::shape,
            name => registry::find(name).unwrap().shape,
        }
    }

    fn json(&self) -> &str {
        self.json.as_deref().map_or("null", RawValue::get)
    }
}

fn rows(file: &str) -> Vec<Row> {
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).unwrap();
    let rows: Vec<Row> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(rows.len() > 100, "{file} is cut off");
    rows
}

/// Describes where two texts begin to differ.
fn difference(what: &str, ours: &str, theirs: &str) -> Option<String> {
    let same = ours.chars().zip(theirs.chars()).take_while(|(a, b)| a == b).count();
    let excerpt = |text: &str| text.chars().skip(same.saturating_sub(80)).take(200).collect::<String>();
    (ours != theirs).then(|| format!("{what}\n  ours: {}\n  Go's: {}", excerpt(ours), excerpt(theirs)))
}

#[test]
fn every_structure_is_written_as_go_writes_it() {
    let encodings = rows("../../../../tests/golden/wire/encodings.jsonl");
    let check = |row: &Row| {
        let is_same = |other: &&Row| (&other.name, &other.case, &other.variant) == (&row.name, &row.case, &row.variant);
        let hex = &encodings.iter().find(is_same).unwrap().msgpack_hex;
        let msgpack = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap());
        let document = Document::of_shape(row.shape(), msgpack.collect());
        let document = match row.name.as_str() {
            "structs.ConfigEntryResponse" => document.field("Entry"),
            "structs.IndexedConfigEntries" => document.field("Entries"),
            _ => document,
        };
        difference(&format!("{} {} {}", row.name, row.case, row.variant), &compact(&document), row.json())
    };
    let differences: Vec<_> = rows("tests/go-replies.jsonl").iter().filter_map(check).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn every_body_is_read_as_go_reads_it() {
    let check = |row: &Row| {
        let ours = match to_wire(row.shape(), None, row.body.as_bytes(), UnknownFields::Refused) {
            Ok(wire) => compact(&Document::of_shape(row.shape(), wire.into())),
            Err(error) => error.to_string(),
        };
        difference(&format!("{} {}", row.name, row.body), &ours, row.error.as_deref().unwrap_or(row.json()))
    };
    let differences: Vec<_> = rows("tests/go-bodies.jsonl").iter().filter_map(check).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

fn collect(plan: &'static Plan, all: &mut HashMap<&'static str, &'static Structure>) {
    match plan.content() {
        Plan::List(inner) | Plan::Map(inner) | Plan::Pairs(inner) => collect(inner, all),
        Plan::OneOf(of) => of.arms.iter().for_each(|arm| collect(Plan::of(arm.shape), all)),
        Plan::Struct(structure) | Plan::Sequence(_, structure) if all.insert(structure.name, structure).is_none() => {
            structure.fields.iter().for_each(|field| collect(field.plan(), all));
        }
        _ => {}
    }
}

/// A renamed structure or field would otherwise lose its rule silently, and a hidden field would show.
#[test]
fn every_name_in_the_tables_exists() {
    let mut all = HashMap::new();
    registry::types().for_each(|row| collect(Plan::of(row.shape), &mut all));
    // A route has each of these structures to itself, and its recordings cover the rule.
    let rules = || RULES.iter().filter(|(name, _)| !["CheckDefinition", "TxnCheckDefinition"].contains(name));
    let mut unknown = Vec::new();
    let mut check = |name: &str, keys: &str| {
        let mut keys = keys.split(' ').map(|key| key.trim_start_matches(['-', '*'])).filter(|key| !key.is_empty());
        if !all.get(name).is_some_and(|structure| keys.all(|key| structure.position(key.as_bytes()).is_some())) {
            unknown.push(name.to_owned());
        }
    };
    OMIT_EMPTY.iter().for_each(|(name, keys)| check(name, keys));
    KINDS.iter().for_each(|(name, _)| check(name, ""));
    GO_TYPES.iter().filter_map(|(field, _)| field.split_once('.')).for_each(|(name, key)| check(name, key));
    for (name, rule) in rules() {
        let renamed = rule.renamed.split('=').next().unwrap();
        check(name, &[rule.hidden, rule.first, rule.bytes_as_text, renamed].join(" "));
    }
    assert_eq!(unknown, [""; 0]);
    for (name, rule) in rules() {
        assert_eq!(all[name].aliases.len(), rule.aliases.split_whitespace().count(), "an alias of {name} has no field");
    }
}
