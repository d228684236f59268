use std::fs;

use super::*;

const BEFORE: &str = r#"
syntax = "proto3";
package shop;

message Order {
  reserved 4;
  string id = 1;
  repeated string items = 2;
  State state = 3;
  oneof payment {
    string card = 5;
    string invoice = 6;
  }
  message Line { int32 count = 1; }
  optional int32 discount = 7;
}
enum State { STATE_UNKNOWN = 0; STATE_PAID = 1; }
message Empty {}
service Shop {
  rpc Buy(Order) returns (Empty);
  rpc Watch(Empty) returns (stream Order);
}
"#;

const PROTO2: &str = r#"
syntax = "proto2";
package shop;

message Ticket {
  reserved 200 to 999;
  reserved "owner";
  extensions 10 to 99;
  required int64 id = 1;
  optional int32 tries = 2 [default = 3];
  repeated int32 seats = 3;
  optional group Note = 4 { optional string text = 1; }
  map<string, Zone> zones = 5;
  extend Ticket { optional bool late = 10; }
}
enum Zone { NEAR = 1; FAR = 2; reserved 5 to max; }
service Desk { rpc Check(Ticket) returns (Ticket) { option idempotency_level = IDEMPOTENT; } }
"#;

fn compiled(text: &str) -> Vec<u8> {
    let dir = tempfile::tempdir().expect("a folder for a moment");
    fs::write(dir.path().join("shop.proto"), text).expect("it is ours");
    let mut compiler = protox::Compiler::new([dir.path()]).expect("the folder is there");
    compiler.open_file("shop.proto").unwrap_or_else(|error| panic!("{error:?}\n{text}"));
    compiler.encode_file_descriptor_set()
}

/// Complaints of `compare` after `from` is replaced by `to` in [`BEFORE`].
fn changed(from: &str, to: &str) -> Vec<String> {
    changed_in(BEFORE, from, to)
}

fn changed_in(before: &str, from: &str, to: &str) -> Vec<String> {
    assert_eq!(before.matches(from).count(), 1, "{from}");
    compare(&compiled(before), &compiled(&before.replace(from, to))).expect("both are descriptor sets")
}

#[test]
fn each_change_of_meaning_in_proto2_is_refused() {
    let mut accepted = Vec::new();
    for (from, to, about) in [
        ("id = 1;", "id = 1; required string name = 6;", "message shop.Ticket list of required fields"),
        ("required int64", "optional int64", "message shop.Ticket field 1"),
        ("default = 3", "default = 4", "message shop.Ticket field 2"),
        (" [default = 3]", "", "message shop.Ticket field 2"),
        ("id = 1;", "id = 1 [default = 7];", "message shop.Ticket field 1"),
        ("seats = 3", "seats = 3 [packed = true]", "message shop.Ticket field 3"),
        ("optional group Note = 4", "optional Note note = 4; message Note", "message shop.Ticket field 4"),
        (
            "map<string, Zone> zones = 5;",
            "repeated ZonesEntry zones = 5; message ZonesEntry { optional string key = 1; optional Zone value = 2; }",
            "message shop.Ticket.ZonesEntry",
        ),
        ("200 to 999", "200 to 499, 501 to 999", "message shop.Ticket number 500"),
        ("reserved \"owner\";", "", "message shop.Ticket name owner"),
        ("10 to 99", "10 to 98", "message shop.Ticket number 99"),
        ("bool late", "int32 late", "extension shop.Ticket.late"),
        ("late = 10", "late = 10 [default = true]", "extension shop.Ticket.late"),
        ("NEAR = 1; FAR = 2;", "FAR = 2; NEAR = 1;", "enum shop.Zone default"),
        ("NEAR = 1;", "HERE = 0; NEAR = 1;", "enum shop.Zone default"),
        ("reserved 5 to max;", "AWAY = 5; reserved 6 to max;", "enum shop.Zone number 5"),
        ("= IDEMPOTENT", "= IDEMPOTENCY_UNKNOWN", "service shop.Desk method Check"),
    ] {
        if !changed_in(PROTO2, from, to).iter().any(|line| line.starts_with(&format!("{about} was "))) {
            accepted.push((from, to));
        }
    }
    assert_eq!(accepted, []);
}

