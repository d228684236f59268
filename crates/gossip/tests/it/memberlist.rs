//! Pools of memberlists on a virtual network.
use std::time::Duration;

use proconsul_gossip::{Config, Identity, Keyring, Memberlist, Refusal, State};

use crate::network::{Network, address};

const MINUTE: Duration = Duration::from_secs(60);

type Pool = Network<Memberlist<()>>;

fn add(pool: &mut Pool, name: &str, config: Config) -> usize {
    let seed = pool.members.len() as u64;
    pool.add(|address, now| {
        let identity = Identity { name: name.into(), address, protocol: 2, delegate_versions: [0; 3] };
        Memberlist::new(identity, config, (), seed, now)
    })
}

/// Makes a pool whose members joined the first one.
fn pool_of(members: usize, config: &Config) -> Pool {
    let mut pool = Network::new(1);
    for number in 0..members {
        let place = add(&mut pool, &format!("n{number}"), config.clone());
        if place > 0 {
            pool.with(place, |list, now| list.join(address(0), None, now));
        }
    }
    let all = |pool: &Pool| pool.members.iter().all(|list| list.alive_count() == members);
    assert!(pool.run_until(MINUTE, all).is_some(), "all know all");
    pool
}

fn state(pool: &Pool, at: usize, of: &str) -> Option<State> {
    pool.members[at].member(of).map(|(_, state, _)| state)
}

/// Waits until all members but `of` see it in this state.
fn all_see(pool: &mut Pool, of: usize, wanted: State) -> Duration {
    let name = format!("n{of}");
    let others: Vec<usize> =
        (0..pool.members.len()).filter(|place| *place != of && pool.sides[*place].is_some()).collect();
    let seen = pool.run_until(3 * MINUTE, |pool| others.iter().all(|at| state(pool, *at, &name) == Some(wanted)));
    seen.unwrap_or_else(|| panic!("{name} is not {wanted:?} for all"))
}

#[test]
fn a_member_that_stops_is_found_dead_by_all() {
    let mut pool = pool_of(20, &Config::lan());
    pool.sides[7] = None;
    let time = all_see(&mut pool, 7, State::Dead);
    assert!(time < Duration::from_secs(40), "{time:?}");
    assert!(
        pool.members[0].failed_probe("n7").is_some()
            || pool.members.iter().any(|list| list.failed_probe("n7").is_some())
    );
    // It comes back with its old state, and refutes.
    pool.sides[7] = Some(0);
    pool.with(7, |list, now| list.join(address(0), None, now));
    all_see(&mut pool, 7, State::Alive);
}

#[test]
fn a_member_that_leaves_is_not_held_for_dead() {
    let mut pool = pool_of(5, &Config::lan());
    pool.with(3, |list, now| list.leave(1, now));
    let told = pool.run_until(MINUTE, |pool| (0..5).all(|at| state(pool, at, "n3") == Some(State::Left)));
    assert!(told.is_some());
    assert_eq!(pool.members[3].finished().collect::<Vec<_>>(), [1], "it knows that others were told");
}

#[test]
fn a_cut_off_member_that_others_suspect_refutes_in_time() {
    let mut pool = pool_of(10, &Config::lan());
    pool.sides[4] = Some(1);
    let suspected = |pool: &Pool| state(pool, 0, "n4") == Some(State::Suspect);
    assert!(pool.run_until(MINUTE, suspected).is_some());
    pool.sides[4] = Some(0);
    all_see(&mut pool, 4, State::Alive);
    pool.run(MINUTE);
    assert_eq!(state(&pool, 0, "n4"), Some(State::Alive));
}

#[test]
fn lost_packets_alone_fail_nobody() {
    let mut pool = pool_of(50, &Config::lan());
    pool.loss = 0.05;
    pool.run(5 * MINUTE);
    assert!(pool.members.iter().all(|list| list.alive_count() == 50));
}

#[test]
fn a_pool_moves_to_encryption_without_a_stop() {
    let key = Keyring::new([[7; 32]]).unwrap();
    let clear = Config::lan();
    let reads = Config { keyring: key.clone(), verify_incoming: false, verify_outgoing: false, ..Config::lan() };
    let writes = Config { verify_outgoing: true, ..reads.clone() };
    let strict = Config { verify_incoming: true, ..writes.clone() };
    let understand = |one: &Config, other: &Config| {
        let mut pool = Network::new(1);
        add(&mut pool, "n0", one.clone());
        add(&mut pool, "n1", other.clone());
        pool.with(1, |list, now| list.join(address(0), None, now));
        pool.run(Duration::from_secs(20));
        pool.members.iter().all(|list| list.alive_count() == 2)
    };
    assert!(understand(&clear, &reads) && understand(&reads, &writes) && understand(&writes, &strict));
    assert!(!understand(&clear, &strict) && !understand(&reads, &strict));
}

#[test]
fn refusals_name_their_cause() {
    let with_key = |byte| Config { keyring: Keyring::new([[byte; 16]]).unwrap(), ..Config::lan() };
    for (here, there, refusal) in [
        (with_key(1), with_key(2), Refusal::OtherKey),
        (with_key(1), Config::lan(), Refusal::InClear),
        (Config::lan(), with_key(1), Refusal::Encrypted),
    ] {
        let mut pool = Network::new(1);
        add(&mut pool, "n0", here);
        add(&mut pool, "n1", there);
        pool.with(1, |list, now| list.join(address(0), None, now));
        pool.run(Duration::from_secs(1));
        let now = pool.now;
        let noted: Vec<_> = pool.members[0].troubles(now).map(|trouble| trouble.refusal.clone()).collect();
        assert_eq!(noted, [refusal]);
        assert_eq!(pool.failed_streams.len(), 1);
        assert_eq!(pool.members[0].alive_count(), 1);
    }
}

#[test]
fn a_name_is_not_taken_from_a_member_that_has_it() {
    let mut pool = pool_of(3, &Config::lan());
    let thief = add(&mut pool, "n1", Config::lan());
    pool.with(thief, |list, now| list.join(address(0), None, now));
    pool.run(MINUTE);
    let (node, state, _) = pool.members[0].member("n1").unwrap();
    assert_eq!((node.socket(), state), (address(1), State::Alive));
    let now = pool.now;
    assert!(pool.members[0].troubles(now).any(|trouble| matches!(trouble.refusal, Refusal::Name { .. })));
}

#[test]
fn members_outside_of_the_allowed_networks_are_refused() {
    let mut pool = pool_of(2, &Config { allowed: vec![("10.0.0.0".parse().unwrap(), 31)], ..Config::lan() });
    let stranger = add(&mut pool, "n2", Config::lan());
    pool.with(stranger, |list, now| list.join(address(0), None, now));
    pool.run(MINUTE);
    assert_eq!(pool.members[0].alive_count(), 2);
}

#[test]
fn a_full_pool_refuses_further_members() {
    let mut pool = pool_of(3, &Config { members_max: 3, ..Config::lan() });
    let late = add(&mut pool, "n3", Config::lan());
    pool.with(late, |list, now| list.join(address(0), None, now));
    pool.run(MINUTE);
    assert_eq!(pool.members[0].alive_count(), 3);
}

#[test]
fn an_interval_of_zero_turns_its_part_off() {
    let off = Duration::ZERO;
    let config = Config { probe_interval: off, gossip_interval: off, push_pull_interval: off, ..Config::lan() };
    let mut pool = Network::new(1);
    add(&mut pool, "n0", config);
    pool.run(MINUTE);
    assert_eq!((pool.members[0].next_timeout(), pool.packet_bytes), (None, 0));
}
