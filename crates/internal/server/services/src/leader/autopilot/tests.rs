use proconsul_msgpack::Time;
use proconsul_structs::GoDuration;

use super::*;

const GRACE: u64 = FAILED_SERVER_GRACE.as_secs();
const STATS: ServerStats = ServerStats { last_contact: GoDuration::ZERO, last_term: 2, last_index: 1000 };

/// Servers with the ids 0, 1, …, of which 0 leads and observes.
struct Cluster {
    autopilot: Autopilot,
    seen: Observation,
}

type Edit = fn(&mut Cluster);

impl Cluster {
    fn of(voters: usize) -> Self {
        let seen = Observation {
            now: Instant::now(),
            time: Time::from_unix(0, 0),
            config: default_config(),
            leader: "0".to_owned(),
            leading: Some(2),
            peers: Vec::new(),
            members: Vec::new(),
        };
        let mut cluster = Self { autopilot: Autopilot::default(), seen };
        (0..voters).for_each(|_| cluster.add(true));
        cluster.state_after(0);
        cluster
    }

    fn join(&mut self) -> &mut Member {
        let id = self.seen.members.len();
        self.seen.members.push(Member { id: id.to_string(), address: format!("at-{id}"), ..Member::default() });
        &mut self.seen.members[id]
    }

    fn add(&mut self, voter: bool) {
        let Member { id, address, .. } = self.join().clone();
        self.seen.peers.push(Peer { id, address, voter, stats: Some(STATS), answers: true, meta: None });
    }

    fn fail(&mut self, server: usize) {
        self.seen.members[server].presence = Presence::Failed;
        self.seen.peers[server].answers = false;
        self.seen.peers[server].stats = None;
    }

    fn stats(&mut self, server: usize) -> &mut ServerStats {
        self.seen.peers[server].stats.as_mut().unwrap()
    }

    fn state_after(&mut self, seconds: u64) -> AutopilotState {
        self.seen.now += Duration::from_secs(seconds);
        self.seen.time = Time::from_unix(self.seen.time.unix().0 + i64::try_from(seconds).unwrap(), 0);
        self.autopilot.observe(&self.seen)
    }

    fn steps_after(&mut self, seconds: u64) -> String {
        self.state_after(seconds);
        let steps = self.autopilot.steps(&self.seen).into_iter().map(|step| match step {
            Step::Move(member) => format!("move {}", member.id),
            Step::Remove(peer, why) => format!("{why:?} {}", peer.id),
            Step::Promote(peer) => format!("promote {}", peer.id),
            Step::Add(member) => format!("add {}", member.id),
            Step::BootstrapConflict(new, other) => format!("conflict {} {}", new.id, other.id),
        });
        steps.collect::<Vec<_>>().join(", ")
    }
}

#[test]
fn health_needs_gossip_contact_term_and_index() {
    // Healthy, failure tolerance, ready servers.
    let table: &[(&str, Edit, (bool, i64, usize))] = &[
        ("all is well", |_| {}, (true, 1, 3)),
        ("lag at the limit", |c| c.stats(1).last_index = 750, (true, 1, 3)),
        ("lag", |c| c.stats(1).last_index = 749, (false, 0, 3)),
        ("ahead", |c| c.stats(1).last_index = u64::MAX, (true, 1, 3)),
        ("old term", |c| c.stats(1).last_term = 1, (false, 0, 3)),
        ("late contact", |c| c.stats(1).last_contact = GoDuration(200_000_001), (false, 0, 3)),
        ("no contact", |c| c.stats(1).last_contact = GoDuration(-1), (false, 0, 3)),
        ("no stats", |c| c.seen.peers[1].stats = None, (false, 0, 3)),
        ("failed", |c| c.seen.members[1].presence = Presence::Failed, (false, 0, 2)),
        ("leaving", |c| c.seen.members[1].presence = Presence::Leaving, (true, 1, 3)),
        ("no leader", |c| c.seen.leader.clear(), (false, 0, 3)),
        ("no cluster", |c| c.seen.peers.clear(), (false, 0, 0)),
        ("two non-voters", |c| (0..2).for_each(|_| c.add(false)), (true, 1, 5)),
        ("five voters", |c| (0..2).for_each(|_| c.add(true)), (true, 2, 5)),
        (
            "non-voter that lags",
            |c| {
                c.add(false);
                c.stats(3).last_index = 1;
            },
            (false, 1, 3),
        ),
    ];
    for (name, edit, expected) in table {
        let mut cluster = Cluster::of(3);
        edit(&mut cluster);
        let state = cluster.state_after(1);
        assert_eq!((state.healthy, state.failure_tolerance, ready_servers(&state).count()), *expected, "{name}");
    }
}

