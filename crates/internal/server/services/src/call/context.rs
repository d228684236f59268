//! Server state and traits that services depend on.
use std::{future::Future, path::PathBuf, pin::Pin, sync::Arc, time::Duration};

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, Outcome, Snapshot, Store, WatchSet};
use proconsul_structs::{Token, coordinate::DatacenterMap};
use proconsul_types::WireText;

use super::{Attempt, Failure};
use crate::{
    AllowAll, Authorizers, CoordinateUpdates, GuardedLog, Rights, SESSION_TTL_MIN, SessionClock,
    blocking::ParkedQueries, events::Feed,
};

/// State of an entry that was submitted to the log.
pub enum Appended {
    /// The entry is committed and applied, or refused.
    Done(Result<Outcome, Fault>),
    /// The entry is being replicated. Dropping the future does not withdraw it.
    Pending(Pin<Box<dyn Future<Output = Result<Outcome, Fault>> + Send>>),
}

impl Appended {
    /// Waits until the entry is applied.
    ///
    /// # Errors
    /// The log did not take the entry, or cannot tell whether it is committed.
    pub async fn outcome(self) -> Result<Outcome, Fault> {
        match self {
            Self::Done(outcome) => outcome,
            Self::Pending(outcome) => outcome.await,
        }
    }
}

/// Append side of the replicated log.
pub trait Log: Send + Sync {
    /// Appends an entry. The outcome is available once the entry is committed and applied, not before.
    fn append(&self, entry: Entry) -> Appended;

    /// Like [`append`](Self::append), with [`Failure::NOT_LEADER`] for an entry that was rejected because this server does not lead. The
    /// default takes Consul's text "No cluster leader" for that.
    fn propose(&self, entry: Entry) -> Attempt<Outcome> {
        match self.append(entry) {
            Appended::Done(outcome) => Attempt::Ready(outcome.map_err(Failure::from_text)),
            Appended::Pending(outcome) => Attempt::pending(async { outcome.await.map_err(Failure::from_text) }),
        }
    }

    /// This log as a [`GuardedLog`], if it is one. A context wraps its log in one when it gets ACLs; other logs keep the default.
    fn guarded(&self) -> Option<&GuardedLog> {
        None
    }
}

/// Leadership and log position at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeadershipFacts {
    /// Server address of the leader; empty if there is none.
    pub leader: GoStr,
    /// Server addresses of all voters and non-voters.
    pub peers: Vec<GoStr>,
    /// Term of the last log entry.
    pub last_term: u64,
    /// Index of the last log entry.
    pub last_index: u64,
}

/// Source of leadership facts.
pub trait Leadership: Send + Sync {
    /// Returns the current facts.
    fn facts(&self) -> LeadershipFacts;

    /// True while this server is the leader.
    fn leads(&self) -> bool;

    /// False if this server leads, but cannot rule out a second leader without asking a quorum.
    fn has_lease(&self) -> bool {
        true
    }

    /// Time since this server last heard of the leader; zero for the leader itself. `None`: it never has, or its store may still be
    /// older than it was before a restart, or it is behind its leader. No read is answered from the store then.
    fn last_contact(&self) -> Option<Duration> {
        (self.leads() || !self.facts().leader.is_empty()).then_some(Duration::ZERO)
    }

    /// True while the store may be older than the leader's without limit, as when a snapshot is held back. No token is resolved from the
    /// store then, with or without a leader, and nothing waits for a change of it.
    ///
    /// When it becomes true, the server calls [`Store::end_waits`] once. So check it after a wait is registered: either the check or that
    /// call then ends the wait.
    fn is_behind_leader(&self) -> bool {
        false
    }

    /// True if stale reads and subscriptions may be answered from the store.
    fn serves_stale_reads(&self) -> bool {
        self.last_contact().is_some()
    }

    /// Has a quorum confirm that this server leads. `None`: it has no peers to ask.
    fn confirm(&self) -> Option<Confirmation> {
        None
    }
}

/// Wait for a quorum's confirmation of the leader. It fails if this server has lost leadership.
pub type Confirmation = Pin<Box<dyn Future<Output = Result<(), Fault>> + Send>>;

/// Datacenters whose servers this one reaches.
pub trait Datacenters: Send + Sync {
    /// Their names, this one's among them, the nearest first.
    fn by_distance(&self) -> Vec<GoStr>;

    /// Their servers, with network coordinates.
    fn maps(&self) -> Vec<DatacenterMap>;

    /// True if the responses of all servers of a datacenter are overdue, by their measured round trips.
    fn is_suspected(&self, _datacenter: &GoStr) -> bool {
        false
    }

    /// Their servers that have not left gossip, with the program that each runs.
    fn server_versions(&self) -> Vec<ServerVersion> {
        Vec::new()
    }
}

/// The program that a server runs, by its gossip tags.
#[derive(Clone, Debug)]
pub struct ServerVersion {
    /// Node name of the server.
    pub node: String,
    /// Its datacenter.
    pub datacenter: String,
    /// True for proconsul, false for Consul.
    pub is_proconsul: bool,
    /// Version of that program.
    pub version: String,
}

