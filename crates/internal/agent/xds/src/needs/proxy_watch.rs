//! Follows one proxy for its stream: its registration, its token's permissions, and the configuration of its group.
//!
//! A proxy has no separate task. The stream's task does this work whenever the proxy's one listener is notified.
use std::{collections::BTreeSet, sync::Arc};

use parking_lot::Mutex;
use proconsul_agent::host::{Access, Rights};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    connect_ca::IssuedCert,
    proxy::ConnectProxyConfig,
    service::{NodeService, ServiceKind},
};
use tokio::sync::watch;
use tonic::{Code, Status};

use super::{
    ProxyProbe, ProxyRequest, Registration,
    alternatives::{Alternatives, blames},
    fallback::Untranslated,
    group::{GroupKey, GroupState, Membership, Output, Published, Split, off_connection_threads},
    principal::LentToken,
    registration::{self, Found, Lookup},
    table::{Listener, Read},
    watcher::Inner,
};
use crate::{
    Resources,
    translate::{TranslateError, bind_names},
};

/// What reports and the check of tokens know of a proxy.
pub(super) struct Proxy {
    number: u64,
    pub(super) request: ProxyRequest,
    pub(super) listener: Arc<Listener>,
    pub(super) seen: Mutex<Seen>,
    pub(super) watcher: Arc<Inner>,
}

#[derive(Clone, Default)]
pub(super) struct Seen {
    /// The version of the token's permissions when they were last resolved.
    pub(super) permissions: Option<u64>,
    /// The service for which the proxy was last found to stand, also if its token is then denied.
    pub(super) service: GoStr,
    /// Why the proxy is in no group.
    pub(super) obstacle: Option<&'static str>,
    pub(super) group: Option<Arc<GroupState>>,
    pub(super) delivered: Option<Delivered>,
    /// The configuration of an earlier group, with which the proxy runs while its group has none.
    pub(super) fallback: Option<Arc<Published>>,
    /// What the substitutes for rejected listeners deny, and why.
    pub(super) denials: Vec<String>,
}

/// The configuration that [`ProxyWatch::next`] returned last.
#[derive(Clone)]
pub(super) struct Delivered {
    pub(super) resources: Resources,
    pub(super) leaves: Vec<Arc<IssuedCert>>,
    /// The service on which the token needs `service:write`.
    pub(super) identity: GoStr,
    pub(super) kind: ServiceKind,
    /// The version of the permissions with which it was gathered.
    permissions: Option<u64>,
}

impl Proxy {
    pub(super) fn new(number: u64, request: ProxyRequest, watcher: Arc<Inner>) -> Self {
        Self { number, request, listener: Arc::default(), seen: Mutex::default(), watcher }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.watcher.proxies.forget(&self.number);
    }
}

/// A proxy's place in a group, with the facts by which the group was chosen.
struct Joined {
    membership: Membership,
    _token: LentToken,
    found: Found,
    permissions: Option<u64>,
    /// The group's configuration from which the proxy's resources were made last.
    taken: Option<Arc<Published>>,
    /// The group's failed snapshot with which the proxy's last configuration was refreshed, and the result.
    refreshed: Option<(Arc<Untranslated>, Option<Arc<Published>>)>,
}

/// Follows the configuration of one proxy. Dropping it releases all that only this proxy has needed.
pub(crate) struct ProxyWatch {
    proxy: Arc<Proxy>,
    /// The services of the proxy's node in the catalog.
    catalog: Option<Read>,
    /// `None`: the proxy is on another node.
    local_changes: Option<watch::Receiver<()>>,
    /// The proxy was found at this node's agent. After its deregistration, its copy in the catalog must not take its place.
    is_local: bool,
    lookup: Lookup,
    split: Split,
    joined: Option<Joined>,
    /// The previous group, which keeps its queries running until the new group has joined them.
    leaving: Option<Joined>,
    /// The configuration that the proxy took last, from any group.
    last: Option<Arc<Published>>,
    /// The settings with which the proxy last accepted all its listeners.
    accepted: Option<Arc<ConnectProxyConfig>>,
}

