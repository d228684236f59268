use proconsul_structs::{
    List,
    config_entry::{BoundApiGateway, Condition},
};
use proptest::{collection::vec, prelude::*, sample::select};

use super::*;
use crate::{from_document, normalize};

/// Paragraphs of writes (`+`) and deletions (`-`), each with the state in which Consul 1.21.4 came to rest after them.
const RECORDED: &str = include_str!("recorded.txt");

/// Entries by `KIND/NAME`.
#[derive(Default)]
struct Entries(BTreeMap<String, Arc<ConfigEntry>>);

impl Entries {
    /// Takes a step, and applies the plan that follows it.
    fn step(&mut self, line: &str, secs: i64) {
        match line.split_at(2) {
            ("- ", path) => drop(self.0.remove(path)),
            (_, json) => {
                let mut entry = from_document(&serde_json::from_str(json).unwrap()).unwrap();
                normalize(&mut entry).unwrap();
                self.apply(&ConfigEntryOp::Upsert, entry);
            }
        }
        for (op, entry) in self.plan(secs) {
            self.apply(&op, entry);
        }
    }

    fn apply(&mut self, op: &ConfigEntryOp, entry: ConfigEntry) {
        let path = format!("{}/{}", entry.kind(), entry.name());
        match op {
            ConfigEntryOp::DeleteCas => self.0.remove(&path),
            _ => self.0.insert(path, entry.into()),
        };
    }

    fn plan(&self, secs: i64) -> Vec<(ConfigEntryOp, ConfigEntry)> {
        let protocol_of = |service: &GoStr| match self.0.get(&format!("service-defaults/{service}")) {
            Some(_) => Ok("http".into()),
            None => Ok("tcp".into()),
        };
        plan(&self.0.values().cloned().collect::<Vec<_>>(), protocol_of, Time::from_unix(secs, 0))
    }
}

fn conditions(entry: &ConfigEntry) -> &[Condition] {
    let status = match entry {
        ConfigEntry::ApiGateway(gateway) => &gateway.status,
        ConfigEntry::HttpRoute(route) => &route.status,
        ConfigEntry::TcpRoute(route) => &route.status,
        _ => return &[],
    };
    status.conditions.as_deref().unwrap()
}

fn lines(entry: &ConfigEntry) -> Vec<String> {
    if let ConfigEntry::BoundApiGateway(binding) = entry {
        return binding_lines(binding);
    }
    let line = |Condition { condition, status, reason, message, resource, .. }: &Condition| {
        let [_, name, section] = key(resource.as_ref().unwrap());
        format!("{} {condition}={status} {name}/{section} {reason}: {message}", entry.name())
    };
    conditions(entry).iter().map(line).collect()
}

fn binding_lines(binding: &BoundApiGateway) -> Vec<String> {
    let names = |list: &List<ResourceReference>| {
        list.iter().flatten().map(|to| to.name.to_string()).collect::<Vec<_>>().join(" ")
    };
    let listeners = binding.listeners.iter().flatten().map(|of| {
        format!("listener {}: routes [{}] certificates [{}]", of.name, names(&of.routes), names(&of.certificates))
    });
    let services = binding.services.iter().flat_map(|services| &services.0);
    listeners
        .chain(services.map(|(service, routes)| format!("service {}: [{}]", service.name, names(routes))))
        .collect()
}

fn is_step(line: &&str) -> bool {
    line.starts_with(['+', '-'])
}

#[test]
fn conditions_and_bindings_are_consuls() {
    for case in RECORDED.split("\n\n") {
        let (steps, expected): (Vec<_>, Vec<_>) = case.lines().partition(is_step);
        let mut entries = Entries::default();
        steps.iter().for_each(|line| entries.step(line, 0));
        assert_eq!(entries.0.values().flat_map(|entry| lines(entry)).collect::<Vec<_>>(), expected, "{case}");
    }
}

#[test]
fn only_a_condition_that_changes_gets_a_new_time() {
    let mut entries = Entries::default();
    entries.step(r#"+ {"Kind":"tcp-route","Name":"r","Parents":[{"Name":"g"}],"Services":[{"Name":"db"}]}"#, 1);
    entries.step(r#"+ {"Kind":"api-gateway","Name":"g","Listeners":[{"Name":"t","Port":1,"Protocol":"tcp"}]}"#, 2);
    let times = conditions(&entries.0["tcp-route/r"]).iter().map(|of| of.last_transition_time.unwrap().unix().0);
    assert_eq!(times.collect::<Vec<_>>(), [1, 2]);
}

proptest! {
    #[test]
    fn one_plan_settles_any_change(steps in vec(select(RECORDED.lines().filter(is_step).collect::<Vec<_>>()), 1..12)) {
        let mut entries = Entries::default();
        for line in steps {
            entries.step(line, 0);
            prop_assert_eq!(entries.plan(1), []);
        }
    }
}
