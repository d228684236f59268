//! The directory's lists and choices.
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use proconsul_gossip::{Coordinate, MemberChange};
use proconsul_router::{
    Area, AttemptOutcome, Directory, Misfit, NoRoute, Order, SERVERS_MAX, ServerId, ServerMeta, ServerView,
    internal::datacenter_maps,
};

use crate::servers;

const SEC: Duration = Duration::from_secs(1);
const MS: Duration = Duration::from_millis(1);

/// The server that [`servers::member`] makes.
fn server_in(area: Area, datacenter: &str, node: &str, address: [u8; 4], port: u16) -> ServerMeta {
    ServerMeta::of(&servers::member(area, datacenter, node, address, port)).expect("the tags are those of a server")
}

/// Directory of a node in `dc1` that knows servers `a`, `b` and so on of `dc2`.
fn directory(order: Order, nodes: &[&str], now: Instant) -> Directory {
    let mut directory = Directory::new("dc1", "own", order, 7);
    for (number, node) in nodes.iter().enumerate() {
        let server = server_in(Area::Wan, "dc2", node, [10, 0, 2, number as u8 + 1], 8300);
        assert_eq!(directory.upsert(Area::Wan, server, now), None);
    }
    directory
}

/// Makes a call that ends so, and returns the node that it went to.
fn call(directory: &mut Directory, any_server: bool, outcome: AttemptOutcome, now: Instant) -> String {
    let pick = directory.pick("dc2", any_server, &[], now).expect("a server");
    directory.ended(&pick, outcome, now);
    pick.server.name.to_string()
}

fn view_of(directory: &Directory, name: &str, now: Instant) -> ServerView {
    directory.view(now).into_iter().find(|view| *view.name == *name).expect("it is known")
}

#[test]
fn the_first_server_of_the_list_is_called_until_it_fails() {
    let now = Instant::now();
    let mut directory = directory(Order::Consul, &["a", "b", "c"], now);
    let answered = AttemptOutcome::Answered(MS);
    assert_eq!([(); 3].map(|()| call(&mut directory, true, answered, now)), ["a", "a", "a"]);
    let earlier = directory.pick("dc2", true, &[], now).expect("a server");
    assert_eq!(call(&mut directory, true, AttemptOutcome::Failed, now), "a");
    assert_eq!(call(&mut directory, true, answered, now), "b");
    directory.ended(&earlier, AttemptOutcome::Failed, now);
    assert_eq!(call(&mut directory, true, answered, now), "b", "only the first of the list is moved");
    directory.failed(Area::Wan, "dc2", "b.dc2", now);
    assert_eq!(call(&mut directory, true, AttemptOutcome::Failed, now), "c");
    assert_eq!(call(&mut directory, true, answered, now), "a", "each failed once");
}

#[test]
fn a_datacenter_comes_with_its_first_server_and_goes_with_its_last() {
    let now = Instant::now();
    for order in [Order::Consul, Order::Balanced] {
        let mut directory = directory(order, &["a", "b"], now);
        let names = |directory: &Directory| directory.datacenters().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(names(&directory), ["dc1", "dc2"]);
        assert_eq!(directory.pick("dc1", true, &[], now).err(), Some(NoRoute::NoServer));
        assert_eq!(directory.pick("dc3", true, &[], now).err(), Some(NoRoute::NoPath));
        directory.remove(Area::Wan, "dc2", "a.dc2");
        assert!(directory.has_datacenter("dc2"));
        directory.remove(Area::Wan, "dc2", "b.dc2");
        assert_eq!(names(&directory), ["dc1"]);
        assert_eq!(NoRoute::NoPath.to_string(), "No path to datacenter");
        assert_eq!(NoRoute::NoServer.to_string(), "Remote DC has no server currently reachable");
    }
}