impl ProxyWatch {
    pub(super) fn new(proxy: Arc<Proxy>) -> Self {
        let watcher = &proxy.watcher;
        let local_changes = watcher.is_own_node(&proxy.request.node).then(|| watcher.table.process.local_changes());
        let (lookup, split) = (Lookup::Pending, Split::default());
        Self {
            proxy,
            catalog: None,
            local_changes,
            is_local: false,
            lookup,
            split,
            joined: None,
            leaving: None,
            last: None,
            accepted: None,
        }
    }

    /// Returns a handle for reports about this proxy.
    pub(crate) fn probe(&self) -> ProxyProbe {
        ProxyProbe(Arc::downgrade(&self.proxy))
    }

    /// Waits for a configuration that differs from the last one returned. The first configuration is complete. While the proxy is not
    /// registered, or while a later configuration cannot be translated, it keeps waiting, and the [probe](Self::probe) has the cause.
    ///
    /// Dropping the future loses nothing.
    ///
    /// # Errors
    /// The stream must be closed with this status: the token was deleted or lacks `service:write`, the service is no proxy, or the
    /// first configuration cannot be translated.
    pub(crate) async fn next(&mut self) -> Result<Resources, Status> {
        loop {
            match self.proxy.watcher.rights(&self.proxy.request.token).await {
                Ok(rights) => {
                    if let Some(resources) = self.advance(&rights)? {
                        return Ok(resources);
                    }
                    if self.refresh_last().await {
                        continue;
                    }
                }
                // The servers cannot be reached. The periodic check of tokens wakes the stream again.
                Err(status) if matches!(status.code(), Code::Internal | Code::Unavailable) => {
                    self.proxy.seen.lock().permissions = None;
                }
                Err(status) => return Err(status),
            }
            let local_change = async {
                let has_changed = match &mut self.local_changes {
                    Some(changes) => changes.changed().await.is_ok(),
                    None => false,
                };
                if !has_changed {
                    std::future::pending::<()>().await;
                }
            };
            tokio::select! {
                () = self.proxy.listener.notified() => {}
                () = local_change => {}
            }
        }
    }

    /// Checks that the token may still have the configuration that [`next`](Self::next) returned last, with its private keys. A stream
    /// calls this before it sends anything in reply to a request.
    ///
    /// # Errors
    /// The stream must be closed with this status.
    pub(crate) async fn authorize(&self) -> Result<(), Status> {
        let rights = self.proxy.watcher.rights(&self.proxy.request.token).await?;
        let seen = self.proxy.seen.lock();
        let Some(delivered) = &seen.delivered else { return Ok(()) };
        demand(&rights, Access::ServiceWrite(&delivered.identity))?;
        if rights.version() != delivered.permissions {
            return Err(Status::aborted("the token's permissions have changed; reconnect to get a new configuration"));
        }
        delivered.leaves.iter().try_for_each(|leaf| demand(&rights, access_to(leaf)))
    }

    /// Records that the proxy has accepted the listeners that [`next`](Self::next) returned last.
    pub(crate) fn listeners_accepted(&mut self) {
        self.accepted = self.last.as_ref().map(|last| Arc::clone(&last.snapshot.proxy));
    }

    /// Returns the JWT providers that Envoy's reason for a NACK points to.
    pub(crate) fn blamed_providers(&self, reason: &str) -> Vec<GoStr> {
        let providers = self.last.iter().flat_map(|last| last.snapshot.jwt_providers.values());
        providers.filter(|provider| blames(reason, provider)).map(|provider| provider.name.clone()).collect()
    }

    /// Records for `explain proxy` what the substitutes for rejected listeners deny.
    pub(crate) fn report_denials(&self, denials: Vec<String>) {
        self.proxy.seen.lock().denials = denials;
    }

    /// Returns the alternatives to the configuration that [`next`](Self::next) returned last.
    pub(crate) async fn alternatives(&self, blamed: BTreeSet<GoStr>) -> Alternatives {
        let (Some(joined), Some(last)) = (&self.joined, self.last.clone()) else { return Alternatives::default() };
        let instance = Arc::clone(&joined.found.service);
        let accepted = self.accepted.clone();
        off_connection_threads(move || Alternatives::of(&last.snapshot, accepted.as_deref(), &blamed, &instance)).await
    }

