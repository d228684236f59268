//! Roots of the primary datacenter: the first one, and rotation.
//!
//! A new key is stored beside the old one, then one entry switches root and configuration, then the old key is deleted. If the leader
//! stops between these steps, the CA can still sign.
use std::sync::Arc;

use proconsul_ca::{Certificate, PrivateKey, Signer};
use proconsul_msgpack::{GoStr, Time};
use proconsul_netrpc::Fault;
use proconsul_structs::{
    Secret,
    connect_ca::{CaConfiguration, CaConsulProviderState, CaRoot},
};

use super::{
    StoredCa,
    authority::{Authority, cannot_cross_sign},
    fault, now, off_runtime,
    provider::{self, Provider, VAULT, terms},
    stored::with_line_end,
    writes,
};
use crate::{Failure, Services};

/// Stores a configuration of the built-in provider, and makes its root the active one.
pub(super) async fn adopt(
    services: &Services,
    stored: &StoredCa,
    provider: &Provider,
    config: CaConfiguration,
) -> Result<(), Failure> {
    let kept = kept_root(stored, provider);
    let known = Certificate::parse(kept.unwrap_or(&provider.root_cert)).ok();
    let is_active = known.zip(stored.active()).is_some_and(|(known, active)| active.id == *known.fingerprint());
    let needs_bridge = stored.active().is_some() && !is_active && !config.force_without_cross_signing;
    let predecessor = needs_bridge.then(|| cross_signer(services, stored)).transpose()?;
    let pem = match kept {
        Some(pem) => pem.clone(),
        None => store_root(services, provider, stored.trust_domain()?).await?,
    };
    if is_active {
        // Under Vault an intermediate of the same root has signed, and agents compare their leaves with the signing key.
        if stored.config()?.provider == VAULT {
            let root = root_record(&Certificate::parse(&pem).map_err(fault)?, &pem, &config)?;
            return writes::activate(services, stored, root, config).await;
        }
        writes::set_config(services, config).await?;
        forget_old_key(services, stored, provider).await;
        return Ok(());
    }
    let certificate = Certificate::parse(&pem).map_err(fault)?;
    let mut root = root_record(&certificate, &pem, &config)?;
    if let Some(predecessor) = predecessor {
        root.intermediate_certs = Some(vec![predecessor.cross_sign(services, certificate).await?.into()]);
    }
    let id = root.id.clone();
    writes::activate(services, stored, root, config).await?;
    tracing::info!(%id, cross_signed = needs_bridge, "the service mesh has a new root certificate");
    forget_old_key(services, stored, provider).await;
    Ok(())
}

/// Returns the root that the store has for this provider, if it can still sign.
fn kept_root<'a>(stored: &'a StoredCa, provider: &Provider) -> Option<&'a GoStr> {
    let state = stored.state(provider, true)?;
    let signer = provider::signer(&state.root_cert, &state.private_key).ok()?;
    (signer.certificate().terms.not_after >= now()).then_some(&state.root_cert)
}

/// Returns the present authority, if it can sign its successor.
pub(super) fn cross_signer(services: &Services, stored: &StoredCa) -> Result<Arc<Authority>, Fault> {
    match Authority::of(services, stored) {
        Ok(authority) if authority.provider.cross_signs => Ok(authority),
        Ok(_) => Err(fault(
            "The current CA Provider does not support cross-signing. You can try again with \
             ForceWithoutCrossSigningSet but this may cause disruption - see documentation for more.",
        )),
        Err(cause) => Err(cannot_cross_sign(cause)),
    }
}

/// Stores the provider's key and root, and generates those that the operator did not give. Returns the root.
async fn store_root(services: &Services, provider: &Provider, trust_domain: String) -> Result<GoStr, Failure> {
    let (given, kind) = (provider.given_key()?, provider.key_kind()?);
    let key = off_runtime(move || given.map_or_else(|| PrivateKey::generate(kind), Ok)).await?;
    let private_key = Secret::new(key.reveal_pem().map_err(fault)?);
    let empty = CaConsulProviderState { id: provider.state_id(true), ..CaConsulProviderState::default() };
    // A cluster's serial numbers begin above the index of this entry.
    writes::set_state(services, empty.clone()).await?;
    let mut root_cert = provider.root_cert.clone();
    if root_cert.is_empty() {
        let terms = terms(writes::next_serial(services).await?, provider.root_ttl);
        root_cert =
            off_runtime(move || Signer::new_root(key, &trust_domain, terms)).await?.certificate().to_pem().into();
    }
    writes::set_state(services, CaConsulProviderState { private_key, root_cert: root_cert.clone(), ..empty }).await?;
    Ok(root_cert)
}

pub(super) fn root_record(certificate: &Certificate, pem: &GoStr, config: &CaConfiguration) -> Result<CaRoot, Fault> {
    let (key_type, private_key_bits) = certificate.key_kind().map_err(fault)?.name();
    Ok(CaRoot {
        id: certificate.fingerprint().into(),
        name: if config.provider == VAULT { "Vault CA Primary Cert" } else { "Consul CA Primary Cert" }.into(),
        serial_number: certificate.terms.serial,
        signing_key_id: certificate.key_id().into(),
        external_trust_domain: config.cluster_id.clone(),
        not_before: Time::from_unix(certificate.terms.not_before, 0),
        not_after: Time::from_unix(certificate.terms.not_after, 0),
        root_cert: with_line_end(pem).into(),
        active: true,
        private_key_type: key_type.into(),
        private_key_bits,
        ..CaRoot::default()
    })
}

/// Deletes the key that signed `before`, unless the successor uses its record. A failure does not undo the rotation.
pub(super) async fn forget_old_key(services: &Services, before: &StoredCa, successor: &Provider) {
    let id_of = |provider: &Provider| before.state(provider, true).map(|state| state.id.clone());
    let old = before.config().and_then(Provider::of).ok().and_then(|provider| id_of(&provider));
    if old != id_of(successor)
        && let Some(old) = old
        && let Err(fault) = writes::delete_state(services, old).await
    {
        tracing::warn!(%fault, "the key of the former root certificate is still stored");
    }
}
