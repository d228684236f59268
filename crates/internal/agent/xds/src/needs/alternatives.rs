//! Builds fallback versions of a proxy's listeners, for when Envoy has rejected one. Each omits a setting that may have caused the
//! rejection, and has the current intentions and certificates.
use std::{collections::BTreeSet, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_structs::{config_entry::JwtProvider, proxy::ConnectProxyConfig, service::NodeService};

use super::{JwtProviders, Kind, Snapshot, fallback::deny_without_authorization};
use crate::{Resources, translate::translate};

/// A configuration that lacks something which Envoy may have rejected.
#[derive(Default)]
pub(crate) struct Alternative {
    pub(crate) resources: Resources,
    /// What it denies that the real configuration would allow, and why.
    pub(crate) denials: Vec<String>,
}

/// The alternatives to one configuration.
#[derive(Default)]
pub(crate) struct Alternatives {
    /// The best comes first.
    pub(crate) configurations: Vec<Alternative>,
    /// The proxy has extensions or escape hatches. They may guard the service, so no alternative simply leaves them out.
    pub(crate) has_custom_filters: bool,
}

impl Alternatives {
    /// Translates a snapshot with its own settings, with the settings that the proxy `accepted` last, and without access logs.
    ///
    /// The JWT providers that Envoy has `blamed` have no keys in any of these. Envoy's reason does not always name the provider, so the
    /// same forms follow without the keys of any provider.
    pub(super) fn of(
        snapshot: &Snapshot,
        accepted: Option<&ConnectProxyConfig>,
        blamed: &BTreeSet<GoStr>,
        instance: &NodeService,
    ) -> Self {
        let current = &*snapshot.proxy;
        let earlier = accepted.map(|accepted| ConnectProxyConfig {
            config: accepted.config.clone(),
            access_logs: accepted.access_logs.clone(),
            envoy_extensions: accepted.envoy_extensions.clone(),
            ..current.clone()
        });
        let without_logs = ConnectProxyConfig { access_logs: Default::default(), ..current.clone() };
        let others = earlier.into_iter().chain([without_logs]).filter(|settings| settings != current).map(Arc::new);
        let settings: Vec<_> = [Arc::clone(&snapshot.proxy)].into_iter().chain(others).collect();

        let describe = |name: &GoStr| {
            format!("no token of the JWT provider {name:?} is accepted, because Envoy cannot load its keys")
        };
        let mut key_sets: Vec<(_, Vec<_>)> =
            vec![(without_keys(snapshot, |name| blamed.contains(name)), blamed.iter().map(describe).collect())];
        if matches!(snapshot.kind, Kind::Sidecar(_)) && snapshot.jwt_providers.len() > blamed.len() {
            let denial = "no JWT is accepted, because Envoy rejects the listener with the keys of the providers";
            key_sets.push((without_keys(snapshot, |_| true), vec![denial.to_owned()]));
        }

        let forms = key_sets.iter().flat_map(|keys| settings.iter().map(move |proxy| (keys, proxy)));
        // Unless a provider is blamed, the first form is the rejected configuration itself.
        let configurations = forms.skip(usize::from(blamed.is_empty())).filter_map(|((providers, denials), proxy)| {
            let mut form =
                Snapshot { proxy: Arc::clone(proxy), jwt_providers: Arc::clone(providers), ..snapshot.clone() };
            let denials = denials.iter().cloned().chain(deny_without_authorization(&mut form, current)).collect();
            let resources = translate(&form).ok()?.for_instance(&instance.address, instance.port);
            Some(Alternative { resources, denials })
        });
        let has_hatch = current.config.iter().flatten().any(|(key, _)| {
            ["envoy_public_listener_json", "envoy_listener_tracing_json"]
                .iter()
                .any(|hatch| key.eq_ignore_ascii_case(hatch.as_bytes()))
        });
        Self {
            configurations: configurations.collect(),
            has_custom_filters: has_hatch || current.envoy_extensions.iter().flatten().next().is_some(),
        }
    }
}

/// Returns the snapshot's JWT providers, of which the selected ones have lost their keys and so verify no token.
fn without_keys(snapshot: &Snapshot, is_selected: impl Fn(&GoStr) -> bool) -> JwtProviders {
    let mut providers = (*snapshot.jwt_providers).clone();
    for (_, provider) in providers.iter_mut().filter(|(name, _)| is_selected(name)) {
        *provider = JwtProvider { json_web_key_set: None, ..JwtProvider::clone(provider) }.into();
    }
    Arc::new(providers)
}

/// Returns true if Envoy's reason for a NACK has the name of the provider, or the whole path of its key file.
pub(super) fn blames(reason: &str, provider: &JwtProvider) -> bool {
    let continues_path = |letter: char| letter.is_alphanumeric() || "/._-".contains(letter);
    let has_path = |path: &str| {
        let after_path = reason.split_once(&format!(" {path}"));
        !path.is_empty() && after_path.is_some_and(|(_, rest)| !rest.starts_with(continues_path))
    };
    let path = provider.json_web_key_set.as_ref().and_then(|keys| keys.local.as_ref()?.filename.to_str());
    reason.contains(&format!("Provider '{}'", provider.name)) || path.is_some_and(has_path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_provider_is_blamed_by_its_whole_name_or_path() {
        let mut provider = JwtProvider { name: "sso".into(), ..Default::default() };
        provider.json_web_key_set.get_or_insert_default().local.get_or_insert_default().filename = "/keys".into();
        for (reason, is_blamed) in [
            ("Invalid path: /keys", true),
            ("file /keys is empty", true),
            ("Provider 'sso' in jwt_authn config has invalid local jwks", true),
            ("Invalid path: /keys.json", false),
            ("Invalid path: /etc/keys", false),
            ("Provider 'sso2' in jwt_authn config has invalid local jwks", false),
        ] {
            assert_eq!(blames(reason, &provider), is_blamed, "{reason}");
        }
    }
}
