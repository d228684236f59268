//! WatchList: streams the resources of one type, and then their changes, until the client disconnects.
use std::{
    collections::VecDeque,
    fmt,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures_core::Stream;
use proconsul_proto_public::pbresource::{
    Id, Resource, Tenancy, WatchEvent, WatchListRequest,
    watch_event::{Delete, EndOfSnapshot, Event, Upsert},
};
use proconsul_services::Rights;
use proconsul_state::{ResourceChange, ResourceQuery, Snapshot, WILDCARD};
use proconsul_structs::Token;
use tonic::{Code, Request, Status};

use super::{
    Resources,
    errors::{required, status},
    list::is_of_version,
    registry::{Registration, Scope, resolve},
    rights::{rights_of, token_of, unresolved},
    validate,
    watches::{Subscriber, WATCHES_MAX},
};
use crate::options::refuse_if_behind_leader;

/// Resources that are read at a time from the first snapshot, and events that are skipped before the task yields.
const BATCH: usize = 64;

/// Error text that tells a client to begin again: Consul's.
const CLOSED: &str = "watch closed by the storage backend (possibly due to snapshot restoration)";

impl Resources {
    /// Subscribes a client to a list.
    pub(super) async fn subscribe(&self, request: Request<WatchListRequest>) -> Result<Events, Status> {
        let (metadata, _, WatchListRequest { r#type, tenancy, name_prefix }) = request.into_parts();
        let r#type = r#type.ok_or_else(|| required("type"))?;
        let kind = resolve(&r#type)?;
        let mut tenancy = tenancy.unwrap_or_else(|| any_tenancy(kind.scope));
        validate::wildcard_tenancy(&tenancy, &name_prefix)?;
        validate::scoped_tenancy(kind.scope, &r#type, &tenancy, true)?;
        let token = token_of(&metadata);
        kind.may_list(&rights_of(&self.backend.context, &token).await?)?;
        validate::fill_in(kind.scope, &mut tenancy);

        let subscriber = self.watches.subscribe(ResourceQuery::new(&r#type, &tenancy, &name_prefix));
        let subscriber = subscriber.ok_or_else(|| {
            status(Code::ResourceExhausted, format_args!("{WATCHES_MAX} lists of resources are followed already"))
        })?;
        refuse_if_behind_leader(&self.backend.context)?;
        let first = First { snapshot: self.backend.snapshot(), last: None, batch: VecDeque::new() };
        Ok(Events { resources: self.clone(), kind, token, subscriber, phase: Phase::First(first) })
    }
}

/// Tenancy that matches every resource of a scope.
fn any_tenancy(scope: Scope) -> Tenancy {
    let (partition, namespace) = match scope {
        Scope::Cluster => ("", ""),
        Scope::Partition => (WILDCARD, ""),
        Scope::Namespace | Scope::Undefined => (WILDCARD, WILDCARD),
    };
    Tenancy { partition: partition.to_owned(), namespace: namespace.to_owned() }
}

/// Stream of events to one client.
pub(crate) struct Events {
    resources: Resources,
    kind: &'static Registration,
    token: Token,
    subscriber: Subscriber,
    phase: Phase,
}

enum Phase {
    /// Sends the resources of the first snapshot.
    First(First),
    /// Sends the changes after this index.
    Changes(u64),
    /// The final error has been sent.
    Ended,
}

/// Progress through the first snapshot.
struct First {
    snapshot: Arc<Snapshot>,
    /// Last resource that was read.
    last: Option<Id>,
    /// Resources that were read and not sent yet.
    batch: VecDeque<Arc<Resource>>,
}

impl First {
    /// Takes the next resource of the batch.
    fn next(&mut self) -> Option<Arc<Resource>> {
        self.batch.pop_front()
    }

    /// Reads the next batch. Returns false after the last one.
    fn read_batch(&mut self, query: &ResourceQuery) -> bool {
        self.batch = self.snapshot.resources_behind(query, self.last.as_ref()).take(BATCH).cloned().collect();
        if let Some(last) = self.batch.back() {
            self.last.clone_from(&last.id);
        }
        !self.batch.is_empty()
    }
}

impl Events {
    /// Checks a resource against the current permissions of the client's token.
    fn is_visible(&self, resource: &Resource) -> Result<bool, Status> {
        if !is_of_version(resource, self.kind) {
            return Ok(false);
        }
        let rights: Rights =
            self.resources.backend.context.current_rights(Some(&self.token)).map_err(|fault| unresolved(&fault))?;
        self.kind.is_visible(&rights, resource)
    }

    fn next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Event, Status>>> {
        for _ in 0..BATCH {
            if matches!(self.phase, Phase::Ended) {
                return Poll::Ready(None);
            }
            if self.subscriber.has_ended() {
                refuse_if_behind_leader(&self.resources.backend.context)?;
                return Poll::Ready(Some(Err(status(Code::Aborted, CLOSED))));
            }
            let (what, resource) = match &mut self.phase {
                Phase::Ended => return Poll::Ready(None),
                Phase::First(first) => match first.next() {
                    Some(resource) => (ResourceChange::Written, resource),
                    None if first.read_batch(self.subscriber.query()) => continue,
                    None => {
                        self.phase = Phase::Changes(first.snapshot.index);
                        return Poll::Ready(Some(Ok(Event::EndOfSnapshot(EndOfSnapshot {}))));
                    }
                },
                Phase::Changes(since) => {
                    let since = *since;
                    match self.subscriber.poll_next(cx) {
                        Poll::Pending => return Poll::Pending,
                        Poll::Ready(None) => continue,
                        Poll::Ready(Some(queued)) if queued.event.index <= since => continue,
                        Poll::Ready(Some(queued)) => (queued.event.what, Arc::clone(&queued.event.resource)),
                    }
                }
            };
            match self.is_visible(&resource) {
                Ok(false) => {}
                Ok(true) => return Poll::Ready(Some(Ok(event(what, resource)))),
                Err(status) => return Poll::Ready(Some(Err(status))),
            }
        }
        // There may be more, but other tasks come first.
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

fn event(what: ResourceChange, resource: Arc<Resource>) -> Event {
    let resource = Some(Arc::unwrap_or_clone(resource));
    match what {
        ResourceChange::Written => Event::Upsert(Upsert { resource }),
        ResourceChange::Removed => Event::Delete(Delete { resource }),
    }
}

impl Stream for Events {
    type Item = Result<WatchEvent, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = self.next(cx);
        if let Poll::Ready(Some(Err(_))) = &next {
            self.phase = Phase::Ended;
        }
        next.map_ok(|event| WatchEvent { event: Some(event) })
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").field("query", self.subscriber.query()).finish_non_exhaustive()
    }
}
