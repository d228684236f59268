//! What an HTTP connection manager needs so that L7 intentions hold, and intentions in a listener that a user has written.
use proconsul_envoy::{
    core::http_protocol_options::HeadersWithUnderscoresAction,
    hcm::{
        HttpConnectionManager, HttpFilter,
        http_connection_manager::{ForwardClientCertDetails, PathWithEscapedSlashesAction},
    },
    http_filters::header_to_metadata::v3::{
        Config,
        config::{KeyValuePair, Rule},
    },
    listener::{Filter, Listener, filter::ConfigType},
    matcher::RegexMatchAndSubstitute,
    pack, unpack,
};
use proconsul_structs::config_entry::{Mesh, RequestNormalizationMeshConfig};

use super::{Authorization, permissions, principals::XFCC};
use crate::translate::{
    Warnings,
    listeners::network_filter,
    proxying::{CONNECTION_MANAGER, http_filter},
    values::regex,
};

/// Finds the last service identity in [`XFCC`]. Its groups are the values of [`CALLER_FIELDS`].
const CALLER: &str = ".*URI=spiffe://([^/]+.[^/]+)(?:/ap/([^/]+))?/ns/([^/]+)/dc/([^/]+)/svc/([^/;,]+).*";

/// Keys in the dynamic metadata `consul`.
const CALLER_FIELDS: [&str; 5] = ["trust-domain", "partition", "namespace", "datacenter", "service"];

/// The name that the HTTP connection manager had before Envoy 1.14.
const OLD_CONNECTION_MANAGER: &str = "envoy.http_connection_manager";

/// Returns the HTTP filter that copies the caller's identity into dynamic metadata, where extensions and access logs read it. It
/// follows the RBAC filter on a public listener that forwards client certificates.
pub(crate) fn caller_metadata_filter() -> HttpFilter {
    let rule = |(key, group): (&str, u8)| Rule {
        header: XFCC.into(),
        on_header_present: Some(KeyValuePair {
            metadata_namespace: "consul".into(),
            key: key.into(),
            regex_value_rewrite: Some(RegexMatchAndSubstitute {
                pattern: Some(regex(CALLER)),
                substitution: format!("\\{group}"),
            }),
            ..Default::default()
        }),
        ..Default::default()
    };
    let request_rules = CALLER_FIELDS.into_iter().zip(1..).map(rule).collect();
    http_filter("envoy.filters.http.header_to_metadata", pack(&Config { request_rules, ..Default::default() }))
}

/// Applies `HTTP.Incoming.RequestNormalization` of the `mesh` entry. Paths are normalized unless the entry disables that. Settings
/// that the entry does not make stay as they are.
pub(crate) fn normalize_requests(mesh: Option<&Mesh>, manager: &mut HttpConnectionManager) {
    let settings = normalization(mesh);
    if !settings.is_some_and(|settings| settings.insecure_disable_path_normalization) {
        manager.normalize_path = Some(true);
    }
    let Some(settings) = settings else { return };
    manager.merge_slashes |= settings.merge_slashes;
    // The entry spells its actions as Envoy's enums do.
    let slashes = PathWithEscapedSlashesAction::from_str_name(&settings.path_with_escaped_slashes_action.to_string());
    if let Some(action) = slashes.filter(|action| *action != PathWithEscapedSlashesAction::default()) {
        manager.path_with_escaped_slashes_action = action.into();
    }
    if let Some(action) = underscores_action(mesh) {
        manager.common_http_protocol_options.get_or_insert_default().headers_with_underscores_action = action.into();
    }
}

/// Decodes a filter's configuration; `None`: it is not an HTTP connection manager.
pub(crate) fn connection_manager_of(filter: &Filter) -> Option<HttpConnectionManager> {
    match filter.config_type.as_ref()? {
        ConfigType::TypedConfig(config) => unpack(config).ok(),
        ConfigType::ConfigDiscovery(_) => None,
    }
}

impl Authorization<'_> {
    /// Returns true if an intention depends on [`normalize_requests`].
    ///
    /// Consul 1.21 does not normalize in a terminating gateway or in a custom public listener, so there `/public/../admin` passes a
    /// denial of `/admin` (CVE-2026-15970). Both normalize if this is true.
    pub(crate) fn needs_normalization(&self) -> bool {
        let checks_headers = underscores_action(self.mesh).is_some();
        let permissions = self.intentions.iter().flat_map(|intention| intention.permissions.iter().flatten());
        permissions.filter_map(|permission| permission.http.as_ref()).any(|http| {
            let mut headers = http.header.iter().flatten();
            permissions::path(http).is_some()
                || headers.any(|it| checks_headers || it.name.eq_ignore_ascii_case(b":path"))
        })
    }

    /// Puts an RBAC filter first in every filter chain of `envoy_public_listener_json`, the default chain included. The caller adds
    /// TLS, also to the default chain.
    ///
    /// It is the HTTP filter if `is_http` and every chain has an HTTP connection manager. Otherwise it is the network filter, which
    /// denies the sources of intentions with permissions or a JWT.
    pub(crate) fn enforce_in_custom_listener(&self, listener: &mut Listener, is_http: bool, warnings: &Warnings) {
        let mut chains: Vec<_> = listener.filter_chains.iter_mut().chain(&mut listener.default_filter_chain).collect();
        if is_http {
            let managers: Option<Vec<_>> = chains.iter_mut().map(|chain| first_manager(&mut chain.filters)).collect();
            if let Some(managers) = managers {
                for (filter, mut manager) in managers {
                    let authorization = self.keeping_xfcc(!matches!(
                        manager.forward_client_cert_details(),
                        ForwardClientCertDetails::Sanitize | ForwardClientCertDetails::SanitizeSet
                    ));
                    authorization.warn(warnings);
                    manager.http_filters.insert(0, authorization.http_filter(warnings));
                    if self.needs_normalization() {
                        normalize_requests(self.mesh, &mut manager);
                    }
                    *filter = network_filter(&filter.name, pack(&manager));
                }
                return;
            }
            warnings.add(
                "envoy_public_listener_json has a filter chain without an HTTP connection manager, so intentions are \
                 enforced for connections and not for requests"
                    .into(),
            );
        }
        let rbac = self.network_filter(warnings);
        chains.into_iter().for_each(|chain| chain.filters.insert(0, rbac.clone()));
    }
}

fn first_manager(filters: &mut [Filter]) -> Option<(&mut Filter, HttpConnectionManager)> {
    let names = [CONNECTION_MANAGER, OLD_CONNECTION_MANAGER];
    let filter = filters.iter_mut().find(|filter| names.contains(&filter.name.as_str()))?;
    let manager = connection_manager_of(filter)?;
    Some((filter, manager))
}

fn normalization(mesh: Option<&Mesh>) -> Option<&RequestNormalizationMeshConfig> {
    mesh?.http.as_ref()?.incoming.as_ref()?.request_normalization.as_ref()
}

/// The treatment of headers with underscores, unless they are allowed.
fn underscores_action(mesh: Option<&Mesh>) -> Option<HeadersWithUnderscoresAction> {
    let name = normalization(mesh)?.headers_with_underscores_action.to_string();
    HeadersWithUnderscoresAction::from_str_name(&name).filter(|action| *action != HeadersWithUnderscoresAction::Allow)
}
