//! Groups proxies with the same registration and permissions, so that their snapshot is built and translated only once.
use std::{
    collections::HashMap,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use proconsul_structs::connect_ca::IssuedCert;
use proconsul_types::internal::metric;
use tokio::{
    task::AbortHandle,
    time::{Instant, sleep_until, timeout_at},
};

use super::{
    Environment, EnvoyVersion, Reader, Registration, Snapshot,
    fallback::Untranslated,
    gather,
    principal::Credentials,
    registry::{Registry, shrink},
    table::{Listener, Read, Reads, Table, Wait},
};
use crate::translate::{TranslateError, Translation, translate};

/// Longest wait for another datacenter, a prepared query or a failing query. The configuration is then sent without it.
pub(super) const LIMITED_WAIT: Duration = Duration::from_secs(3);

/// Time for which changes are collected, so that the queries that one write wakes give one update.
const SETTLE_TIME: Duration = Duration::from_millis(20);

/// Least time between two updates of a group.
const UPDATE_SPACING: Duration = Duration::from_millis(200);

/// What the proxies of a group have in common.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct GroupKey {
    /// See [`Registration::digest`].
    pub(super) registration: [u8; 32],
    /// See [`Credentials::id`].
    pub(super) credentials: (u64, Option<u64>),
    pub(super) envoy_version: Option<EnvoyVersion>,
}

/// A configuration that was translated from a complete snapshot.
pub(super) struct Published {
    pub(super) translation: Translation,
    pub(super) snapshot: Snapshot,
    /// The leaves whose private keys the resources may contain.
    pub(super) leaves: Vec<Arc<IssuedCert>>,
}

/// What a group has for its proxies.
#[derive(Clone, Default)]
pub(super) struct Output {
    /// The last good configuration.
    pub(super) published: Option<Arc<Published>>,
    /// Why the latest snapshot gave no configuration.
    pub(super) failure: Option<TranslateError>,
    /// That snapshot, while the group has no good configuration. Each proxy then refreshes the configuration of its previous group.
    pub(super) untranslated: Option<Arc<Untranslated>>,
    /// The last gathering was complete.
    pub(super) is_current: bool,
    /// Why the proxies cannot share this group, and must each join another.
    pub(super) split: Split,
}

/// Differences between proxies that only the gathering finds to matter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Split {
    /// A query depends on another datacenter, where the tokens may have different permissions.
    pub(super) by_token: bool,
    /// The central settings give the proxies a telemetry collector, whose socket is named after the proxy.
    pub(super) by_id: bool,
}

/// The groups of a process.
pub(super) struct Groups {
    table: Arc<Table>,
    environment: Arc<Environment>,
    registry: Registry<GroupKey, Group>,
}

impl Groups {
    pub(super) fn new(table: Arc<Table>, environment: Arc<Environment>) -> Arc<Self> {
        Arc::new(Self { table, environment, registry: Registry::default() })
    }

    /// Joins the group with this key, and starts it if it is new. The listener is notified whenever the group's output changes.
    pub(super) fn join(
        self: &Arc<Self>,
        key: GroupKey,
        registration: Registration,
        credentials: Credentials,
        listener: &Arc<Listener>,
    ) -> Membership {
        let group = self.registry.get_or_make(&key, || {
            let state = Arc::new(GroupState {
                groups: Arc::clone(self),
                registration,
                credentials,
                envoy_version: key.envoy_version,
                listener: Arc::default(),
                reads: Mutex::default(),
                output: Mutex::default(),
                members: Mutex::default(),
            });
            let task = self.table.runtime.spawn(Arc::clone(&state).run()).abort_handle();
            Arc::new(Group { key: key.clone(), state, task })
        });
        let member = Arc::as_ptr(listener).addr();
        group.state.members.lock().insert(member, Arc::clone(listener));
        Membership { group, member }
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.registry.len()
    }
}

/// A running group. Dropping it stops its task, which releases its queries.
struct Group {
    key: GroupKey,
    state: Arc<GroupState>,
    task: AbortHandle,
}

impl Drop for Group {
    fn drop(&mut self) {
        self.task.abort();
        self.state.groups.registry.forget(&self.key);
    }
}

