//! Operator: usage counts.
//!
//! Source: `operator_usage_endpoint.go`; golden group `operator`.
use std::collections::BTreeMap;

use proconsul_netrpc::Fault;
use proconsul_state::WatchSet;
use proconsul_structs::{
    methods::operator::Usage as UsageMethod,
    operator::{OperatorUsageRequest, Usage},
    query::QueryMeta,
};

use crate::{
    Access, View,
    blocking::{Found, Query, query},
    call::Methods,
};

pub(crate) fn register(methods: &mut Methods) {
    let context = &methods.context();
    methods.add::<UsageMethod>(query(context, UsageCounts));
}

/// Counts nodes, services and instances of this datacenter. `Global` adds none: the server knows no other datacenter.
struct UsageCounts;

impl Query for UsageCounts {
    type Method = UsageMethod;

    fn evaluate(
        &self,
        View { context, at, rights }: View<'_>,
        _: &OperatorUsageRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<Usage>, Fault> {
        rights.demand(Access::OperatorRead)?;
        let (index, usage) = at.usage(watches);
        let usage = BTreeMap::from([(context.datacenter.clone(), usage)]);
        let query_meta = QueryMeta { index, ..QueryMeta::default() };
        Ok(Found { something: true, also: Some(at.indexes.usage), reply: Usage { usage: Some(usage), query_meta } })
    }
}