#[test]
fn the_state_keeps_the_last_stats_and_the_time_of_the_last_change() {
    let mut cluster = Cluster::of(3);
    cluster.fail(1);
    cluster.state_after(5);
    let state = cluster.state_after(5);
    assert_eq!(state.voters.unwrap(), ["0", "2", "1"]);
    let shown: Vec<_> = state.servers.unwrap().values().map(|it| (it.health.stable_since.unix().0, it.stats)).collect();
    assert_eq!(shown, [(0, STATS), (5, STATS), (0, STATS)]);
}

#[test]
fn steps_come_at_once_or_after_their_time() {
    // Steps at once, and after the grace time.
    let table: &[(&str, &[Edit], [&str; 2])] = &[
        ("all is well", &[], ["", ""]),
        ("new member", &[|c| _ = c.join()], ["add 3"; 2]),
        ("seen by a follower", &[|c| _ = c.join(), |c| c.seen.leading = None], ["", ""]),
        ("leaving member", &[|c| c.join().presence = Presence::Leaving], ["", ""]),
        ("one bootstrap flag", &[|c| c.join().bootstrap = true], ["add 3"; 2]),
        ("two flags", &[|c| c.join().bootstrap = true, |c| c.seen.members[1].bootstrap = true], ["conflict 3 1"; 2]),
        ("non-voter", &[|c| c.add(false)], ["", "promote 3"]),
        ("read replica", &[|c| c.add(false), |c| c.seen.members[3].read_replica = true], ["", ""]),
        ("withheld stats", &[|c| c.add(false), |c| c.seen.peers[3].stats = None], ["", ""]),
        ("new address", &[|c| c.seen.members[1].address = "new".into()], ["move 1"; 2]),
        ("new id", &[|c| c.fail(1), |c| c.join().address = "at-1".into()], ["AddressTaken 1"; 2]),
        ("two living at one address", &[|c| c.join().address = "at-1".into()], ["", ""]),
        ("left", &[|c| c.seen.members[1].presence = Presence::Left, |c| c.seen.config.min_quorum = 3], ["Left 1"; 2]),
        ("the leader left", &[|c| c.seen.members[0].presence = Presence::Left], ["", ""]),
        ("left, but needed", &[|c| c.seen.members[1].presence = Presence::Left, |c| c.fail(2)], ["", "Failed 2"]),
        ("reaped", &[|c| c.seen.members.truncate(2), |c| c.seen.config.cleanup_dead_servers = false], ["Left 2"; 2]),
        ("failed", &[|c| c.fail(1)], ["", "Failed 1"]),
        ("failed in gossip only", &[|c| c.seen.members[1].presence = Presence::Failed], ["", ""]),
        ("failed in Raft only", &[|c| c.seen.peers[1].answers = false], ["", ""]),
        ("failed majority", &[|c| c.fail(1), |c| c.fail(2)], ["", ""]),
        ("no clean-up", &[|c| c.fail(1), |c| c.seen.config.cleanup_dead_servers = false], ["", ""]),
        ("min_quorum kept", &[|c| c.fail(1), |c| c.seen.config.min_quorum = 2], ["", "Failed 1"]),
        ("min_quorum reached", &[|c| c.fail(1), |c| c.seen.config.min_quorum = 3], ["", ""]),
        ("failed non-voter", &[|c| c.add(false), |c| c.fail(3), |c| c.seen.config.min_quorum = 5], ["Failed 3"; 2]),
        ("never in gossip", &[|c| c.add(true), |c| c.seen.members.truncate(3)], ["", ""]),
        ("never heard of", &[|c| c.add(true), |c| c.fail(3), |c| c.seen.members.truncate(3)], ["Failed 3"; 2]),
    ];
    for (name, edits, expected) in table {
        let mut cluster = Cluster::of(3);
        edits.iter().for_each(|edit| edit(&mut cluster));
        assert_eq!([cluster.steps_after(1), cluster.steps_after(GRACE)], *expected, "{name}");
    }
}

