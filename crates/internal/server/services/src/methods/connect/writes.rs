//! Log entries of the authority.
use std::time::SystemTime;

use proconsul_msgpack::GoStr;
use proconsul_state::{Entry, Outcome};
use proconsul_structs::{
    Shared,
    connect_ca::{CaConfiguration, CaConsulProviderState, CaLeafOp, CaLeafRequest, CaOp, CaRequest, CaRoot},
};

use super::{StoredCa, fault};
use crate::{Failure, Services};

/// Stores a configuration. One with a modify index replaces only the configuration of that index.
pub(super) async fn set_config(services: &Services, config: CaConfiguration) -> Result<(), Failure> {
    apply(services, CaRequest { op: CaOp::SetConfig, config: Some(config), ..CaRequest::default() }).await.map(drop)
}

pub(super) async fn set_state(services: &Services, state: CaConsulProviderState) -> Result<(), Failure> {
    let request = CaRequest { op: CaOp::SetProviderState, provider_state: Some(state), ..CaRequest::default() };
    apply(services, request).await.map(drop)
}

pub(super) async fn delete_state(services: &Services, id: GoStr) -> Result<(), Failure> {
    let provider_state = Some(CaConsulProviderState { id, ..CaConsulProviderState::default() });
    apply(services, CaRequest { op: CaOp::DeleteProviderState, provider_state, ..CaRequest::default() }).await.map(drop)
}

/// Replaces the roots of `stored`, unless they have changed since.
pub(super) async fn set_roots(
    services: &Services,
    stored: &StoredCa,
    roots: Vec<Shared<CaRoot>>,
) -> Result<(), Failure> {
    let request =
        CaRequest { op: CaOp::SetRoots, index: stored.roots_index, roots: Some(roots), ..CaRequest::default() };
    apply(services, request).await.map(drop)
}

/// Makes `root` the active one, together with its configuration. The other roots of `stored` stay trusted.
pub(super) async fn activate(
    services: &Services,
    stored: &StoredCa,
    root: CaRoot,
    mut config: CaConfiguration,
) -> Result<(), Failure> {
    config.raft_index.modify_index = stored.config()?.raft_index.modify_index;
    config.cluster_id = root.external_trust_domain.clone();
    let retired = |old: &CaRoot| {
        let rotated_out_at = if old.active { SystemTime::now().into() } else { old.rotated_out_at };
        Shared::from(CaRoot { active: false, rotated_out_at, ..old.clone() })
    };
    let mut roots: Vec<_> = stored.roots.iter().filter(|old| old.id != root.id).map(|old| retired(old)).collect();
    let id = root.id.clone();
    roots.push(root.into());
    let (index, roots, config) = (stored.roots_index, Some(roots), Some(config));
    apply(services, CaRequest { op: CaOp::SetRootsAndConfig, index, roots, config, ..CaRequest::default() }).await?;
    // The log reports success also when the index of the roots was outdated.
    let is_active = StoredCa::current(services).active().is_some_and(|active| active.id == id);
    if is_active { Ok(()) } else { Err(fault("could not atomically update roots and config").into()) }
}

pub(super) async fn next_serial(services: &Services) -> Result<u64, Failure> {
    number(&apply(services, CaRequest { op: CaOp::IncrementProviderSerialNumber, ..CaRequest::default() }).await?)
}

/// Takes the index of a new leaf. Agents wake the watchers of a certificate by it.
pub(super) async fn next_leaf_index(services: &Services) -> Result<u64, Failure> {
    let datacenter = services.context.datacenter.clone();
    let request = CaLeafRequest { op: CaLeafOp::IncrementIndex, datacenter, ..CaLeafRequest::default() };
    number(&services.commit(Entry::ConnectCaLeaf(Box::new(request))).await?)
}

async fn apply(services: &Services, request: CaRequest) -> Result<Outcome, Failure> {
    services.commit(Entry::ConnectCa(Box::new(request))).await
}

fn number(outcome: &Outcome) -> Result<u64, Failure> {
    if let Outcome::Number(number) = outcome { Ok(*number) } else { Err(fault("the log has issued no number").into()) }
}
