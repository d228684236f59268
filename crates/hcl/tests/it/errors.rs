//! Common mistakes in HCL 1: each is reported with its position, cause and remedy.
use proconsul_hcl::{Error, NESTING_MAX, Position, TEXT_BYTES_MAX, Value, parse};

fn error(text: &str) -> Error {
    parse(text).expect_err(text)
}

#[test]
fn mistakes_are_told_with_place_cause_and_remedy() {
    for (text, line, column, cause, remedy) in [
        ("a = 1\nb: 2", 2, 2, "A colon stands between a name and its value", "Write `=`"),
        ("a = yes", 1, 5, "A word stands where a value is expected", "a text in double quotes"),
        ("a = 'b'", 1, 5, "A single quote", "double quotes"),
        ("a = “b”", 1, 5, "A typographic quote", "double quotes"),
        ("a =\u{a0}1", 1, 4, "no-break space", "Replace it by a space"),
        ("a = null", 1, 5, "no null", "Leave the key out"),
        ("a = {{ b }}", 1, 6, "A `{` stands where a name is expected", "\"{{ … }}\""),
        ("a = 1\n{% if b %}", 2, 1, "A template", "Fill it in"),
        ("a = $b", 1, 5, "A variable", "write the value"),
        ("a = 1;", 1, 6, "A semicolon", "new line"),
        ("a = 10s", 1, 5, "Something follows this number", "\"10s\""),
        ("a = 10.0.0.1", 1, 5, "Something follows this number", "\"10.0.0.1\""),
        ("a = 08300", 1, 5, "This is no number", "octal"),
        ("a = /tmp", 1, 5, "A slash", "a path needs double quotes"),
        ("a = \"b", 1, 5, "no closing quote", "Close it"),
        ("a = \"C:\\data\"", 1, 8, "This backslash", "`\\\\`"),
        ("a = \"${b\"", 1, 5, "a `${` without its `}`", "Close it"),
        ("a = <<EOF\nb\nEOF", 1, 5, "has no end", "the file goes on after that line"),
        ("a = <b>", 1, 5, "`<` stands where a value is expected", "a text in double quotes"),
        ("a = << EOF\nEOF\n", 1, 5, "`<<` stands here", "Write <<EOF"),
        ("a = 1\n/* b", 2, 1, "has no end", "`*/`"),
        ("a {\n  b = 1\n", 1, 3, "This `{` is not closed", "`}`"),
        ("a = [\n  1\n", 1, 5, "This `[` is not closed", "`]`"),
        ("a = [\"b\"\nc = 1", 2, 1, "A word stands after an element of a list", "`]` after the last"),
        ("a = 1\n}", 2, 1, "This `}` closes nothing", "Remove it"),
        ("a \"b\"\nc = 1", 1, 3, "`=` or `{` is missing", "`name = value`"),
        ("a", 1, 2, "The file ends after a name", "`name = value`"),
        ("a =", 1, 4, "The file ends where a value is expected", "a text in double quotes"),
        (
            "a = 1\na = true",
            2,
            1,
            "This name stands on line 1 too, with a number; here it has a boolean",
            "the same form",
        ),
        ("a {}\na \"b\" {}", 2, 1, "one of the two has a label", "the same form"),
        ("{\"a\" = 1}", 1, 6, "where JSON has a colon", "\"name\": value"),
        ("{\"a\": 1 // b\n}", 1, 9, "JSON has no comments", "Remove it"),
        ("{a: 1}", 1, 2, "A word stands where a name is expected", "double quotes"),
        ("{\"a\": 1} b", 1, 10, "The JSON object has ended", "Remove what follows"),
    ] {
        let error = error(text);
        assert_eq!(error.at, Position { line, column }, "{text:?}: {error}");
        assert!(error.cause.contains(cause) && error.remedy.contains(remedy), "{text:?}: {error}");
    }
}

#[test]
fn errors_hold_nothing_of_the_text() {
    for text in [
        "a = s3cret",
        "a = \"s3cret",
        "a = \"s3cret\\d\"",
        "s3cret",
        "a = 5s3cret",
        "a = <<s3cret\ns3cret",
        "a = 1 b s3cret = 2",
        "a = \"s3cret\" a = true",
        "{\"s3cret\" \"s3cret\"}",
    ] {
        assert!(!error(text).to_string().contains("s3cret"), "{}", error(text));
    }
}

#[test]
fn what_hashicorp_takes_by_accident_is_refused() {
    for text in ["a =", "a = 1b = 2", "{\"a\"}", "{\"a\": 1", "{} b"] {
        error(text);
    }
}

#[test]
fn every_key_and_value_has_its_place() {
    let config = parse("a = 1\r\n\"é\" = [2,\n  { b = 3 }]\nc \"d\" \"e\" {\n}\nc \"f\" { }\na = 4").unwrap();
    let at = |line, column| Position { line, column };
    let places: Vec<_> = config.entries.iter().map(|entry| (entry.key.as_str(), entry.at, entry.node.at)).collect();
    assert_eq!(places, [("a", at(7, 1), at(7, 5)), ("é", at(2, 1), at(2, 7)), ("c", at(6, 1), at(6, 7))]);
    let Value::List(items) = &config.entries[1].node.value else { panic!("a list") };
    assert_eq!([items[0].at, items[1].at], [at(2, 8), at(3, 3)]);
    let Value::Blocks(blocks) = &config.entries[2].node.value else { panic!("blocks") };
    assert_eq!([blocks[0].at, blocks[1].at], [at(4, 3), at(6, 3)]);
}

#[test]
fn nesting_is_bounded() {
    for (open, close) in [("a {", "}"), ("a = {", "}"), ("a = [", "]"), ("a = [{", "}]"), ("a b c {", "}")] {
        let levels = open.matches(['{', '[']).count() + open.matches(" b").count() + open.matches(" c").count();
        // Within a list there are no names.
        let inner = if open == "a = [" { "[" } else { open };
        let nested = |count: usize| format!("{open}{}{}", inner.repeat(count - 1), close.repeat(count));
        parse(&nested(NESTING_MAX / levels)).unwrap();
        assert!(error(&nested(NESTING_MAX / levels + 1)).cause.contains("levels"));
        assert!(error(&nested(60_000)).cause.contains("levels"));
    }
    assert!(error(&format!("a{} {{}}", " b".repeat(100_000))).cause.contains("levels"));
}

#[test]
fn long_texts_are_read_in_time_that_grows_with_their_length() {
    let full = |item: &dyn Fn(usize) -> String| {
        let mut text = String::new();
        for item in (0..).map(item) {
            if text.len() + item.len() > TEXT_BYTES_MAX {
                break;
            }
            text += &item;
        }
        text
    };
    // On one line each, so that columns count, too. What grows with the square of the length would take minutes.
    assert!(parse(&full(&|n| format!("k{n}=1 "))).unwrap().entries.len() > 100_000);
    parse(&full(&|n| format!("k{} l{n}{{}}", n % 7))).unwrap();
    parse(&full(&|_| "a=[1]".to_owned())).unwrap();
    error(&" ".repeat(TEXT_BYTES_MAX + 1));
}
