//! Pools of serfs on a virtual network.
use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use proconsul_gossip::{
    Config, Event, EventError, KeyOperation, Keyring, MemberChange, QueryError, QueryOptions, Serf, SerfConfig, Status,
    Tags, Transmit,
};

use crate::network::{Network, address};

const MINUTE: Duration = Duration::from_secs(60);

type Pool = Network<Serf>;

fn add(pool: &mut Pool, config: SerfConfig) -> usize {
    let seed = pool.members.len() as u64;
    pool.add(|address, now| Serf::new(config, address, seed, now).expect("the tags are short"))
}

fn config(number: usize) -> SerfConfig {
    let tags = Tags::from([("role".into(), if number == 0 { "consul" } else { "node" }.into())]);
    SerfConfig::new(format!("n{number}"), tags, Config::lan())
}

fn pool_of(members: usize, config: impl Fn(usize) -> SerfConfig) -> Pool {
    let mut pool = Network::new(1);
    for number in 0..members {
        let place = add(&mut pool, config(number));
        if place > 0 {
            pool.with(place, |serf, now| serf.join(address(0), None, false, now));
        }
    }
    wait(&mut pool, |pool| pool.members.iter().all(|serf| serf.members().count() == members));
    pool.run(MINUTE);
    for member in &mut pool.members {
        while member.poll_event().is_some() {}
    }
    pool
}

fn wait(pool: &mut Pool, done: impl FnMut(&Pool) -> bool) {
    assert!(pool.run_until(5 * MINUTE, done).is_some(), "it did not happen");
}

fn events(pool: &mut Pool, at: usize) -> Vec<Event> {
    std::iter::from_fn(|| pool.members[at].poll_event()).collect()
}

fn status(pool: &Pool, at: usize, of: &str) -> Option<Status> {
    pool.members[at].member(of).map(|member| member.status)
}

#[test]
fn an_event_reaches_every_member_once() {
    let mut pool = pool_of(30, config);
    pool.with(3, |serf, now| serf.fire_event("deploy", b"v7", false, now)).unwrap();
    pool.run(MINUTE);
    for at in 0..30 {
        let told: Vec<_> = events(&mut pool, at)
            .into_iter()
            .filter_map(|event| match event {
                Event::User { name, payload, .. } => Some((name, payload)),
                _ => None,
            })
            .collect();
        assert_eq!(told, [("deploy".to_owned(), Bytes::from_static(b"v7"))], "{at}");
    }
    let too_long = pool.with(3, |serf, now| serf.fire_event("deploy", &[0; 512], false, now));
    assert_eq!(too_long.unwrap_err().to_string(), "user event exceeds configured limit of 512 bytes before encoding");
}

#[test]
fn every_accepted_event_of_a_burst_reaches_the_other_members() {
    let mut pool = pool_of(3, config);
    let fire = |pool: &mut Pool| pool.with(0, |serf, now| serf.fire_event("deploy", b"v7", false, now));
    for burst in 0..2 {
        let accepted = (0..2000).filter(|_| fire(&mut pool).is_ok()).count();
        assert_eq!(fire(&mut pool), Err(EventError::Backlog));
        pool.run(MINUTE);
        for at in 0..3 {
            let received = events(&mut pool, at).iter().filter(|event| matches!(event, Event::User { .. })).count();
            assert_eq!(received, accepted, "member {at}, burst {burst}");
        }
        assert_eq!(accepted, 512, "burst {burst}");
    }
}

#[test]
fn a_member_that_is_alone_accepts_any_number_of_events() {
    let mut pool = pool_of(1, config);
    for _ in 0..2000 {
        pool.with(0, |serf, now| serf.fire_event("deploy", b"v7", false, now)).unwrap();
    }
}

#[test]
fn a_member_without_news_wakes_only_for_its_probes_and_gossips_again_within_one_round() {
    let mut pool = pool_of(3, config);
    let mut wakeups = BTreeSet::new();
    for _ in 0..200 {
        pool.run(Duration::from_millis(50));
        wakeups.extend(pool.members[0].next_timeout());
    }
    // Ten probes and a few rare jobs. The limits of answered probes would add ten or more, and rounds of gossip fifty.
    assert!(wakeups.len() <= 15, "{wakeups:?}");

    pool.with(0, |serf, now| serf.fire_event("deploy", b"v7", false, now)).unwrap();
    pool.run(Config::lan().gossip_interval + Duration::from_millis(50));
    for at in 1..3 {
        assert!(matches!(events(&mut pool, at)[..], [Event::User { .. }]), "{at}");
    }
}

