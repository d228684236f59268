//! The leader task that creates the bootstrap config entries in the primary datacenter, and replicates all entries to a secondary
//! datacenter.
use std::{cmp::Reverse, collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use proconsul_backend::ErrorKind;
use proconsul_entries::stored_hash;
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, Outcome, Record, WatchSet};
use proconsul_structs::{
    config_entry::{
        ConfigEntry, ConfigEntryKind as Kind, ConfigEntryListAllRequest, ConfigEntryOp, ConfigEntryQuery,
        ConfigEntryRequest,
    },
    methods::config_entry::{Get, ListAll},
    query::WriteRequest,
    raft::RaftIndex,
};
use proconsul_types::internal::metric;

use super::{older_servers, write::stored};
use crate::{
    Services, Task,
    call::faults::{because, require},
    leader::replication::{Pace, Replication, query_options},
    methods::intention::migration,
};

/// Pause before the first entries are tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Times that a refused change is tried in one go, as long as others succeed: it may depend on them.
const PASSES_MAX: usize = 4;

/// Reads in flight by which a round confirms its deletions.
const CONFIRMATIONS_AT_ONCE: usize = 32;

/// Kinds that others depend on, in the order in which they are written.
const FOUNDATIONS: &[Kind] = &[
    Kind::Mesh,
    Kind::ProxyDefaults,
    Kind::ServiceDefaults,
    Kind::JwtProvider,
    Kind::ServiceResolver,
    Kind::ServiceSplitter,
];

type Change = (ConfigEntryOp, ConfigEntry);

pub(crate) fn leader_task(services: &Arc<Services>) -> Task {
    let services = Arc::clone(services);
    ("config entries", if services.is_primary() { initialize(services).boxed() } else { replicate(services).boxed() })
}

/// Log entry of a change that the leader makes itself.
pub(crate) fn log_entry(services: &Services, op: ConfigEntryOp, entry: ConfigEntry) -> Entry {
    let datacenter = services.context.datacenter.clone();
    Entry::ConfigEntry(Box::new(ConfigEntryRequest { op, datacenter, entry, write_request: WriteRequest::default() }))
}

