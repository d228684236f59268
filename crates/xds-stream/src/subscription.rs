//! The state of one resource type on a stream: what the proxy has subscribed to, which versions it has accepted, and what it was last
//! sent.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{DeltaRequest, DeltaResponse, ProtocolError, Resource, ResourceType, Resources, Version};

/// Memory for the names of one type, above which a name that is not in the configuration closes the stream. About 25,000 names fit.
pub const SUBSCRIBED_BYTES_MAX: usize = 4 << 20;

/// Memory that an entry takes besides its name.
const ENTRY_BYTES: usize = 64;

/// The changes that one response may carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Changes {
    /// New and changed resources.
    Additions,
    Removals,
    All,
    /// One change that the proxy has rejected before.
    Retry,
}

/// State of one resource type on one stream.
#[derive(Debug)]
pub(super) struct Subscription {
    kind: ResourceType,
    /// The proxy wants every resource of the type. Only then is it told of removals.
    is_wildcard: bool,
    /// The version that the proxy has accepted, by name; `None`: the resource must be sent whatever its version. The keys are the
    /// subscribed names or, with a wildcard, the names of the resources that the proxy may have.
    held: BTreeMap<Arc<str>, Option<Version>>,
    held_bytes: usize,
    unanswered: Option<Unanswered>,
    /// The changes that the proxy has rejected in a response of their own: a version, or `None` for a removal. They never share a
    /// response with other changes.
    rejected: BTreeMap<Arc<str>, Option<Version>>,
    /// The names in `rejected` that are due for another attempt.
    retries: BTreeSet<Arc<str>>,
    has_rejected_empty: bool,
    /// Most changes in the next response. A NACK does not say which resource is at fault, and Envoy may have dropped the others too.
    /// So each NACK halves the size of responses until the faulty resource is alone, and each ACK doubles it.
    batch_max: usize,
    /// Envoy's initialization waits for a first response, so one is sent even if it is empty.
    has_accepted: bool,
    /// Nothing that could cause an addition has happened since the last comparison. It saves a pass over the resources for each ACK.
    additions_are_sent: bool,
    removals_are_sent: bool,
}

#[derive(Debug)]
struct Unanswered {
    nonce: u64,
    /// Sorted by name. A version is erased if the resource must be sent again after this response.
    added: Vec<(Arc<str>, Option<Version>)>,
    removed: Vec<Arc<str>>,
}

fn nonce_text(nonce: u64) -> String {
    format!("{nonce:08x}")
}

impl Subscription {
    /// Begins a subscription with the first request of its type, which decides on the wildcard for the rest of the stream.
    pub(super) fn new(kind: ResourceType, first: DeltaRequest<'_>) -> Self {
        Self {
            kind,
            is_wildcard: first.subscribe().next().is_none() || first.subscribe().any(|name| name == "*"),
            held: BTreeMap::new(),
            held_bytes: 0,
            unanswered: None,
            rejected: BTreeMap::new(),
            retries: BTreeSet::new(),
            has_rejected_empty: false,
            batch_max: usize::MAX,
            has_accepted: false,
            additions_are_sent: false,
            removals_are_sent: false,
        }
    }

    pub(super) fn is_unanswered(&self) -> bool {
        self.unanswered.is_some()
    }

    pub(super) fn is_rejected(&self) -> bool {
        self.has_rejected_empty || !self.rejected.is_empty()
    }

    pub(super) fn rejected_versions(&self) -> impl Iterator<Item = Version> {
        self.rejected.values().flatten().copied()
    }

    /// True if the proxy may have a resource of this type.
    pub(super) fn holds_any(&self) -> bool {
        !self.held.is_empty()
    }

    /// True if the proxy has accepted this version of the resource.
    pub(super) fn holds(&self, resource: &Resource) -> bool {
        self.held.get(resource.name()) == Some(&Some(resource.version()))
    }

    /// True if the proxy may have any version of the resource.
    pub(super) fn knows(&self, resource: &Resource) -> bool {
        self.held.contains_key(resource.name())
    }

    /// Allows the rejected changes to be sent again.
    pub(super) fn retry(&mut self) {
        self.has_rejected_empty = false;
        self.retries = self.rejected.keys().cloned().collect();
    }

    /// Notes that the resources may differ from what the proxy has.
    pub(super) fn compare_again(&mut self) {
        (self.additions_are_sent, self.removals_are_sent) = (false, false);
    }

