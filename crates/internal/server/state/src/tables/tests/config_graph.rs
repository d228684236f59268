//! Config entries against each other. Texts are Consul's; `replay` covers the other rules.

use super::model::configured;
use super::*;
use crate::Snapshot;
use crate::snapshot::tests::{restored, saved};
use proconsul_structs::config_entry::*;
use proconsul_structs::intention::{IntentionPermission, SourceIntention};

fn upsert(entry: ConfigEntry) -> Entry {
    configured(ConfigEntryOp::Upsert, entry)
}

fn remove(entry: ConfigEntry) -> Entry {
    configured(ConfigEntryOp::Delete, entry)
}

fn all_http() -> ConfigEntry {
    let config = Some([(text("protocol"), "http".into())].into());
    ProxyDefaults { name: text("global"), config, ..Default::default() }.into()
}

fn speaks(name: &str, protocol: &str) -> ConfigEntry {
    ServiceDefaults { name: text(name), protocol: text(protocol), ..Default::default() }.into()
}

fn splits(name: &str, to: &[&str]) -> ConfigEntry {
    let splits = Some(to.iter().map(|to| ServiceSplit { service: text(to), ..Default::default() }).collect());
    ServiceSplitter { name: text(name), splits, ..Default::default() }.into()
}

fn redirects(name: &str, to: &str) -> ConfigEntry {
    let redirect = Some(ServiceResolverRedirect { service: text(to), ..Default::default() });
    ServiceResolver { name: text(name), redirect, ..Default::default() }.into()
}

fn exports(name: &str) -> ConfigEntry {
    let consumers = Some(vec![ServiceConsumer { peer: text("east"), ..Default::default() }]);
    let services = Some(vec![ExportedService { name: text(name), consumers, ..Default::default() }]);
    ExportedServices { name: text("default"), services, ..Default::default() }.into()
}

/// World with these entries, which are not checked.
fn holding(entries: impl IntoIterator<Item = ConfigEntry>) -> World {
    let mut world = World::default();
    entries.into_iter().for_each(|entry| world.tables.restore_config_entry(entry).unwrap());
    world
}

#[test]
fn a_change_that_breaks_a_chain_is_refused_and_changes_nothing() {
    let needs_http =
        r#"discovery chain "a" uses a protocol "tcp" that does not permit advanced routing or splitting behavior"#;
    let table = [
        (vec![], upsert(splits("a", &["b"])), needs_http),
        (vec![all_http(), splits("a", &["b"])], remove(all_http()), needs_http),
        (
            vec![all_http(), redirects("a", "b")],
            upsert(speaks("b", "")),
            r#"discovery chain "a" uses inconsistent protocols; service "b" has "tcp" which is not "http""#,
        ),
        (
            vec![redirects("a", "b")],
            upsert(redirects("b", "a")),
            "detected circular resolver redirect: [a.default.default.dc1 -> b.default.default.dc1 -> a.default.default.dc1]",
        ),
        (
            vec![all_http(), splits("a", &["b"])],
            upsert(splits("b", &["a"])),
            "detected circular reference: [splitter:a.default.default -> splitter:b.default.default -> splitter:a.default.default]",
        ),
        (
            vec![exports("*")],
            upsert(redirects("a", "b")),
            "peer exported service \"a\" uses protocol=\"tcp\" and cannot introduce new discovery chain targets like \
             \"b.default.default.dc1\"",
        ),
        (
            vec![],
            upsert(SamenessGroup { name: text("g"), ..Default::default() }.into()),
            "sameness-groups are an enterprise-only feature",
        ),
    ];
    for (stored, change, refusal) in table {
        assert_eq!(holding(stored).refused(&change), refusal);
    }
}

#[test]
fn a_chain_two_links_away_may_break_and_is_still_restored() {
    let mut world = holding([all_http(), splits("a", &["a", "b"]), splits("b", &["c"])]);
    let index = world.done(&upsert(speaks("c", "grpc")));
    world.tables = restored(&saved(&Snapshot { index, tables: world.tables })).unwrap().tables;
    assert!(world.refused(&upsert(all_http())).starts_with("discovery chain \"a\" uses inconsistent protocols"));
    world.done(&remove(splits("a", &[])));
}

