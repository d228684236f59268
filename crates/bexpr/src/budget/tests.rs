use crate::{EXPRESSION_BYTES_MAX, EvalError, Evaluation, Filter, FilterError, check_limits, selectable};

struct Node {
    name: String,
    tags: Vec<String>,
}

selectable! { impl Node { "Name" => name, "Tags" => tags } }

fn node(name: &str) -> Node {
    Node { name: name.to_owned(), tags: vec![String::new(); 1000] }
}

fn any_of(pattern: &str, clauses: usize) -> String {
    vec![format!("Name matches `{pattern}`"); clauses].join(" or ")
}

#[test]
fn the_longest_filter_of_unicode_classes_is_accepted() {
    let text = any_of(r"\pL{40}", EXPRESSION_BYTES_MAX / 26);
    let filter = Filter::<Node>::compile(text).unwrap();
    assert_eq!(filter.matches(&node(&"ж".repeat(40))), Ok(true));
    assert_eq!(filter.matches(&node("web-1")), Ok(false));
}

#[test]
fn regular_expressions_that_fit_one_by_one_are_refused_together() {
    let pattern = "(?:0123456789){1000}";
    assert!(Filter::<Node>::compile(any_of(pattern, 52)).is_ok());
    assert_eq!(check_limits(any_of(pattern, 52)), Ok(()));
    assert_eq!(Filter::<Node>::compile(any_of(pattern, 53)).err(), Some(FilterError::RegexesTooBig));
    assert_eq!(check_limits(any_of(pattern, 53)), Err(FilterError::RegexesTooBig));
    assert_eq!(check_limits(any_of("(", 1)), Ok(()));
}

#[test]
fn a_stored_filter_beyond_the_total_still_decides_by_every_clause() {
    let text = format!("{} or Name matches `^(?:abcdefghij){{1,1000}}$`", any_of("(?:0123456789){1000}", 53));
    let filter = Filter::<Node>::compile_stored(text, &mut Evaluation::new()).unwrap();
    assert_eq!(filter.matches(&node("abcdefghij")), Ok(true));
    assert_eq!(filter.matches(&node("abcdefghi")), Ok(false));
}

#[test]
fn items_share_the_steps_of_an_evaluation() {
    let item = node(&"a".repeat(1000));
    for text in ["Name matches `a+[bc]`", "Name matches b", "b in Name", "b in Tags", r#""\xff" in Name"#] {
        let (filter, mut evaluation) = (Filter::<Node>::compile(text).unwrap(), Evaluation::with_limit(20_000));
        assert_eq!(filter.matches_in(&item, &mut evaluation), Ok(false), "{text}");
        let error = (0..100).find_map(|_| filter.matches_in(&item, &mut evaluation).err());
        assert_eq!(error, Some(EvalError::TooCostly { limit: 20_000 }), "{text}");
    }
}

#[test]
fn a_search_stops_within_one_character_of_the_limit() {
    let filter = Filter::<Node>::compile("not Name matches `(?:a?){1000}[bc]`").unwrap();
    let mut evaluation = Evaluation::with_limit(100_000);
    assert!(filter.matches_in(&node(&"a".repeat(100_000)), &mut evaluation).is_err());
    assert!(evaluation.steps() < 105_000, "{evaluation:?}");
}

#[test]
fn hundreds_of_ordinary_clauses_have_steps_for_100_000_items() {
    let clauses = (0..300).map(|n| match n % 3 {
        0 => format!(r"Name matches `^web-{n}-\d+$`"),
        1 => format!("Name matches `[a-z]+ x{n}`"),
        _ => format!(r"Name matches `(?i)^(api|db)-\pL+-{n}`"),
    });
    let filter = Filter::<Node>::compile(clauses.collect::<Vec<_>>().join(" or ")).unwrap();
    let mut evaluation = Evaluation::with_limit(crate::EVALUATION_STEPS_MAX / 100_000);
    assert_eq!(filter.matches_in(&node("api-payments-eu-central-1-canary"), &mut evaluation), Ok(false));
}