#[test]
fn three_responding_voters_end_only_the_grace_of_a_failed_server() {
    // The number of voters, of which server 1 has failed, and the steps at once.
    let table: &[(&str, usize, Edit, &str)] = &[
        ("two respond", 3, |_| {}, ""),
        ("three respond", 4, |_| {}, "Failed 1"),
        ("the third has no vote", 3, |c| c.add(false), ""),
        ("the third is silent", 4, |c| c.seen.peers[2].answers = false, ""),
        ("three are no majority", 7, |c| (2..5).for_each(|server| c.fail(server)), ""),
        ("alive in gossip", 5, |c| c.seen.members[1].presence = Presence::Alive, ""),
        ("responds in Raft", 5, |c| c.seen.peers[1].answers = true, ""),
        ("no clean-up", 5, |c| c.seen.config.cleanup_dead_servers = false, ""),
        ("min_quorum", 5, |c| c.seen.config.min_quorum = 5, ""),
    ];
    for (name, voters, edit, expected) in table {
        let mut cluster = Cluster::of(*voters);
        cluster.fail(1);
        edit(&mut cluster);
        assert_eq!(cluster.steps_after(1), *expected, "{name}");
    }
}

#[test]
fn each_retired_server_is_removed_before_the_next_one_stops() {
    let mut cluster = Cluster::of(6);
    for (old, term) in [(5, 3), (4, 4), (3, 5)] {
        cluster.fail(old);
        cluster.seen.leading = Some(term);
        assert_eq!(cluster.steps_after(1), format!("Failed {old}"));
        cluster.seen.peers.pop();
    }
    cluster.fail(2);
    assert_eq!([1, GRACE].map(|seconds| cluster.steps_after(seconds)), ["", "Failed 2"]);
}

#[test]
fn stabilisation_begins_anew_after_bad_health() {
    let mut cluster = Cluster::of(1);
    cluster.add(false);
    cluster.state_after(0);
    cluster.stats(1).last_index = 1;
    cluster.state_after(9);
    *cluster.stats(1) = STATS;
    assert_eq!([1, 9, 1].map(|seconds| cluster.steps_after(seconds)), ["", "", "promote 1"]);
}

#[test]
fn a_short_absence_costs_no_vote_and_each_term_counts_anew() {
    let mut cluster = Cluster::of(3);
    cluster.fail(1);
    assert_eq!([0, 30].map(|seconds| cluster.steps_after(seconds)), ["", ""]);
    cluster.seen.peers[1].answers = true;
    cluster.state_after(1);
    cluster.fail(1);
    assert_eq!([1, GRACE - 1].map(|seconds| cluster.steps_after(seconds)), ["", ""]);
    cluster.seen.leading = Some(4);
    assert_eq!([1, GRACE - 1, 1].map(|seconds| cluster.steps_after(seconds)), ["", "", "Failed 1"]);
}

#[test]
fn a_new_voter_replaces_one_that_failed_before() {
    let mut cluster = Cluster::of(4);
    cluster.add(false);
    cluster.state_after(1);
    cluster.seen.peers[4].voter = true;
    cluster.state_after(1);
    cluster.fail(1);
    cluster.fail(2);
    cluster.add(false);
    assert_eq!(cluster.steps_after(1), "Failed 1, Failed 2");
    cluster.seen.peers[5].voter = true;
    assert_eq!(cluster.steps_after(1), "Replaced 1, Replaced 2");
    cluster.seen.peers.remove(1);
    assert_eq!(cluster.steps_after(1), "Failed 2");
}

#[test]
fn a_living_server_that_an_operator_removed_stays_out_for_a_while() {
    let mut cluster = Cluster::of(3);
    cluster.autopilot.hold_off("2", cluster.seen.now);
    cluster.seen.peers.pop();
    assert_eq!([REMOVAL_HOLD.as_secs() - 1, 1].map(|seconds| cluster.steps_after(seconds)), ["", "add 2"]);
}
