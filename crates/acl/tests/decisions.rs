//! Decisions: as recorded from Consul, their properties, and their cost.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]
use std::{alloc::System, sync::Arc};

use proconsul_acl::{
    Decision, Level, Policy, PolicySet, Question, RULES_BYTES_MAX, Resource, RulesError, Scope, TEMPLATES, Template,
};
use proptest::{collection::vec, prelude::*, sample::select};
use serde_json::Value;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const NAMES: [&str; 8] = ["", "a", "ab", "abc", "ac", "b", "*", "policy"];

/// Every kind of question that a server asks, on each of [`NAMES`].
fn questions() -> Vec<Question<'static>> {
    let mut all = Vec::new();
    for &resource in Resource::ALL {
        for name in if resource.has_names() { &NAMES[..] } else { &[""] } {
            all.extend(resource.levels().iter().map(|&level| Question {
                resource,
                level,
                scope: Scope::Name(name.as_bytes()),
            }));
        }
    }
    for scope in NAMES.map(|name| Scope::Prefix(name.as_bytes())) {
        all.push(Question { resource: Resource::Key, level: Level::Write, scope });
        all.push(Question { resource: Resource::Service, level: Level::Read, scope });
    }
    all.push(Question { resource: Resource::Node, level: Level::Read, scope: Scope::Prefix(b"") });
    all.push(Question { resource: Resource::Service, level: Level::Write, scope: Scope::Any });
    all
}

fn set<'a>(policies: impl IntoIterator<Item = &'a str>) -> Result<PolicySet, String> {
    set_by(Policy::parse, policies)
}

/// Like [`set`], but takes a text with an ignored part as stored, because only Consul accepts it.
fn set_of_consul<'a>(policies: impl IntoIterator<Item = &'a str>) -> Result<PolicySet, String> {
    let parse = |rules: &[u8]| match Policy::parse(rules) {
        Err(RulesError::Ignored(_)) => Policy::parse_stored(rules),
        parsed => parsed,
    };
    set_by(parse, policies)
}

fn set_by<'a>(
    parse: fn(&[u8]) -> Result<Policy, RulesError>,
    policies: impl IntoIterator<Item = &'a str>,
) -> Result<PolicySet, String> {
    let parsed = policies.into_iter().map(|rules| parse(rules.as_bytes()).map(Arc::new));
    parsed.collect::<Result<_, _>>().map(PolicySet::new).map_err(|error| error.to_string())
}

/// One character for each question: `+` allowed, `-` denied, `.` default.
fn decisions(set: &PolicySet) -> String {
    let sign = |question| match set.decide(question) {
        Decision::Allow(_) => '+',
        Decision::Deny(_) => '-',
        Decision::Default => '.',
    };
    questions().into_iter().map(sign).collect()
}

#[test]
fn decisions_and_errors_are_consuls_except_for_denials_in_capitals() {
    let differs = |line| {
        let case: Value = serde_json::from_str(line).unwrap();
        let policies: Vec<_> = case["policies"].as_array().unwrap().iter().map(|it| it.as_str().unwrap()).collect();
        let ours = set_of_consul(policies.iter().copied()).map(|set| decisions(&set));
        let lowered: Vec<_> = policies.iter().map(|rules| rules.replace("DENY", "deny")).collect();
        let expected = match &ours {
            Ok(_) if lowered != policies => decisions(&set_of_consul(lowered.iter().map(String::as_str)).unwrap()),
            _ => case["answer"].as_str().unwrap().to_owned(),
        };
        let ours = ours.unwrap_or_else(|error| error);
        (expected != ours).then(|| format!("{policies:?}\n    ours {ours:?}\nexpected {expected:?}"))
    };
    let differing: Vec<_> = include_str!("recorded.jsonl").lines().filter_map(differs).collect();
    assert!(differing.is_empty(), "{} differ:\n{}", differing.len(), differing.join("\n"));
}

