//! Moves intentions from the table of Consul before 1.9 into config entries. Every datacenter does that once, even a new one.
use proconsul_entries::intentions::by_id;
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, WatchSet};
use proconsul_structs::{
    config_entry::ConfigEntryOp,
    intention::{IntentionListRequest, IntentionOp, IntentionRequest},
    methods::intention::List,
};

use crate::{
    Services,
    leader::replication::{Pace, query_options},
    methods::config_entry::log_entry,
};

pub(super) fn is_pending(services: &Services) -> bool {
    !services.features.connect_disabled
        && !services.context.store.snapshot().intentions_are_entries(&mut WatchSet::off())
}

/// Migrates the primary datacenter. Another leader can repeat it after an interruption.
pub(crate) async fn run(services: &Services) -> Result<(), Fault> {
    if !is_pending(services) {
        return Ok(());
    }
    let (_, old) = by_id::stored(&services.context.store.snapshot(), &mut WatchSet::off());
    let mut pace = Pace::of_writes();
    for entry in by_id::migrated(&old)? {
        pace.wait().await;
        services.apply(log_entry(services, ConfigEntryOp::Upsert, entry)).await?;
    }
    finish(services).await
}

/// Migrates a secondary datacenter, if the primary one had migrated by the index up to which its entries are `copied`.
pub(crate) async fn follow_primary(services: &Services, copied: u64) -> Result<(), Fault> {
    if !is_pending(services) {
        return Ok(());
    }
    let request = IntentionListRequest {
        datacenter: services.primary.clone(),
        legacy: true,
        query_options: query_options(services, 0),
    };
    let old = services.calls.send::<List>(&request).await?;
    let is_migrated = old.intentions.is_none_or(|left| left.is_empty()) && !old.query_meta.results_filtered_by_acls;
    if is_migrated && old.query_meta.index <= copied {
        finish(services).await?;
    }
    Ok(())
}

/// Empties the older table, which also sets the system metadata `intention-format`.
pub(super) async fn finish(services: &Services) -> Result<(), Fault> {
    let request = IntentionRequest { op: IntentionOp::DeleteAll, ..IntentionRequest::default() };
    services.apply(Entry::Intention(Box::new(request))).await.map(drop)
}
