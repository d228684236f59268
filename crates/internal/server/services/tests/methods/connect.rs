//! ConnectCA.
mod leaves; // names, rights and limits of signing
mod rotation; // configuration, rotation and pruning
mod secondary; // intermediates from a primary datacenter

use std::{sync::Arc, time::SystemTime};

use proconsul_backend::{Backend, Origin};
use proconsul_ca::{Certificate, KeyKind, Names, PrivateKey};
use proconsul_msgpack::{Time, from_slice, to_vec};
use proconsul_services::{
    Features, ServerBackend, Services,
    connect::{self, StoredCa},
};
use proconsul_structs::{
    connect_ca::{CaRoot, CaSignRequest, IssuedCert},
    methods::connect_ca::{ConfigurationSet, Sign},
};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::server::Server;

const DOMAIN: &str = "11111111-2222-3333-4444-555555555555.consul";
const WEB: &str = "/ns/default/dc/dc1/svc/web";

/// Server with an authority for [`DOMAIN`], without a rate limit.
async fn founded(mut features: Features) -> Server {
    let config = features.connect.ca_config.reveal_mut();
    config.insert("cluster_id".into(), DOMAIN.trim_end_matches(".consul").into());
    config.insert("csr_max_per_second".into(), 0_i64.into());
    let server = Server::with_features(features);
    connect::initialize(server.services()).await.unwrap();
    server
}

/// Runs one leader task until the result is dropped.
fn run_task(services: &Arc<Services>, name: &str) -> JoinSet<()> {
    services.leader_tasks().into_iter().filter(|task| task.0 == name).map(|task| task.1).collect()
}

fn now() -> i64 {
    Time::from(SystemTime::now()).unix().0
}

fn key() -> PrivateKey {
    PrivateKey::generate(KeyKind::P256).unwrap()
}

fn named(path: &str) -> Names {
    Names::of_uri(format!("spiffe://{DOMAIN}{path}"))
}

fn request(names: &Names) -> CaSignRequest {
    CaSignRequest { csr: key().request(names).unwrap().into(), ..CaSignRequest::default() }
}

async fn sign(services: &Arc<Services>, names: &Names) -> Result<IssuedCert, String> {
    ServerBackend::of(services).call::<Sign>(Origin::local(), request(names)).await.map_err(|fault| fault.to_string())
}

async fn set(services: &Arc<Services>, configuration: Value) -> Result<(), String> {
    let request = from_slice(&to_vec(&json!({"Config": configuration})).unwrap()).unwrap();
    let reply = ServerBackend::of(services).call::<ConfigurationSet>(Origin::local(), request).await;
    reply.map(drop).map_err(|fault| fault.to_string())
}

async fn configure(services: &Arc<Services>, config: Value) -> Result<(), String> {
    set(services, json!({"Provider": "consul", "Config": config})).await
}

fn active(services: &Services) -> CaRoot {
    StoredCa::current(services).active().unwrap().clone()
}

/// True if a new leaf leads to this root, through the certificates that come with it.
async fn signs_under(services: &Arc<Services>, root: &CaRoot) -> bool {
    let names = named(&WEB.replace("dc1", &services.context.datacenter.to_string()));
    let chain = sign(services, &names).await.unwrap().cert_pem.to_string();
    let mut blocks = chain.split_inclusive("-----END CERTIFICATE-----\n").map(str::as_bytes);
    let mut last = Certificate::parse(blocks.next().unwrap()).unwrap();
    for issuer in blocks.collect::<Vec<_>>().into_iter().rev() {
        if !last.is_signed_by(&root.root_cert) && last.is_signed_by(issuer) {
            last = Certificate::parse(issuer).unwrap();
        }
    }
    last.is_signed_by(&root.root_cert)
}
