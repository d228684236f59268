//! The resources of a sidecar: inbound traffic to its application, and outbound traffic to its upstreams.
mod exposed; // paths of the application that are open without mTLS
mod inbound; // the public listener and the application's cluster
#[cfg(test)]
mod tests;
mod transparent; // the outbound listener of a transparent proxy, and what only that listener reaches
mod upstreams; // services, peers' services and prepared queries

use proconsul_structs::proxy::ProxyMode;

use super::{Context, Messages, TranslateError};
use crate::needs::Sidecar;

/// Adds all resources of a sidecar to `out`.
pub(super) fn translate(context: &Context<'_>, needs: &Sidecar, out: &mut Messages) -> Result<(), TranslateError> {
    inbound::add(context, needs, out)?;
    let redirected = upstreams::add(context, needs, out)?;
    if context.snapshot.proxy.mode == ProxyMode::Transparent {
        transparent::add(context, needs, redirected, out)?;
    }
    exposed::add(context, needs, out)
}
