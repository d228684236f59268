//! `Intention.Apply`: turns a change of one intention, named by its id or by its source and destination, into a mutation of a config
//! entry. The store applies the mutation and checks the result, so that concurrent changes for one destination do not overwrite each
//! other.
use std::{sync::Arc, time::SystemTime};

use proconsul_entries::{
    ENTRY_BYTES_MAX,
    intentions::{self, by_id, source_of},
};
use proconsul_msgpack::{GoStr, Time};
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, WatchSet};
use proconsul_structs::{
    RpcInfo,
    catalog::ServiceName,
    config_entry::ConfigEntry,
    intention::{Intention, IntentionMutation, IntentionOp, IntentionRequest, IntentionSourceType, SourceIntention},
};
use proconsul_types::WireText;

use super::{check_id, check_namespace, demand_mesh, demand_writable, read::check_names};
use crate::{
    Access, Caller, Failure, Services, View,
    acl::{authorize, names::new_id},
    call::{
        Route,
        faults::{because, require},
        to_primary,
    },
};

const LOOKUP_FAILED: &str = "Intention lookup failed";

pub(super) fn route(services: &Services, request: &mut IntentionRequest) -> Result<Route, Fault> {
    demand_mesh(services)?;
    require!(
        request.intention.iter().all(|intention| intention.source_peer.is_empty()),
        "SourcePeer field is not supported on this endpoint. Use config entries instead"
    );
    Ok(to_primary(services, &mut request.datacenter))
}

/// Answers with the intention's id, which is empty for a change by names.
pub(super) async fn apply(services: Arc<Services>, mut request: IntentionRequest) -> Result<GoStr, Failure> {
    demand_writable(&services).await?;
    require!(request.mutation.is_none(), "Mutation field is internal only and must not be set via RPC");
    let context = &*services.context;
    let rights = &context.rights(request.token()).await?;
    let intention = request.intention.take().unwrap_or_default();
    let mutation = mutation(View { context, at: &context.store.snapshot(), rights }, &request.op, intention)?;
    let Some(mutation) = mutation else { return Ok(GoStr::EMPTY) };
    let id = mutation.value.as_ref().map_or(&mutation.id, |source| &source.legacy_id).clone();
    let entry = Entry::Intention(Box::new(IntentionRequest { mutation: Some(mutation), ..request }));
    authorize::apply(Caller { context, rights }, entry).await?;
    Ok(id)
}

/// Checks a change; `None` if there is nothing to do.
fn mutation(view: View<'_>, op: &IntentionOp, intention: Intention) -> Result<Option<IntentionMutation>, Fault> {
    Ok(Some(match op {
        IntentionOp::Create => create(view, intention)?,
        IntentionOp::Update => update(view, intention)?,
        IntentionOp::Upsert => upsert(view, intention)?,
        IntentionOp::Delete if intention.id.is_empty() => return delete_by_names(view, &intention),
        IntentionOp::Delete => {
            writable_destination(view, &intention.id, "delete")?;
            IntentionMutation { id: intention.id, ..IntentionMutation::default() }
        }
        IntentionOp::DeleteAll | IntentionOp::Unknown(_) => {
            return Err(Fault::answer(format!("Invalid Intention operation: {op}")));
        }
    }))
}

fn create(view: View<'_>, intention: Intention) -> Result<IntentionMutation, Fault> {
    demand_write(view, &intention.destination_name)?;
    require!(intention.id.is_empty(), "ID must be empty when creating a new intention");
    let destination = ServiceName { name: intention.destination_name.clone() };
    let source = with_id(Intention { id: new_id(), ..intention })?;
    check_growth(view, &destination.name, &source)?;
    Ok(IntentionMutation { destination, value: Some(source), ..IntentionMutation::default() })
}

fn update(view: View<'_>, intention: Intention) -> Result<IntentionMutation, Fault> {
    let destination = writable_destination(view, &intention.id, "modify")?;
    require!(
        destination == intention.destination_name,
        "Cannot modify Destination partition/namespace/name for an intention once it exists."
    );
    let source = with_id(intention)?;
    check_growth(view, &destination, &source)?;
    Ok(IntentionMutation { id: source.legacy_id.clone(), value: Some(source), ..IntentionMutation::default() })
}

