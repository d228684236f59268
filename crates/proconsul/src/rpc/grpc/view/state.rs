//! States of views as JSON and as tables.
use anyhow::{Context, Result};
use proconsul_client::views::Reading;
use proconsul_msgpack::{Shaped, to_vec};
use proconsul_structs::{
    catalog::{IndexedServiceList, ServiceName},
    check::{CRITICAL, PASSING, WARNING},
    config_entry::{ConfigEntry, IndexedGenericConfigEntries},
    health::{CheckServiceNode, IndexedCheckServiceNodes},
    json::{Form, from_wire},
};
use serde::Serialize;
use serde_json::{Value, json};

use crate::print;

/// A state to show.
#[derive(Debug)]
pub(super) struct State {
    /// The index, and the list as the query for it answers.
    pub(super) json: Value,
    title: String,
    header: &'static [&'static str],
    rows: Vec<Vec<String>>,
}

impl State {
    fn new(
        index: u64,
        answer: &(impl Shaped + Serialize),
        list: &str,
        header: &'static [&'static str],
        rows: Vec<Vec<String>>,
    ) -> Result<Self> {
        let mut answer = from_wire_of(answer)?;
        let found = answer.get_mut(list).map(Value::take).with_context(|| format!("the response has no {list}"))?;
        // An empty list has no other form in events.
        let found = if found.is_null() { json!([]) } else { found };
        let rows: Vec<Vec<String>> =
            rows.iter().map(|cells| cells.iter().map(|cell| print::printable(cell)).collect()).collect();
        let title = format!("Index {index}, {} in all", rows.len());
        Ok(Self { json: json!({"Index": index, list: found}), title, header, rows })
    }

    /// The state as a table under the number of its rows and its index.
    pub(super) fn text(&self) -> String {
        if self.rows.is_empty() {
            return self.title.clone();
        }
        format!("{}\n{}", self.title, print::aligned(self.header, self.rows.iter().cloned()))
    }
}

/// A structure as `rpc call` shows it.
fn from_wire_of<T: Shaped + Serialize>(answer: &T) -> Result<Value> {
    Ok(from_wire(T::shape(), Form::Cli, &to_vec(answer)?)?)
}

/// Instances, as `Health.ServiceNodes` answers.
pub(super) fn instances(reading: &Reading<Vec<CheckServiceNode>>) -> Result<State> {
    let answer = IndexedCheckServiceNodes { nodes: Some(reading.value.to_vec()), ..Default::default() };
    let header = &["Node", "Address", "Port", "ID", "Status", "Tags"];
    State::new(reading.index, &answer, "Nodes", header, reading.value.iter().map(cells).collect())
}

fn cells(one: &CheckServiceNode) -> Vec<String> {
    let (node, service) = (one.node.as_deref(), one.service.as_deref());
    let address = service.map(|service| &service.address).filter(|address| !address.is_empty());
    let address = address.or_else(|| node.map(|node| &node.address));
    let tags = service.iter().flat_map(|service| service.tags.iter().flatten()).map(ToString::to_string);
    vec![
        node.map(|node| node.node.to_string()).unwrap_or_default(),
        address.map(ToString::to_string).unwrap_or_default(),
        service.map(|service| service.port.to_string()).unwrap_or_default(),
        service.map(|service| service.id.to_string()).unwrap_or_default(),
        status(one).to_owned(),
        tags.collect::<Vec<_>>().join(","),
    ]
}

/// The worst status among the checks of an instance.
fn status(one: &CheckServiceNode) -> &'static str {
    let has = |status: &str| one.checks.iter().flatten().any(|check| check.status == status);
    [CRITICAL, WARNING].into_iter().find(|status| has(status)).unwrap_or(PASSING)
}

/// Names of services, as `Catalog.ServiceList` answers.
pub(super) fn names(reading: &Reading<Vec<ServiceName>>) -> Result<State> {
    let answer = IndexedServiceList { services: Some(reading.value.to_vec()), ..Default::default() };
    let rows = reading.value.iter().map(|service| vec![service.name.to_string()]).collect();
    State::new(reading.index, &answer, "Services", &["Service"], rows)
}

/// Config entries, as `ConfigEntry.ListAll` answers.
pub(super) fn entries(reading: &Reading<Vec<ConfigEntry>>) -> Result<State> {
    let answer = IndexedGenericConfigEntries { entries: reading.value.to_vec(), ..Default::default() };
    let row = |entry: &ConfigEntry| {
        let changed = entry.raft_index().map(|index| index.modify_index.to_string()).unwrap_or_default();
        vec![entry.kind().to_string(), entry.name().to_string(), changed]
    };
    State::new(
        reading.index,
        &answer,
        "Entries",
        &["Kind", "Name", "Modified"],
        reading.value.iter().map(row).collect(),
    )
}
