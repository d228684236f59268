//! Exporter and importer together, on the tables of two clusters.
mod lies; // resources that no honest peer sends
mod replication; // what arrives of an honest one

use std::{
    sync::Arc,
    time::{Instant, SystemTime},
};

use proconsul_ca::{KeyKind, PrivateKey, Signer, Terms};
use proconsul_msgpack::{from_slice, to_vec};
use proconsul_proto::pbpeering::Peering;
use proconsul_state::{Entry, Outcome, Peer, Tables, WatchSet};
use proconsul_structs::{
    config_entry::{ConfigEntryOp, ConfigEntryRequest},
    health::CheckServiceNode,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::{Exporter, Importer, Kind, Moment, Resource, entry};

const ID: &str = "1d000000-0000-4000-8000-000000000000";

#[allow(clippy::disallowed_methods, reason = "an instant has no other source")]
pub(crate) fn start() -> Moment {
    Moment { instant: Instant::now(), wall: SystemTime::UNIX_EPOCH }
}

/// A new root certificate.
pub(crate) fn root() -> String {
    let (key, terms) = (PrivateKey::generate(KeyKind::P256).unwrap(), Terms { serial: 1, not_before: 0, not_after: 1 });
    Signer::new_root(key, "a.consul", terms).unwrap().certificate().to_pem()
}

fn typed<T: DeserializeOwned>(value: &Value) -> T {
    from_slice(&to_vec(value).unwrap()).unwrap()
}

/// Cluster in the trust domain `own.consul` that dials the peer `other`.
struct Cluster {
    tables: Tables,
    index: u64,
    exporter: Exporter,
    importer: Importer,
}

impl Cluster {
    fn new() -> Self {
        let peering = Peering {
            id: ID.into(),
            name: "other".into(),
            peer_server_addresses: vec!["a:1".into()],
            ..Peering::default()
        };
        let exporter = Exporter::new(Arc::new(peering.clone()), "dc1".into(), Some("own.consul".into()));
        let mut cluster =
            Self { tables: Tables::new(), index: 1, exporter, importer: Importer::new(Some("own.consul".into())) };
        cluster.apply(&entry::write(peering, None));
        cluster.apply(&Entry::ConnectCa(typed(&json!({"Op": "set-config", "Config": {"ClusterID": "own"}}))));
        cluster
    }

    fn apply(&mut self, entry: &Entry) {
        self.index += 1;
        let outcome = self.tables.advance(self.index, entry).outcome;
        assert!(!matches!(outcome, Outcome::Error(_)), "{outcome:?}");
    }

    fn peering(&self) -> Arc<Peering> {
        self.tables.record(&[b"other"], &mut WatchSet::off()).1.unwrap()
    }

    /// Registers an instance, and checks of its node as id and state.
    fn register(&mut self, node: &str, service: &Value, checks: &[(&str, &str)]) {
        let checks: Value = checks
            .iter()
            .map(|(id, status)| json!({"Node": node, "CheckID": id, "Status": status, "Output": "private"}))
            .collect();
        self.apply(&Entry::Register(typed(
            &json!({"Node": node, "Address": "10.0.0.1", "Service": service, "Checks": checks}),
        )));
    }

    fn configure(&mut self, document: &Value) {
        let mut entry = proconsul_entries::from_document(&typed(document)).unwrap();
        proconsul_entries::normalize(&mut entry).unwrap();
        let (datacenter, write_request) = Default::default();
        self.apply(&Entry::ConfigEntry(Box::new(ConfigEntryRequest {
            op: ConfigEntryOp::Upsert,
            entry,
            datacenter,
            write_request,
        })));
    }

    fn export(&mut self, names: &[&str]) {
        let services: Value =
            names.iter().map(|name| json!({"Name": name, "Consumers": [{"Peer": "other"}]})).collect();
        self.configure(&json!({"Kind": "exported-services", "Name": "default", "Services": services}));
    }

    fn import(&mut self, resource: Resource) -> Result<(), String> {
        let import =
            self.importer.plan(&self.tables, &self.peering(), &resource.into_response(1)).map_err(|it| it.text)?;
        import.entries.iter().for_each(|entry| self.apply(entry));
        Ok(())
    }

    /// Sends one batch, and returns the ids in it.
    fn send(&mut self, to: &mut Self) -> Vec<String> {
        let batch = self.exporter.poll(&self.tables, &Kind::ALL.into());
        let ids = batch.iter().map(|(key, _)| key.1.clone()).collect();
        batch.into_iter().for_each(|(key, content)| to.import(Resource { key, content: content.unwrap() }).unwrap());
        ids
    }

    fn reconnect(&mut self) {
        self.exporter = Self::new().exporter;
    }

    fn imported(&self) -> Vec<CheckServiceNode> {
        self.tables.service_dump(Peer::named(b"other"), &mut WatchSet::off()).1
    }

    /// Imported nodes, each with its instances and checks.
    fn summary(&self) -> Vec<String> {
        let (_, nodes) = self.tables.nodes_with_all(Peer::named(b"other"), &mut WatchSet::off());
        let line = |it: &proconsul_state::NodeWithAll| {
            let services = it.services.iter().map(|it| format!(" {}/{}", it.service, it.id));
            let checks = it.checks.iter().map(|it| format!(" {}={}{}", it.check_id, it.status, it.output));
            it.node.node.to_string() + &services.chain(checks).collect::<String>()
        };
        nodes.iter().map(line).collect()
    }
}

fn service(name: &str) -> Value {
    json!({"ID": "i", "Service": name, "Tags": ["t"]})
}
