//! What an API gateway's HTTP listeners do with headers: the `server` header of responses, and the size limit for requests.
use proconsul_envoy::{
    hcm::{HttpConnectionManager, http_connection_manager::ServerHeaderTransformation},
    listener::{Filter, filter::ConfigType},
    pack,
    route::RouteConfiguration,
    unpack,
};
use proconsul_structs::{__private::entry_fields::MAX_REQUEST_HEADERS_KB, config_entry::ApiGatewayListener};

use crate::translate::{Context, newer::request_headers_kb, settings::Keys};

/// Longest `envoy_server_header_name`. Every filter chain repeats it.
const SERVER_NAME_BYTES_MAX: usize = 256;

/// The settings of one listener.
#[derive(Default, PartialEq)]
pub(super) struct HeaderSettings {
    /// `envoy_suppress_envoy_headers`: responses have no `server` header.
    suppresses_server: bool,
    /// `envoy_server_header_name`; empty: `envoy`.
    server_name: String,
    /// The listener's `MaxRequestHeadersKB`, which takes precedence over the proxy's.
    request_kb_max: Option<u32>,
}

impl HeaderSettings {
    pub(super) fn read(context: &Context<'_>, listener: &ApiGatewayListener) -> Self {
        let warnings = &context.warnings;
        let keys = Keys::of(&context.snapshot.proxy.config, warnings);
        let name = keys.text(&["envoy_server_header_name"]);
        let is_valid = name.len() <= SERVER_NAME_BYTES_MAX && !name.contains(char::is_control);
        let name = is_valid.then_some(name).ok_or_else(|| {
            format!("envoy_server_header_name has a control character, or more than {SERVER_NAME_BYTES_MAX} bytes")
        });
        Self {
            suppresses_server: keys.flag(&["envoy_suppress_envoy_headers"]),
            server_name: warnings.ignoring(name),
            request_kb_max: request_headers_kb(MAX_REQUEST_HEADERS_KB.get(&listener.rest).map(i64::from), warnings),
        }
    }

    /// Applies the settings to an HTTP connection manager.
    pub(super) fn in_filter(&self, mut filter: Filter) -> Filter {
        if *self != Self::default()
            && let Some(ConfigType::TypedConfig(config)) = &mut filter.config_type
            && let Ok(mut manager) = unpack::<HttpConnectionManager>(config)
        {
            if self.suppresses_server {
                manager.set_server_header_transformation(ServerHeaderTransformation::PassThrough);
            } else {
                manager.server_name.clone_from(&self.server_name);
            }
            manager.max_request_headers_kb = self.request_kb_max.or(manager.max_request_headers_kb);
            *config = pack(&manager);
        }
        filter
    }

    /// Removes the `server` header that the service's sidecar has set, which the connection manager would pass through.
    pub(super) fn in_routes(&self, mut routes: RouteConfiguration) -> RouteConfiguration {
        routes.response_headers_to_remove.extend(self.suppresses_server.then(|| "server".to_owned()));
        routes
    }
}