    /// Applies an ACK or a NACK. Returns false if `nonce` does not belong to the unanswered response.
    pub(super) fn answer(&mut self, nonce: &str, is_nack: bool) -> bool {
        let Some(Unanswered { added, removed, .. }) = self.unanswered.take_if(|sent| nonce_text(sent.nonce) == nonce)
        else {
            return false;
        };
        if is_nack {
            match (&added[..], &removed[..]) {
                ([], []) => self.has_rejected_empty = true,
                ([(name, version)], []) => {
                    if version.is_some() && (self.is_wildcard || self.held.contains_key(name)) {
                        self.rejected.insert(Arc::clone(name), *version);
                    }
                }
                ([], [name]) => _ = self.rejected.insert(Arc::clone(name), None),
                _ => {
                    self.batch_max = (added.len() + removed.len()) / 2;
                    self.compare_again();
                    // Envoy may apply the valid resources of a response that it rejects. So it is unknown which versions it has, and
                    // they must be sent even if the configuration returns to the accepted one.
                    for name in added.into_iter().map(|(name, _)| name).chain(removed) {
                        self.record(name, None);
                    }
                }
            }
        } else {
            self.has_accepted = true;
            self.batch_max = self.batch_max.saturating_mul(2);
            removed.iter().for_each(|name| self.remove(name));
            added.into_iter().for_each(|(name, version)| self.record(name, version));
        }
        true
    }

    /// Applies the subscriptions of a request and, if it is the first of its type, the versions that the proxy has already.
    pub(super) fn change(
        &mut self,
        request: DeltaRequest<'_>,
        is_first: bool,
        resources: Option<&Resources>,
    ) -> Result<(), ProtocolError> {
        if is_first {
            for (name, version) in request.initial_versions() {
                self.insert_requested(name, Version::parse(version), resources)?;
            }
        }
        if self.is_wildcard {
            // Envoy begins without names if it gave up its last secret between two streams. It has dropped what it was sent since.
            self.send_again(request.subscribe());
        } else {
            for name in request.subscribe() {
                self.insert_requested(name, None, resources)?;
                self.send_again([name]);
            }
            request.unsubscribe().for_each(|name| self.remove(name));
        }
        Ok(())
    }

