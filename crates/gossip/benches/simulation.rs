//! A large pool in one process, on a virtual network with a virtual clock:
//! `cargo bench -p proconsul-gossip --bench simulation -- [MEMBERS] [joined|known]`.
//!
//! `joined`: each member joins an earlier one, which takes time that grows with the square of their number. `known`: all know each other
//! from the start. The default is `joined` for up to 2,000 members.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a measurement that fails panics")]
#[path = "../tests/it/network/mod.rs"]
mod network;

use std::{
    alloc::System,
    sync::LazyLock,
    time::{Duration, Instant},
};

use network::{Network, address};
use proconsul_gossip::{
    Config, Identity, Interner, Memberlist, Node, Serf, SerfConfig, SharedNode, State, Tags, Versions, encode_tags,
};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

#[global_allocator]
static HEAP: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const SECOND: Duration = Duration::from_secs(1);
/// Time that a pool is given before it is observed.
const SETTLE: Duration = Duration::from_secs(20);
const LOSS: f64 = 0.05;

/// Members up to which each joins an earlier one by default.
const JOINED_MAX: usize = 2000;

type Pool = Network<Memberlist<()>>;

fn main() {
    let mut arguments = std::env::args().skip(1).filter(|argument| !argument.starts_with('-'));
    let members: usize = arguments.next().map_or(1000, |text| text.parse().expect("a number of members"));
    let joined = match arguments.next().as_deref() {
        None => members <= JOINED_MAX,
        Some("joined") => true,
        Some("known") => false,
        Some(other) => panic!("{other:?} is neither joined nor known"),
    };
    // Members have facts of their own, as processes have, unless the pool is too large for one machine that way.
    let interner = (members > JOINED_MAX).then(Interner::default);
    let begun = cpu_time();
    let mut pool = Network::new(1);
    let mut took = Duration::ZERO;
    if joined {
        for number in 0..members {
            add(&mut pool, number, &interner);
        }
        took = pool.run_until(600 * SECOND, |pool| all(pool, members)).expect("all know all");
        pool.run(2 * SETTLE); // first exchanges come in quick succession
    } else {
        acquaint(&mut pool, members, &interner);
    }
    pool.run(SETTLE);
    assert!(all(&pool, members), "all know all");
    let (took, computed) = (took.as_secs_f64(), (cpu_time() - begun).as_secs_f64());
    println!("{members} members know each other after {took:.1} s; computed in {computed:.1} s");

    observe_rest(&mut pool, members);
    println!("memory: {:.1} KiB for a member of such a pool by itself", kib(alone(members)));
    println!("memory: {:.1} KiB for one with serf, and Consul's tags", kib(alone_with_serf(members)));
    observe_loss(&mut pool);
    let rounds = if members > JOINED_MAX { 1 } else { 3 };
    for round in 0..rounds {
        join_and_fail(&mut pool, members + round, &interner);
    }
    println!("computed in {:.0} s", (cpu_time() - begun).as_secs_f64());
}

fn member(number: usize, interner: &Option<Interner>, address: std::net::SocketAddr, now: Instant) -> Memberlist<()> {
    let identity = Identity { name: format!("n{number}").into(), address, protocol: 2, delegate_versions: [0; 3] };
    Memberlist::new(identity, Config { interner: interner.clone(), ..Config::lan() }, (), number as u64, now)
}

/// Adds a member that joins an earlier one, as agents join servers that are there.
fn add(pool: &mut Pool, number: usize, interner: &Option<Interner>) {
    let place = pool.add(|address, now| member(number, interner, address, now));
    if place > 0 {
        let to = address(place / 2);
        pool.with(place, |list, now| list.join(to, None, now));
        pool.run(Duration::from_millis(20));
    }
}

/// Adds members that know each other.
fn acquaint(pool: &mut Pool, members: usize, interner: &Option<Interner>) {
    for number in 0..members {
        pool.add(|address, now| member(number, interner, address, now));
    }
    let nodes: Vec<SharedNode> =
        pool.members.iter().filter_map(|list| list.nodes().next()).map(|(node, _)| node.clone()).collect();
    for place in 0..members {
        let own;
        let nodes = match interner {
            Some(_) => &nodes,
            None => {
                own = copies(&nodes);
                &own
            }
        };
        pool.with(place, |list, now| list.meet(nodes, now));
    }
}

/// Copies that share no memory.
fn copies(nodes: &[SharedNode]) -> Vec<SharedNode> {
    nodes.iter().map(|node| SharedNode::from(&Node::from(node))).collect()
}