    /// Returns the names of the listeners that enforce no intentions, if the proxy is a sidecar whose configuration cannot be translated.
    pub(crate) async fn listeners_without_intentions(&self) -> Option<BTreeSet<String>> {
        let joined = self.joined.as_ref().filter(|joined| joined.found.service.kind == ServiceKind::ConnectProxy)?;
        let Output { failure, untranslated, .. } = joined.membership.state().output.lock().clone();
        failure?;
        Some(off_connection_threads(move || untranslated.map(|it| it.outbound_listeners()).unwrap_or_default()).await)
    }

    /// Refreshes the proxy's last configuration if its group has none. Returns true if there was a new snapshot to do that with.
    async fn refresh_last(&mut self) -> bool {
        let (Some(joined), Some(last)) = (&mut self.joined, self.last.clone()) else { return false };
        let untranslated = joined.membership.state().output.lock().untranslated.clone();
        let is_new = |it: &Arc<Untranslated>| joined.refreshed.as_ref().is_none_or(|(used, _)| !Arc::ptr_eq(used, it));
        let Some(untranslated) = untranslated.filter(is_new) else { return false };
        let step = move || (Arc::clone(&untranslated), untranslated.refresh(&last));
        joined.refreshed = Some(Box::pin(off_connection_threads(step)).await);
        true
    }

    /// Takes in all that has changed, and returns the proxy's resources if they are new.
    fn advance(&mut self, rights: &Rights) -> Result<Option<Resources>, Status> {
        self.proxy.seen.lock().permissions = rights.version();
        self.look_up();
        let found = match &self.lookup {
            Lookup::Found(found) => found.clone(),
            Lookup::NotAProxy => {
                return Err(Status::internal("failed to watch proxy: service must be a sidecar proxy or gateway"));
            }
            Lookup::Pending => return Ok(self.leave("waiting for the catalog")),
            Lookup::Missing => return Ok(self.leave("no service with this ID is registered on this node")),
        };
        let service = &found.service;
        let is_sidecar = service.kind == ServiceKind::ConnectProxy;
        let identity = if is_sidecar { &service.proxy.destination_service_name } else { &service.service };
        self.proxy.seen.lock().service.clone_from(identity);
        demand(rights, Access::ServiceWrite(identity))?;
        loop {
            self.join(&found, rights)?;
            let Some(joined) = &self.joined else { return Ok(None) };
            let output = joined.membership.state().output.lock().clone();
            let split = Split {
                by_token: self.split.by_token || output.split.by_token,
                by_id: self.split.by_id || output.split.by_id,
            };
            if split == self.split {
                return self.take(output, rights);
            }
            self.split = split;
            self.leaving = self.joined.take();
        }
    }

    fn look_up(&mut self) {
        let Proxy { request, watcher, listener, .. } = &*self.proxy;
        if self.local_changes.is_some() {
            let local = registration::at_agent(&watcher.table, &request.id);
            self.is_local |= local != Lookup::Missing;
            if self.is_local {
                (self.lookup, self.catalog) = (local, None);
                return;
            }
        }
        if self.catalog.is_none() && watcher.table.process.server_token().is_some() {
            let (server, datacenter) = (watcher.principals.server(), &watcher.environment.datacenter);
            self.catalog =
                Some(registration::follow_node(&watcher.table, &server, &request.node, datacenter, listener));
        }
        match &mut self.catalog {
            None => self.lookup = Lookup::Missing,
            Some(catalog) if catalog.is_outdated() => {
                catalog.refresh();
                self.lookup = registration::in_catalog(catalog, &request.id);
            }
            Some(_) => {}
        }
    }

    fn leave(&mut self, obstacle: &'static str) -> Option<Resources> {
        (self.joined, self.leaving) = (None, None);
        let mut seen = self.proxy.seen.lock();
        (seen.group, seen.obstacle) = (None, Some(obstacle));
        None
    }

