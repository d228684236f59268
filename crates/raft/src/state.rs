//! The state that a server's tasks share, and the decisions that are based on it, such as whether to grant a vote.
use std::{collections::VecDeque, sync::Arc, time::Duration};

use tokio::time::Instant;

use crate::{
    Configuration, Entry, Position, Role, Server, View,
    leaderless::Leaderless,
    storage::{SnapshotMeta, Vote, promises::Floor},
    tail::Tail,
    tenure::{Follower, Stamp, Tenure},
    timing::Timing,
    wire::{AppendEntriesRequest, Header, VoteRequest},
};

/// A configuration with the position of its entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConfigurationAt {
    pub(crate) at: Position,
    pub(crate) configuration: Arc<Configuration>,
}

/// State of a Raft server. openraft's storage callbacks update the vote and the log here before openraft reports the change to any peer.
#[derive(Debug)]
pub(crate) struct State {
    own: Header,
    timing: Timing,
    random: fastrand::Rng,
    /// The current time, as read when the state was last locked.
    pub(crate) now: Instant,
    pub(crate) vote: Vote,
    /// True if the candidate in `vote` is known to have won the election.
    pub(crate) decided: bool,
    pub(crate) tail: Tail,
    pub(crate) committed: Position,
    /// Last entry that openraft counts as applied.
    pub(crate) applied: Position,
    /// Last entry that the state machine reflects. It is behind `applied` while a received snapshot is not loaded yet, because it may be
    /// uncommitted. It is ahead of `applied` while the server fetches the log again after discarding an uncommitted snapshot.
    pub(crate) visible: Position,
    /// True while this server restores a snapshot, which it withholds from the state machine until it has won the next term.
    pub(crate) is_restoring: bool,
    /// Where this server's log ended before the server discarded it together with an uncommitted snapshot. The server votes as if it still
    /// had that log, so that it helps elect no leader that lacks entries which it has acknowledged.
    pub(crate) floor: Floor,
    /// Newest snapshot of applied entries.
    pub(crate) snapshot: Option<SnapshotMeta>,
    pub(crate) applied_servers: ConfigurationAt,
    /// Configurations in the log that are not applied yet.
    unapplied_servers: VecDeque<ConfigurationAt>,
    /// `Some` while this server is the elected leader.
    pub(crate) tenure: Option<Tenure>,
    /// The leader of this term if that is another server. It is cleared when the election timer fires.
    pub(crate) leader: Option<Header>,
    /// Term of the last AppendEntries request that openraft accepted, and the position up to which that request showed the log to match.
    pub(crate) acknowledged: Option<(u64, Position)>,
    /// Term of a leader that this server has heard but cannot follow, because a full disk keeps it from storing the new
    /// term. It is 0 if there is none.
    overheard_term: u64,
    /// Last time at which this server heard from a leader, or was itself confirmed as the leader by a quorum.
    pub(crate) contact: Option<Instant>,
    started: Instant,
    /// End of the lease that this server may have granted before its restart, to the candidate in `vote`. Until then it
    /// neither campaigns nor votes for another server.
    inherited_lease: Instant,
    /// How long this server promises, in each response to its leader, not to vote for another server (the leader lease). At least this
    /// duration is stored on disk, so that the server can keep the promise after a restart.
    pub(crate) granted_lease: Duration,
    /// Time of the next campaign.
    pub(crate) campaign_at: Instant,
    /// Elections that this server began since it last had a leader.
    pub(crate) elections: u32,
    /// `Some` while the election timer keeps firing without a leader being found.
    pub(crate) leaderless: Option<Leaderless>,
    /// Term in which the leader asked this server to campaign, to transfer leadership.
    pub(crate) invited: u64,
    pub(crate) reluctant: bool,
    /// The cluster's commit index when this server first learnt it after starting. The server has caught up once it has
    /// applied that index.
    pub(crate) catch_up_to: Option<u64>,
    /// Last term whose leader's log contradicted this server's committed entries. That error is logged once in each
    /// term.
    pub(crate) contradicted_in: Option<u64>,
    /// Error of the write to the log that is being retried.
    pub(crate) disk_error: Option<String>,
    pub(crate) stopped: bool,
    pub(crate) failure: Option<Arc<str>>,
    /// The role, term, leader, configuration or failure may have changed, so subscribers must be sent a new [`View`].
    pub(crate) view_changed: bool,
}