/// One proxy's place in a group. A proxy has at most one place in each group.
pub(super) struct Membership {
    group: Arc<Group>,
    member: usize,
}

impl Membership {
    pub(super) fn key(&self) -> &GroupKey {
        &self.group.key
    }

    pub(super) fn state(&self) -> &Arc<GroupState> {
        &self.group.state
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        let mut members = self.group.state.members.lock();
        members.remove(&self.member);
        shrink(&mut members);
    }
}

pub(super) struct GroupState {
    groups: Arc<Groups>,
    pub(super) registration: Registration,
    credentials: Credentials,
    envoy_version: Option<EnvoyVersion>,
    /// Is notified when a value of `reads` changes.
    listener: Arc<Listener>,
    /// The reads of the last gathering. The lock is held while the next gathering runs.
    pub(super) reads: Mutex<Reads>,
    pub(super) output: Mutex<Output>,
    /// By the address of the listener.
    pub(super) members: Mutex<HashMap<usize, Arc<Listener>>>,
}

impl GroupState {
    async fn run(self: Arc<Self>) {
        // The end of the limited wait. It begins when nothing else is awaited.
        let mut deadline = None::<Instant>;
        loop {
            let state = Arc::clone(&self);
            let is_overdue = deadline.is_some_and(|deadline| deadline <= Instant::now());
            let wait = Box::pin(off_connection_threads(move || state.update(is_overdue))).await;
            let updated_at = Instant::now();
            deadline = match wait {
                Wait::Limited => deadline.or(Some(updated_at + LIMITED_WAIT)),
                Wait::No | Wait::Unlimited => None,
            };
            match deadline {
                Some(deadline) => drop(timeout_at(deadline, self.until_outdated()).await),
                None => self.until_outdated().await,
            }
            if wait == Wait::No {
                sleep_until((Instant::now() + SETTLE_TIME).max(updated_at + UPDATE_SPACING)).await;
            }
        }
    }

    /// Waits until another gathering can get further. The first answers of the queries that one gathering has started are awaited
    /// together, so that a proxy with many upstreams is not gathered once for each upstream.
    async fn until_outdated(&self) {
        loop {
            self.listener.notified().await;
            let (mut has_changed, mut is_answered, mut is_awaited) = (false, false, false);
            for read in self.reads.lock().values() {
                match (read.wait() == Wait::Unlimited, read.is_outdated()) {
                    (false, is_outdated) => has_changed |= is_outdated,
                    (true, true) => is_answered = true,
                    (true, false) => is_awaited = true,
                }
            }
            if has_changed || (is_answered && !is_awaited) {
                return;
            }
        }
    }

    /// Gathers, and publishes the translation if nothing is awaited. Returns what is awaited.
    fn update(&self, is_overdue: bool) -> Wait {
        let attempt = AssertUnwindSafe(|| {
            if let Some(renewed) = self.with_renewed_leaves() {
                self.publish(renewed);
                return Wait::No;
            }
            let (snapshot, leaves, wait) = self.gather(is_overdue);
            let snapshot = snapshot.filter(|_| wait == Wait::No);
            self.output.lock().is_current = snapshot.is_some();
            if let Some(snapshot) = snapshot {
                let began = std::time::Instant::now();
                let translated = translate(&snapshot);
                metrics::histogram!(metric::PROXYCFG_TRANSLATE.name).record(began.elapsed().as_secs_f64() * 1000.0);
                match translated {
                    Ok(translation) => self.publish(Published { translation, snapshot, leaves }),
                    Err(error) => self.fail(error, Some(Untranslated { snapshot, leaves })),
                }
            }
            wait
        });
        catch_unwind(attempt).unwrap_or_else(|_| {
            self.fail(TranslateError::new("internal error; the log has the cause"), None);
            Wait::No
        })
    }

