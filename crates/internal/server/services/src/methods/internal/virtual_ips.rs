//! `Internal.AssignManualServiceVIPs`: manually assigned virtual IPs of a service.
use std::{collections::BTreeSet, net::IpAddr};

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, Outcome, Peer, Snapshot};
use proconsul_structs::{
    catalog::ServiceName,
    exported::PeeredServiceName,
    internal::{AssignServiceManualVipsRequest, AssignServiceManualVipsResponse, ServiceVirtualIp},
};
use proconsul_types::{WireText, internal::GoQuoted};

use crate::{Access, Caller, call::Refused};

/// Number of manual virtual IPs of a service, at most.
pub(crate) const MANUAL_VIRTUAL_IPS_MAX: usize = 8;

/// Checks the addresses and drops duplicates. Skips the log if the service already has exactly these.
pub(super) fn prepare(
    Caller { context, rights }: Caller<'_>,
    request: AssignServiceManualVipsRequest,
) -> Result<Entry, Refused<AssignServiceManualVipsResponse>> {
    rights.demand(Access::MeshWrite).map_err(Err)?;
    let wanted = request.manual_vips.unwrap_or_default();
    if wanted.len() > MANUAL_VIRTUAL_IPS_MAX {
        return Err(Err(WireText::too_many_manual_virtual_ips(MANUAL_VIRTUAL_IPS_MAX).into()));
    }
    wanted.iter().try_for_each(check).map_err(Err)?;
    let wanted: BTreeSet<GoStr> = wanted.into_iter().collect();
    if has_just(&context.store.snapshot(), &request.service, &wanted) {
        return Err(Ok(AssignServiceManualVipsResponse { found: true, unassigned_from: None }));
    }
    Ok(Entry::UpdateVirtualIp(Box::new(ServiceVirtualIp {
        service: PeeredServiceName { service_name: ServiceName { name: request.service }, peer: GoStr::EMPTY },
        manual_ips: Some(wanted.into_iter().collect()),
        ..ServiceVirtualIp::default()
    })))
}

/// Converts the log's outcome to a reply.
pub(super) fn finish(outcome: Outcome) -> Result<AssignServiceManualVipsResponse, Fault> {
    match outcome {
        Outcome::VirtualIps(response) => Ok(*response),
        Outcome::Error(cause) => Err(cause.into()),
        _ => Ok(AssignServiceManualVipsResponse::default()),
    }
}

/// Checks that an address is IPv4, or IPv4 mapped to IPv6. The error shows the address as parsed, as Consul's does.
fn check(address: &GoStr) -> Result<(), Fault> {
    let parsed: Option<IpAddr> = address.to_str().and_then(|text| text.parse().ok());
    match parsed.map(|address| address.to_canonical()) {
        Some(IpAddr::V4(_)) => Ok(()),
        Some(other) => Err(WireText::no_ipv4_address(GoQuoted(&other.to_string())).into()),
        None => Err(WireText::no_ipv4_address(GoQuoted("<nil>")).into()),
    }
}

/// True if the service has a virtual IP, and exactly these manual ones.
fn has_just(at: &Snapshot, service: &GoStr, wanted: &BTreeSet<GoStr>) -> bool {
    let by_hand = at.virtual_ips_by_hand(Peer::LOCAL, service);
    at.virtual_ip(Peer::LOCAL, service).is_some()
        && by_hand.len() == wanted.len()
        && by_hand.iter().all(|it| wanted.contains(it))
}
