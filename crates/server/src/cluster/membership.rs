//! Membership of the cluster: bootstrapping, and servers that join and leave. [`Autopilot`] makes the decisions.
mod bootstrap; // `bootstrap_expect`
mod consensus; // implements `Consensus` for the Operator methods
mod lead; // the leader's changes of the configuration
mod mixed; // limits on voting and leading in a cluster with Consul servers
mod observe; // facts for autopilot

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use proconsul_gossip::Pool;
use proconsul_os::Saver;
use proconsul_raft::{Change, Raft, Role, View};
use proconsul_router::Router;
use proconsul_services::{
    Log,
    autopilot::{Autopilot, Observation},
};
use proconsul_state::Store;
use proconsul_structs::operator::AutopilotState;
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until, timeout},
};

use self::observe::CachedMembers;
use super::{ClusterConfig, data_dir};

/// Longest time between two looks at the servers.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Shortest time between two looks, however often members change.
const LOOK_PAUSE: Duration = Duration::from_millis(50);

/// Time for which a server that has left waits for its removal from the configuration: Consul's.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Parts of a server that membership works with.
pub(crate) struct Parts {
    pub(crate) raft: Raft,
    pub(crate) lan: Pool,
    pub(crate) wan: Option<Pool>,
    pub(crate) router: Router,
    pub(crate) store: Arc<Store>,
    pub(crate) log: Arc<dyn Log>,
    pub(crate) config: ClusterConfig,
    pub(crate) node: String,
    pub(crate) datacenter: String,
    /// Another datacenter is the primary one.
    pub(crate) is_secondary: bool,
}

/// Driver of autopilot on one server.
pub(crate) struct Membership {
    parts: Parts,
    autopilot: Mutex<Autopilot>,
    /// Latest observation, with the view of Raft that it was made in.
    observed: watch::Sender<Option<Arc<(View, Observation)>>>,
    /// Latest state. Receivers are woken only if the ready servers change.
    state: watch::Sender<Arc<AutopilotState>>,
    cached_members: Mutex<CachedMembers>,
    member_changes: watch::Sender<()>,
    is_leaving: AtomicBool,
    /// This server has had a vote with its data directory.
    has_voted: AtomicBool,
    voter_file: Saver,
}

impl Membership {
    pub(crate) fn new(parts: Parts) -> Arc<Self> {
        Arc::new(Self {
            has_voted: AtomicBool::new(parts.config.data_dir.join(data_dir::VOTER_FILE).exists()),
            voter_file: Saver::new(data_dir::VOTER_FILE),
            parts,
            autopilot: Mutex::default(),
            observed: watch::Sender::new(None),
            state: watch::Sender::new(Arc::default()),
            cached_members: Mutex::default(),
            member_changes: watch::Sender::new(()),
            is_leaving: AtomicBool::new(false),
        })
    }

    /// Founds the cluster if the server is set to, and observes the servers until the future is dropped.
    pub(crate) async fn run(self: Arc<Self>) {
        let observing = async {
            let (mut looks, mut warnings) = (self.looks(), Warnings::default());
            loop {
                self.parts.raft.set_reluctant(self.is_leaving.load(Relaxed) || !self.successors().is_empty());
                self.remember_vote();
                self.observe().await;
                warnings.set(self.restraint());
                looks.next().await;
            }
        };
        tokio::join!(self.bootstrap(), observing);
    }

    /// Takes note that a server of the datacenter's pool has changed.
    pub(crate) fn members_changed(&self) {
        self.member_changes.send_replace(());
    }

    /// Gives up leadership before the pools are left, so that another leader removes this server.
    pub(crate) async fn leave_raft(&self) {
        self.is_leaving.store(true, Relaxed);
        self.parts.raft.set_reluctant(true);
        if let Err(errors) = self.give_up_leadership().await {
            tracing::warn!(errors, "this server leaves and has no successor yet");
        }
    }

    /// Transfers leadership if this server has it, or else removes this server.
    async fn give_up_leadership(&self) -> Result<(), String> {
        let (raft, view) = (&self.parts.raft, self.parts.raft.view());
        if view.role == Role::Leader
            && self.is_removable(&view)
            && let Err(transfer) = raft.transfer(None).await
            && let Err(removal) = raft.change(Change::Remove(raft.id().to_owned())).await
        {
            return Err(format!("transfer: {transfer}; removal: {removal}"));
        }
        Ok(())
    }

    /// Waits until this server is removed, after the pools were left.
    ///
    /// Nobody else removes a leader, and a server that leaves can still win an election. It then gives up leadership again: if it
    /// stopped as a voter, the other server of a cluster of two would be without a quorum for good.
    pub(crate) async fn removed(&self) {
        let removal = async {
            while !self.may_stop() {
                if let Err(errors) = self.give_up_leadership().await {
                    tracing::debug!(errors, "this server still leads");
                }
                sleep(LOOK_PAUSE).await;
            }
        };
        if timeout(REMOVAL_TIMEOUT, removal).await.is_err() {
            tracing::warn!(
                "this server has left, but did not see its removal; check `proconsul operator raft list-peers`"
            );
        }
    }

    /// True if the others do not need this server's vote. They may need it while its removal is only in its own log, as after it has
    /// appended the removal and lost leadership. A Consul leader does not tell a removed server that the removal is committed.
    fn may_stop(&self) -> bool {
        let (raft, view) = (&self.parts.raft, self.parts.raft.view());
        if view.configuration.server(raft.id()).is_some() {
            return !self.is_removable(&view);
        }
        raft.progress().committed >= view.configuration_index || view.leader.is_some_and(|it| it.id != raft.id())
    }

    /// True if this server is in the configuration, and another one votes.
    fn is_removable(&self, View { configuration, .. }: &View) -> bool {
        let id = self.parts.raft.id();
        configuration.server(id).is_some() && configuration.voters().any(|voter| voter.id != id)
    }

    fn looks(&self) -> Looks {
        Looks { members: self.member_changes.subscribe(), views: self.parts.raft.watch() }
    }
}

/// Occasions for a look at the servers.
struct Looks {
    members: watch::Receiver<()>,
    views: watch::Receiver<View>,
}

impl Looks {
    async fn next(&mut self) {
        let earliest = Instant::now() + LOOK_PAUSE;
        tokio::select! {
            Ok(()) = self.members.changed() => {}
            Ok(()) = self.views.changed() => {}
            () = sleep(LOOK_INTERVAL) => {}
        }
        sleep_until(earliest).await;
        // The next look sees the changes of the pause too.
        self.members.mark_unchanged();
        self.views.mark_unchanged();
    }
}

/// Warnings that hold at present, at most one for each server.
#[derive(Default)]
struct Warnings(Vec<String>);

impl Warnings {
    /// Replaces the warnings, and logs the new ones.
    fn set(&mut self, present: impl IntoIterator<Item = String>) {
        let earlier = std::mem::replace(&mut self.0, present.into_iter().collect());
        for warning in self.0.iter().filter(|warning| !earlier.contains(warning)) {
            tracing::warn!("{warning}");
        }
    }
}