impl State {
    pub(crate) fn new(own: Header, timing: Timing, seed: u64, vote: Vote, tail: Tail, now: Instant) -> Self {
        Self {
            own,
            timing,
            random: fastrand::Rng::with_seed(seed),
            now,
            vote,
            decided: false,
            tail,
            committed: Position::default(),
            applied: Position::default(),
            visible: Position::default(),
            is_restoring: false,
            floor: Floor::default(),
            snapshot: None,
            applied_servers: ConfigurationAt::default(),
            unapplied_servers: VecDeque::new(),
            tenure: None,
            leader: None,
            acknowledged: None,
            overheard_term: 0,
            contact: None,
            started: now,
            inherited_lease: now,
            granted_lease: Duration::ZERO,
            campaign_at: now,
            elections: 0,
            leaderless: None,
            invited: 0,
            reluctant: false,
            catch_up_to: None,
            contradicted_in: None,
            disk_error: None,
            stopped: false,
            failure: None,
            view_changed: true,
        }
    }

    /// Keeps a promise that this server may have made to a leader just before restarting: not to campaign or vote for another server for
    /// the duration `lease`.
    pub(crate) fn inherit_lease(&mut self, lease: Duration) {
        if !self.vote.candidate.is_empty() && self.vote.candidate != self.own.id {
            // Wait 10% longer than the promised time, because the leader's clock may run slower than this server's.
            self.inherited_lease = self.now + self.timing.lease.max(lease) * 11 / 10;
        }
        self.granted_lease = self.timing.lease.min(lease);
    }

    /// Decides on a pre-vote. After granting one, this server delays its own campaign, so that two elections do not split the vote.
    pub(crate) fn answer_pre_vote(&mut self, request: &VoteRequest, voter_id: &str) -> bool {
        let granted = self.would_vote(request, voter_id);
        if granted {
            self.campaign_at = self.campaign_at.max(self.now + self.timing.step / 2);
        }
        granted
    }

    /// Highest index that this server has applied and that every responsive follower has. No entry up to it is likely to be read again.
    pub(crate) fn settled_index(&self) -> u64 {
        let followers = self.tenure.iter().flat_map(|tenure| tenure.followers.values());
        let responsive =
            followers.filter(|it| it.answered.is_some_and(|stamp| self.now < stamp.at + self.timing.timeout));
        responsive.map(|follower| follower.matched).fold(self.applied.index, u64::min)
    }

    /// True if a request has no entries and no new commit index, and only repeats the previous request that openraft has acknowledged. A
    /// leader sends an idle follower up to ten of these a second, and they are answered without calling openraft.
    pub(crate) fn is_repetition(&self, request: &AppendEntriesRequest, commit: Option<Position>) -> bool {
        request.entries.is_empty()
            && self.acknowledged == Some((request.term, request.previous()))
            && self.vote.term == request.term
            && self.tail.has(request.previous())
            && commit.is_none_or(|commit| commit <= self.committed)
    }

    /// Newest configuration in the log. In Raft, a configuration takes effect as soon as it is appended, before it is
    /// committed.
    pub(crate) fn servers(&self) -> &ConfigurationAt {
        self.unapplied_servers.back().unwrap_or(&self.applied_servers)
    }

    pub(crate) fn configuration(&self) -> &Arc<Configuration> {
        &self.servers().configuration
    }

    pub(crate) fn snapshot_position(&self) -> Position {
        self.snapshot.as_ref().map(|meta| meta.last).unwrap_or_default()
    }

