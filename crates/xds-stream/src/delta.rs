//! The server's side of one delta ADS stream, without sockets or clocks.
use std::{cell::LazyCell, collections::BTreeSet};

use super::{
    DeltaRequest, DeltaResponse, Resource, ResourceType,
    ResourceType::{Cluster, Endpoints, Listener, Route, Secret},
    Resources, Version,
    subscription::{Changes, SUBSCRIBED_BYTES_MAX, Subscription},
};
use crate::resources::is_inbound;

/// The order of responses. A resource arrives before the resources that use it, and is removed after them.
const STEPS: [(ResourceType, Changes); 8] = [
    (Secret, Changes::Additions),
    (Cluster, Changes::Additions),
    (Endpoints, Changes::Additions),
    (Listener, Changes::All),
    (Route, Changes::All),
    (Cluster, Changes::Removals),
    (Endpoints, Changes::Removals),
    (Secret, Changes::Removals),
];

/// Effect of a request on the response that it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Received {
    /// The proxy has accepted the unanswered response of this type.
    Ack(ResourceType),
    /// The proxy has rejected the unanswered response of this type. [`DeltaRequest::error`] has its reason.
    Nack(ResourceType),
    /// The request answers no response: it only changes subscriptions, its nonce is stale, or its type is unknown.
    Other,
}

/// A request after which the stream must be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProtocolError {
    /// The request has no `type_url`. The text is Consul's.
    #[error("type URL is required for ADS")]
    NoType,
    /// The names of this type exceed [`SUBSCRIBED_BYTES_MAX`].
    #[error("the proxy subscribes to more than {SUBSCRIBED_BYTES_MAX} bytes of names of {} that do not exist", .0.as_str())]
    TooManyNames(ResourceType),
}

/// State machine of one stream: it knows what the proxy has, and decides what to send next.
///
/// After each call of [`set_resources`](Self::set_resources) or [`receive`](Self::receive), send what
/// [`poll_response`](Self::poll_response) returns until it returns `None`. Nothing is queued: a proxy that answers late skips the
/// versions in between, and a proxy that never answers costs one response of each type.
///
/// - Each type has at most one unanswered response.
/// - Listeners and routes wait until clusters and endpoints are answered. Removals of clusters and secrets wait until listeners and
///   routes are answered.
/// - A change of an inbound listener and its routes does not wait, because it may carry a denial, and Envoy does not answer while a
///   cluster is warming.
/// - A cluster's endpoints and a listener's routes are sent again after their parent, because Envoy does not finish warming the
///   parent without them.
/// - If a cluster leaves the configuration while it is warming, the endpoints and secrets that it waits for are reported as removed.
/// - A rejected response is divided until each rejected resource is alone, so that all other resources arrive. A rejected resource is
///   sent again after the next change of the resources or of its type's subscriptions. Listeners and routes are also sent again
///   after the proxy has accepted clusters.
#[derive(Debug, Default)]
pub struct DeltaStream {
    /// `None` before the first configuration, when nothing is sent.
    resources: Option<Resources>,
    /// By [`ResourceType`]; `None` until the proxy has requested the type.
    subscriptions: [Option<Subscription>; 5],
    last_nonce: u64,
}

impl DeltaStream {
    /// Replaces the configuration that the proxy should have.
    pub fn set_resources(&mut self, resources: Resources) {
        for (kind, subscription) in ResourceType::ALL.into_iter().zip(&mut self.subscriptions) {
            let is_same = |old: &Resources| std::ptr::eq(old.of(kind), resources.of(kind));
            if let Some(subscription) = subscription.as_mut().filter(|_| !self.resources.as_ref().is_some_and(is_same))
            {
                subscription.compare_again();
            }
        }
        self.resources = Some(resources);
        self.retry_rejected(ResourceType::ALL);
    }

    /// The configuration that the proxy should have; `None` before the first.
    pub fn resources(&self) -> Option<&Resources> {
        self.resources.as_ref()
    }

