//! The context of every handler and leader task.
use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, Outcome, Snapshot, WatchSet};

use super::recorded_log::RecordedLog;
use crate::{Context, Failure, Features, OwnCalls, ReadWaiters, acl, leader::api_gateways::StatusProgress};

/// Time after which a leader task looks at the store again when no more waits can be registered.
const UNWATCHED_PAUSE: Duration = Duration::from_secs(1);

/// Time after which a leader task looks at the store again when that changed during its last look.
const MISSED_PAUSE: Duration = Duration::from_millis(50);

/// Background work with its name. It runs until it is done or dropped.
pub type Task = (&'static str, BoxFuture<'static, ()>);

/// Everything that handlers and leader tasks work with: the [`Context`], the settings, and the state of ACLs and of the service mesh.
pub struct Services {
    /// Store, log and permissions.
    pub context: Arc<Context>,
    /// Settings.
    pub features: Features,
    /// Name of the primary datacenter, never empty.
    pub primary: GoStr,
    /// Link to the typed entry. The server connects it before any leader task starts.
    pub calls: OwnCalls,
    /// Certificate authority of the mesh.
    pub connect: crate::methods::connect::Connect,
    /// Resolver of tokens.
    pub acl: Arc<acl::Resolver>,
    pub(crate) acl_initialized: acl::Initialized,
    pub(crate) acl_replica: acl::ReplicaStatus,
    pub(crate) validators: acl::login::Validators,
    pub(crate) gateway_status: StatusProgress,
    waiters: Arc<ReadWaiters>,
}

impl Services {
    /// Creates the services. With ACLs on, their resolver replaces the context's authorizers.
    pub fn new(mut context: Context, mut features: Features) -> Arc<Self> {
        let primary = match features.primary_datacenter.as_str() {
            "" => context.datacenter.clone(),
            name => name.into(),
        };
        features.connect.trust_roots |= features.auto_config.enabled;
        context.log = RecordedLog::around(context.log);
        let calls = OwnCalls::default();
        features.acl.default_allow |= features.acl.dry_run;
        let acl = acl::Resolver::new(&context, &features.acl, primary.clone(), calls.clone());
        if features.acl.enabled {
            context = context.with_authorizers(Arc::clone(&acl) as _);
        }
        let waiters = Arc::new(ReadWaiters::default());
        context.store.follow(&waiters);
        Arc::new(Self {
            // The shared parts, then the parts that belong to one service each.
            context: Arc::new(context),
            primary,
            calls,
            waiters,
            connect: crate::methods::connect::Connect::default(),
            acl,
            acl_initialized: acl::Initialized::default(),
            acl_replica: acl::ReplicaStatus::default(),
            validators: acl::login::Validators::default(),
            gateway_status: StatusProgress::default(),
            features,
        })
    }

    /// Creates services with default settings around a context, whose authorizers stay.
    pub(crate) fn around(context: &Context) -> Arc<Self> {
        Self::new(context.clone(), Features::default())
    }

    /// Returns the leader tasks of ACLs and of the service mesh, in the order in which Consul starts them.
    pub fn leader_tasks(self: &Arc<Self>) -> Vec<Task> {
        let mut tasks = acl::records::leader_tasks(self);
        tasks.push(crate::methods::config_entry::leader_task(self));
        tasks.extend(crate::methods::connect::leader_tasks(self));
        tasks.extend(crate::leader::api_gateways::leader_task(self));
        tasks.extend(crate::methods::federation::leader_tasks(self));
        tasks
    }

    /// Returns the auditor of writes on the server port and the gRPC ports; `None`: they are not audited.
    pub fn rpc_auditor(&self) -> Option<proconsul_backend::audit::Auditor> {
        self.features.rpc_audit.clone().map(|log| self.acl.auditor(log))
    }

    /// True in the primary datacenter.
    pub fn is_primary(&self) -> bool {
        self.primary == self.context.datacenter
    }

    /// Appends an entry, and waits until it is applied.
    ///
    /// # Errors
    /// The log did not take the entry, or the store refused it.
    pub async fn apply(&self, entry: Entry) -> Result<Outcome, Fault> {
        Ok(self.commit(entry).await?)
    }

    /// Like [`apply`](Self::apply), for a handler: its call is forwarded if this server has lost leadership.
    pub(crate) async fn commit(&self, entry: Entry) -> Result<Outcome, Failure> {
        match self.context.log.propose(entry).outcome().await? {
            Outcome::Error(text) => Err(text.into()),
            outcome => Ok(outcome),
        }
    }

    /// Waits until something in `watches` may differ from `seen`, the snapshot in which they were collected. May end early.
    pub async fn changed(&self, seen: Arc<Snapshot>, watches: WatchSet) {
        let waiter = self.waiters.register(watches);
        let is_current = Arc::ptr_eq(&seen, &self.context.store.snapshot());
        drop(seen);
        match waiter {
            Some(waiter) if is_current => waiter.changed().await,
            // A change before the registration woke nobody. The pause keeps other writes from making a busy loop of that.
            Some(_) => tokio::time::sleep(MISSED_PAUSE).await,
            None => tokio::time::sleep(UNWATCHED_PAUSE).await,
        }
    }
}
