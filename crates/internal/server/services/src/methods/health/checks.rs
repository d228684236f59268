//! `Health.ChecksInState`, `Health.NodeChecks` and `Health.ServiceChecks`.
use proconsul_netrpc::Fault;
use proconsul_state::{Peer, WatchSet};
use proconsul_structs::{
    List, Shared,
    catalog::{NodeSpecificRequest, ServiceSpecificRequest},
    check::HealthCheck,
    health::{ChecksInStateRequest, IndexedHealthChecks},
    methods::health::{ChecksInState, NodeChecks, ServiceChecks},
    query::QuerySource,
};
use proconsul_types::WireText;

use crate::{
    View,
    acl::visible,
    blocking::{Found, Query},
    methods::{
        catalog::{filtered, list},
        filter::RowFilter,
        near::sort_near,
    },
};

type Checks = List<Shared<HealthCheck>>;

/// Lists the checks in one state, or in any.
pub(super) struct InState;

impl Query for InState {
    type Method = ChecksInState;

    fn is_shareable(&self) -> bool {
        true
    }

    fn evaluate(
        &self,
        view: View<'_>,
        request: &ChecksInStateRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedHealthChecks>, Fault> {
        let (peer, at) = (Peer::named(&request.peer_name), view.at);
        let filter = RowFilter::new(&request.query_options.filter)?;
        let pairs = request.node_meta_filters.as_ref().filter(|pairs| !pairs.is_empty());
        let (index, found) = at.stored_checks_in_state(peer, &request.state, pairs, watches);
        // Only what the caller may see is built.
        let mut found = list(found);
        let hidden = visible::stored_checks(view.rights, &mut found);
        let checks = found.map(|found| found.iter().map(|stored| Shared::from(stored.check())).collect());
        let mut checks = filter.keep(checks, |check| check)?;
        near(view, &request.source, &mut checks);
        Ok(answer(index, pairs.map(|_| at.checks_with_nodes_index(peer)), checks, hidden))
    }
}

/// Lists the checks of one node and of its services.
pub(super) struct OfNode;

impl Query for OfNode {
    type Method = NodeChecks;

    fn evaluate(
        &self,
        view: View<'_>,
        request: &NodeSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedHealthChecks>, Fault> {
        let filter = RowFilter::new(&request.query_options.filter)?;
        let (index, found) = view.at.node_checks(Peer::named(&request.peer_name), &request.node, watches);
        let (checks, hidden) = filter_visible(view, list(found), &filter)?;
        Ok(answer(index, None, checks, hidden))
    }
}

/// Lists the checks of one service.
pub(super) struct OfService;

impl Query for OfService {
    type Method = ServiceChecks;

    fn is_shareable(&self) -> bool {
        true
    }

    fn evaluate(
        &self,
        view: View<'_>,
        request: &ServiceSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedHealthChecks>, Fault> {
        let filter = filter_without_tags(request)?;
        let (peer, at) = (Peer::named(&request.peer_name), view.at);
        let (found, also) = match &request.node_meta_filters {
            Some(pairs) if !pairs.is_empty() => {
                let found = at.service_checks_by_node_meta(peer, &request.service_name, pairs, watches);
                (found, Some(at.checks_with_nodes_index(peer)))
            }
            _ => (at.service_checks(peer, &request.service_name, watches), None),
        };
        // Consul filters by ACLs last here: checks that the filter removes do not count as hidden.
        let mut checks = filter.keep(list(found.1), |check| check)?;
        let hidden = visible::health_checks(view.rights, &mut checks);
        near(view, &request.source, &mut checks);
        Ok(answer(found.0, also, checks, hidden))
    }
}

/// Parses the filter of a request that must not filter by tags.
pub(super) fn filter_without_tags(request: &ServiceSpecificRequest) -> Result<RowFilter<HealthCheck>, Fault> {
    if request.tag_filter {
        return Err(WireText::NO_TAG_FILTER.into());
    }
    RowFilter::new(&request.query_options.filter)
}

/// Drops checks that the caller may not see, then filters, so that a filter cannot reveal them. True if any were hidden.
fn filter_visible(
    view: View<'_>,
    mut checks: Checks,
    filter: &RowFilter<HealthCheck>,
) -> Result<(Checks, bool), Fault> {
    let hidden = visible::health_checks(view.rights, &mut checks);
    Ok((filter.keep(checks, |check| check)?, hidden))
}

fn near(view: View<'_>, source: &QuerySource, checks: &mut Checks) {
    sort_near(view, source, checks.as_deref_mut().unwrap_or_default(), |check| (&check.node, &check.peer_name));
}

fn answer(index: u64, also: Option<u64>, health_checks: Checks, hidden: bool) -> Found<IndexedHealthChecks> {
    let reply = IndexedHealthChecks { health_checks, query_meta: filtered(index, hidden) };
    Found { something: true, also, reply }
}
