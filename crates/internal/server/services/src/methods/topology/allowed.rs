//! Services that intentions let a service call, or be called by.
use std::collections::BTreeSet;

use proconsul_entries::intentions::{Decisions, Target};
use proconsul_msgpack::GoStr;
use proconsul_state::{RecordTable, Watch};
use proconsul_structs::service::ServiceKind;

use super::Survey;

/// Names that a transparent proxy could call. A virtual IP counts as a service: a resolver alone may stand behind it. Names that
/// `decisions` are sure to deny may be left out.
pub(super) fn callees(survey: &mut Survey<'_>, target: Target, decisions: &Decisions<'_>) -> BTreeSet<GoStr> {
    let (at, has_addresses) = (survey.at, target == Target::Service);
    let kind = if has_addresses { ServiceKind::Typical } else { ServiceKind::Destination };
    if has_addresses {
        survey.watches.add(|| Watch::Records(RecordTable::VirtualIps));
        survey.note((at.indexes.virtual_ips, ()));
    }
    if let Some(candidates) = decisions.only_candidates() {
        survey.read(|at, watches| (at.watch_names_of_kind(&kind, watches), ()));
        let exists =
            |name: &GoStr| at.is_name_of_kind(&kind, name) || (has_addresses && at.has_virtual_ip_in_any_peer(name));
        return candidates.map(GoStr::from).filter(exists).collect();
    }
    let mut names = names_of(survey, &[kind]);
    if has_addresses {
        names.extend(at.all_virtual_ips().map(|address| address.service.service_name.name));
    }
    names
}

/// Names that could call a service.
pub(super) fn callers(survey: &mut Survey<'_>) -> BTreeSet<GoStr> {
    names_of(survey, &[ServiceKind::Typical, ServiceKind::IngressGateway])
}

/// Keeps the other services with which at least some requests are allowed. The servers' own service is not in the mesh.
pub(super) fn among(mut names: BTreeSet<GoStr>, own: &GoStr, decisions: &Decisions<'_>) -> BTreeSet<GoStr> {
    names.retain(|name| name != own && name != "consul" && decisions.decide(name, true).allowed);
    names
}

fn names_of(survey: &mut Survey<'_>, kinds: &[ServiceKind]) -> BTreeSet<GoStr> {
    let rows = kinds.iter().flat_map(|kind| survey.read(|at, watches| at.names_of_kind(kind, watches)));
    rows.map(|row| row.name.clone()).collect()
}
