//! Every way to mark a field as secret hides it, or is refused.
use super::*;

const OPTIONS: &str = "import 'google/protobuf/descriptor.proto';
enum Level { OPEN = 0; CLOSED = 1 [debug_redact = true]; }
message Policy { repeated Level levels = 1; }
extend google.protobuf.FieldOptions { Level level = 60000; Policy policy = 60001; }";

/// Returns the names of the hidden fields and variants of a file at `path`, whose declarations begin on its second line.
fn hidden_in(path: &str, declarations: &str) -> Result<String, String> {
    let text = format!("syntax = 'proto3'; package a;\n{declarations}\n\n{OPTIONS}");
    let rust = generate(&Set::from([(path.to_owned(), text)]))?;
    let hiding = rust.lines().filter(|line| line.contains("&crate::Hidden"));
    Ok(hiding.map(|line| line.split('"').nth(1).unwrap()).collect::<Vec<_>>().join(" "))
}

fn hidden(declarations: &str) -> Result<String, String> {
    hidden_in("proto/own/pba/a.proto", declarations)
}

#[test]
fn each_style_of_mark_hides_its_field_and_no_other() {
    for field in [
        "string key = 2 [debug_redact = true];",
        "string key = 2 [(level) = CLOSED];",
        "string key = 2 [(policy) = {levels: [OPEN, CLOSED]}];",
        "map<string, string> key = 2 [debug_redact = true];",
        "// Secret: a key.\nstring key = 2;",
        "// Secret: a key.\nstring key = 2 [debug_redact = false];",
        "//Secret:a key.\r\noptional string key = 2;",
        "/// SECRET: a key.\nstring key = 2;",
        "// _Secret:_ a key.\nstring key = 2;",
        "// secret: a key.\nstring key = 2;",
        "// A key. Secret: never log it.\nstring key = 2;",
        "// A key.\n//\n// Secret: never log it.\n// More words.\nstring key = 2;",
        "/**\n * Secret: a key.\n\n */\n/* More words. */\nstring key = 2;",
        "/* Secret: a key. */ string key = 2;",
        "string key = 2; // Secret: a key.",
        "string key = 2; /* A key.\n  Secret: never log it. */",
        "string key = 2; // A key.\n                // Secret: never log it.",
        "string /* Secret: a key. */ key = 2;",
        "string key = 2 [\n  // Secret: a key.\n  json_name = 'k'\n];",
    ] {
        let message = format!("message M {{\nstring before = 1; // Shown.\n{field}\nstring after = 3;\n}}");
        assert_eq!(hidden(&message).as_deref(), Ok("key"), "{field}");
    }
}

#[test]
fn a_mark_on_a_message_or_a_oneof_hides_all_its_fields() {
    for (declarations, expected) in [
        ("// Secret: keys.\nmessage M {\nstring a = 1;\nstring b = 2;\n}", "a b"),
        ("message M {\nstring a = 1;\noneof o { // Secret: keys.\nstring b = 2;\nstring c = 3;\n}\n}", "B C"),
        ("message M {\noneof o {\nstring a = 1;\nstring b = 2; // Secret: a key.\n}\n}", "B"),
    ] {
        assert_eq!(hidden(declarations).as_deref(), Ok(expected), "{declarations}");
    }
}

#[test]
fn a_mark_that_belongs_to_no_field_is_refused_by_its_line() {
    for declarations in [
        "message M { string a = 1;\n// Secret: which one?\n\nstring b = 2; }",
        "message M { string a = 1;\n// Secret: the last one?\n}",
        "message M {}\n// Secret: an enum.\nenum E { X = 0; }",
        "message M {} service S {\nrpc Get(M) returns (M); // Secret: the reply.\n}",
    ] {
        let error = hidden(declarations).unwrap_err();
        assert!(error.starts_with("proto/own/pba/a.proto:3: this `Secret:` comment belongs to no field"), "{error}");
    }
}

#[test]
fn words_that_resemble_the_mark_hide_nothing() {
    for field in [
        "// From ExchangeSecret: its id, as in CLIENT_SECRET: x.\nstring id = 1;",
        "// Not a secret: an id.\nstring id = 1 [(level) = OPEN];",
        "// In YAML:\n//   secret: name\nstring id = 1;",
        "string id = 1 [json_name = '// Secret: x'];",
    ] {
        assert_eq!(hidden(&format!("message M {{\n{field}\n}}")).as_deref(), Ok(""), "{field}");
    }
}

#[test]
fn a_mark_works_in_the_folder_of_googles_files() {
    let declarations = "message M {\n// Secret: a key.\nstring key = 1;\n}";
    assert_eq!(hidden_in("proto-public/google/iam/key.proto", declarations).as_deref(), Ok("key"));
}