    /// Makes sure that the proxy is in the group for its registration and its permissions.
    fn join(&mut self, found: &Found, rights: &Rights) -> Result<(), Status> {
        if let Some(joined) = self.joined.as_mut().filter(|joined| joined.permissions == rights.version()) {
            let is_same_record = Arc::ptr_eq(&joined.found.service, &found.service);
            if (is_same_record && joined.found.exposed_checks == found.exposed_checks) || joined.found == *found {
                // The equal copy of an earlier reply is released.
                joined.found = found.clone();
                return Ok(());
            }
        }
        let Proxy { request, watcher, listener, seen, .. } = &*self.proxy;
        let mut registration = Registration::of(found);
        if self.split.by_id {
            registration.collector_id = found.service.id.clone();
        }
        let credentials = watcher.principals.credentials(&request.token, rights, self.split.by_token);
        let key = GroupKey {
            registration: registration
                .digest()
                .ok_or_else(|| Status::internal("the registration cannot be encoded"))?,
            credentials: credentials.id(),
            envoy_version: request.envoy_version,
        };
        let token = credentials.lend(&request.token);
        let mut earlier = [self.joined.take(), self.leaving.take()];
        let same = earlier.iter_mut().find_map(|place| place.take_if(|it| *it.membership.key() == key));
        let membership = match same {
            Some(same) => same.membership,
            None => watcher.groups.join(key, registration, credentials, listener),
        };
        self.leaving = earlier.into_iter().flatten().next();
        let mut seen = seen.lock();
        (seen.group, seen.obstacle) = (Some(Arc::clone(membership.state())), None);
        self.joined = Some(Joined {
            membership,
            _token: token,
            found: found.clone(),
            permissions: rights.version(),
            taken: None,
            refreshed: None,
        });
        Ok(())
    }

    /// Makes the proxy's resources from its group's configuration, unless it has them already.
    fn take(&mut self, output: Output, rights: &Rights) -> Result<Option<Resources>, Status> {
        let Some(joined) = &mut self.joined else { return Ok(None) };
        joined.refreshed.take_if(|_| output.published.is_some());
        let fallback = joined.refreshed.as_ref().and_then(|(_, refreshed)| refreshed.clone());
        self.proxy.seen.lock().fallback.clone_from(&fallback);
        let Some(published) = output.published.or(fallback) else {
            let is_first = self.proxy.seen.lock().delivered.is_none();
            return output
                .failure
                .filter(|_| is_first)
                .map_or(Ok(None), |failure| Err(status_of(failure, &joined.found.service)));
        };
        self.leaving = None;
        if joined.taken.as_ref().is_some_and(|taken| Arc::ptr_eq(taken, &published)) {
            return Ok(None);
        }
        published.leaves.iter().try_for_each(|leaf| demand(rights, access_to(leaf)))?;
        let (service, registration) = (&joined.found.service, &joined.membership.state().registration);
        let resources = published.translation.for_instance(&service.address, service.port);
        let delivered = Delivered {
            resources: resources.clone(),
            leaves: published.leaves.clone(),
            identity: registration.identity().clone(),
            kind: registration.kind.clone(),
            permissions: joined.permissions,
        };
        self.last = Some(Arc::clone(&published));
        joined.taken = Some(published);
        let mut seen = self.proxy.seen.lock();
        match seen.delivered.take().filter(|last| last.resources == resources) {
            // The stream holds the equal resources of last time, so these are dropped.
            Some(last) => seen.delivered = Some(Delivered { resources: last.resources, ..delivered }),
            None => {
                seen.delivered = Some(delivered);
                return Ok(Some(resources));
            }
        }
        Ok(None)
    }
}

/// Returns the permission with which a token may have the private key of a leaf.
fn access_to(leaf: &IssuedCert) -> Access<'_> {
    if leaf.service.is_empty() { Access::MeshWrite } else { Access::ServiceWrite(&leaf.service) }
}

fn demand(rights: &Rights, access: Access<'_>) -> Result<(), Status> {
    rights.demand(access).map_err(|fault| Status::permission_denied(fault.to_string()))
}

fn status_of(failure: TranslateError, proxy: &NodeService) -> Status {
    match failure {
        TranslateError::Extension(text) => {
            Status::invalid_argument(bind_names(&text, &proxy.address.to_str_lossy(), proxy.port))
        }
        TranslateError::Invalid(text) | TranslateError::Part(text) => {
            Status::unavailable(format!("failed to generate all xDS resources from the snapshot: {text}"))
        }
    }
}