fn upsert(view: View<'_>, mut intention: Intention) -> Result<IntentionMutation, Fault> {
    require!(intention.id.is_empty(), "ID must not be specified");
    demand_write(view, &intention.destination_name)?;
    // A reader gets the metadata of the whole entry, and may send it back.
    if let meta @ Some(_) = intention.meta.take_if(|meta| !meta.is_empty()) {
        let entry =
            entry_of(view, &intention.destination_name).ok_or_else(|| Fault::answer("Meta must not be specified"))?;
        require!(entry.meta() == Some(&meta), "Meta must not be specified, or should be unchanged during an update.");
    }
    let (names, source) = (by_names(view, &intention)?, source_of(intention));
    check_growth(view, &names.destination.name, &source)?;
    intentions::check_patterns(&source.permissions)?;
    let entry = entry_of(view, &names.destination.name);
    let stored = match entry.as_deref() {
        Some(ConfigEntry::ServiceIntentions(entry)) => entry.sources.as_deref().unwrap_or_default(),
        _ => &[],
    };
    // A source without permissions adds no regular expression, so a deny can always be written.
    if source.permissions.iter().flatten().next().is_some() {
        intentions::check_all_patterns(stored.iter().filter(|other| other.name != source.name).chain([&source]))?;
    }
    Ok(IntentionMutation { value: Some(source), ..names })
}

fn delete_by_names(view: View<'_>, intention: &Intention) -> Result<Option<IntentionMutation>, Fault> {
    let Intention { source_name: source, destination_name: destination, .. } = intention;
    demand_write(view, destination)?;
    check_names(source, destination).map_err(because(LOOKUP_FAILED))?;
    let (_, found) = intentions::with_names(view.at, (&GoStr::EMPTY, source), destination, &mut WatchSet::off());
    (!found.is_empty()).then(|| by_names(view, intention)).transpose()
}

/// Names a local source. The store, as Consul's, changes the first source of that name, so that must not be a peer's.
fn by_names(view: View<'_>, intention: &Intention) -> Result<IntentionMutation, Fault> {
    if let Some(ConfigEntry::ServiceIntentions(entry)) = entry_of(view, &intention.destination_name).as_deref() {
        let first = entry.sources.iter().flatten().find(|source| source.name == intention.source_name);
        require!(
            first.is_none_or(|source| source.peer.is_empty()),
            "a source of a peer has the same name: write the service-intentions entry instead"
        );
    }
    let [source, destination] =
        [&intention.source_name, &intention.destination_name].map(|name| ServiceName { name: name.clone() });
    Ok(IntentionMutation { source, destination, ..IntentionMutation::default() })
}

/// Completes and checks an intention that has an id. The store keeps the time of creation of one that exists.
fn with_id(mut intention: Intention) -> Result<SourceIntention, Fault> {
    if intention.source_type == IntentionSourceType::Unset {
        intention.source_type = IntentionSourceType::Consul;
    }
    check_namespace("source namespace", &intention.source_ns)?;
    check_namespace("destination namespace", &intention.destination_ns)?;
    by_id::validate(&intention)?;
    let now = Time::from(SystemTime::now());
    Ok(source_of(Intention { created_at: now, updated_at: now, permissions: None, ..intention }))
}

/// Destination of the stored intention with this id, if the caller may change that.
fn writable_destination(view: View<'_>, id: &GoStr, verb: &str) -> Result<GoStr, Fault> {
    check_id(id).map_err(because(LOOKUP_FAILED))?;
    let found = intentions::with_id(view.at, id, &mut WatchSet::off()).1.pop();
    let found = found.ok_or_else(|| Fault::answer(format!("Cannot {verb} non-existent intention: '{id}'")))?;
    demand_write(view, &found.destination_name).map(|()| found.destination_name.clone())
}

/// Refuses without naming the permission, and refuses an empty destination even with ACLs off.
fn demand_write(view: View<'_>, destination: &GoStr) -> Result<(), Fault> {
    let may_write = !destination.is_empty() && view.rights.allows(Access::IntentionWrite(destination));
    if may_write { Ok(()) } else { Err(WireText::PERMISSION_DENIED.into()) }
}

fn entry_of(view: View<'_>, destination: &GoStr) -> Option<Arc<ConfigEntry>> {
    view.at.record(&[b"service-intentions", destination], &mut WatchSet::off()).1
}

/// Keeps single changes from growing an entry beyond the size that a write of the whole entry may have.
fn check_growth(view: View<'_>, destination: &GoStr, source: &SourceIntention) -> Result<(), Fault> {
    let entry = entry_of(view, destination);
    if let Some(ConfigEntry::ServiceIntentions(entry)) = entry.as_deref() {
        intentions::check_repetition(entry)?;
    }
    let parts = (entry.as_deref(), destination, source);
    let size = proconsul_msgpack::to_vec(&parts).map_err(|error| Fault::unencodable(&error))?.len();
    require!(size <= ENTRY_BYTES_MAX, "intentions of one destination are limited to {ENTRY_BYTES_MAX} bytes");
    Ok(())
}