#[test]
fn a_leave_is_no_failure_and_a_failure_is_no_leave() {
    let mut pool = pool_of(5, config);
    pool.with(1, |serf, now| serf.leave(now));
    pool.run(Duration::from_secs(15));
    assert!(events(&mut pool, 1).iter().any(|event| matches!(event, Event::Left)));
    pool.sides[1] = None;
    pool.sides[2] = None;
    wait(&mut pool, |pool| [0, 3, 4].iter().all(|at| status(pool, *at, "n2") == Some(Status::Failed)));
    assert!([0, 3, 4].iter().all(|at| status(&pool, *at, "n1") == Some(Status::Left)));
    let changes: Vec<_> = events(&mut pool, 0)
        .into_iter()
        .filter_map(|event| match event {
            Event::Member(change, member) => Some((change, member.name.to_string())),
            _ => None,
        })
        .collect();
    assert_eq!(changes, [(MemberChange::Left, "n1".to_owned()), (MemberChange::Failed, "n2".to_owned())]);

    // An operator declares the failed member gone.
    pool.with(0, |serf, now| serf.force_leave("n2", false, now));
    wait(&mut pool, |pool| [0, 3, 4].iter().all(|at| status(pool, *at, "n2") == Some(Status::Left)));
    pool.with(0, |serf, now| serf.force_leave("n2", true, now));
    wait(&mut pool, |pool| [0, 3, 4].iter().all(|at| status(pool, *at, "n2").is_none()));
}

#[test]
fn a_member_refutes_that_it_leaves() {
    let mut pool = pool_of(3, config);
    pool.with(0, |serf, now| serf.force_leave("n1", false, now));
    pool.run(MINUTE);
    assert!((0..3).all(|at| status(&pool, at, "n1") == Some(Status::Alive)));
}

#[test]
fn a_partition_heals_by_itself() {
    let mut pool = pool_of(6, config);
    pool.sides[3..6].fill(Some(1));
    let failed =
        |pool: &Pool| (0..3).all(|at| (3..6).all(|of| status(pool, at, &format!("n{of}")) == Some(Status::Failed)));
    wait(&mut pool, failed);
    pool.run(10 * MINUTE);
    pool.sides[3..6].fill(Some(0));
    let whole =
        |pool: &Pool| (0..6).all(|at| (0..6).all(|of| status(pool, at, &format!("n{of}")) == Some(Status::Alive)));
    wait(&mut pool, whole);
}

