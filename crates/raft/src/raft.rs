//! Handle of a running server.
use std::{
    fmt, io,
    ops::Range,
    sync::{
        Arc,
        atomic::Ordering::{Relaxed, SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use tokio::sync::watch;

use crate::{
    Change, Configuration, Connect, Entry, Error, FollowerProgress, Image, Options, Output, Position, Progress,
    StartError, StateMachine, Stream, View, node::Node, storage::Disk,
};

/// A server of a cluster. Clones refer to the same server, which runs until [`shutdown`](Self::shutdown).
///
/// Dropping the future of a request does not withdraw the request.
#[derive(Clone)]
pub struct Raft(Arc<Node>);

impl Raft {
    /// Opens the directory, applies the entries that are known to be committed, and starts the server's tasks on the
    /// current tokio runtime. A [`RaftRuntime`](crate::RaftRuntime) needs the least CPU. A `peers.json` in the
    /// directory replaces the configuration, and is removed.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start(
        options: Options,
        disk: Arc<dyn Disk>,
        connect: Arc<dyn Connect>,
        machine: Arc<dyn StateMachine>,
    ) -> Result<Self, StartError> {
        Node::start(options, disk, connect, machine).await.map(Self)
    }

    /// Serves a connection from another server until it closes or this server stops. The caller must have authenticated
    /// the peer, because Raft trusts it.
    ///
    /// # Errors
    /// The connection failed, or a request was refused: [`InvalidData`](io::ErrorKind::InvalidData) if it broke the protocol.
    pub async fn serve(&self, stream: impl Stream) -> io::Result<()> {
        self.0.serve(Box::new(stream)).await
    }

    /// Bootstraps a cluster. Either a single voter calls this, or several voters call it with the same servers.
    ///
    /// # Errors
    /// The server [has state](Self::has_state), or is not a voter in the configuration, or the configuration is
    /// invalid.
    pub async fn bootstrap(&self, configuration: Configuration) -> Result<(), Error> {
        self.0.detach(Arc::clone(&self.0).bootstrap(configuration)).await
    }

    /// True once the server has been part of a cluster.
    pub fn has_state(&self) -> bool {
        self.0.has_state()
    }

    /// Id of this server.
    pub fn id(&self) -> &str {
        &self.0.options.id
    }

    /// Current role, leader and servers.
    pub fn view(&self) -> View {
        self.0.view.borrow().clone()
    }

    /// Subscribes to changes of the role, the leader and the cluster's servers (the [`view`](Self::view)).
    ///
    /// The server blocks while you borrow a value from the receiver, so drop the borrow before you call any method of the server.
    pub fn watch(&self) -> watch::Receiver<View> {
        self.0.view.subscribe()
    }

    /// Signals whenever the role, the leader or the cluster's servers may have changed.
    ///
    /// It also signals when this server becomes ready to answer clients as the leader ([`serves`](Self::serves)), and when
    /// [`is_behind_leader`](Self::is_behind_leader) becomes true.
    ///
    /// A call that waits for a leader need not poll. There is no signal when `serves` becomes false only because no quorum has responded in
    /// time.
    pub fn leader_changes(&self) -> watch::Receiver<()> {
        self.0.leader_changes.subscribe()
    }

    /// Current positions in the log.
    pub fn progress(&self) -> Progress {
        let state = self.0.state();
        let followers = state.tenure.iter().flat_map(|tenure| &tenure.followers);
        let followers = followers.map(|(id, follower)| FollowerProgress {
            id: id.clone(),
            matched: follower.matched,
            last_contact: follower.answered.map(|stamp| state.now - stamp.at),
        });
        Progress {
            last: state.tail.last(),
            committed: state.committed.index,
            applied: if state.visible.index < state.applied.index { state.visible } else { state.applied },
            snapshot: state.snapshot_position(),
            followers: followers.collect(),
        }
    }

    /// True if this server is a leader that is ready for clients.
    ///
    /// It must have applied all that earlier leaders committed, have heard from a quorum within the lease duration, and not be transferring
    /// leadership or restoring a snapshot. It then accepts commands, and can [`confirm`](Self::confirm) reads. There is one exception: if
    /// the cluster's only voter cannot begin a term because its disk is full, this is true although commands are refused, so that reads
    /// keep working.
    pub fn serves(&self) -> bool {
        self.0.serves()
    }

    /// True if no other server can be the leader at this moment, so that a read needs no confirmation by a quorum.
    ///
    /// This server must be a ready leader ([`serves`](Self::serves)) that a quorum has recently promised not to replace (the leader lease).
    /// After a failed [`transfer`](Self::transfer), this can stay false for the rest of the term.
    pub fn leads(&self) -> bool {
        self.0.leads()
    }

    /// Returns how much longer this server may answer clients as the leader ([`serves`](Self::serves)) if no follower responds again, or
    /// zero if it may not now.
    ///
    /// A leadership transfer can end that earlier.
    pub fn lease_left(&self) -> Duration {
        self.0.lease_left()
    }

    /// Returns the time since this server last heard from a leader, or zero while it [serves](Self::serves) as the
    /// leader. Returns `None` if it has not heard from any leader since it started.
    pub fn last_contact(&self) -> Option<Duration> {
        if self.serves() {
            return Some(Duration::ZERO);
        }
        let state = self.0.state();
        state.confirmed_at().or(state.contact).map(|at| state.now - at)
    }

    /// True if the [`view`](Self::view) names a leader that has been silent for twice the heartbeat timeout. This happens just after
    /// this process was suspended, until Raft's timers have run.
    pub fn is_leader_overdue(&self) -> bool {
        self.0.state().is_leader_overdue()
    }

    /// True once the state machine has applied everything that the cluster had committed at some moment after this
    /// server started. Until then the state may be empty, or older than what this server returned before its restart.
    /// It becomes false again while this server [is behind its leader](Self::is_behind_leader).
    pub fn has_caught_up(&self) -> bool {
        let state = self.0.state();
        state.catch_up_to.is_some_and(|index| state.visible.index >= index) && !self.is_behind_leader()
    }

    /// True while this follower has received a snapshot that it does not yet know to be committed, or is fetching the
    /// log again after rolling such a snapshot back. Forward reads and permission checks to the leader during that
    /// time, and fail them if there is no leader. The local state may be older than what the leader has already
    /// returned to this server's clients.
    ///
    /// A snapshot reaches the state machine only once it is committed, because it may come from a
    /// [restore](Self::restore) that the cluster never commits. A hashicorp/raft leader sends no commit index between
    /// two snapshots. So under such a leader, a follower that is slower than the writes can keep its old state
    /// indefinitely.
    pub fn is_behind_leader(&self) -> bool {
        self.0.is_behind_leader.load(SeqCst)
    }

    /// Returns the age to report with a stale read, which is the [`last_contact`](Self::last_contact). Returns `None`
    /// if this server has not [caught up](Self::has_caught_up), and so must not serve stale reads.
    pub fn state_age(&self) -> Option<Duration> {
        self.last_contact().filter(|_| self.serves() || self.has_caught_up())
    }

    /// Appends a command. It is queued by this call, so commands keep the order of their calls. The future is ready when the command
    /// is on a quorum's disks and applied here.
    ///
    /// A newly elected leader keeps commands in the queue until it has applied all entries of earlier terms. So the state machine may
    /// still be behind at the time of this call. If you build a command from the current state, check [`serves`](Self::serves) first.
    ///
    /// # Errors
    /// After [`Error::LeadershipLost`], the command may or may not take effect. After any other error it does not.
    pub fn propose(
        &self,
        data: Bytes,
        extensions: Bytes,
    ) -> impl Future<Output = Result<(Position, Output), Error>> + Send + use<> {
        self.0.propose(Entry { data, extensions, ..Entry::proposed(Entry::COMMAND) })
    }

    /// Appends a barrier, and waits until it is applied with all entries before it.
    ///
    /// # Errors
    /// As [`propose`](Self::propose).
    pub async fn barrier(&self) -> Result<Position, Error> {
        self.0.serving_term().await?;
        Ok(self.0.propose(Entry::proposed(Entry::BARRIER)).await?.0)
    }

    /// Waits until this server's state machine has applied the entry at `index`. It works on leaders and followers alike.
    ///
    /// Use it to read your own write on a follower: pass the index that [`propose`](Self::propose) returned on the leader. The wait has
    /// no time limit, so wrap it in a timeout if this server may be cut off from its cluster.
    ///
    /// # Errors
    /// [`Error::Shutdown`] if this server has stopped, or stops during the wait.
    pub async fn wait_applied(&self, index: u64) -> Result<(), Error> {
        self.0.wait_for(|state| state.has_applied(index)).await
    }

    /// Confirms with a quorum that this server is still the leader, like Raft's read index protocol. A read of the
    /// state machine after that is linearizable, regardless of clocks. Concurrent callers share one round of
    /// heartbeats.
    ///
    /// # Errors
    /// This server does not lead, or stops leading.
    pub async fn confirm(&self) -> Result<(), Error> {
        if self.0.state().is_read_only() {
            return Ok(());
        }
        self.0.confirm_term(self.0.serving_term().await?).await
    }

    /// Adds, promotes, demotes or removes one server, and waits until that is committed. Changes are committed one at a time.
    ///
    /// A server gets a vote only after its log has caught up with the leader's commit index at the time of the request. So a new voter
    /// must be running. The leader adds it as a non-voter, waits for at most five heartbeat timeouts, and then promotes it. Other changes
    /// and transfers go ahead during that wait. A server that is a voter already is not checked.
    ///
    /// # Errors
    /// As [`propose`](Self::propose). [`Error::Refused`] if the new configuration fails [`Configuration::check`], or if a new voter did
    /// not catch up. A server whose promotion has failed stays a non-voter and goes on receiving the log: repeat the change, or remove it.
    pub async fn change(&self, change: Change) -> Result<(), Error> {
        self.0.detach(Arc::clone(&self.0).change(change)).await
    }

    /// Transfers leadership to the voter with the id `to`, or to the voter with the longest log. Pending commands
    /// complete first, and new ones are refused during the transfer.
    ///
    /// The `TimeoutNow` request that starts the other server's election may arrive even after the transfer has failed. So once it is sent,
    /// this server cannot rule out another leader for the rest of this term ([`leads`](Self::leads) is false), and must
    /// [`confirm`](Self::confirm) each read.
    ///
    /// # Errors
    /// This server does not lead, or no such voter took over within the heartbeat timeout.
    pub async fn transfer(&self, to: Option<&str>) -> Result<(), Error> {
        self.0.detach(Arc::clone(&self.0).transfer(to.map(str::to_owned))).await
    }

    /// While `reluctant` is true, this server does not campaign, so that another server becomes the leader. A reluctant
    /// server still campaigns after six heartbeat timeouts without a leader, since it may be the only server whose log
    /// can win.
    pub fn set_reluctant(&self, reluctant: bool) {
        self.0.state().reluctant = reluctant;
    }

    /// Replaces the options `snapshot_threshold` and `snapshot_interval`. The new interval applies after the current
    /// one has ended.
    pub fn set_snapshot_policy(&self, threshold: u64, interval: Duration) {
        *self.0.snapshot_policy.lock() = (threshold, interval);
    }

    /// Replaces the option `trailing_logs`, from the next compaction on.
    pub fn set_trailing_logs(&self, entries: u64) {
        self.0.trailing_logs.store(entries, Relaxed);
    }

    /// Takes a snapshot now, and begins to compact the log. Returns the snapshot's last entry.
    ///
    /// # Errors
    /// Nothing is applied yet, or the snapshot cannot be written.
    pub async fn snapshot(&self) -> Result<Position, Error> {
        let node = Arc::clone(&self.0);
        self.0.detach(async move { node.save_snapshot().await }).await
    }

    /// Replaces the state of the whole cluster by `image`, and waits until a quorum has it. The log continues at an
    /// index above `index`, in a new term. Either every server eventually gets the image or none does, and no state
    /// machine sees it before it is committed.
    ///
    /// # Errors
    /// After [`Error::LeadershipLost`], the restore may or may not take effect. After any other error it does not.
    pub async fn restore(&self, index: u64, image: Arc<dyn Image>) -> Result<(), Error> {
        self.0.detach(Arc::clone(&self.0).restore(index, image)).await
    }

    /// Reads the entries of `range` that the log still has.
    ///
    /// # Errors
    /// The log's files cannot be read. The server stops then.
    pub async fn entries(&self, range: Range<u64>) -> io::Result<Vec<Entry>> {
        self.0.read_all(range).await
    }

    /// Stops the server and closes its log. It does not transfer leadership, so call [`transfer`](Self::transfer) first
    /// to spare the cluster an election timeout.
    pub async fn shutdown(&self) {
        self.0.shutdown().await;
    }
}

impl fmt::Debug for Raft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Raft").field("id", &self.id()).finish_non_exhaustive()
    }
}
