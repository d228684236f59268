//! Health: checks, and services with them.
mod checks; // lists checks
pub(crate) mod services; // lists the instances of a service with their checks

use proconsul_structs::{
    check::HealthCheck,
    methods::health::{ChecksInState, NodeChecks, ServiceChecks, ServiceNodes},
};

use crate::{blocking::query, call::Methods, methods::filter::check_filter};

pub(crate) fn register(methods: &mut Methods) {
    let context = &methods.context();
    methods.add::<ChecksInState>(
        query(context, checks::InState).arguments_first(check_filter::<HealthCheck, ChecksInState>),
    );
    methods.add::<NodeChecks>(query(context, checks::OfNode).arguments_first(check_filter::<HealthCheck, NodeChecks>));
    methods.add::<ServiceChecks>(query(context, checks::OfService).arguments_first(checks::filter_without_tags));
    methods.add::<ServiceNodes>(query(context, services::Instances::new()).arguments_first(services::check_named));
}