#[test]
fn of_the_recorded_policies_only_unreadable_ones_and_denials_in_capitals_are_refused_as_ignored() {
    let cases = include_str!("recorded.jsonl").lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let policies = cases.flat_map(|case| case["policies"].as_array().unwrap().clone());
    let refused: Vec<_> = policies
        .map(|rules| rules.as_str().unwrap().to_owned())
        .filter(|rules| matches!(Policy::parse(rules.as_bytes()), Err(RulesError::Ignored(_))))
        .filter(|rules| !rules.contains("DENY"))
        .collect();
    assert_eq!(refused, ["acl =", "{", r#"{"acl": "read""#, r#"{"acl": "read"} x"#]);
}

#[test]
fn a_stored_denial_holds_in_any_letter_case() {
    for rule in [
        r#"key_prefix "a" { policy = "@" }"#,
        r#"service "a" { policy = "@" }"#,
        r#"service "a" { policy = "read" intentions = "@" }"#,
        r#"operator = "@""#,
    ] {
        let [grant, denial, capital] = ["write", "deny", "Deny"].map(|level| rule.replace('@', level));
        for policies in [vec![&capital], vec![&grant, &capital], vec![&capital, &grant]] {
            let stored = set_by(Policy::parse_stored, policies.iter().map(|rules| rules.as_str())).unwrap();
            assert_eq!(decisions(&stored), decisions(&set([&*denial]).unwrap()), "{policies:?}");
        }
    }
}

#[test]
fn a_new_policy_with_an_ignored_denial_is_refused_with_its_place_and_remedy() {
    for (rules, expected) in [
        ("key_prefix \"a\" {\n  policy = \"Deny\"\n}", r#"At 2:3: "policy" is "Deny", which loses"#),
        (r#"service "a" { policy = "write" intentions = "DENY" }"#, r#"write "deny""#),
        (r#"operator = "Deny""#, r#"write "deny""#),
        (r#"{"node": [{"a": [{"policy": "Deny"}]}]}"#, r#"write "deny""#),
        (r#"key_prefx "a" { policy = "deny" }"#, "no effect: use one of agent, agent_prefix, key,"),
        (r#"namespace "default" { key_prefix "a" { policy = "deny" } }"#, r#""namespace" is unknown"#),
        (r#"namespace "a" { acl = "deny" }"#, "move that rule out of the block"),
        (r#"key_prefix "" { policy = "write" } key_prefx "a" { policy = "read" }"#, "restricts no prefix rule"),
        (r#"{"node_prefix": {"": {"policy": "write"}}, "nodes": {"a": {"policy": "read"}}}"#, r#""nodes" is unknown"#),
        (r#"partition "a" { namespace_prefix "" { acl = "Deny" } }"#, r#""partition" is unknown"#),
        (r#"{"namespace": [{"a": [{"key": {"b": {"policy": "deny"}}}]}]}"#, r#""namespace" is unknown"#),
        (r#"identity "a" { policy = "read" intentions = "deny" }"#, r#""identity" is unknown"#),
        (r#"{"services": {"a": {"policy": "deny"}}}"#, r#""services" is unknown"#),
        (r#"mesh_prefix "" { policy = "deny" }"#, r#""mesh_prefix" is unknown"#),
        (r#"service "a" { policy = "write" intention = "deny" }"#, "takes only policy and intentions"),
        (r#"node "a" { policy = "write" intentions = "deny" }"#, r#""intentions" is unknown"#),
        (r#"key_prefix "" { policy = "read" key "a" { policy = "deny" } }"#, r#""key" is unknown"#),
        (r#"key_prefix { policy = "deny" }"#, "give the rule a label"),
        (r#"key "a" "b" "c" { policy = "deny" }"#, r#""b" is a second label"#),
        (r#"{"key": {"a": {"policy": "deny", "policy": "read"}}}"#, "is set twice"),
        (r#"acl = "deny" "acl" = "read""#, "is set twice"),
        (r#"{"operator": "read" "acl": "deny"}"#, "A comma is missing"),
        (r#"{"key": {"a": {"policy": "read"} "b": {"policy": "deny"}}}"#, "At 1:34"),
        (r#"{"operator": "read"} {"acl": "deny"}"#, "The JSON object has ended"),
    ] {
        let refusal = Policy::parse(rules.as_bytes()).unwrap_err();
        assert!(matches!(refusal, RulesError::Ignored(_)) && refusal.to_string().contains(expected), "{refusal}");
        Policy::parse_stored(rules.as_bytes()).unwrap();
    }
}

#[test]
fn a_new_policy_may_have_ignored_parts_that_deny_nothing() {
    for rules in [
        r#"service "a" { policy = "write" intention = "read" } node "a" { policy = "deny" intentions = "read" }"#,
        r#"key "a" { policy = "Write" } operator = "READ" key_prefx "deny" { policy = "read" }"#,
        r#"key_prefix "" { policy = "write" } acl = "read" intention = "read" namespace "a" { acl = "read" }"#,
        r#"{"acl": "read", "acl": "deny", "mesh": "deny", "mesh": "deny"}"#,
        r#"partition_prefix "" { namespace_prefix "" { policy = "write" acl = "write" } }"#,
        r#"partition "a" { mesh = "write" } namespace "a" { key "a" { policy = "read" } }"#,
        r#"identity "a" { policy = "write" } identity_prefix "" { policy = "read" intentions = "read" }"#,
        r#"key "a" { policy = "write" sentinel { code = "main = rule { true }" } }"#,
        r#"{"ACL": "", "Service": {"a": {"Policy": "read", "Intentions": ""}}}"#,
    ] {
        Policy::parse(rules.as_bytes()).unwrap();
    }
}

#[test]
fn huge_and_nested_rules_are_refused() {
    assert!(set([&*" ".repeat(RULES_BYTES_MAX + 1)]).unwrap_err().contains("use prefixes, or several policies"));
    assert!(set([&*"key \"a\" {".repeat(100_000)]).unwrap_err().contains("levels stand in each other"));
    assert!(Policy::parse(b"key \"\xff\" { policy = \"read\" }").is_err());
}

#[test]
fn a_stored_policy_may_set_a_key_twice() {
    let rules = b"operator = \"write\"\noperator = \"read\"";
    assert!(Policy::parse(rules).is_err());
    let stored: Vec<_> = Policy::parse_stored(rules).unwrap().rules().map(ToString::to_string).collect();
    assert_eq!(stored, ["operator = \"read\""]);
}

#[test]
fn a_template_decides_as_its_text() {
    for template in TEMPLATES {
        let direct = PolicySet::new(vec![Arc::new(template.policy("ab"))]);
        assert_eq!(decisions(&direct), decisions(&set([&*template.text("ab")]).unwrap()), "{}", template.name);
    }
}

#[test]
fn a_name_adds_no_rule_to_a_template() {
    let policy = Template::NODE.policy("a\" { policy = \"read\" } acl = \"write\" node \"b");
    assert!(policy.rules().all(|rule| rule.resource != Resource::Acl));
}

#[test]
fn a_decision_allocates_nothing() {
    let set = PolicySet::new(TEMPLATES.iter().map(|template| Arc::new(template.policy("ab"))).collect());
    for question in questions() {
        let is_free = |_| {
            let region = Region::new(ALLOCATOR);
            std::hint::black_box(set.decide(question));
            region.change().allocations == 0
        };
        // Other tests allocate at the same time, so that one quiet try is the proof.
        assert!((0..10_000_000).any(is_free), "{question:?}");
    }
}

fn rule(levels: &'static [&'static str]) -> impl Strategy<Value = String> {
    let blocks = &["key", "key_prefix", "service", "service_prefix", "node", "node_prefix"][..];
    prop_oneof![
        4 => (select(blocks), select(&NAMES[..]), select(levels))
            .prop_map(|(block, name, level)| format!("{block} {name:?} {{ policy = {level:?} }}")),
        1 => (select(&blocks[2..4]), select(&NAMES[..]), select(levels), select(levels))
            .prop_map(|(block, name, level, other)| format!("{block} {name:?} {{ policy = {level:?} intentions = {other:?} }}")),
        1 => (select(&["acl", "operator", "mesh"][..]), select(levels)).prop_map(|(key, level)| format!("{key} = {level:?}")),
    ]
}

fn decided(policies: &[String]) -> String {
    decisions(&set(policies.iter().map(String::as_str)).unwrap())
}

/// Names that end before, at and after the eight bytes that the index compares first, with the byte that pads them.
const PADDED_NAME: &str = "(aaaaaa)?[\0ab]{0,4}";

proptest! {
    #[test]
    fn a_search_finds_what_a_scan_finds(rules in vec((any::<bool>(), PADDED_NAME), 0..40), names in vec(PADDED_NAME, 20)) {
        let block = |(is_prefix, name): &(bool, String)| {
            format!("key{} {} {{ policy = \"read\" }}\n", if *is_prefix { "_prefix" } else { "" }, Value::from(&**name))
        };
        let set = set([&*String::from_iter(rules.iter().map(block))]).unwrap();
        for name in names {
            let covers = rules.iter().filter(|(is_prefix, own)| *own == name || *is_prefix && name.starts_with(own));
            let scanned = covers.max_by_key(|(is_prefix, own)| (own.len(), !is_prefix)).cloned();
            let found = match set.decide(Question { resource: Resource::Key, level: Level::Read, scope: Scope::Name(name.as_bytes()) }) {
                Decision::Allow(rule) | Decision::Deny(rule) => Some((rule.is_prefix, rule.name.to_string())),
                Decision::Default => None,
            };
            prop_assert_eq!(found, scanned);
        }
    }

    #[test]
    fn a_deny_never_widens_rights(mut policies in vec(rule(&["deny", "read", "write"]), 0..14), deny in rule(&["deny"])) {
        let before = decided(&policies);
        policies.push(deny);
        for (before, after) in before.chars().zip(decided(&policies).chars()) {
            prop_assert!("-.+".find(after) <= "-.+".find(before));
        }
    }

    #[test]
    fn order_and_repetition_of_policies_do_not_matter(policies in vec(rule(&["deny", "read", "write"]), 0..9)) {
        let mirrored: Vec<_> = policies.iter().rev().chain(&policies).cloned().collect();
        prop_assert_eq!(decided(&policies), decided(&mirrored));
    }
}

/// Agents read the same text by hashicorp/hcl, and must come to the same rights.
#[test]
fn a_missing_comma_ends_a_json_object() {
    let [cut, first] =
        [r#"{"operator":"read" "acl":"read"}"#, r#"{"operator":"read"}"#].map(|rules| set_of_consul([rules]));
    assert_eq!(decisions(&cut.unwrap()), decisions(&first.unwrap()));
}

#[test]
fn a_rule_restricts_every_spelling_and_grants_only_its_own() {
    // A star marks a prefix. The decisions are for writing `db`, `DB` and `Db`.
    for (rules, expected) in [
        ("*=write db=deny", "---"),
        ("*=write DB=deny", "---"),
        ("*=write db=read", "---"),
        ("*=write D*=deny", "---"),
        ("db=deny", "---"),
        ("db=deny DB=write", "---"),
        ("db=write DB=deny", "+--"),
        ("db=write", "+.."),
        ("DB=write", ".+."),
        ("*=read DB=write", "-+-"),
        ("d*=deny DB=write", "-+."),
        ("db=read DB=write", "-+."),
        ("*=write d*=deny db=write", "+++"),
    ] {
        for resource in [Resource::Service, Resource::Node, Resource::Session, Resource::Query] {
            let text = |rule: &str| {
                let (name, level) = rule.split_once('=').unwrap();
                let suffix = if name.ends_with('*') { "_prefix" } else { "" };
                format!("{}{suffix} {:?} {{ policy = {level:?} }}", resource.as_str(), name.trim_end_matches('*'))
            };
            let policies: Vec<_> = rules.split(' ').map(text).collect();
            // A large set has a merged index.
            for count in [policies.len(), 12] {
                let set = set(policies.iter().map(String::as_str).cycle().take(count)).unwrap();
                let sign = |name: &str| match set.decide(Question {
                    resource,
                    level: Level::Write,
                    scope: Scope::Name(name.as_bytes()),
                }) {
                    Decision::Allow(_) => '+',
                    Decision::Deny(rule) => set.policy_of(rule).map_or('?', |_| '-'),
                    Decision::Default => '.',
                };
                assert_eq!(String::from_iter(["db", "DB", "Db"].map(sign)), expected, "{policies:?}");
            }
        }
    }
}

#[test]
fn letter_case_is_ignored_as_in_the_state_store() {
    let set = set([r#"service "k" { policy = "deny" } key "k" { policy = "deny" }"#]).unwrap();
    for name in ["K", "\u{212a}"] {
        let read =
            |resource| set.decide(Question { resource, level: Level::Read, scope: Scope::Name(name.as_bytes()) });
        assert!(matches!([Resource::Service, Resource::Intention].map(read), [Decision::Deny(_), Decision::Deny(_)]));
        assert_eq!(read(Resource::Key), Decision::Default);
    }
}