#[test]
fn a_server_that_is_known_is_replaced_in_its_place() {
    let now = Instant::now();
    let mut directory = directory(Order::Consul, &["a", "b"], now);
    let moved = server_in(Area::Wan, "dc2", "a", [10, 0, 2, 77], 8300);
    directory.upsert(Area::Wan, moved.clone(), now);
    let pick = directory.pick("dc2", false, &[], now).expect("a server");
    assert_eq!(pick.server.address, moved.address);
    assert_eq!(directory.server_at("dc2", moved.address), Some(&moved));
}

/// Pings the servers of every list that is due, and returns how many pings were sent.
fn rebalance(directory: &mut Directory, answers: impl Fn(&str) -> bool, now: Instant) -> usize {
    let mut pings = 0;
    for rebalance in directory.rebalances(now) {
        let mut answered = None;
        for (at, id) in rebalance.servers.iter().enumerate() {
            let pick = directory.pick_server(&rebalance.datacenter, *id, now).expect("it is there");
            pings += 1;
            let outcome =
                if answers(&pick.server.name) { AttemptOutcome::Answered(MS) } else { AttemptOutcome::Failed };
            directory.ended(&pick, outcome, now);
            if outcome != AttemptOutcome::Failed {
                answered = Some(at);
                break;
            }
        }
        directory.rebalanced(&rebalance, answered, now);
    }
    pings
}

#[test]
fn a_rebalance_puts_a_server_first_that_answers() {
    let mut now = Instant::now();
    let mut directory = directory(Order::Consul, &["a", "b", "c"], now);
    assert_eq!(rebalance(&mut directory, |_| true, now), 0, "its clock starts");
    let mut first = BTreeMap::new();
    for _ in 0..300 {
        now += SEC * 180;
        rebalance(&mut directory, |name| name != "b", now);
        *first.entry(call(&mut directory, false, AttemptOutcome::Answered(MS), now)).or_insert(0) += 1;
    }
    assert_eq!(first.keys().collect::<Vec<_>>(), ["a", "c"]);
    assert!(first.values().all(|count| *count > 100), "{first:?}");
}

#[test]
fn a_datacenter_without_an_answer_to_a_ping_is_offline_until_one_answers_or_joins() {
    let mut now = Instant::now();
    for comes_back in [true, false] {
        let mut directory = directory(Order::Consul, &["a", "b"], now);
        rebalance(&mut directory, |_| false, now);
        now += SEC * 180;
        assert_eq!(rebalance(&mut directory, |_| false, now), 2, "each is tried");
        assert_eq!(directory.pick("dc2", true, &[], now).err(), Some(NoRoute::NoServer));
        assert!(directory.has_datacenter("dc2"));
        now += SEC * 180;
        if comes_back {
            rebalance(&mut directory, |_| true, now);
        } else {
            directory.upsert(Area::Wan, server_in(Area::Wan, "dc2", "c", [10, 0, 2, 9], 8300), now);
        }
        assert!(directory.pick("dc2", true, &[], now).is_ok());
    }
}

#[test]
fn calls_that_any_server_may_answer_are_spread_evenly_and_others_go_to_the_first() {
    let now = Instant::now();
    let mut directory = directory(Order::Balanced, &["a", "b", "c", "d", "e"], now);
    let mut calls = BTreeMap::new();
    for _ in 0..500 {
        *calls.entry(call(&mut directory, true, AttemptOutcome::Answered(MS), now)).or_insert(0) += 1;
    }
    assert!(calls.len() == 5 && calls.values().all(|count| (95..=105).contains(count)), "{calls:?}");
    for _ in 0..5 {
        assert_eq!(call(&mut directory, false, AttemptOutcome::Answered(MS), now), "a");
    }
}

#[test]
fn a_server_that_comes_back_gets_its_share_and_not_what_it_missed() {
    let mut now = Instant::now();
    let mut directory = directory(Order::Balanced, &["a", "b", "c", "d", "e"], now);
    directory.failed(Area::Wan, "dc2", "e.dc2", now);
    for _ in 0..1000 {
        assert_ne!(call(&mut directory, true, AttemptOutcome::Answered(MS), now), "e");
    }
    now += SEC;
    let trials = directory.trials(now);
    assert_eq!(trials.iter().map(|pick| &*pick.server.name).collect::<Vec<_>>(), ["e"]);
    directory.ended(&trials[0], AttemptOutcome::Answered(MS), now);
    let calls = (0..500).filter(|_| call(&mut directory, true, AttemptOutcome::Answered(MS), now) == "e").count();
    assert!((95..=115).contains(&calls), "{calls}");
}

