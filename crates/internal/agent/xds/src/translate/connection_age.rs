//! The maximum age of inbound HTTP connections in the mesh, after which a proxy drains them.
//!
//! A caller's certificate is checked only in the handshake. With inline certificates, each renewal replaces the filter chain, which
//! drains its connections. A renewal by SDS drains nothing, so a caller could keep its connection long after its certificate has expired.
use proconsul_envoy::{listener::Filter, pack};

use super::{Context, listeners::network_filter, rbac::connection_manager_of, values::milliseconds};

/// The shortest lifetime that a leaf can have, which is one hour.
const CONNECTION_AGE_MAX_MS: i64 = 3_600_000;

impl Context<'_> {
    /// Limits the age of connections, in the filters of a chain that terminates the mesh's mTLS. A limit that the user has set stays.
    ///
    /// A TCP proxy gets no limit, because Envoy would cut its connections while they are in use.
    pub(crate) fn limit_connection_age(&self, filters: &mut [Filter]) {
        if self.snapshot.environment.inline_certificates {
            return;
        }
        for filter in filters {
            let Some(mut manager) = connection_manager_of(filter) else { continue };
            let age_max = &mut manager.common_http_protocol_options.get_or_insert_default().max_connection_duration;
            if age_max.is_none() {
                *age_max = Some(milliseconds(CONNECTION_AGE_MAX_MS));
                // HTTP/1 then ends with `connection: close` in a response. Closing an idle connection could cross a request.
                manager.http1_safe_max_connection_duration = true;
                *filter = network_filter(&filter.name, pack(&manager));
            }
        }
    }
}