    /// Processes a request. A request of an unknown type is ignored.
    ///
    /// # Errors
    /// See [`ProtocolError`].
    pub fn receive(&mut self, request: DeltaRequest<'_>) -> Result<Received, ProtocolError> {
        let kind = match request.type_url() {
            "" => return Err(ProtocolError::NoType),
            url => ResourceType::from_url(url),
        };
        let Some(kind) = kind else { return Ok(Received::Other) };
        let slot = &mut self.subscriptions[kind as usize];
        let is_first = slot.is_none();
        let subscription = slot.get_or_insert_with(|| Subscription::new(kind, request));
        let is_nack = request.error().is_some();
        let received = match subscription.answer(request.nonce(), is_nack) {
            true if is_nack => Received::Nack(kind),
            true => Received::Ack(kind),
            false => Received::Other,
        };
        subscription.change(request, is_first, self.resources.as_ref())?;
        if !is_nack && request.subscribe().next().is_some() {
            subscription.retry();
        }
        // A retry after any ACK would never end: the endpoints of a rejected cluster are sent with it, and accepted.
        if received == Received::Ack(Cluster) {
            self.retry_rejected([Listener, Route]);
        }
        Ok(received)
    }

    /// Returns the next response to send; `None`: the proxy is up to date, or has to answer first.
    pub fn poll_response(&mut self) -> Option<DeltaResponse> {
        let nonce = self.last_nonce + 1;
        let response = self
            .next_in_order(nonce)
            .or_else(|| self.next_inbound(nonce))
            .or_else(|| self.next_absent(nonce))
            .or_else(|| self.next_retry(nonce))?;
        self.last_nonce = nonce;
        if let Some(children) = response.kind.child().and_then(|child| self.subscriptions[child as usize].as_mut()) {
            children.send_again(response.resources.iter().flat_map(|parent| parent.children()));
        }
        Some(response)
    }

    fn next_in_order(&mut self, nonce: u64) -> Option<DeltaResponse> {
        for (kind, changes) in STEPS {
            let must_wait = match (kind, changes) {
                (_, Changes::Additions | Changes::Retry) => false,
                (_, Changes::All) => self.any_of([Cluster, Endpoints], Subscription::is_unanswered),
                (_, Changes::Removals) => self.any_of([Listener, Route], Subscription::is_unanswered),
            };
            if must_wait {
                return None;
            }
            let resources = self.resources.as_ref()?;
            let Some(subscription) = &mut self.subscriptions[kind as usize] else { continue };
            if let Some(response) = subscription.respond(resources, changes, nonce) {
                return Some(response);
            }
        }
        None
    }

    /// Returns the changes of the inbound listeners that the proxy has, or of their routes.
    fn next_inbound(&mut self, nonce: u64) -> Option<DeltaResponse> {
        let resources = self.resources.as_ref()?;
        let listeners = self.subscriptions[Listener as usize].as_mut()?;
        let inbound: Vec<_> =
            resources.of(Listener).iter().filter(|it| is_inbound(it) && listeners.knows(it)).collect();
        if let Some(response) = listeners.respond_among(&inbound, nonce) {
            return Some(response);
        }
        let names: BTreeSet<_> = inbound.iter().flat_map(|listener| listener.children()).collect();
        let routes: Vec<_> = names.into_iter().filter_map(|name| resources.get(Route, name)).collect();
        self.subscriptions[Route as usize].as_mut()?.respond_among(&routes, nonce)
    }