async fn initialize(services: Arc<Services>) {
    while let Err(fault) = migration::run(&services).await {
        tracing::error!(%fault, again_in = ?RETRY_PAUSE, "intentions were not moved into config entries, and stay read-only");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    let mut missing = services.features.bootstrap_entries.clone();
    missing.sort_by_key(rank);
    missing.iter_mut().for_each(|entry| entry.set_raft_index(RaftIndex::default()));
    missing.retain(|entry| stored(&services, entry).is_none());
    let mut changes = missing.into_iter().map(|entry| (ConfigEntryOp::UpsertCas, entry)).collect();
    while let Err(fault) = create(&services, &mut changes).await {
        tracing::error!(%fault, again_in = ?RETRY_PAUSE, "an entry of config_entries.bootstrap was not created");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Like [`apply_all`], but also leaves the entries in the list for which some server is too old, or with a route that Envoy would reject.
async fn create(services: &Services, changes: &mut Vec<Change>) -> Result<(), Fault> {
    let (servers, mut refusal) = (older_servers::others(services), None);
    let is_refused = |(_, entry): &mut Change| {
        let checked = proconsul_entries::check_new_routes(entry, stored(services, entry).as_deref());
        checked.and_then(|()| older_servers::check(entry, &servers)).map_err(|text| refusal = Some(text)).is_err()
    };
    let refused: Vec<_> = changes.extract_if(.., is_refused).collect();
    let applied = apply_all(services, changes, None).await;
    changes.extend(refused);
    applied.and(refusal.map_or(Ok(()), |text| Err(text.into())))
}

async fn replicate(services: Arc<Services>) {
    let replication = Replication {
        what: "config entries",
        status: &metric::LEADER_REPLICATION_CONFIG_ENTRIES_STATUS,
        index: &metric::LEADER_REPLICATION_CONFIG_ENTRIES_INDEX,
    };
    replication.run(|reached| round(&services, reached)).await;
}

async fn round(services: &Services, reached: u64) -> Result<u64, Fault> {
    let request = ConfigEntryListAllRequest {
        kinds: Some(Kind::KNOWN.to_vec()),
        datacenter: services.primary.clone(),
        query_options: query_options(services, reached),
    };
    let remote =
        services.calls.send::<ListAll>(&request).await.map_err(because("failed to retrieve remote config entries"))?;
    let index = remote.query_meta.index;
    let (_, local) = services.context.store.snapshot().records(&mut WatchSet::off());
    // An index that went back is that of a rebuilt datacenter.
    let changes = differences(&local, &remote.entries, if index < reached { 0 } else { reached });
    let mut changes = without_unconfirmed_deletions(services, changes).await?;
    apply_all(services, &mut changes, Some(Pace::of_writes())).await?;
    migration::follow_primary(services, index).await?;
    Ok(index)
}

/// Keeps only the deletions of entries that the primary datacenter reports as absent.
///
/// Its list also lacks the entries that the replication token may not read, and an anonymous caller is not told so. A read of one entry
/// tells the two apart: it is denied, or it finds nothing. A narrowed or lost token thus leaves routes and denials in force.
async fn without_unconfirmed_deletions(services: &Services, changes: Vec<Change>) -> Result<Vec<Change>, Fault> {
    let confirm = |(op, entry): Change| async move {
        let is_confirmed = op != ConfigEntryOp::Delete || is_absent_from_primary(services, &entry).await?;
        Ok::<_, Fault>(is_confirmed.then_some((op, entry)))
    };
    let outcomes: Vec<_> = stream::iter(changes).map(confirm).buffered(CONFIRMATIONS_AT_ONCE).try_collect().await?;
    let kept = outcomes.iter().filter(|change| change.is_none()).count();
    if kept > 0 {
        tracing::warn!(
            kept,
            "copies of config entries are not updated, because the primary datacenter does not list them: let \
             acl.tokens.replication read all services, their intentions and the mesh"
        );
    }
    Ok(outcomes.into_iter().flatten().collect())
}

async fn is_absent_from_primary(services: &Services, entry: &ConfigEntry) -> Result<bool, Fault> {
    let request = ConfigEntryQuery {
        kind: entry.kind(),
        name: entry.name().clone(),
        datacenter: services.primary.clone(),
        query_options: query_options(services, 0),
    };
    match services.calls.send::<Get>(&request).await {
        Ok(reply) => Ok(reply.entry.is_none()),
        Err(fault) if ErrorKind::of(&fault.text) == ErrorKind::PermissionDenied => Ok(false),
        Err(fault) => Err(because("failed to confirm the deletion of a config entry")(fault)),
    }
}

/// Lists the changes that make the local entries equal to the remote ones: deletions first, and no entry before one that it needs.
fn differences(local: &[Arc<ConfigEntry>], remote: &[ConfigEntry], reached: u64) -> Vec<Change> {
    let is_copied = |entry: &&ConfigEntry| !matches!(entry.kind(), Kind::ExportedServices | Kind::Unknown(_));
    let mut unmatched: BTreeMap<_, _> =
        local.iter().map(|it| &**it).filter(is_copied).map(|it| (it.key().ok(), it)).collect();
    let is_current = |copy: &ConfigEntry, original: &ConfigEntry| match stored_hash(original) {
        0 => Record::raft_index(original).modify_index <= reached,
        hash => hash == stored_hash(copy),
    };
    let mut written: Vec<_> = remote.iter().filter(is_copied).collect();
    written.retain(|original| !unmatched.remove(&original.key().ok()).is_some_and(|copy| is_current(copy, original)));
    written.sort_by_key(|entry| rank(entry));
    let mut deleted: Vec<_> = unmatched.into_values().collect();
    deleted.sort_by_key(|entry| Reverse(rank(entry)));
    let deletions = deleted.into_iter().map(|entry| (ConfigEntryOp::Delete, entry.clone()));
    deletions.chain(written.into_iter().map(|entry| (ConfigEntryOp::Upsert, entry.clone()))).collect()
}

fn rank(entry: &ConfigEntry) -> usize {
    FOUNDATIONS.iter().position(|kind| *kind == entry.kind()).unwrap_or(FOUNDATIONS.len())
}

/// Appends changes, and leaves those in the list that may not have taken place.
async fn apply_all(services: &Services, changes: &mut Vec<Change>, mut pace: Option<Pace>) -> Result<(), Fault> {
    let mut last_refusal = String::new();
    for _ in 0..PASSES_MAX {
        let mut refused = Vec::new();
        for (op, entry) in &*changes {
            if let Some(pace) = &mut pace {
                pace.wait().await;
            }
            let appended = services.context.log.append(log_entry(services, op.clone(), entry.clone()));
            if let Outcome::Error(cause) = appended.outcome().await? {
                last_refusal = format!("{op} of {}/{}: {cause}", entry.kind(), entry.name());
                refused.push((op.clone(), entry.clone()));
            }
        }
        if std::mem::replace(changes, refused).len() == changes.len() {
            break;
        }
    }
    require!(changes.is_empty(), "{} change(s) refused, such as {last_refusal}", changes.len());
    Ok(())
}
