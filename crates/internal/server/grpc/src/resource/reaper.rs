//! Deletes the children of deleted resources. The leader runs it.
//!
//! A deleted resource leaves a tombstone with its id. The reaper deletes the resource's children at once. A second pass deletes those that
//! were created meanwhile, and then the tombstone. The tombstone's status records the first pass, so that another leader can go on.
//!
//! Source: Consul 1.21, `internal/resource/reaper`.
use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, SystemTime},
};

use proconsul_proto_public::pbresource::{
    Condition, DeleteRequest, Id, Resource, Status as ResourceStatus, Tombstone, WatchListRequest, condition::State,
    watch_event::Event,
};
use proconsul_services::{AllowAll, Context};
use prost_types::Timestamp;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_stream::StreamExt;
use tonic::{Code, Request, Status};

use super::{Resources, Watches, backend::Consistency, registry::TOMBSTONE, unpack::unpack, watch_list::Events};

/// Time between the first and the second pass. A failed pass is repeated after the same time.
pub const SECOND_PASS_DELAY: Duration = Duration::from_secs(30);

/// Key of the reaper's entry in a tombstone's status.
pub(super) const STATUS_KEY: &str = "consul.io/reaper-controller";

/// Task that deletes the children of deleted resources.
#[derive(Clone)]
pub struct Reaper {
    resources: Resources,
}

/// Next step of a tombstone.
enum Next {
    /// None, or its next event.
    Done,
    /// Another pass after [`SECOND_PASS_DELAY`].
    Later,
}

impl Reaper {
    /// Reaper with all permissions.
    pub(crate) fn new(context: &Context, watches: &Arc<Watches>) -> Self {
        let context = Arc::new(Context { authorizers: Arc::new(AllowAll), ..context.clone() });
        Self { resources: Resources::with_watches(&context, Arc::clone(watches)) }
    }

    /// Runs until it is dropped, when this server loses leadership.
    pub async fn run(self) {
        loop {
            let request = WatchListRequest { r#type: Some(TOMBSTONE.r#type()), ..Default::default() };
            match self.resources.subscribe(Request::new(request)).await {
                Ok(events) => self.process(events).await,
                Err(status) => {
                    tracing::warn!(text = status.message(), "tombstones of resources cannot be followed; trying again");
                    sleep(SECOND_PASS_DELAY).await;
                }
            }
        }
    }

    /// Processes each tombstone at its events and when its next pass is due. Returns when the events end.
    async fn process(&self, mut events: Events) {
        // All wait equally long, so the queue is sorted. It has one entry for each tombstone, and more only if others write tombstones.
        let mut later = VecDeque::<(Instant, Id)>::new();
        loop {
            let due = later.front().map(|(at, _)| *at);
            let id = tokio::select! {
                event = events.next() => match event {
                    Some(Ok(event)) => match event.event {
                        Some(Event::Upsert(upsert)) => upsert.resource.and_then(|tombstone| tombstone.id),
                        _ => None,
                    },
                    _ => return,
                },
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    later.pop_front().map(|(_, id)| id)
                }
            };
            let Some(id) = id else { continue };
            let next = self.reap(&id).await.unwrap_or_else(|status| {
                tracing::debug!(text = status.message(), name = id.name, "a tombstone has to wait");
                Next::Later
            });
            if let Next::Later = next {
                later.push_back((Instant::now() + SECOND_PASS_DELAY, id));
            }
        }
    }

    /// Makes one pass over the children of a tombstone's resource.
    async fn reap(&self, id: &Id) -> Result<Next, Status> {
        // The backend is read directly, as the name may be longer than a request allows.
        let Ok(tombstone) = self.resources.backend.read(Consistency::Eventual, id).await else {
            return Ok(Next::Done);
        };
        let first_pass = first_pass_at(&tombstone);
        if first_pass.is_some_and(|at| at.elapsed().is_ok_and(|since| since < SECOND_PASS_DELAY)) {
            return Ok(Next::Later);
        }
        let Ok(Tombstone { owner }) = unpack(tombstone.data.as_ref(), TOMBSTONE.message) else {
            return Ok(Next::Done);
        };
        for child in self.resources.backend.list_by_owner(&owner.unwrap_or_default()) {
            let request = DeleteRequest { id: child.id.clone(), version: String::new() };
            self.resources.delete_one(Request::new(request)).await?;
        }
        if first_pass.is_none() {
            return self.record_first_pass(&tombstone).await.map(|()| Next::Done);
        }
        let removed = self.resources.backend.delete_cas(id.clone(), tombstone.version.clone()).await;
        removed.map(|()| Next::Done).map_err(|error| Status::new(Code::Internal, error.to_string()))
    }

    /// Records the first pass in the tombstone's status. The event of this write starts the wait for the second pass.
    async fn record_first_pass(&self, tombstone: &Resource) -> Result<(), Status> {
        let condition = Condition {
            r#type: "FirstPassCompleted".to_owned(),
            state: State::True.into(),
            reason: "Success".to_owned(),
            message: "First pass of child resource deletion completed".to_owned(),
            resource: None,
        };
        let status = ResourceStatus {
            observed_generation: tombstone.generation.clone(),
            conditions: vec![condition],
            updated_at: Some(Timestamp::from(SystemTime::now())),
        };
        let mut updated = tombstone.clone();
        updated.status.insert(STATUS_KEY.to_owned(), status);
        let written = self.resources.backend.write_cas(updated).await;
        written.map(drop).map_err(|error| Status::new(Code::Internal, error.to_string()))
    }
}

/// Returns the time of the first pass, if there was one.
fn first_pass_at(tombstone: &Resource) -> Option<SystemTime> {
    let status = tombstone.status.get(STATUS_KEY)?;
    let done = status.conditions.first()?.state == i32::from(State::True);
    let at = status.updated_at.and_then(|at| SystemTime::try_from(at).ok());
    done.then(|| at.unwrap_or(SystemTime::UNIX_EPOCH))
}

impl std::fmt::Debug for Reaper {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Reaper")
    }
}