#[test]
fn slow_and_busy_servers_get_fewer_calls() {
    let now = Instant::now();
    let mut directory = directory(Order::Balanced, &["fast", "slow"], now);
    let latency = |name: &str| AttemptOutcome::Answered(if name == "slow" { MS * 100 } else { MS });
    let mut slow = 0;
    for _ in 0..100 {
        let pick = directory.pick("dc2", true, &[], now).expect("a server");
        slow += u32::from(*pick.server.name == *"slow");
        directory.ended(&pick, latency(&pick.server.name), now);
    }
    assert!((1..5).contains(&slow), "{slow}");
    // It is tried again when its latency is old.
    let later = now + SEC * 60;
    assert!((0..10).any(|_| call(&mut directory, true, AttemptOutcome::Answered(MS), later) == "slow"));
}

#[test]
fn a_server_that_has_stopped_answering_holds_few_calls_until_it_is_given_up() {
    let now = Instant::now();
    let mut directory = directory(Order::Balanced, &["frozen", "b", "c"], now);
    for _ in 0..30 {
        call(&mut directory, true, AttemptOutcome::Answered(MS), now);
    }
    let mut held = Vec::new();
    for _ in 0..1000 {
        let pick = directory.pick("dc2", true, &[], now).expect("a server");
        match &*pick.server.name {
            "frozen" => held.push(pick),
            _ => drop(directory.ended(&pick, AttemptOutcome::Answered(MS), now)),
        }
    }
    assert!((1..=5).contains(&held.len()), "{}", held.len());
}

#[test]
fn calls_that_wait_for_news_are_no_load() {
    let now = Instant::now();
    let mut directory = directory(Order::Balanced, &["a", "b"], now);
    let waiting: Vec<_> = (0..100)
        .map(|_| {
            let mut pick = directory.pick("dc2", true, &[], now).expect("a server");
            directory.waits(&mut pick);
            pick
        })
        .collect();
    assert_eq!(view_of(&directory, "a.dc2", now).in_flight, 0);
    for pick in &waiting {
        directory.ended(pick, AttemptOutcome::Answered(SEC * 300), now);
    }
    let view = view_of(&directory, "a.dc2", now);
    assert_eq!((view.in_flight, view.latency), (0, Duration::ZERO));
}

#[test]
fn a_server_that_failed_several_times_gets_no_calls_until_a_trial_succeeds() {
    let now = Instant::now();
    let mut directory = directory(Order::Balanced, &["a", "b", "c"], now);
    let outcome = |name: &str| if name == "b" { AttemptOutcome::Failed } else { AttemptOutcome::Answered(MS) };
    let mut to_b = 0;
    for _ in 0..100 {
        let pick = directory.pick("dc2", true, &[], now).expect("a server");
        to_b += u32::from(*pick.server.name == *"b");
        directory.ended(&pick, outcome(&pick.server.name), now);
    }
    assert_eq!(to_b, 3);
    assert!(view_of(&directory, "b.dc2", now).is_left_out);
    assert!(directory.trials(now).is_empty());
    let trials = directory.trials(now + SEC);
    assert_eq!(trials.len(), 1);
    assert!(directory.trials(now + SEC).is_empty(), "one at a time");
    directory.ended(&trials[0], AttemptOutcome::Answered(MS), now + SEC);
    assert!(!view_of(&directory, "b.dc2", now).is_left_out);
}