/// Prints traffic, CPU and memory while nothing happens.
fn observe_rest(pool: &mut Pool, members: usize) {
    let (packets, streams, cpu) = (pool.packet_bytes, pool.stream_bytes, cpu_time());
    let seconds = if members > JOINED_MAX { 30 } else { 180 };
    pool.run(seconds * SECOND);
    let per_second = |bytes: u64| bytes as f64 / members as f64 / f64::from(seconds);
    println!(
        "idle: {:.1} packet bytes, {:.1} stream bytes per member and second",
        per_second(pool.packet_bytes - packets),
        per_second(pool.stream_bytes - streams)
    );
    let cpu_per_member = (cpu_time() - cpu) / members as u32;
    println!("idle: {:.3} ms CPU per member and minute", cpu_per_member.as_secs_f64() * 60e3 / f64::from(seconds));
    pool.forget_past();
    println!("memory: {:.1} KiB of heap per member", kib(heap() / members));
}

/// Prints what lost packets do.
fn observe_loss(pool: &mut Pool) {
    let suspicions = |pool: &Pool| pool.members.iter().map(|list| list.counts().suspect).sum::<u64>();
    let before = suspicions(pool);
    pool.loss = LOSS;
    pool.run(60 * SECOND);
    pool.loss = 0.0;
    let dead = pool.members.iter().map(|list| list.nodes().filter(|(_, state)| *state == State::Dead).count());
    println!(
        "{} % loss for a minute: {} false suspicions, {} false deaths",
        LOSS * 100.0,
        suspicions(pool) - before,
        dead.sum::<usize>()
    );
}

/// Prints the times until all know that a member has joined, and that it has failed.
fn join_and_fail(pool: &mut Pool, number: usize, interner: &Option<Interner>) {
    add(pool, number, interner);
    let known = pool.run_until(60 * SECOND, |pool| sees(pool, number, State::Alive)).expect("all learn of it");
    pool.sides[number] = None;
    let failed = pool.run_until(300 * SECOND, |pool| sees(pool, number, State::Dead)).expect("all learn of it");
    println!(
        "a join is known to all after {:.1} s, a failure after {:.1} s",
        known.as_secs_f64(),
        failed.as_secs_f64()
    );
}

fn all(pool: &Pool, members: usize) -> bool {
    pool.members.iter().all(|list| list.alive_count() == members)
}

fn sees(pool: &Pool, number: usize, state: State) -> bool {
    let name = format!("n{number}");
    let mut others = (0..pool.members.len()).filter(|place| *place != number && pool.sides[*place].is_some());
    others.all(|place| pool.members[place].state(&name) == Some(state))
}

/// Bytes of one memberlist that shares nothing, as in a process with one pool.
fn alone(members: usize) -> usize {
    let (before, now) = (heap(), Instant::now());
    let mut list = member(0, &None, address(0), now);
    let nodes = (1..members).map(|number| {
        SharedNode::new(&format!("n{number}"), address(number).ip(), address(number).port(), &[], list_versions(&list))
    });
    let nodes: Vec<SharedNode> = nodes.collect();
    list.meet(&nodes, now);
    drop(nodes);
    heap() - before
}

fn list_versions(list: &Memberlist<()>) -> Versions {
    list.nodes().next().map(|(node, _)| node.versions()).expect("a member knows itself")
}

/// Bytes of one serf that shares nothing, in a pool of Consul's client agents.
fn alone_with_serf(members: usize) -> usize {
    let (before, now) = (heap(), Instant::now());
    let tags = |number: usize| {
        let id = format!("{number:08x}-1b54-4d3c-9a1e-0f2b6c7d8e9f");
        let tags = [
            ("role", "node"),
            ("dc", "dc1"),
            ("segment", ""),
            ("id", &id),
            ("vsn", "2"),
            ("vsn_min", "2"),
            ("vsn_max", "3"),
            ("build", "1.21.4:59b8b905"),
        ];
        tags.map(|(name, value)| (name.to_owned(), value.to_owned())).into_iter().collect::<Tags>()
    };
    let config = SerfConfig::new("n0", tags(0), Config::lan());
    let mut serf = Serf::new(config, address(0), 0, now).expect("the tags are short");
    let versions = serf.own().expect("a member knows itself").versions;
    let nodes = (1..members).map(|number| {
        let (name, address, meta) = (format!("n{number}"), address(number), encode_tags(&tags(number)));
        SharedNode::new(&name, address.ip(), address.port(), &meta, versions)
    });
    let nodes: Vec<SharedNode> = nodes.collect();
    serf.meet(&nodes, now);
    drop(nodes);
    while serf.poll_event().is_some() {}
    heap() - before
}

/// CPU time of this thread; where the system does not tell it, the time that has passed.
fn cpu_time() -> Duration {
    static BEGUN: LazyLock<Instant> = LazyLock::new(Instant::now);
    let told = std::fs::read_to_string("/proc/thread-self/schedstat").ok();
    let nanoseconds = told.and_then(|text| text.split(' ').next()?.parse().ok());
    nanoseconds.map_or_else(|| BEGUN.elapsed(), Duration::from_nanos)
}

fn heap() -> usize {
    let heap = HEAP.stats();
    heap.bytes_allocated - heap.bytes_deallocated
}

fn kib(bytes: usize) -> f64 {
    bytes as f64 / 1024.0
}