    /// Returns the removal of endpoints or secrets that only an outdated cluster can be waiting for.
    ///
    /// While a cluster is warming, Envoy sends no request for clusters: neither its ACK, nor its subscription on a new stream. It asks
    /// for the endpoints only after it has built the cluster, and the configuration may have dropped both by then. The cluster's removal
    /// would wait for the ACK, the ACK for the endpoints, and all outbound listeners for both. Any response for the name ends the warming.
    fn next_absent(&mut self, nonce: u64) -> Option<DeltaResponse> {
        let may_be_warming = self.subscriptions[Cluster as usize].as_ref().is_none_or(Subscription::is_unanswered);
        let resources = self.resources.as_ref().filter(|_| may_be_warming)?;
        // The endpoints of a current cluster may still arrive, as from a slow datacenter.
        let expected =
            LazyCell::new(|| resources.of(Cluster).iter().flat_map(Resource::children).collect::<BTreeSet<_>>());
        [Endpoints, Secret].into_iter().find_map(|kind| {
            let is_gone = |name: &str| resources.get(kind, name).is_none() && !expected.contains(name);
            self.subscriptions[kind as usize].as_mut()?.report_absent(&is_gone, nonce)
        })
    }

    /// Returns a rejected change. It is likely to be rejected again, so all other changes go first.
    fn next_retry(&mut self, nonce: u64) -> Option<DeltaResponse> {
        let resources = self.resources.as_ref().filter(|_| !self.has_unanswered())?;
        let mut kinds = ResourceType::ALL.into_iter();
        kinds.find_map(|kind| self.subscriptions[kind as usize].as_mut()?.respond(resources, Changes::Retry, nonce))
    }

    /// Returns whether the proxy may have a resource of this type, from this stream or from an earlier one.
    pub fn may_hold(&self, kind: ResourceType) -> bool {
        self.any_of([kind], Subscription::holds_any)
    }

    /// Returns a response that removes the proxy's resources of one type whose names `must_go` accepts; `None`: it has none of them. It
    /// is the last response of a stream that closes without a configuration.
    pub fn withdraw(&mut self, kind: ResourceType, must_go: impl Fn(&str) -> bool) -> Option<DeltaResponse> {
        let response = self.subscriptions[kind as usize].as_mut()?.withdraw(&must_go, self.last_nonce + 1)?;
        self.last_nonce += 1;
        Some(response)
    }

    /// Returns whether the proxy has not yet answered a response.
    pub fn has_unanswered(&self) -> bool {
        self.subscriptions.iter().flatten().any(Subscription::is_unanswered)
    }

    /// Returns whether the proxy has rejected a response that is not yet being sent again.
    pub fn has_rejected(&self) -> bool {
        self.subscriptions.iter().flatten().any(Subscription::is_rejected)
    }

    fn any_of<const N: usize>(&self, kinds: [ResourceType; N], test: fn(&Subscription) -> bool) -> bool {
        kinds.into_iter().filter_map(|kind| self.subscriptions[kind as usize].as_ref()).any(test)
    }

    fn retry_rejected<const N: usize>(&mut self, kinds: [ResourceType; N]) {
        for kind in kinds {
            self.subscriptions[kind as usize].iter_mut().for_each(Subscription::retry);
        }
    }
}

/// The proxy's responses to its listeners, by which the server chooses substitutes for rejected ones.
pub trait ListenerAcks {
    /// Returns the versions of the listeners that the proxy has rejected in a response of their own.
    fn rejected_listeners(&self) -> impl Iterator<Item = Version>;

    /// True if the proxy has accepted the current listeners and their routes. Until it has the routes, Envoy uses the old listener.
    fn holds_listeners(&self) -> bool;
}

impl ListenerAcks for DeltaStream {
    fn rejected_listeners(&self) -> impl Iterator<Item = Version> {
        self.subscriptions[Listener as usize].iter().flat_map(Subscription::rejected_versions)
    }

    fn holds_listeners(&self) -> bool {
        let Some(resources) = &self.resources else { return false };
        let listeners = resources.of(Listener);
        let routes = listeners.iter().flat_map(Resource::children).filter_map(|name| resources.get(Route, name));
        let holds = |resource: &Resource| {
            self.subscriptions[resource.kind() as usize].as_ref().is_some_and(|it| it.holds(resource))
        };
        !self.any_of([Listener], Subscription::is_unanswered) && listeners.iter().chain(routes).all(holds)
    }
}

#[cfg(test)]
mod tests;
