//! Health: checks, and services with them.
mod checks; // lists checks
pub(crate) mod services; // lists the instances of a service with their checks

use std::sync::Arc;

use proconsul_netrpc::Registry;
use proconsul_structs::{
    Method,
    check::HealthCheck,
    methods::health::{ChecksInState, NodeChecks, ServiceChecks, ServiceNodes},
};

use crate::{Context, arguments_first::arguments_first, blocking::query, filter::check_filter};

pub(crate) fn register(registry: &mut Registry, context: &Arc<Context>) {
    registry.insert(
        ChecksInState::INDEX,
        arguments_first(check_filter::<HealthCheck, ChecksInState>, query(context, checks::InState)),
    );
    registry.insert(
        NodeChecks::INDEX,
        arguments_first(check_filter::<HealthCheck, NodeChecks>, query(context, checks::OfNode)),
    );
    registry
        .insert(ServiceChecks::INDEX, arguments_first(checks::filter_without_tags, query(context, checks::OfService)));
    registry.insert(
        ServiceNodes::INDEX,
        arguments_first(services::check_named, query(context, services::Instances::new())),
    );
}
