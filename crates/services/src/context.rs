//! Server state and traits that services depend on.
use std::{future::Future, pin::Pin, sync::Arc, time::Duration};

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, Outcome, Snapshot, Store, WatchSet};
use proconsul_structs::{RpcInfo, Token, coordinate::DatacenterMap, query::QueryOptions};
use proconsul_types::WireText;

use crate::{
    AllowAll, Authorizers, CoordinateUpdates, GuardedLog, Rights, SESSION_TTL_MIN, SessionClock, blocking::Lot,
    events::Feed, is_unresolved,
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

    /// Time since this server last heard of the leader; zero for the leader itself. `None`: it never has, or its store may still be
    /// older than it was before a restart. Nothing is answered from the store then.
    fn last_contact(&self) -> Option<Duration> {
        (self.leads() || !self.facts().leader.is_empty()).then_some(Duration::ZERO)
    }

    /// Has a quorum confirm that this server leads, before a consistent read. `None`: it has no peers to ask.
    fn confirm(&self) -> Option<Confirmation> {
        None
    }
}

/// Wait for a quorum's confirmation of the leader.
pub type Confirmation = Pin<Box<dyn Future<Output = Result<(), Fault>> + Send>>;

/// Datacenters whose servers this one reaches.
pub trait Datacenters: Send + Sync {
    /// Their names, this one's among them, the nearest first.
    fn by_distance(&self) -> Vec<GoStr>;

    /// Their servers, with network coordinates.
    fn maps(&self) -> Vec<DatacenterMap>;
}

/// Server state that all services share.
#[derive(Clone)]
pub struct Context {
    /// Datacenter of this server.
    pub datacenter: GoStr,
    /// Store that reads are answered from.
    pub store: Arc<Store>,
    /// Parked blocking queries.
    pub lot: Arc<Lot>,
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
    /// Resolver of tokens to rights.
    pub authorizers: Arc<dyn Authorizers>,
    /// Session expiry and lock delays. The log must report each applied entry to it.
    pub session_clock: Arc<SessionClock>,
    /// Known datacenters; `None`: only this one is.
    pub datacenters: Option<Arc<dyn Datacenters>>,
}

/// Server and rights that a call runs with.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    /// The server.
    pub context: &'a Context,
    /// Rights of the caller.
    pub rights: &'a Rights,
}

/// Server, snapshot and rights that a query is answered with.
#[derive(Clone, Copy)]
pub struct View<'a> {
    /// The server.
    pub context: &'a Context,
    /// Snapshot that the answer comes from.
    pub at: &'a Snapshot,
    /// Rights of the caller.
    pub rights: &'a Rights,
}

impl Context {
    /// Creates a server with ACLs off.
    pub fn new(
        datacenter: GoStr,
        store: Arc<Store>,
        lot: Arc<Lot>,
        log: Arc<dyn Log>,
        leadership: Arc<dyn Leadership>,
    ) -> Self {
        let session_clock = SessionClock::new(Arc::clone(&store), SESSION_TTL_MIN);
        Self {
            datacenter,
            feed: Feed::new(&store),
            store,
            lot,
            node: GoStr::EMPTY,
            coordinates: Arc::default(),
            log,
            leadership,
            authorizers: Arc::new(AllowAll),
            session_clock,
            datacenters: None,
        }
    }

    /// Sets the node name.
    #[must_use]
    pub fn with_node(self, node: GoStr) -> Self {
        Self { node, ..self }
    }

    /// Sets the session clock. It must be the one that the log reports to.
    #[must_use]
    pub fn with_session_clock(self, session_clock: Arc<SessionClock>) -> Self {
        Self { session_clock, ..self }
    }

    /// Sets the source of known datacenters.
    #[must_use]
    pub fn with_datacenters(self, datacenters: Arc<dyn Datacenters>) -> Self {
        Self { datacenters: Some(datacenters), ..self }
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
        match self.authorizers.of(token) {
            Err(fault) if is_unresolved(&fault) => self.authorizers.fetch(token).await,
            resolved => resolved,
        }
    }

    /// Resolves the token of a running stream again.
    ///
    /// # Errors
    /// There is no such token any more.
    pub fn current_rights(&self, token: Option<&Token>) -> Result<Rights, Fault> {
        match self.authorizers.of(token) {
            Err(fault) if is_unresolved(&fault) => {
                self.authorizers.watching(token, &self.store.snapshot(), &mut WatchSet::off())
            }
            resolved => resolved,
        }
    }

    /// Checks that a request is for this datacenter. An empty name means this one.
    ///
    /// # Errors
    /// The request is for another datacenter, and there is no path to it.
    pub fn check_datacenter(&self, request: &impl RpcInfo) -> Result<(), Fault> {
        let datacenter = request.datacenter();
        if datacenter.as_bytes().is_empty() || *datacenter == self.datacenter {
            Ok(())
        } else {
            Err(WireText::NO_PATH_TO_DATACENTER.into())
        }
    }

    /// Checks that this server may answer a request: it is for this datacenter, and this server leads, or the caller takes an answer that
    /// may be old. A server passes a call on that was refused here: see [`Elsewhere`].
    ///
    /// # Errors
    /// The call is for another server.
    pub fn check_destination(&self, request: &impl RpcInfo) -> Result<(), Fault> {
        self.check_datacenter(request)?;
        if self.leadership.leads() || request.query_options().is_some_and(|options| self.may_answer_stale(options)) {
            Ok(())
        } else {
            Err(WireText::NO_LEADER.into())
        }
    }

    /// True if a follower may answer. It leaves a caller that has seen a later index to the leader, so that time never goes back.
    fn may_answer_stale(&self, options: &QueryOptions) -> bool {
        options.allow_stale
            && !options.require_consistent
            && self.leadership.last_contact().is_some()
            && (options.min_query_index <= 1 || options.min_query_index <= self.store.snapshot().index)
    }

    /// Confirmation that a request must wait for; `None`: it asks for no consistent read, or there is nobody to ask.
    pub(crate) fn confirmation(&self, request: &impl RpcInfo) -> Option<Confirmation> {
        request.query_options().filter(|options| options.require_consistent).and_then(|_| self.leadership.confirm())
    }
}

/// Server that a refused call is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Elsewhere {
    /// One of the datacenter that the request names.
    Datacenter,
    /// The leader of this datacenter.
    Leader,
}

impl Elsewhere {
    /// Reads the refusal of [`Context::check_destination`]. `None`: it is another fault. Nothing has changed then, so that the call may
    /// be made anywhere.
    pub fn of(fault: &Fault) -> Option<Self> {
        let text = fault.text.as_bytes();
        if text == WireText::NO_PATH_TO_DATACENTER.as_str().as_bytes() {
            Some(Self::Datacenter)
        } else {
            (text == WireText::NO_LEADER.as_str().as_bytes()).then_some(Self::Leader)
        }
    }
}
