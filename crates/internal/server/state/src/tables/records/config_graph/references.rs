//! Validates a config entry against the entries that it refers to, where that needs no discovery chain.

use std::collections::BTreeSet;

use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{ConfigEntry, ConfigEntryKind};
use proconsul_structs::proxy::MutualTlsMode;

use super::view::{Proposal, View, find};
use crate::tables::records::refusal::{Verdict, quoted, refuse_each, refuse_if};

/// Checks names of gateways, references to JWT providers, and the mode of mutual TLS.
pub(super) fn check(view: View<'_>, proposal: &Proposal<'_>) -> Verdict {
    use ConfigEntryKind::{IngressGateway, JwtProvider, ServiceIntentions, TerminatingGateway};
    match (&proposal.kind, view.before().get(&proposal.kind, proposal.name), proposal.new) {
        (IngressGateway, ..) => check_name_is_free(view, proposal, &TerminatingGateway),
        (TerminatingGateway, ..) => check_name_is_free(view, proposal, &IngressGateway),
        (ServiceIntentions, _, Some(new)) => check_providers_exist(view, new),
        (JwtProvider, Some(old), None) => check_provider_is_unused(view, old.name()),
        (_, old, new) if is_permissive(new) && !is_permissive(old) => check_permissive_is_allowed(view),
        _ => Ok(()),
    }
}

fn check_name_is_free(view: View<'_>, Proposal { kind, name, .. }: &Proposal<'_>, other: &ConfigEntryKind) -> Verdict {
    refuse_if!(
        view.get(other, name).is_some(),
        "cannot create a \"{kind}\" config entry with name {}, a \"{other}\" config entry with that name already exists",
        quoted(name)
    );
    Ok(())
}

fn check_providers_exist(view: View<'_>, entry: &ConfigEntry) -> Verdict {
    let stored = view.stored(ConfigEntryKind::JwtProvider).map(ConfigEntry::name).collect();
    let required = providers_of(entry);
    let missing = required.difference(&stored);
    refuse_each(missing.map(|name| format!("Referenced JWT Provider does not exist. Provider Name: {name}")))
}

fn check_provider_is_unused(view: View<'_>, name: &GoStr) -> Verdict {
    for entry in view.stored(ConfigEntryKind::ServiceIntentions) {
        refuse_if!(
            providers_of(entry).contains(name),
            "cannot delete jwt provider config entry referenced by an intention. Provider name: {name}, intention name: {}",
            entry.name()
        );
    }
    Ok(())
}

/// JWT providers that intentions require. Letter case counts.
fn providers_of(entry: &ConfigEntry) -> BTreeSet<&GoStr> {
    let ConfigEntry::ServiceIntentions(entry) = entry else { return BTreeSet::new() };
    let permissions = entry.sources.iter().flatten().flat_map(|source| source.permissions.iter().flatten());
    let requirements = permissions.filter_map(|permission| permission.jwt.as_ref()).chain(&entry.jwt);
    requirements.flat_map(|jwt| jwt.providers.iter().flatten()).map(|provider| &provider.name).collect()
}

fn is_permissive(entry: Option<&ConfigEntry>) -> bool {
    match entry {
        Some(ConfigEntry::ServiceDefaults(entry)) => entry.mutual_tls_mode == MutualTlsMode::Permissive,
        Some(ConfigEntry::ProxyDefaults(entry)) => entry.mutual_tls_mode == MutualTlsMode::Permissive,
        _ => false,
    }
}

fn check_permissive_is_allowed(view: View<'_>) -> Verdict {
    refuse_if!(
        !find!(view, Mesh, b"mesh").is_some_and(|mesh| mesh.allow_enabling_permissive_mutual_tls),
        "cannot set MutualTLSMode=permissive because AllowEnablingPermissiveMutualTLS=false in the mesh config entry"
    );
    Ok(())
}
