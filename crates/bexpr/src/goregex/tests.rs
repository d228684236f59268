use std::sync::Arc;

use proptest::prelude::*;

use crate::error::FilterError;
use crate::limits::REGEX_BYTES_MAX;

use super::{GoRegex, Matcher, parse_clause};

fn compile(pattern: &[u8]) -> Result<GoRegex, FilterError> {
    parse_clause(pattern).map(|tree| GoRegex(Arc::new(Matcher::new(&tree))))
}

fn why(pattern: &str) -> String {
    match compile(pattern.as_bytes()) {
        Err(FilterError::Regex { why, .. }) => why,
        Err(other) => other.to_string(),
        Ok(_) => "fine".to_owned(),
    }
}

#[test]
fn classes_that_only_newer_go_names_are_refused() {
    // Consul 1.21 is built with Go 1.23 and 1.24, which know exact names only; the goldens come from a newer one.
    for name in ["han", "Letter", "LC", "Assigned", "ASCII", "Cn", "lu"] {
        let class = format!(r"\p{{{name}}}");
        assert_eq!(why(&class), format!("error parsing regexp: invalid character class range: `{class}`"));
    }
    assert_eq!(why(r"\p{Han}\p{Lu}\p{Any}"), "fine");
}

#[test]
fn every_category_and_script_of_go_is_one_of_ours() {
    for name in super::scripts::SCRIPTS.iter().copied().chain(["C", "Cs", "Lu", "Zs"]) {
        assert_eq!(why(&format!(r"\p{{{name}}}\P{{{name}}}(?i)[\p{{{name}}}]")), "fine", "{name}");
    }
}

#[test]
fn a_pattern_that_would_compile_to_too_much_is_refused() {
    let pattern = "x{1000}".repeat(263);
    let error = compile(pattern.as_bytes()).err().map(|error| error.to_string()).unwrap_or_default();
    assert!(error.contains(&REGEX_BYTES_MAX.to_string()), "{error}");
}

#[test]
fn deep_nesting_is_refused_as_go_refuses_it() {
    let deep = format!("{}{}", "(".repeat(1001), ")".repeat(1001));
    assert_eq!(why(&deep), format!("error parsing regexp: expression nests too deeply: `{deep}`"));
}

#[test]
fn a_surrogate_is_read_and_found_nowhere() {
    assert!(!compile(br"\x{d800}").unwrap().is_match("\u{d7ff}\u{e000}"));
    assert!(!compile(br"[\x{d800}-\x{dfff}]").unwrap().is_match("\u{d7ff}\u{e000}"));
    assert!(compile(br"[\x{d800}-\x{e000}]").unwrap().is_match("\u{e000}"));
    assert!(compile(br"^[^\x{d800}]$").unwrap().is_match("x"));
}

#[test]
fn groups_keep_their_numbers_and_their_greed() {
    let groups = |pattern: &str| GoRegex::new(pattern.as_bytes()).unwrap().submatches("a-b-c");
    assert_eq!(groups("(.*)-(?P<last>.*)"), ["a-b-c", "a-b", "c"]);
    assert_eq!(groups("(.*?)(?:-)(.*)"), ["a-b-c", "a", "b-c"]);
    assert_eq!(groups("(?U)(.*)-(.*?)"), ["a-b-c", "a", "b-c"]);
    assert_eq!(groups("(x)?(y){0}(b)"), ["b", "", "", "b"]);
    assert_eq!(groups(&"(a?)".repeat(100)).len(), 1 + crate::REGEX_GROUPS_MAX);
    assert!(groups("(x)").is_empty());
}

#[test]
fn a_pattern_is_too_large_for_go_from_the_same_size_on() {
    for (part, most) in [("x{1000}", 3355), ("(x{0,1000})", 1676), ("x{1000,}", 3352)] {
        assert_eq!(GoRegex::check(part.repeat(most).as_bytes()), Ok(()), "{part}");
        let error = GoRegex::check(part.repeat(most + 1).as_bytes()).unwrap_err().to_string();
        assert!(error.starts_with("error parsing regexp: expression too large"), "{part}");
    }
}

#[test]
fn a_unicode_class_is_as_small_as_a_letter() {
    let (classes, letters) = (compile(br"(?i)[\pL\pN]{40}").unwrap(), compile(b"x{40}").unwrap());
    assert_eq!((classes.compiled_bytes(), letters.compiled_bytes()), (41 * 8, 41 * 8));
    assert!(classes.is_match(&"é7".repeat(20)) && !classes.is_match(&"é-".repeat(40)));
}

#[test]
fn the_deepest_pattern_that_go_takes_is_compiled_and_run() {
    let deep = GoRegex::new(format!("{}a{}", "(?:b|".repeat(998), ")".repeat(998)).as_bytes()).unwrap();
    assert!(deep.is_match("a") && !deep.is_match("c"));
}

#[test]
fn named_classes_have_the_members_that_the_regex_crate_gives_them() {
    let posix = "alnum alpha ascii blank cntrl digit graph lower print punct space upper word xdigit".split(' ');
    let classes = posix.flat_map(|name| [format!("[[:{name}:]]"), format!("(?i)[[:^{name}:]]")]);
    for class in classes.chain([r"\p{Zl}", r"\P{Greek}", r"(?i)\p{Lu}", r"(?i)[^\P{Ll}1]"].map(String::from)) {
        let (ours, theirs) = (compile(class.as_bytes()).unwrap(), regex::Regex::new(&class).unwrap());
        for text in ('\0'..'\u{400}').chain(['\u{2028}', '\u{212a}']).map(String::from) {
            assert_eq!(ours.is_match(&text), theirs.is_match(&text), "{class} on {text:?}");
        }
    }
}

/// Patterns that mean the same to Go and to the `regex` crate, once `\b` and `\B` are limited to ASCII.
fn common_pattern() -> impl Strategy<Value = String> {
    let leaves =
        r"a b k é ab . (?s:.) [ab] [^a] [a-é] \p{Greek} (?i:k) (?i:σ) (?i:[^k]) (?i:[É-Ë]) ^ $ (?m:^) (?m:$) \b \n";
    let leaf = prop::sample::select(leaves.split(' ').map(String::from).collect::<Vec<_>>());
    leaf.prop_recursive(4, 16, 3, |inner| {
        let repeat = prop::sample::select(&["*", "+", "?", "*?", "+?", "??", "{2}", "{2,}", "{1,3}", "{0,2}?"][..]);
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(|parts| parts.concat()),
            prop::collection::vec(inner.clone(), 2..4).prop_map(|parts| format!("(?:({}))", parts.join(")|("))),
            inner.clone().prop_map(|inner| format!("({inner})")),
            (inner, repeat).prop_map(|(inner, repeat)| format!("(?:{inner}){repeat}")),
        ]
    })
}

proptest! {
    #[test]
    fn matches_and_groups_are_those_of_the_regex_crate(
        pattern in common_pattern(), texts in prop::collection::vec("[aabbkK\u{212a}éÉσςΣ \n]{0,8}", 16),
    ) {
        let ours = GoRegex::new(pattern.as_bytes()).unwrap();
        let theirs = regex::Regex::new(&pattern.replace(r"\b", r"(?-u:\b)")).unwrap();
        for text in &texts {
            let groups = theirs.captures(text);
            let expected: Vec<_> = groups.iter().flat_map(regex::Captures::iter).map(|it| it.map_or("", |it| it.as_str())).collect();
            prop_assert_eq!(ours.is_match(text), groups.is_some(), "{:?}", text);
            prop_assert_eq!(ours.submatches(text), expected, "{:?}", text);
        }
    }
}