#[test]
fn there_is_a_server_for_a_call_as_long_as_any_is_known() {
    let now = Instant::now();
    let mut directory = directory(Order::Balanced, &["a", "b", "c"], now);
    for _ in 0..20 {
        call(&mut directory, true, AttemptOutcome::Frozen, now);
    }
    assert!(directory.view(now).iter().all(|view| view.is_left_out));
    let mut tried: Vec<ServerId> = Vec::new();
    while directory.has_other("dc2", &tried, now) {
        let pick = directory.pick("dc2", false, &tried, now).expect("a server");
        directory.ended(&pick, AttemptOutcome::Failed, now);
        assert!(!tried.contains(&pick.id));
        tried.push(pick.id);
    }
    assert_eq!(tried.len(), 3);
    assert!(directory.pick("dc2", true, &tried, now).is_ok());
}

#[test]
fn a_call_avoids_the_servers_that_failed_it() {
    let now = Instant::now();
    for order in [Order::Consul, Order::Balanced] {
        let mut directory = directory(order, &["a", "b", "c"], now);
        let mut tried = Vec::new();
        for _ in 0..3 {
            assert!(directory.has_other("dc2", &tried, now));
            let pick = directory.pick("dc2", true, &tried, now).expect("a server");
            assert!(!tried.contains(&pick.id), "{order:?}");
            tried.push(pick.id);
            directory.ended(&pick, AttemptOutcome::Busy, now);
        }
        assert!(!directory.has_other("dc2", &tried, now));
    }
}

#[test]
fn members_that_make_no_sense_are_not_called_and_the_view_says_why() {
    let now = Instant::now();
    let mut directory = Directory::new("dc1", "own", Order::Balanced, 7);
    let member = |area, datacenter, node| servers::member(area, datacenter, node, [10, 0, 0, 1], 8300);
    let with_tag = |area, node, name: &str, value: &str| {
        let mut member = member(area, "dc1", node);
        std::sync::Arc::make_mut(&mut member.tags).insert(name.into(), value.into());
        member
    };
    let tag = |name: &str, value: &str| Some(Misfit::Tag { name: name.into(), value: value.into() });
    for (area, member, misfit) in [
        (Area::Wan, with_tag(Area::Wan, "port", "port", "x"), tag("port", "x")),
        (Area::Wan, with_tag(Area::Wan, "vsn", "vsn", ""), tag("vsn", "")),
        (Area::Wan, with_tag(Area::Wan, "feature", "ft_x", "on"), tag("ft_x", "on")),
        (Area::Wan, with_tag(Area::Wan, "build", "build", "new"), tag("build", "new")),
        (Area::Wan, with_tag(Area::Wan, "grpc", "grpc_port", "0"), tag("grpc_port", "0")),
        (Area::Wan, with_tag(Area::Wan, "zero", "port", "0"), Some(Misfit::NoPort)),
        (Area::Wan, with_tag(Area::Wan, "client", "role", "node"), Some(Misfit::NotAServer)),
        (Area::Lan, with_tag(Area::Lan, "client", "role", "node"), None),
        (Area::Wan, with_tag(Area::Wan, "nowhere", "dc", ""), Some(Misfit::NoDatacenter)),
        (Area::Wan, with_tag(Area::Wan, "elsewhere", "dc", "dc2"), Some(Misfit::OtherDatacenter("dc2".into()))),
        (Area::Lan, member(Area::Lan, "dc2", "stranger"), Some(Misfit::OtherDatacenter("dc2".into()))),
    ] {
        assert_eq!(directory.member_changed(area, MemberChange::Joined, &member, now), misfit, "{}", member.name);
        let remark = directory.view(now).into_iter().find(|view| (view.area, &view.name) == (area, &member.name));
        assert_eq!(remark.and_then(|view| view.remark), misfit.map(|misfit| misfit.to_string()));
        assert!(directory.pick("dc1", true, &[], now).is_err(), "{}", member.name);
    }
    assert_eq!(directory.datacenters().count(), 1);
    let known = directory.view(now).len();
    directory.member_changed(Area::Wan, MemberChange::Joined, &member(Area::Wan, "dc1", "port"), now);
    assert!(directory.pick("dc1", true, &[], now).is_ok(), "its tags are right now");
    directory.member_changed(Area::Wan, MemberChange::Left, &with_tag(Area::Wan, "vsn", "vsn", ""), now);
    assert_eq!(directory.view(now).len(), known - 1);
}

