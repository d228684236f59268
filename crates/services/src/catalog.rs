//! Catalog: nodes and services.
mod deregister; // removes a service, a check or a node
mod gateway; // lists the services behind a gateway
pub(crate) mod node; // lists the services of one node
pub(crate) mod nodes; // lists nodes
pub(crate) mod register; // adds or changes a node and its services and checks
pub(crate) mod services; // lists services and their instances
mod virtual_ip; // looks up a service's virtual address

use std::{marker::PhantomData, sync::Arc};

use proconsul_netrpc::{Answer, Fault, Registry, Reply, answering};
use proconsul_state::Outcome;
use proconsul_structs::{
    List, Method,
    catalog::DatacentersRequest,
    methods::catalog::{
        Deregister, GatewayServices, ListDatacenters, ListNodes, ListServices, NodeServiceList, NodeServices, Register,
        ServiceList, ServiceNodes, VirtualIPForService,
    },
    node::Node,
    query::{QueryMeta, QueryOptions},
    status::Empty,
};
use proconsul_types::{CallInfo, metric};

use crate::{
    Context, arguments_first::arguments_first, blocking::query, filter::check_filter, timed::Timed, write::Write,
};

pub(crate) fn register(registry: &mut Registry, context: &Arc<Context>) {
    registry.insert(ListNodes::INDEX, arguments_first(check_filter::<Node, ListNodes>, query(context, nodes::Nodes)));
    registry.insert(ListServices::INDEX, arguments_first(services::check_local, query(context, services::Names)));
    registry.insert(
        ServiceNodes::INDEX,
        arguments_first(services::check_named, query(context, services::Instances::new())),
    );
    registry.insert(ServiceList::INDEX, query(context, services::AllNames));
    registry.insert(NodeServices::INDEX, arguments_first(node::parse, query(context, node::Services)));
    registry.insert(NodeServiceList::INDEX, arguments_first(node::parse, query(context, node::ServiceList)));
    registry.insert(GatewayServices::INDEX, query(context, gateway::Services));
    registry.insert(VirtualIPForService::INDEX, virtual_ip::handler(context));
    registry.insert(
        Register::INDEX,
        Timed::new(
            &metric::CATALOG_REGISTER,
            arguments_first(
                register::check_local,
                Write {
                    context: Arc::clone(context),
                    prepare: register::prepare,
                    finish,
                    method: PhantomData::<fn(Register)>,
                },
            ),
        ),
    );
    registry.insert(
        Deregister::INDEX,
        Timed::new(
            &metric::CATALOG_DEREGISTER,
            arguments_first(
                deregister::check_named,
                Write {
                    context: Arc::clone(context),
                    prepare: deregister::prepare,
                    finish,
                    method: PhantomData::<fn(Deregister)>,
                },
            ),
        ),
    );
    // The request names no datacenter.
    let here = Arc::clone(context);
    registry.insert(
        ListDatacenters::INDEX,
        answering(move |_: &CallInfo, _: DatacentersRequest, _: &[u8]| {
            let known = here.datacenters.as_ref().map(|known| known.by_distance()).unwrap_or_default();
            // A server that is in no pool yet knows itself.
            Ok(Answer::Now(Reply::value(if known.is_empty() { vec![here.datacenter.clone()] } else { known })))
        }),
    );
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