#[test]
fn a_deep_chain_with_countless_paths_needs_little_stack_and_time() {
    const DEPTH: usize = 1000;
    const STACK_BYTES: usize = 256 * 1024;
    let link = |at: usize| {
        let (name, next) = (at.to_string(), (at + 1).to_string());
        if at < DEPTH { splits(&name, &[&next, &next]) } else { redirects(&name, &next) }
    };
    let mut world = holding((1..2 * DEPTH).map(link).chain([all_http()]));
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || world.outcome(&upsert(link(0))));
    assert_eq!(thread.unwrap().join().unwrap(), Outcome::Bool(true));
}

fn with_permissions(name: &str, source: &str) -> ConfigEntry {
    let permissions = Some(vec![IntentionPermission::default()]);
    let sources = Some(vec![SourceIntention { name: text(source), permissions, ..Default::default() }]);
    ServiceIntentions { name: text(name), sources, ..Default::default() }.into()
}

#[test]
fn a_write_is_checked_against_the_intentions_of_chains_that_reach_it_from_afar() {
    let mut world = World::default();
    for entry in [all_http(), redirects("b", "c"), redirects("a", "b"), with_permissions("a", "x")] {
        world.done(&upsert(entry));
    }
    assert!(world.refused(&upsert(speaks("c", "tcp"))).starts_with("discovery chain \"a\" uses inconsistent"));
}

#[test]
fn intentions_that_no_longer_fit_their_service_fail_unrelated_writes_until_they_fit_again() {
    let mut world = World::default();
    // The checks see a write only in its own letter case, the tables in any.
    for entry in [speaks("a", "http"), with_permissions("a", "x"), speaks("A", "tcp")] {
        world.done(&upsert(entry));
    }
    let snapshot = Snapshot { index: world.index, tables: world.tables.clone() };
    for tables in [restored(&saved(&snapshot)).unwrap().tables, snapshot.tables] {
        let mut world = World { tables, ..world.clone() };
        assert!(
            world.refused(&upsert(speaks("other", "tcp"))).ends_with("incompatible with L7 intentions permissions")
        );
        world.done(&upsert(speaks("a", "http")));
        world.done(&upsert(speaks("other", "tcp")));
    }
}

#[test]
fn intentions_are_found_by_their_current_sources() {
    let mut world = World::default();
    let destinations = |world: &World, source: &[u8]| {
        let (_, entries) = world.tables.intentions_with_source(source, &mut WatchSet::off());
        entries.iter().map(|entry| entry.name().to_string()).collect::<String>()
    };
    world.done(&upsert(all_http()));
    for (name, source) in [("c", "x"), ("a", "X"), ("b", "x"), ("d", "x"), ("B", "y")] {
        world.done(&upsert(with_permissions(name, source)));
    }
    world.done(&remove(with_permissions("d", "")));
    assert_eq!([destinations(&world, b"x"), destinations(&world, b"y")], ["ac", "B"]);
}

#[test]
fn a_change_that_makes_any_chain_too_large_is_refused_before_the_log() {
    let long = "n".repeat(100_000);
    let failing_over = |count: usize| -> ConfigEntry {
        let datacenters = Some((0..count).map(|at| text(&format!("d{at}"))).collect());
        let failover = Some([(text("*"), ServiceResolverFailover { datacenters, ..Default::default() })].into());
        ServiceResolver { name: text(&long), failover, ..Default::default() }.into()
    };
    let world = holding([all_http(), splits("far", &["near"]), splits("near", &[&long])]);
    assert_eq!(world.tables.check_chain_limits(&failing_over(10), false), Ok(()));
    let error = world.tables.check_chain_limits(&failing_over(700), false).unwrap_err();
    assert!(error.as_str().starts_with("discovery chain \"far\" has too many targets"));
    let mut many = world.clone();
    for at in 0..60 {
        many.done(&upsert(splits(&format!("far{at}"), &["near"])));
    }
    let error = many.tables.check_chain_limits(&failing_over(200), false).unwrap_err();
    assert!(error.as_str().starts_with("this change affects discovery chains with too many targets"), "{error}");
    let world = holding([all_http(), splits("far", &["near"]), splits("near", &[&long]), failing_over(700)]);
    assert!(world.tables.check_chain_limits(&splits("other", &["far"]), false).is_err());
    assert_eq!(world.tables.check_chain_limits(&all_http(), true), Ok(()));
}