#[test]
fn queries_are_answered_by_the_members_that_they_select() {
    let mut pool = pool_of(8, config);
    let options =
        QueryOptions { tags: Tags::from([("role".into(), "^no".into())]), ack: true, ..QueryOptions::default() };
    let asked = pool.with(0, |serf, now| serf.ask("load", b"?", &options, now)).unwrap();
    pool.run(Duration::from_secs(2));
    for at in 1..8 {
        for event in events(&mut pool, at) {
            let Event::Query(query) = event else { continue };
            assert_eq!((&*query.name, &*query.payload), ("load", &b"?"[..]));
            pool.with(at, |serf, now| serf.respond(&query, b"low", now)).unwrap();
        }
    }
    pool.run(MINUTE);
    let (mut acks, mut answers, mut over) = (0, 0, false);
    for event in events(&mut pool, 0) {
        match event {
            Event::Answer { query, payload: None, .. } if query == asked => acks += 1,
            Event::Answer { payload: Some(payload), .. } if payload == "low" => answers += 1,
            Event::QueryOver(query) => over = query == asked,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!((acks, answers, over), (7, 7, true));
}

#[test]
fn keys_rotate_in_the_whole_pool() {
    let [old, new] = [[1; 32], [2; 32]];
    let encrypted = |number| {
        let mut config = config(number);
        config.memberlist.keyring = Keyring::new([old]).unwrap();
        config
    };
    let mut pool = pool_of(5, encrypted);
    let operate = |pool: &mut Pool, operation, key: &[u8]| {
        pool.with(0, |serf, now| serf.change_keys(operation, key, 0, now)).unwrap();
        pool.run(MINUTE);
        let done = events(pool, 0).into_iter().find_map(|event| match event {
            Event::Keys(_, summary) => Some(summary),
            _ => None,
        });
        done.expect("the members answer")
    };
    assert_eq!(operate(&mut pool, KeyOperation::Use, &new).error().as_deref(), Some("5/5 nodes reported failure"));
    for (operation, key) in [(KeyOperation::Install, new), (KeyOperation::Use, new), (KeyOperation::Remove, old)] {
        assert_eq!(operate(&mut pool, operation, &key).error(), None, "{operation:?}");
    }
    let listed = operate(&mut pool, KeyOperation::List, &[]);
    assert_eq!((listed.keys.len(), listed.keys.values().sum::<usize>(), listed.error()), (1, 5, None));
    assert!(!format!("{listed:?}").contains('='), "keys are not printed");
}

/// Makes a change at member 0, and returns the packets that it gossips for a second, without delivering them.
fn withheld_change(pool: &mut Pool, operation: KeyOperation, key: &[u8]) -> Vec<Vec<u8>> {
    pool.members[0].change_keys(operation, key, 0, pool.now).unwrap();
    let mut packets = Vec::new();
    for _ in 0..5 {
        pool.now += Config::lan().gossip_interval;
        pool.members[0].handle_timeout(pool.now);
        while let Some(transmit) = pool.members[0].poll_transmit() {
            if let Transmit::Packet { bytes, .. } = transmit {
                packets.push(bytes);
            }
        }
    }
    packets
}

#[test]
fn the_newest_change_of_a_key_holds_in_whatever_order_the_changes_arrive() {
    use KeyOperation::{Install, Remove};
    let [primary, key] = [[1; 32], [2; 32]];
    for (changes, is_reversed, holders) in [
        ([Install, Remove], true, 0),
        ([Install, Remove], false, 0),
        ([Remove, Install], true, 2),
        ([Remove, Install], false, 2),
    ] {
        let mut pool = pool_of(2, |number| {
            let mut config = config(number);
            config.memberlist.keyring = Keyring::new([primary]).unwrap();
            config
        });
        let mut batches = changes.map(|operation| withheld_change(&mut pool, operation, &key));
        if is_reversed {
            batches.reverse();
        }
        for packet in batches.concat() {
            pool.with(1, |serf, now| serf.receive_packet(address(0), &packet, now));
        }
        pool.run(MINUTE);
        let listing = pool.with(0, |serf, now| serf.change_keys(KeyOperation::List, &[], 0, now)).unwrap();
        pool.run(MINUTE);
        let copies = events(&mut pool, 0).into_iter().find_map(|event| match event {
            Event::Keys(id, summary) if id == listing => Some(summary.keys.values().sum::<usize>()),
            _ => None,
        });
        assert_eq!(copies, Some(2 + holders), "{changes:?}, reversed: {is_reversed}");
    }
}

#[test]
fn changed_tags_reach_all_members() {
    let mut pool = pool_of(4, config);
    pool.with(2, |serf, now| serf.set_tags(Tags::from([("role".into(), "db".into())]), now)).unwrap();
    wait(&mut pool, |pool| {
        pool.members.iter().all(|serf| serf.member("n2").is_some_and(|member| member.tag("role") == "db"))
    });
    assert!(matches!(&events(&mut pool, 0)[..], [Event::Member(MemberChange::Updated, _)]));
    let too_long = Tags::from([("x".into(), "y".repeat(512))]);
    assert!(pool.with(2, |serf, now| serf.set_tags(too_long, now)).is_err());
}

#[test]
fn failed_members_are_forgotten_in_the_end() {
    let quick = |number| SerfConfig { reconnect_timeout: MINUTE, ..config(number) };
    let mut pool = pool_of(3, quick);
    pool.sides[1] = None;
    wait(&mut pool, |pool| status(pool, 0, "n1") == Some(Status::Failed));
    wait(&mut pool, |pool| status(pool, 0, "n1").is_none());
    assert!(matches!(events(&mut pool, 0).last(), Some(Event::Member(MemberChange::Reaped, _))));
}

#[test]
fn a_query_or_an_event_is_refused_unless_it_fits_a_packet() {
    for keyring in [Keyring::default(), Keyring::new([[1; 16]]).unwrap()] {
        let mut pool = pool_of(2, |number| {
            let mut config = SerfConfig { query_bytes_max: 4096, event_bytes_max: 4096, ..config(number) };
            config.memberlist.keyring = keyring.clone();
            config
        });
        let ask = |pool: &mut Pool, bytes| {
            pool.with(0, |serf, now| serf.ask("rules", &vec![7; bytes], &QueryOptions::default(), now))
        };
        let fire =
            |pool: &mut Pool, bytes| pool.with(0, |serf, now| serf.fire_event("deploy", &vec![7; bytes], false, now));
        assert!(matches!(ask(&mut pool, 2000), Err(QueryError::TooLong(..1400))));
        assert!(matches!(fire(&mut pool, 2000), Err(EventError::Packet(..1400))));

        // The longest messages that are accepted arrive by gossip, which empties the queues.
        let query_bytes = (1200..1400).rev().find(|bytes| ask(&mut pool, *bytes).is_ok()).unwrap();
        let event_bytes = (1200..1400).rev().find(|bytes| fire(&mut pool, *bytes).is_ok()).unwrap();
        pool.run(MINUTE);
        let payload_bytes = |event| match event {
            Event::Query(query) => Some(query.payload.len()),
            Event::User { payload, .. } => Some(payload.len()),
            _ => None,
        };
        let arrived: BTreeSet<_> = events(&mut pool, 1).into_iter().filter_map(payload_bytes).collect();
        assert_eq!(arrived, [query_bytes, event_bytes].into());
        assert!(pool.members.iter().all(|serf| serf.stats().queued == [0; 4]));
    }
}

#[test]
fn an_answer_that_fits_no_udp_packet_is_refused() {
    let mut pool = pool_of(2, |number| SerfConfig { query_bytes_max: 1 << 20, ..config(number) });
    pool.with(0, |serf, now| serf.ask("load", b"", &QueryOptions::default(), now)).unwrap();
    let Some(Event::Query(query)) = events(&mut pool, 0).pop() else { panic!("the asking member gets its query too") };
    assert!(matches!(
        pool.with(0, |serf, now| serf.respond(&query, &vec![7; 70_000], now)),
        Err(QueryError::AnswerTooLong(_))
    ));
    pool.with(0, |serf, now| serf.respond(&query, &vec![7; 60_000], now)).unwrap();
}
