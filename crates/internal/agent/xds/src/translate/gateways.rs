//! The resources of the four kinds of gateways.
//!
//! Mesh gateways and terminating gateways have one listener for each bind address, and choose the cluster by SNI. Ingress gateways and
//! API gateways are at the edge of the mesh: they have the ports of their config entry, and dial services as a sidecar does.
mod api; // API gateways: listeners, certificates and secrets
mod api_headers; // API gateways: the `server` header, and the size of request headers
mod api_limits; // API gateways: limits and passive health checks
mod api_tls; // API gateways: inherited TLS settings, and certificates from SDS servers
mod config; // the keys of a gateway's `Config`
mod edge; // what ingress gateways and API gateways share
mod forwarding; // what mesh gateways and terminating gateways share
mod http_routes; // the `http-route` entries of a listener, merged into virtual hosts
mod ingress; // ingress gateways
mod mesh; // mesh gateways
mod terminating; // terminating gateways
#[cfg(test)]
mod tests;

use self::config::GatewaySettings;
use super::{Context, Messages, TranslateError};
use crate::needs::Kind;

/// Adds all resources of a gateway to `out`.
pub(super) fn translate(context: &mut Context<'_>, out: &mut Messages) -> Result<(), TranslateError> {
    let settings = GatewaySettings::read(context.snapshot, &context.warnings);
    match &context.snapshot.kind {
        Kind::MeshGateway(needs) => {
            context.leaf = needs.leaf.as_deref();
            mesh::translate(context, &settings, needs, out)
        }
        Kind::TerminatingGateway(needs) => terminating::translate(context, &settings, needs, out),
        Kind::IngressGateway(needs) => {
            context.leaf = Some(&needs.leaf);
            ingress::translate(context, &settings, needs, out)
        }
        Kind::ApiGateway(needs) => {
            context.leaf = Some(&needs.leaf);
            api::translate(context, &settings, needs, out)
        }
        Kind::Sidecar(_) => Ok(()),
    }
}
