//! Catalog: nodes and services.
mod deregister; // removes a service, a check or a node
mod gateway; // lists the services behind a gateway
pub(crate) mod node; // lists the services of one node
pub(crate) mod nodes; // lists nodes
pub(crate) mod register; // adds or changes a node and its services and checks
pub(crate) mod services; // lists services and their instances
mod virtual_ip; // looks up a service's virtual IP

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::Outcome;
use proconsul_structs::{
    List,
    catalog::DatacentersRequest,
    methods::catalog::{
        Deregister, GatewayServices, ListDatacenters, ListNodes, ListServices, NodeServiceList, NodeServices, Register,
        ServiceList, ServiceNodes, VirtualIPForService,
    },
    node::Node,
    query::{QueryMeta, QueryOptions},
    status::Empty,
};
use proconsul_types::internal::metric;

use crate::{
    Caller,
    blocking::query,
    call::{Methods, immediate, write},
    methods::filter::check_filter,
};

pub(crate) fn register(methods: &mut Methods) {
    let context = &methods.context();
    methods.add::<ListNodes>(query(context, nodes::Nodes).arguments_first(check_filter::<Node, ListNodes>));
    methods.add::<ListServices>(query(context, services::Names).arguments_first(services::check_local));
    methods.add::<ServiceNodes>(query(context, services::Instances::new()).arguments_first(services::check_named));
    methods.add::<ServiceList>(query(context, services::AllNames));
    methods.add::<NodeServices>(query(context, node::Services).arguments_first(node::parse));
    methods.add::<NodeServiceList>(query(context, node::ServiceList).arguments_first(node::parse));
    methods.add::<GatewayServices>(query(context, gateway::Services));
    methods.add::<VirtualIPForService>(immediate(virtual_ip::of_service));
    methods.add::<Register>(
        write(register::prepare, finish).arguments_first(register::check_local).timed(&metric::CATALOG_REGISTER),
    );
    methods.add::<Deregister>(
        write(deregister::prepare, finish).arguments_first(deregister::check_named).timed(&metric::CATALOG_DEREGISTER),
    );
    methods.add::<ListDatacenters>(immediate(datacenters).without_token());
}

fn datacenters(Caller { context, .. }: Caller<'_>, _: DatacentersRequest) -> Result<Vec<GoStr>, Fault> {
    let known = context.datacenters.as_ref().map(|known| known.by_distance()).unwrap_or_default();
    // A server that is in no pool yet knows itself.
    Ok(if known.is_empty() { vec![context.datacenter.clone()] } else { known })
}

/// Replies to a write: nothing if it succeeded, else the store's own error text.
fn finish(outcome: Outcome) -> Result<Empty, Fault> {
    match outcome {
        Outcome::Error(cause) => Err(cause.into()),
        _ => Ok(Empty {}),
    }
}

/// True if the caller already has this answer and accepts a reply without it.
fn is_unmodified(options: &QueryOptions, index: u64) -> bool {
    options.allow_not_modified_response && options.min_query_index > 0 && options.min_query_index == index
}

/// Converts rows that are not filtered yet to Go's form of a list: nil if empty.
pub(crate) fn list<T>(rows: Vec<T>) -> List<T> {
    (!rows.is_empty()).then_some(rows)
}

/// Query metadata after ACL filtering; `hidden` says that something was removed.
pub(crate) fn filtered(index: u64, hidden: bool) -> QueryMeta {
    QueryMeta { results_filtered_by_acls: hidden, ..meta(index, false) }
}

fn meta(index: u64, not_modified: bool) -> QueryMeta {
    QueryMeta { index, not_modified, ..QueryMeta::default() }
}
