//! Messages that no member sends, but that anybody can send.
use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use super::{
    Serf, SerfConfig, Status, Tags,
    messages::{Leave, SerfKind, UserEvent},
    state::encode,
};
use crate::{Change, Config, Delegate, STREAM_BYTES_MAX, SharedNode, Versions};

fn serf(config: Config, now: Instant) -> Serf {
    let address: SocketAddr = "10.0.0.1:7946".parse().unwrap();
    let config = SerfConfig { queue_depth_min: 16, ..SerfConfig::new("a", Tags::new(), config) };
    Serf::new(config, address, 1, now).unwrap()
}

/// Gives messages of other members to serf, as memberlist does.
fn take(serf: &mut Serf, messages: impl IntoIterator<Item = Vec<u8>>, now: Instant) {
    for message in messages {
        serf.list.delegate.message(&message, now);
        serf.settle(now);
    }
}

#[test]
fn remembered_events_fit_in_an_exchange_of_states() {
    let now = Instant::now();
    let mut serf = serf(Config::lan(), now);
    let event = |time, number: u8| UserEvent {
        l_time: time,
        name: "x".into(),
        payload: vec![number; 9000].into(),
        ..UserEvent::default()
    };
    let events = (1..=600).flat_map(|time| (0..8).map(move |number| encode(SerfKind::UserEvent, &event(time, number))));
    take(&mut serf, events, now);
    let state = serf.list.delegate.local_state(true);
    assert!(state.len() > 10 * 1024 * 1024 && state.len() < STREAM_BYTES_MAX, "{}", state.len());
}

#[test]
fn events_that_are_late_or_over_a_limit_count_as_dropped() {
    let now = Instant::now();
    let mut serf = serf(Config::lan(), now);
    let event = |l_time, number: u16| {
        encode(SerfKind::UserEvent, &UserEvent { l_time, name: number.to_string().into(), ..UserEvent::default() })
    };
    take(&mut serf, [event(1000, 0), event(1000, 0), event(489, 0)], now);
    assert_eq!((serf.stats().events, serf.stats().events_dropped), (2, 0), "a duplicate is no loss");
    take(&mut serf, [event(488, 0)], now);
    assert_eq!(serf.stats().events_dropped, 1);
    take(&mut serf, (0..=256).map(|number| event(1001, number)), now);
    assert_eq!(serf.stats().events_dropped, 2);
}

#[test]
fn failed_members_make_room_for_new_ones() {
    let mut now = Instant::now();
    let mut serf = serf(Config { members_max: 8, ..Config::lan() }, now);
    for round in 0..5_u8 {
        for number in 0..7_u8 {
            let name = format!("n{round}-{number}");
            let node = SharedNode::new(&name, [10, 0, 0, 2].into(), 1, &[], Versions::default());
            now += Duration::from_secs(1);
            serf.list.delegate.changed_shared(Change::Joined, &node, now);
            serf.list.delegate.changed_shared(Change::Failed, &node, now);
            assert!(serf.members().count() <= 8);
            assert!(serf.member(&name).is_some(), "the last one is kept");
        }
    }
}

#[test]
fn queues_have_their_bounds_at_any_time() {
    let now = Instant::now();
    let mut serf = serf(Config::lan(), now);
    let event = |time, payload| {
        encode(SerfKind::UserEvent, &UserEvent { l_time: time, name: "x".into(), payload, ..UserEvent::default() })
    };
    take(&mut serf, (1..100).map(|time| event(time, vec![0; 100].into())), now);
    // Each of these is refuted.
    take(
        &mut serf,
        (1..100).map(|time| encode(SerfKind::Leave, &Leave { l_time: time, node: "a".into(), prune: false })),
        now,
    );
    let queued = serf.stats().queued;
    assert_eq!(queued[..2], [16, 16]);
    take(&mut serf, [event(100, vec![0; 9000].into())], now);
    assert_eq!(serf.stats().queued, queued, "it fits in no packet");
}

/// Returns a member `b` that knows the member `a`.
fn observer(a: &SharedNode, now: Instant) -> Serf {
    let config = SerfConfig::new("b", Tags::new(), Config::lan());
    let mut observer = Serf::new(config, "10.0.0.2:7946".parse().unwrap(), 2, now).unwrap();
    observer.list.delegate.changed_shared(Change::Joined, a, now);
    observer
}

#[test]
fn an_exchange_of_states_that_overtakes_a_leave_does_not_hide_it() {
    let now = Instant::now();
    let mut leaving = serf(Config::lan(), now);
    let mut observer = observer(&SharedNode::new("a", [10, 0, 0, 1].into(), 7946, &[], Versions::default()), now);
    let leave = Leave { l_time: 7, node: "a".into(), prune: false };
    leaving.list.delegate.leaves = true;
    leaving.list.delegate.leave_intent(&leave, now);

    observer.list.delegate.merge_state(&leaving.list.delegate.local_state(false), false, now);
    take(&mut observer, [encode(SerfKind::Leave, &leave)], now);
    assert_eq!(observer.member("a").unwrap().status, Status::Leaving);
}

#[test]
fn a_member_whose_leave_reached_only_memberlist_has_left() {
    let now = Instant::now();
    let node = SharedNode::new("a", [10, 0, 0, 1].into(), 7946, &[], Versions::default());
    for (change, status) in [(Change::Left, Status::Left), (Change::Failed, Status::Failed)] {
        let mut observer = observer(&node, now);
        observer.list.delegate.changed_shared(change, &node, now);
        assert_eq!(observer.member("a").unwrap().status, status);
    }
}
