use super::*;

struct Example;

impl Scope for Example {
    fn variable(&self, name: &str) -> Option<Cow<'_, str>> {
        [("a.b-c", "web"), ("n", "0x10")].iter().find(|row| row.0 == name).map(|row| row.1.into())
    }

    fn call(&self, function: &str, argument: i64) -> Option<Cow<'_, str>> {
        (function == "match").then(|| format!("m{argument}").into())
    }
}

fn rendered(text: &str) -> String {
    Template::parse(text).and_then(|template| template.render(&Example)).unwrap_or_else(|error| format!("! {error}"))
}

/// The file has the results of `hil.Parse` and `hil.Eval` in the same scope, at Consul 1.21.4's version a18a1cd20038.
#[test]
fn results_and_errors_are_those_of_hil() {
    for line in include_str!("golden.txt").lines() {
        let (text, expected) = line.split_once(" => ").unwrap();
        assert_eq!(rendered(text), expected, "{text}");
    }
}

#[test]
fn nesting_is_bounded_and_a_long_chain_is_not_nested() {
    for opening in ["(", "-", "\"${", "match(", "n[", "true?1:"] {
        assert!(rendered(&format!("${{{}", opening.repeat(10_000))).ends_with("deeper than 64 levels"), "{opening}");
    }
    assert_eq!(rendered(&format!("${{0{}}}", "+1".repeat(10_000))), "10000");
}

#[test]
fn inserted_values_are_bounded() {
    let scope = BTreeMap::from([("v".to_owned(), "x".repeat(INSERTED_BYTES_MAX / 2))]);
    assert!(interpolate("${v}${v}", &scope).is_ok());
    assert!(interpolate("${v}${v}${v}", &scope).is_err());
}

#[test]
fn a_check_finds_faults_at_any_depth() {
    let check = |inner: &str| {
        let text = format!("${{{}{inner}{}}}", "(-".repeat(50_000), ")".repeat(50_000));
        Template::parse_any_depth(&text)?.check(&Example)
    };
    assert_eq!(check("n"), Ok(()));
    for (inner, is_about_value) in [("n n", false), ("unknown", false), ("true", false), ("a.b-c", true), ("1/0", true)]
    {
        assert_eq!(check(inner).unwrap_err().is_about_value(), is_about_value, "{inner}");
    }
}