#[test]
fn what_keeps_the_meaning_in_proto2_breaks_nobody() {
    for (from, to) in [
        ("id = 1;", "id = 1 [default = 0, debug_redact = true]; optional string name = 6 [default = \"x\"];"),
        ("enum Zone", "message New { required int32 id = 1; } enum Zone"),
        ("200 to 999", "100 to 499, 500 to 1000"),
        ("FAR = 2;", "FAR = 2; HERE = 0;"),
    ] {
        assert_eq!(changed_in(PROTO2, from, to), [""; 0], "{from} -> {to}");
    }
}

#[test]
fn each_way_to_break_users_is_refused_with_a_line_that_says_what_broke() {
    for (from, to, about) in [
        ("  string id = 1;\n", "", "message shop.Order field 1"),
        ("string id = 1", "string id = 9", "message shop.Order field 1"),
        ("string id = 1", "bytes id = 1", "message shop.Order field 1"),
        ("string id = 1", "string number = 1", "message shop.Order field 1"),
        ("string id = 1", "string id = 1 [json_name = \"nr\"]", "message shop.Order field 1"),
        ("repeated string items", "string items", "message shop.Order field 2"),
        ("string id = 1", "optional string id = 1", "message shop.Order field 1"),
        ("optional int32 discount", "int32 discount", "message shop.Order field 7"),
        ("State state = 3", "Line state = 3", "message shop.Order field 3"),
        ("oneof payment", "oneof paid_by", "message shop.Order field 5"),
        ("    string card = 5;\n", "", "message shop.Order field 5"),
        ("  reserved 4;\n", "", "message shop.Order number 4"),
        ("  reserved 4;\n", "  string note = 4;\n", "message shop.Order number 4"),
        ("message Line { int32 count = 1; }", "", "message shop.Order.Line"),
        (" STATE_PAID = 1;", "", "enum shop.State value STATE_PAID"),
        ("STATE_PAID = 1", "STATE_PAID = 2", "enum shop.State value STATE_PAID"),
        ("STATE_PAID", "STATE_SETTLED", "enum shop.State value STATE_PAID"),
        ("  rpc Buy(Order) returns (Empty);\n", "", "service shop.Shop method Buy"),
        ("rpc Buy(Order)", "rpc Order(Order)", "service shop.Shop method Buy"),
        ("rpc Buy(Order)", "rpc Buy(Empty)", "service shop.Shop method Buy"),
        ("rpc Buy(Order)", "rpc Buy(stream Order)", "service shop.Shop method Buy"),
        ("(stream Order)", "(Order)", "service shop.Shop method Watch"),
        ("service Shop", "service Store", "service shop.Shop"),
        ("package shop;", "package store;", "file shop.proto"),
    ] {
        let complaints = changed(from, to);
        assert!(
            complaints.iter().any(|line| line.starts_with(&format!("{about} was "))),
            "{from} -> {to}: {complaints:#?}"
        );
    }
}

#[test]
fn what_is_gone_as_a_whole_is_told_once() {
    assert_eq!(changed("message Line { int32 count = 1; }", "").len(), 1);
}

#[test]
fn additions_and_another_order_break_nobody() {
    for (from, to) in [
        ("string id = 1;", "string id = 1; string note = 8;"),
        ("STATE_PAID = 1;", "STATE_PAID = 1; STATE_SENT = 2;"),
        ("message Empty {}", "message Empty {} message More {}"),
        ("rpc Buy(Order) returns (Empty);", "rpc Buy(Order) returns (Empty); rpc Sell(Order) returns (Empty);"),
        ("    string card = 5;\n    string invoice = 6;\n", "    string invoice = 6;\n    string card = 5;\n"),
        ("reserved 4;", "reserved 4, 20 to max;"),
        ("string id = 1;", "// Comments are not wire.\n string id = 1;"),
    ] {
        assert_eq!(changed(from, to), [""; 0], "{from} -> {to}");
    }
}

#[test]
fn what_is_no_descriptor_set_is_an_error() {
    assert!(compare(&[0xff], &[]).is_err());
}