    /// Returns the current configuration with new secrets, if leaves were renewed and nothing else has changed. That needs no gathering
    /// and no translation. Its snapshot keeps the earlier leaves, on which only the secrets depend.
    fn with_renewed_leaves(&self) -> Option<Published> {
        let Output { published, failure, is_current, .. } = self.output.lock().clone();
        let last =
            published.filter(|_| is_current && failure.is_none() && !self.groups.environment.inline_certificates)?;
        let mut reads = self.reads.lock();
        let mut translation = None::<Translation>;
        for read in reads.values_mut().filter(|read| read.is_outdated()) {
            leaf_of(read)?;
            read.refresh();
            let leaf = leaf_of(read)?;
            translation.get_or_insert_with(|| last.translation.clone()).renew(&leaf);
        }
        let leaves = reads.values().filter_map(leaf_of).collect();
        Some(Published { translation: translation?, snapshot: last.snapshot.clone(), leaves })
    }

    fn gather(&self, is_overdue: bool) -> (Option<Snapshot>, Vec<Arc<IssuedCert>>, Wait) {
        let Groups { table, environment, .. } = &*self.groups;
        let mut reads = self.reads.lock();
        let mut reader =
            Reader::new(table, environment, &self.credentials, &self.listener, std::mem::take(&mut *reads));
        let (snapshot, by_id) = match gather::snapshot(&mut reader, &self.registration, environment, self.envoy_version)
        {
            Ok(snapshot) => (snapshot, false),
            Err(gather::NeedsProxyId) => (None, true),
        };
        let by_token;
        (*reads, by_token) = reader.finish();
        if is_overdue && snapshot.is_some() {
            reads.values_mut().for_each(Read::excuse);
        }
        let wait = match reads.values().map(Read::wait).max().unwrap_or(Wait::No) {
            // While the servers are down, every query fails. The limited wait begins only when the indispensable values are back, so
            // that the other queries have time to come back too.
            Wait::Limited if snapshot.is_none() => Wait::Unlimited,
            wait => wait,
        };
        let leaves = reads.values().filter_map(leaf_of).collect();
        drop(reads);
        if by_token || by_id {
            self.output.lock().split = Split { by_token, by_id };
            self.notify_members();
            return (None, leaves, wait);
        }
        (snapshot, leaves, wait)
    }

    fn publish(&self, mut published: Published) {
        let service = self.registration.identity();
        let last = self.output.lock().published.clone();
        let is_new = |warning: &&String| last.as_ref().is_none_or(|it| !it.translation.warnings.contains(warning));
        for warning in published.translation.warnings.iter().filter(is_new) {
            tracing::warn!(?service, ?warning, "ignored a setting of a proxy");
        }
        if let Some(last) = &last {
            // Streams that have not caught up hold the previous resources, which are then in memory only once.
            published.translation.shared = published.translation.shared.sharing_with(&last.translation.shared);
        }
        let mut output = self.output.lock();
        (output.published, output.failure, output.untranslated) = (Some(Arc::new(published)), None, None);
        drop(output);
        self.notify_members();
    }

    fn fail(&self, error: TranslateError, untranslated: Option<Untranslated>) {
        let service = self.registration.identity();
        let Output { published: last, failure: last_failure, .. } = self.output.lock().clone();
        metrics::counter!(metric::PROXYCFG_TRANSLATE_FAILED.name).increment(1);
        if last_failure.as_ref() != Some(&error) {
            tracing::warn!(?service, error = ?error.to_string(), "failed to make the configuration of a proxy, which keeps its last one");
        }
        let refreshed = untranslated.as_ref().and_then(|untranslated| untranslated.refresh(last.as_ref()?));
        let mut output = self.output.lock();
        output.untranslated = untranslated.filter(|_| last.is_none()).map(Arc::new);
        (output.published, output.failure) = (refreshed.or(last), Some(error));
        drop(output);
        self.notify_members();
    }

    fn notify_members(&self) {
        self.members.lock().values().for_each(|member| member.notify_one());
    }
}

/// Returns the value of a read as of its last refresh, if that is a leaf.
fn leaf_of(read: &Read) -> Option<Arc<IssuedCert>> {
    read.value()?.downcast().ok()
}

/// Runs a step on the pool for costly work. Unit tests run it in place, as their paused clock would jump while it runs elsewhere.
pub(super) async fn off_connection_threads<T: Send + 'static>(step: impl FnOnce() -> T + Send + 'static) -> T {
    if cfg!(test) { step() } else { proconsul_budget::run_on_pool(step).await }
}