    /// Forgets the versions of these resources, also in the unanswered response: its ACK must not count as the delivery.
    pub(super) fn send_again<'a>(&mut self, names: impl IntoIterator<Item = &'a str>) {
        for name in names {
            self.rejected.remove(name);
            if let Some(version) = self.held.get_mut(name) {
                *version = None;
            }
            if let Some(Unanswered { added, .. }) = &mut self.unanswered
                && let Ok(at) = added.binary_search_by(|(sent, _)| (**sent).cmp(name))
            {
                added[at].1 = None;
            }
            self.additions_are_sent = false;
        }
    }

    /// Builds the next response and records it as unanswered; `None`: there is nothing to send now.
    pub(super) fn respond(&mut self, resources: &Resources, changes: Changes, nonce: u64) -> Option<DeltaResponse> {
        let kind = self.kind;
        if self.is_unanswered() {
            return None;
        }
        if !self.additions_are_sent {
            self.rejected.retain(|name, version| resources.get(kind, name).map(Resource::version) == *version);
        }
        if resources.of(kind).is_empty() && !resources.may_be_empty(kind) {
            return None;
        }
        if changes == Changes::Retry {
            let name = std::iter::from_fn(|| self.retries.pop_first()).find(|name| self.rejected.contains_key(name))?;
            return Some(match resources.get(kind, &name) {
                Some(resource) => self.send(vec![resource.clone()], Vec::new(), nonce),
                None => self.send(Vec::new(), vec![name], nonce),
            });
        }
        // Removals come first, because a new listener may need the address of a removed listener.
        let mut removed = Vec::new();
        if changes != Changes::Additions && !self.removals_are_sent {
            let is_gone = |name: &&Arc<str>| {
                self.is_wildcard && resources.get(kind, name).is_none() && !self.rejected.contains_key(*name)
            };
            removed.extend(self.held.keys().filter(is_gone).take(self.batch_max).cloned());
            self.removals_are_sent = removed.len() < self.batch_max;
        }
        let mut added = Vec::new();
        if changes != Changes::Removals && !self.additions_are_sent {
            let room = self.batch_max - removed.len();
            added.extend(resources.of(kind).iter().filter(|resource| self.is_due(resource)).take(room).cloned());
            self.additions_are_sent = added.len() < room;
        }
        if self.additions_are_sent && self.removals_are_sent {
            self.batch_max = usize::MAX;
        }
        if added.is_empty() && removed.is_empty() && (self.has_accepted || self.is_rejected()) {
            return None;
        }
        Some(self.send(added, removed, nonce))
    }

    /// As [`respond`](Self::respond), but considers only `candidates`, which are sorted by name.
    pub(super) fn respond_among(&mut self, candidates: &[&Resource], nonce: u64) -> Option<DeltaResponse> {
        if self.is_unanswered() {
            return None;
        }
        let due = candidates.iter().copied().filter(|resource| self.is_due(resource));
        let added: Vec<_> = due.take(self.batch_max).cloned().collect();
        (!added.is_empty()).then(|| self.send(added, Vec::new(), nonce))
    }

    /// Builds a response that reports the awaited resources for which `is_gone` holds as removed, each once. The proxy stays subscribed
    /// to them, and gets them if they return.
    pub(super) fn report_absent(&mut self, is_gone: &dyn Fn(&str) -> bool, nonce: u64) -> Option<DeltaResponse> {
        if self.is_wildcard || self.is_unanswered() {
            return None;
        }
        let mut removed = Vec::new();
        for (name, version) in self.held.iter_mut().filter(|(name, version)| version.is_none() && is_gone(name)) {
            *version = Some(Version::ABSENT);
            removed.push(Arc::clone(name));
        }
        (!removed.is_empty()).then(|| DeltaResponse { removed, ..self.send(Vec::new(), Vec::new(), nonce) })
    }

    /// Builds a response that removes the held resources whose names `must_go` accepts.
    pub(super) fn withdraw(&mut self, must_go: &dyn Fn(&str) -> bool, nonce: u64) -> Option<DeltaResponse> {
        let removed: Vec<_> = self.held.keys().filter(|name| must_go(name)).cloned().collect();
        (!removed.is_empty()).then(|| self.send(Vec::new(), removed, nonce))
    }

    fn is_due(&self, resource: &Resource) -> bool {
        let version = Some(resource.version());
        self.held.get(resource.name()).map_or(self.is_wildcard, |held| *held != version)
            && self.rejected.get(resource.name()) != Some(&version)
    }

    fn send(&mut self, added: Vec<Resource>, removed: Vec<Arc<str>>, nonce: u64) -> DeltaResponse {
        for name in added.iter().map(Resource::shared_name).chain(&removed) {
            self.rejected.remove(name);
            self.retries.remove(name);
        }
        let versions = added.iter().map(|resource| (Arc::clone(resource.shared_name()), Some(resource.version())));
        self.unanswered = Some(Unanswered { nonce, added: versions.collect(), removed: removed.clone() });
        DeltaResponse { kind: self.kind, nonce: nonce_text(nonce), resources: added, removed }
    }

    /// Records the version of a resource that was sent, unless the proxy has unsubscribed from it since.
    fn record(&mut self, name: Arc<str>, version: Option<Version>) {
        if self.is_wildcard || self.held.contains_key(&name) {
            self.insert(name, version);
        }
    }

    fn insert_requested(
        &mut self,
        name: &str,
        version: Option<Version>,
        resources: Option<&Resources>,
    ) -> Result<(), ProtocolError> {
        let name = match resources.and_then(|resources| resources.get(self.kind, name)) {
            Some(resource) => Arc::clone(resource.shared_name()),
            None if self.held_bytes + name.len() > SUBSCRIBED_BYTES_MAX => {
                return Err(ProtocolError::TooManyNames(self.kind));
            }
            None => name.into(),
        };
        self.insert(name, version);
        Ok(())
    }

    fn insert(&mut self, name: Arc<str>, version: Option<Version>) {
        let bytes = ENTRY_BYTES + name.len();
        if self.held.insert(name, version).is_none() {
            self.held_bytes += bytes;
        }
    }

    fn remove(&mut self, name: &str) {
        self.rejected.remove(name);
        if self.held.remove(name).is_some() {
            self.held_bytes -= ENTRY_BYTES + name.len();
        }
    }
}
