//! Intermediate certificates of secondary datacenters.
//!
//! A new key is stored only together with its certificate, so a primary datacenter that is down or refuses leaves the old pair in use.
use proconsul_ca::{Certificate, Names, PrivateKey, Signer};
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_structs::{
    Secret,
    connect_ca::{CaConfiguration, CaConsulProviderState, CaRoot, CaSignRequest},
    methods::connect_ca::{Roots, SignIntermediate},
    query::{DcSpecificRequest, QueryOptions, WriteRequest},
};

use super::{
    StoredCa,
    authority::Authority,
    during, fault, now, off_runtime,
    provider::{Provider, is_young},
    stored::domain_of_cluster,
    writes,
};
use crate::{Failure, Services};

/// Reads the primary datacenter's active root and its index. Waits for an index above `seen`, if that is not 0.
pub(super) async fn primary_root(services: &Services, seen: u64) -> Result<(CaRoot, u64), Fault> {
    let query_options = QueryOptions { min_query_index: seen, ..QueryOptions::default() };
    let request = DcSpecificRequest { datacenter: services.primary.clone(), query_options, ..Default::default() };
    let reply =
        services.calls.send::<Roots>(&request).await.map_err(during("failed to get CA roots from primary DC"))?;
    let active = reply.roots.iter().flatten().find(|root| root.active && root.id == reply.active_root_id);
    let active = active.ok_or_else(|| fault("primary datacenter does not have an active root CA for Connect"))?;
    let external_trust_domain = reply.trust_domain.split(|byte| *byte == b'.').next().unwrap_or_default().into();
    Ok((CaRoot { external_trust_domain, ..CaRoot::clone(active) }, reply.query_meta.index))
}

/// Gets a new intermediate unless the present one is of the primary datacenter's root, and in the first half of its life.
pub(super) async fn follow(services: &Services, stored: &StoredCa, primary: CaRoot) -> Result<(), Failure> {
    let is_same_root = stored.active().is_some_and(|own| own.id == primary.id);
    if is_same_root && Authority::of(services, stored).is_ok_and(|it| is_young(it.signing_terms, now())) {
        return Ok(());
    }
    let config = stored.config()?;
    renew(services, stored, &Provider::of(config)?, config.clone(), primary).await
}

/// Stores a configuration. Gets a new intermediate if it asks for another key.
pub(super) async fn adopt(
    services: &Services,
    stored: &StoredCa,
    provider: &Provider,
    config: CaConfiguration,
) -> Result<(), Failure> {
    match stored.active().filter(|_| Authority::parse(services, stored, provider.clone()).is_ok()) {
        Some(root) => writes::activate(services, stored, root.clone(), config).await,
        None => renew(services, stored, provider, config, primary_root(services, 0).await?.0).await,
    }
}

async fn renew(
    services: &Services,
    stored: &StoredCa,
    provider: &Provider,
    config: CaConfiguration,
    primary: CaRoot,
) -> Result<(), Failure> {
    let signer = request_intermediate(services, provider, &primary).await?;
    let (pem, key_id) = (GoStr::from(signer.certificate().to_pem()), signer.certificate().key_id());
    let state = CaConsulProviderState {
        id: provider.state_id(false),
        private_key: Secret::new(signer.key().reveal_pem().map_err(fault)?),
        root_cert: primary.root_cert.clone(),
        intermediate_cert: pem.clone(),
        ..CaConsulProviderState::default()
    };
    writes::set_state(services, state).await?;
    let mut root = stored.active().filter(|own| own.id == primary.id).cloned().unwrap_or(primary);
    append_intermediate(&mut root, pem, &key_id);
    writes::activate(services, stored, root, config).await?;
    tracing::info!(key_id, "the primary datacenter has signed a new intermediate certificate");
    Ok(())
}

/// Makes an intermediate the one that signs under `root`. Earlier ones stay until they expire, because leaves of theirs are in use.
pub(super) fn append_intermediate(root: &mut CaRoot, pem: GoStr, key_id: &str) {
    let chain = root.intermediate_certs.get_or_insert_default();
    chain.retain(|earlier| {
        *earlier != pem && Certificate::parse(earlier).is_ok_and(|earlier| earlier.terms.not_after > now())
    });
    chain.push(pem);
    root.signing_key_id = key_id.into();
}

/// Has the primary datacenter sign a new key, and checks its answer.
async fn request_intermediate(services: &Services, provider: &Provider, root: &CaRoot) -> Result<Signer, Fault> {
    let kind = provider.key_kind()?;
    let names = Names::of_uri(authority_uri(root));
    let make = move || PrivateKey::generate(kind).and_then(|key| Ok((key.request_intermediate(&names)?, key)));
    let (csr, key) = off_runtime(make).await?;
    let pem = signed_by_primary(services, &csr).await?;
    let accept = || {
        let certificate = Certificate::parse(&pem).map_err(fault)?;
        check_issued(&certificate, root)?;
        Signer::new(certificate, key).map_err(fault)
    };
    accept().map_err(during("the primary datacenter's intermediate certificate is refused"))
}

pub(super) async fn signed_by_primary(services: &Services, csr: &str) -> Result<GoStr, Fault> {
    let write_request = WriteRequest { token: services.acl.tokens().replication.clone() };
    let request = CaSignRequest { datacenter: services.primary.clone(), csr: csr.into(), write_request };
    let reply = services.calls.send::<SignIntermediate>(&request).await;
    reply.map_err(during("the primary datacenter has not signed an intermediate certificate"))
}

/// Checks that a certificate is an intermediate of `root` for its trust domain, in the first half of its life.
pub(super) fn check_issued(certificate: &Certificate, root: &CaRoot) -> Result<(), Fault> {
    let uri = authority_uri(root);
    if certificate.names.uris != [uri.as_str()] {
        return Err(fault(format!("it is not for {uri}")));
    }
    if !certificate.is_signed_by(&root.root_cert) {
        return Err(fault("the active root has not signed it"));
    }
    if !is_young(certificate.terms, now()) {
        return Err(fault(
            "half of its lifetime is over: compare the clocks, and check the primary's IntermediateCertTTL",
        ));
    }
    Ok(())
}

fn authority_uri(root: &CaRoot) -> String {
    format!("spiffe://{}", domain_of_cluster(&root.external_trust_domain))
}