#[test]
fn a_server_whose_node_has_a_new_name_is_not_called_twice_as_often() {
    let now = Instant::now();
    let mut directory = directory(Order::Balanced, &["old", "other"], now);
    let renamed = server_in(Area::Wan, "dc2", "new", [10, 0, 2, 1], 8300);
    directory.upsert(Area::Wan, renamed, now);
    assert_eq!(view_of(&directory, "new.dc2", now).remark.as_deref(), Some("old.dc2 has the same address"));
    directory.failed(Area::Wan, "dc2", "old.dc2", now);
    assert!(directory.trials(now + SEC * 100).is_empty());
    for _ in 0..20 {
        assert_ne!(call(&mut directory, true, AttemptOutcome::Answered(MS), now + SEC * 100), "old");
    }
}

#[test]
fn a_server_that_changes_its_datacenter_leaves_the_other_one() {
    let now = Instant::now();
    let mut directory = Directory::new("dc1", "own", Order::Balanced, 7);
    // Both datacenters end in the same word, so the name fits both.
    let mut server = server_in(Area::Wan, "east.eu", "a", [10, 0, 2, 1], 8300);
    directory.upsert(Area::Wan, server.clone(), now);
    (server.datacenter, server.short_name) = ("eu".into(), "a.east".into());
    directory.upsert(Area::Wan, server, now);
    assert!(directory.has_datacenter("eu") && !directory.has_datacenter("east.eu"));
}

#[test]
fn a_datacenter_has_a_bounded_number_of_servers() {
    let now = Instant::now();
    let mut directory = Directory::new("dc1", "own", Order::Balanced, 7);
    for number in 0..=SERVERS_MAX {
        let [high, low] = (number as u16).to_be_bytes();
        let server = server_in(Area::Lan, "dc1", &format!("s{number}"), [10, 0, high, low], 8300);
        let misfit = directory.upsert(Area::Lan, server, now);
        assert_eq!(misfit, (number == SERVERS_MAX).then_some(Misfit::TooManyServers));
    }
}

/// Coordinate at this distance from the origin, without a height.
fn at(millis: u32) -> Coordinate {
    let mut coordinate = Coordinate { height: 0.0, ..Coordinate::origin() };
    coordinate.vec[0] = f64::from(millis) / 1000.0;
    coordinate
}

#[test]
fn datacenters_are_sorted_by_the_median_round_trip() {
    let now = Instant::now();
    let mut directory = Directory::new("dc0", "node0", Order::Consul, 7);
    // Milliseconds of the servers on a line; this node is at 10.
    let places = [
        ("dc0", "node0", Some(10)),
        ("dc1", "node1", Some(3)),
        ("dc1", "node2", Some(2)),
        ("dc1", "node3", Some(5)),
        ("dc1", "node4", None),
        ("dc2", "node1", Some(8)),
        ("dcX", "node1", None),
        ("dcW", "node1", None),
    ];
    for (datacenter, node, _) in places {
        directory.upsert(Area::Wan, server_in(Area::Wan, datacenter, node, [10, 0, 0, 1], 8300), now);
    }
    let coordinate = |area: Area, name: &str| {
        let place = places.iter().find(|(datacenter, node, _)| format!("{node}.{datacenter}") == name)?;
        (area == Area::Wan).then_some(at(place.2?))
    };
    let names = |directory: &Directory| directory.by_distance(coordinate).iter().map(|it| it.to_string()).collect();
    let sorted: Vec<String> = names(&directory);
    assert_eq!(sorted, ["dc0", "dc2", "dc1", "dcW", "dcX"]);

    let maps = datacenter_maps(&directory, coordinate);
    let maps: Vec<_> = maps.iter().map(|map| (&*map.datacenter, map.area, map.coordinates.len())).collect();
    assert_eq!(maps, [("dc0", Area::Wan, 1), ("dc1", Area::Wan, 3), ("dc2", Area::Wan, 1)]);
}