    /// True if this server is the only voter.
    pub(crate) fn is_alone(&self) -> bool {
        self.configuration().voters().map(|server| &server.id).eq([&self.own.id])
    }

    /// True if this server is the only voter, and no change of the servers is under way.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.is_alone() && self.unapplied_servers.is_empty()
    }

    /// True if this server serves reads although it cannot begin a term, as its disk is full. It is the only voter, so nothing is
    /// committed without it, and its state machine has the entries of all earlier terms.
    pub(crate) fn is_read_only(&self) -> bool {
        self.disk_error.is_some()
            && self.is_sole_voter()
            && self.vote.candidate == self.own.id
            && self.visible == self.applied
            && self.tail.position(self.applied.index + 1).is_none_or(|next| next.term == self.vote.term)
            && !self.stopped
    }

    /// Returns true if this server may campaign. A server whose removal as a voter is not committed yet still may,
    /// because it may be the only server whose log can win.
    pub(crate) fn is_eligible(&self) -> bool {
        (self.configuration().is_voter(&self.own.id) || self.applied_servers.configuration.is_voter(&self.own.id))
            && self.tail.last() >= self.floor.position()
    }

    /// Returns the leader state for `term`, if this server leads that term.
    pub(crate) fn tenure_of(&mut self, term: u64) -> Option<&mut Tenure> {
        self.tenure.as_mut().filter(|_| self.vote.term == term)
    }

    /// The follower with `id`, if this server leads `term`.
    pub(crate) fn follower(&mut self, term: u64, id: &str) -> Option<&mut Follower> {
        self.tenure_of(term)?.followers.get_mut(id)
    }

    /// Returns a random duration below `most`.
    pub(crate) fn jitter(&mut self, most: Duration) -> Duration {
        most.mul_f64(self.random.f64())
    }

    /// Schedules the next campaign for `after` plus a random fraction of `spread` from now.
    pub(crate) fn campaign_in(&mut self, after: Duration, spread: Duration) {
        self.campaign_at = (self.now + after).max(self.inherited_lease) + self.jitter(spread);
    }

    /// Schedules the first campaign after a start. A pre-vote cannot depose a healthy leader, so it need not wait for a
    /// timeout.
    pub(crate) fn campaign_soon(&mut self, pre_vote: bool) {
        self.leaderless = None;
        let wait = if pre_vote { self.timing.step * 2 } else { self.timing.timeout };
        if self.is_alone() {
            self.campaign_at = self.inherited_lease.max(self.now);
        } else {
            self.campaign_in(wait, wait);
        }
        self.view_changed = true;
    }

    /// Records the vote that openraft is saving. Returns true if it differs from the vote on disk.
    pub(crate) fn set_vote(&mut self, vote: Vote, decided: bool) -> bool {
        let is_new = vote != self.vote;
        let has_won = decided && vote.candidate == self.own.id && !self.stopped;
        (self.vote, self.decided, self.leader, self.overheard_term) = (vote, decided, None, 0);
        // Once another leader has won an election, this server's promise from before its restart not to vote against the old leader is
        // void. If the vote is unchanged, the same leader still relies on that promise.
        if decided && is_new {
            self.inherited_lease = self.now;
        }
        if let Some(confirmed) = self.tenure.take().and_then(|ended| ended.confirmed) {
            self.contact = Some(confirmed.at);
        }
        if has_won {
            (self.tenure, self.elections, self.leaderless) = (Some(Tenure::new(self.now)), 0, None);
        } else if self.vote.candidate != self.own.id {
            self.campaign_in(self.timing.lease, self.timing.lease);
        }
        self.servers_changed();
        is_new
    }

    /// Records a request from the leader, and postpones the next campaign. Returns false if the sender is not known to
    /// lead the current term.
    pub(crate) fn heard(&mut self, term: u64, from: &Header) -> bool {
        if !(self.decided && self.vote.term == term && self.vote.candidate == from.id) {
            return false;
        }
        if self.leader.as_ref() != Some(from) || self.overheard_term > 0 {
            (self.leader, self.overheard_term, self.view_changed) = (Some(from.clone()), 0, true);
        }
        (self.contact, self.elections, self.leaderless) = (Some(self.now), 0, None);
        self.campaign_in(self.timing.timeout, self.timing.timeout / 4);
        true
    }

    /// Remembers `from` as the leader of `term` although this server cannot follow it, because its disk is too full to store the new term.
    /// Client calls can then still be forwarded to that leader.
    pub(crate) fn overheard(&mut self, term: u64, from: &Header) {
        if self.tenure.is_none() && term >= self.known_term() {
            self.view_changed |= self.leader.as_ref() != Some(from) || self.overheard_term != term;
            (self.leader, self.overheard_term, self.leaderless) = (Some(from.clone()), term, None);
            self.campaign_in(self.timing.timeout, self.timing.timeout / 4);
        }
    }

    /// True if this follower has not heard its leader for twice the heartbeat timeout.
    ///
    /// It is always false while this server's disk is too full to store the leader's new term, because that leader's requests do not update
    /// `contact`.
    pub(crate) fn is_leader_overdue(&self) -> bool {
        let follows = self.leader.is_some() && self.tenure.is_none() && self.overheard_term == 0;
        follows && self.contact.is_some_and(|contact| contact + self.timing.timeout * 2 < self.now)
    }

    /// See [`Raft::is_behind_leader`](crate::Raft::is_behind_leader). The server that performs a restore does not count
    /// as behind, because it was the latest leader and has applied every entry before the restored snapshot.
    pub(crate) fn is_behind_leader(&self) -> bool {
        self.visible.index != self.applied.index && !self.is_restoring
    }

    /// True if the state machine reflects the committed log up to `index`.
    pub(crate) fn has_applied(&self, index: u64) -> bool {
        // A server loads its newest snapshot at startup. Until a leader confirms it, that snapshot may come from a restore that the
        // cluster never committed, and then its index says nothing about the cluster's log.
        let is_unconfirmed = self.catch_up_to.is_none() && self.may_roll_back();
        self.visible.index >= index && !is_unconfirmed
    }

    /// Returns the latest term that this server has entered, or has heard of from a leader but could not store because its disk is full.
    fn known_term(&self) -> u64 {
        self.vote.term.max(self.overheard_term)
    }

    pub(crate) fn forget_leader(&mut self) {
        self.view_changed |= self.leader.take().is_some();
    }

    /// Records that a follower has answered the request with `stamp` in `term`, the lease that it grants, and the index that
    /// its log matches up to.
    pub(crate) fn answered(&mut self, term: u64, id: &str, stamp: Stamp, lease: Duration, matched: Option<u64>) {
        let configuration = Arc::clone(self.configuration());
        let Some(tenure) = self.tenure.as_mut().filter(|_| self.vote.term == term) else { return };
        let Some(follower) = tenure.followers.get_mut(id) else { return };
        if follower.answered <= Some(stamp) {
            (follower.answered, follower.lease) = (Some(stamp), lease.min(self.timing.lease));
        }
        // An answer to earlier entries may arrive after a snapshot has brought the follower further.
        follower.matched = follower.matched.max(matched.unwrap_or_default());
        if matched >= Some(self.committed.index) {
            follower.snapshots_in_a_row = 0;
        }
        tenure.count(&self.own.id, &configuration, self.now);
    }

    /// Returns the time at which a quorum last confirmed this leader, or `None` if that has not happened or this server
    /// is not the leader.
    pub(crate) fn confirmed_at(&self) -> Option<Instant> {
        let confirmed = self.tenure.as_ref()?.confirmed?;
        Some(if self.is_alone() { self.now } else { confirmed.at })
    }

    /// True if this server leads, is not paused for a leadership transfer or a restore, and has applied an entry of its own term, and with
    /// it all that earlier leaders committed.
    pub(crate) fn is_serving(&self) -> bool {
        self.tenure.as_ref().is_some_and(|tenure| !tenure.paused) && self.applied.term == self.vote.term
    }

    /// True if this server has been without a leader for much longer than an election normally takes.
    pub(crate) fn is_long_without_leader(&self) -> bool {
        self.tenure.is_none() && self.now >= self.contact.unwrap_or(self.started) + self.timing.reluctance
    }

    /// Returns true if this server would grant a vote or pre-vote, provided that it has not voted for another server in
    /// that term.
    ///
    /// The candidate must belong to this cluster, and its term and log must be at least as recent as this server's.
    /// This server must be able to write the vote to disk, and must not have heard from another leader within
    /// `Timing::promise`, unless that leader is transferring leadership.
    ///
    /// `voter_id` is the id that the candidate expects this server to have. Consul's servers send none, and it is empty
    /// then.
    pub(crate) fn would_vote(&self, request: &VoteRequest, voter_id: &str) -> bool {
        let (candidate, last) = (&request.header.id, self.tail.last().max(self.floor.position()));
        // The candidate may have been promoted to voter by entries that this server lacks, and may need this server for
        // a quorum. It proves its membership by knowing this server's id: another cluster on the same addresses has
        // other ids.
        let is_vouched = voter_id == self.own.id
            && request.last() > last
            && (self.configuration().server(candidate).is_some() || self.is_long_without_leader());
        let is_member = (voter_id.is_empty() || voter_id == self.own.id) && (self.trusts(candidate) || is_vouched);
        let leader_seen = match (&self.tenure, &self.leader) {
            (Some(tenure), _) => self.confirmed_at().or(Some(tenure.since)),
            (None, Some(leader)) if leader.id != *candidate => self.contact,
            (None, _) => None,
        };
        let has_leader = leader_seen.is_some_and(|at| self.now < at + self.timing.promise)
            || self.now < self.inherited_lease && *candidate != self.vote.candidate;
        is_member
            && (request.leadership_transfer || !has_leader)
            && request.term >= self.vote.term
            && request.last() >= last
            && self.disk_error.is_none()
    }

    /// True if the server with `id` needs no evidence of belonging to this cluster: it is a voter, or this server has
    /// no cluster. A non-voter does need it, because autopilot adds every server that it finds in gossip, even one of
    /// another cluster.
    pub(crate) fn trusts(&self, id: &str) -> bool {
        match self.configuration() {
            known if known.servers.is_empty() => {
                self.floor.voters.is_empty() || self.floor.voters.iter().any(|it| it == id)
            }
            known => known.is_voter(id),
        }
    }

    /// True if one of the voters in `other` is this server or a voter that this server knows. No other cluster's
    /// configuration has such a voter.
    pub(crate) fn shares_voter(&self, other: &Configuration) -> bool {
        other.voters().any(|voter| voter.id == self.own.id || self.trusts(&voter.id))
    }

    /// True if the log begins at a snapshot, and no later entry is known to be committed. The snapshot may then be one that the cluster
    /// never committed: a restored backup, or the result of a `peers.json` recovery. It is false on the cluster's only voter.
    pub(crate) fn may_roll_back(&self) -> bool {
        self.committed.index > 0
            && !self.is_alone()
            && self.committed == self.snapshot_position()
            && (self.tail.start() == self.committed || !self.tail.has(self.committed))
    }

    /// Forgets log and snapshot. The vote stays, and so does the state machine.
    pub(crate) fn roll_back(&mut self) {
        (self.tail, self.committed, self.applied, self.snapshot, self.applied_servers) = Default::default();
        self.unapplied_servers.clear();
        // openraft is restarted next, and then knows no leader. Forget the leader here too, so that its next request is passed to openraft
        // instead of being answered from this state.
        (self.decided, self.leader, self.acknowledged) = (false, None, None);
        self.inherited_lease = self.inherited_lease.max(self.now + self.timing.promise);
        self.servers_changed();
    }

    /// True if a log with an entry at `position` cannot contain the entries that this server considers committed.
    pub(crate) fn contradicts(&self, position: Position) -> bool {
        if position.index > self.committed.index {
            return position.term < self.committed.term;
        }
        position.term > self.committed.term
            || self.tail.has(self.committed) && self.tail.position(position.index).is_some_and(|own| own != position)
    }

    /// Returns the last entry that a request shows to be committed. hashicorp/raft sends only a commit index, which may
    /// lie beyond the entries that are known to match, so it is capped at the end of the request.
    pub(crate) fn commit_of(&self, request: &AppendEntriesRequest) -> Option<Position> {
        let index = request.leader_commit_index.min(request.covered().index);
        match index.checked_sub(request.prev_log_entry + 1) {
            Some(offset) => request.entries.get(offset as usize).map(Entry::position),
            None => self.tail.position(index).filter(|_| index > 0 && self.tail.has(request.previous())),
        }
    }

    /// Appends an entry to the log.
    pub(crate) fn push(&mut self, entry: Entry) {
        self.note_configuration(&entry);
        self.tail.push(entry);
    }

    /// Records the configuration of an entry that is not applied yet, if it has one.
    pub(crate) fn note_configuration(&mut self, entry: &Entry) {
        if let Some(configuration) = entry.configuration() {
            self.unapplied_servers
                .push_back(ConfigurationAt { at: entry.position(), configuration: configuration.into() });
            self.servers_changed();
        }
    }

    pub(crate) fn truncate_after(&mut self, last: Position) {
        self.tail.truncate_after(last);
        self.unapplied_servers.retain(|servers| servers.at.index <= last.index);
        self.servers_changed();
    }

    pub(crate) fn set_applied(&mut self, applied: Position) {
        (self.applied, self.committed) = (applied, self.committed.max(applied));
        // A leader has caught up once it has applied an entry of its own term. `catch_up_to` is set only now, and not at the election,
        // because a later leader may truncate the log below this leader's first entry.
        if self.is_serving() {
            self.catch_up_to.get_or_insert(applied.index);
        }
        if let Some(tenure) = &self.tenure
            && applied.term == self.vote.term
        {
            tenure.established.set();
        }
        let done = self.unapplied_servers.partition_point(|servers| servers.at.index <= applied.index);
        if let Some(servers) = self.unapplied_servers.drain(..done).next_back() {
            self.applied_servers = servers;
        }
    }

    /// Records that the log now continues after a snapshot.
    pub(crate) fn set_installed(&mut self, meta: SnapshotMeta) {
        self.set_applied(meta.last);
        self.applied_servers =
            ConfigurationAt { at: meta.configuration_at, configuration: meta.configuration.clone().into() };
        self.snapshot = Some(meta);
        self.servers_changed();
    }

    fn servers_changed(&mut self) {
        self.view_changed = true;
        let configuration = Arc::clone(self.configuration());
        if let Some(tenure) = &mut self.tenure {
            tenure.configure(&self.own.id, &configuration, self.now);
        }
    }

    pub(crate) fn view(&self) -> View {
        let (role, leader) = match &self.tenure {
            _ if self.stopped => (Role::Shutdown, None),
            Some(_) => (Role::Leader, Some(&self.own)),
            None if self.is_read_only() => (Role::Follower, Some(&self.own)),
            None if self.overheard_term > 0 => (Role::Follower, self.leader.as_ref()),
            None if self.elections > 0 && self.vote.candidate == self.own.id => (Role::Candidate, None),
            None => (Role::Follower, self.leader.as_ref()),
        };
        View {
            role,
            term: self.known_term(),
            leader: leader.map(|leader| Server { id: leader.id.clone(), address: leader.addr.clone(), voter: true }),
            configuration: Arc::clone(self.configuration()),
            configuration_index: self.servers().at.index,
            failure: self.failure.clone(),
        }
    }
}