/// Server state that all services share.
#[derive(Clone)]
pub struct Context {
    /// Datacenter of this server.
    pub datacenter: GoStr,
    /// Store that reads are answered from.
    pub store: Arc<Store>,
    /// Parked blocking queries.
    pub lot: Arc<ParkedQueries>,
    /// Publisher of the store's changes. Its driver is [`Feed::run`].
    pub feed: Arc<Feed>,
    /// Node name of this server.
    pub node: GoStr,
    /// Coordinate updates that are not written yet.
    pub coordinates: Arc<CoordinateUpdates>,
    /// Log that writes are appended to.
    pub log: Arc<dyn Log>,
    /// Source of leadership facts.
    pub leadership: Arc<dyn Leadership>,
    /// Resolver of tokens to permissions.
    pub authorizers: Arc<dyn Authorizers>,
    /// Session expiry and lock delays. The log must report each applied entry to it.
    pub session_clock: Arc<SessionClock>,
    /// Known datacenters; `None`: only this one is.
    pub datacenters: Option<Arc<dyn Datacenters>>,
    /// Directory of the file `acl-bootstrap-reset`; `None`: the server keeps nothing on disk.
    pub data_dir: Option<PathBuf>,
}

/// Server and permissions that a call runs with.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    /// The server.
    pub context: &'a Context,
    /// Permissions of the caller.
    pub rights: &'a Rights,
}

/// Server, snapshot and permissions that a query is answered with.
#[derive(Clone, Copy)]
pub struct View<'a> {
    /// The server.
    pub context: &'a Context,
    /// Snapshot that the answer comes from.
    pub at: &'a Snapshot,
    /// Permissions of the caller.
    pub rights: &'a Rights,
}

impl Context {
    /// Creates a server with ACLs off.
    pub fn new(
        datacenter: GoStr,
        store: Arc<Store>,
        parked_queries: Arc<ParkedQueries>,
        log: Arc<dyn Log>,
        leadership: Arc<dyn Leadership>,
    ) -> Self {
        let session_clock = SessionClock::new(Arc::clone(&store), SESSION_TTL_MIN);
        Self {
            datacenter,
            feed: Feed::new(&store),
            store,
            lot: parked_queries,
            node: GoStr::EMPTY,
            coordinates: Arc::default(),
            log,
            leadership,
            authorizers: Arc::new(AllowAll),
            session_clock,
            datacenters: None,
            data_dir: None,
        }
    }

    /// Sets the node name.
    #[must_use]
    pub fn with_node(self, node: GoStr) -> Self {
        Self { node, ..self }
    }

    /// Sets the session clock. It must be the clock that the log reports to.
    #[must_use]
    pub fn with_session_clock(self, session_clock: Arc<SessionClock>) -> Self {
        Self { session_clock, ..self }
    }

    /// Sets the resolver of tokens, and wraps the log in a [`GuardedLog`]. From then on, append through the context's log only.
    #[must_use]
    pub fn with_authorizers(self, authorizers: Arc<dyn Authorizers>) -> Self {
        Self { authorizers, log: GuardedLog::around(self.log, &self.store), ..self }
    }

    /// Resolves a token, and waits for the leader or the primary datacenter if only they can know it.
    ///
    /// # Errors
    /// There is no such token.
    pub async fn rights(&self, token: Option<&Token>) -> Result<Rights, Fault> {
        Ok(self.rights_or_forward(token).await?)
    }

    /// Like [`rights`](Self::permissions), for a handler: the leader gets the call if this follower is too far behind to have the token.
    pub(crate) async fn rights_or_forward(&self, token: Option<&Token>) -> Result<Rights, Failure> {
        let rights = match self.authorizers.resolve_locally(token)? {
            Some(rights) => rights,
            None => self.authorizers.fetch_or_forward(token).await?,
        };
        self.authorizers.callers().inspect(|callers| callers.touch(&rights));
        Ok(rights)
    }

    /// Lets a caller with these permissions see the hops of its call, if it has `operator:read`.
    pub fn decide_on_hops(&self, hops: &proconsul_trace::internal::Hops, rights: &Rights) {
        if rights.allows(crate::Access::OperatorRead) {
            hops.permit(&format!("{}.{}", self.node, self.datacenter));
        }
    }

    /// Resolves the token of a running stream again.
    ///
    /// # Errors
    /// There is no such token any more, or this follower is behind its leader and cannot tell.
    pub fn current_rights(&self, token: Option<&Token>) -> Result<Rights, Fault> {
        match self.authorizers.resolve_locally(token)? {
            Some(rights) => Ok(rights),
            None if self.leadership.is_behind_leader() => Err(WireText::NO_LEADER.into()),
            None => self.authorizers.watching(token, &self.store.snapshot(), &mut WatchSet::off()),
        }
    }
}
