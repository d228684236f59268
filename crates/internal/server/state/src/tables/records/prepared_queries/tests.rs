//! Outcomes of committed templates that exceed this server's limits. They are those of Consul 1.21.4.

use super::{
    template::{TEMPLATE_REGEXP_BYTES_MAX, TEMPLATE_TEXT_BYTES_MAX},
    *,
};
use crate::Entry;

fn template(name: &str, regexp: &str, service: &str) -> PreparedQuery {
    let id = "11111111-2222-3333-4444-555555555555".into();
    let mut query = PreparedQuery { id, name: name.into(), ..PreparedQuery::default() };
    (query.template.template_type, query.template.regexp) = (QueryTemplateType::NamePrefixMatch, regexp.into());
    query.service.service = service.into();
    query
}

#[test]
fn a_template_beyond_the_limits_is_refused_only_if_consul_refuses_it() {
    let (long_regexp, long_text) = ("x".repeat(TEMPLATE_REGEXP_BYTES_MAX), "x".repeat(TEMPLATE_TEXT_BYTES_MAX));
    let deep = |inner: &str| format!("${{{}{inner}{}}}", "(".repeat(100), ")".repeat(100));
    let long_name = "n".repeat(2000);
    for (number, (query, refusal)) in [
        (template("q", &format!("{long_regexp}()"), "${match(1)}"), None),
        (template("q", &format!("{long_regexp}("), "web"), Some("missing closing )")),
        (template("q", &format!("{long_regexp}()"), "${unknown}"), Some("unknown variable accessed")),
        (template("q", &format!("{long_regexp}()"), "${1/0}"), Some("divide by zero")),
        (template("q7", &format!("q(7)|{long_regexp}"), "${match(1)+1}"), None),
        (template("q7", &format!("q{}(7)", "()".repeat(64)), "${match(65)+1}"), None),
        (template("q", &"x{1000}".repeat(4000), "web"), Some("expression too large")),
        (template("q", "", &format!("{long_text}${{name.full}}")), None),
        (template("q", "", &format!("{long_text}${{")), Some("Bad format")),
        (template("q", "(", &format!("{long_text}$$")), Some("Bad Regexp")),
        (template("q", "", &deep("1")), None),
        (template("q", "", &deep("name.full+1")), Some("Bad evaluation")),
        (template(&long_name, "(n)", "${match(1)}"), None),
        (template(&long_name, "(n)", "${match(1)+1}"), Some("Bad evaluation")),
    ]
    .into_iter()
    .enumerate()
    {
        assert!(check_template_limits(&Arc::new(query.clone())).is_err(), "{number} is not refused before the log");
        let request = PreparedQueryRequest { op: PreparedQueryOp::Create, query: Some(query.into()), ..<_>::default() };
        match (Tables::new().advance(1, &Entry::PreparedQuery(Box::new(request))).outcome, refusal) {
            (Outcome::Nothing, None) => {}
            (Outcome::Error(text), Some(part)) if text.as_str().contains(part) => {}
            (outcome, _) => panic!("{number}: {:.300}", format!("{outcome:?}")),
        }
    }
}

fn holding(query: PreparedQuery) -> Tables {
    let request = PreparedQueryRequest { op: PreparedQueryOp::Create, query: Some(query.into()), ..<_>::default() };
    let mut tables = Tables::new();
    assert_eq!(tables.advance(1, &Entry::PreparedQuery(Box::new(request))).outcome, Outcome::Nothing);
    tables
}

#[test]
fn a_large_regexp_is_refused_before_the_log_and_works_once_it_is_stored() {
    let query = template("q", &format!("^q-(.+)|{}", "x{1000}".repeat(40)), "${match(1)}");
    assert!(check_template_limits(&Arc::new(query.clone())).unwrap_err().contains("smaller repetition counts"));
    let rendered = holding(query).resolve_query(&"q-web".into(), &GoStr::EMPTY).unwrap().unwrap();
    assert_eq!(rendered.service.service, "web");
}

#[test]
fn the_texts_of_a_template_share_one_limit_on_what_they_read() {
    let mut query = template("q", "", "web");
    query.service.tags = Some(vec!["${name.full == name.full}".into(); 100]);
    let tables = holding(query);
    assert!(tables.resolve_query(&"q".repeat(255).into(), &GoStr::EMPTY).is_ok());
    let error = tables.resolve_query(&"q".repeat(400_000).into(), &GoStr::EMPTY).unwrap_err();
    assert!(error.as_str().contains("the templates read more than"));
}
