//! Time to choose a server and to learn how its call ended: `cargo bench -p proconsul-router --bench directory`.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a measurement that fails panics")]
use std::{
    hint::black_box,
    net::SocketAddr,
    time::{Duration, Instant},
};

use criterion::{Criterion, criterion_group, criterion_main};
use proconsul_router::{Area, Directory, Order, Outcome, ServerMeta};

/// A directory of 25 datacenters with 5 servers each.
fn directory(order: Order, now: Instant) -> Directory {
    let mut directory = Directory::new("dc1", "own", order, 7);
    for datacenter in 1..=25u8 {
        for node in 1..=5u8 {
            let address: SocketAddr = ([10, 0, datacenter, node], 8300).into();
            let server = ServerMeta::at(&format!("dc{datacenter}"), &format!("node{node}"), address);
            directory.upsert(Area::Wan, server, now);
        }
    }
    directory
}

fn choices(criterion: &mut Criterion) {
    let now = Instant::now();
    for (name, order, any_server) in [
        ("read, balanced", Order::Balanced, true),
        ("write, balanced", Order::Balanced, false),
        ("Consul's order", Order::Consul, true),
    ] {
        let mut directory = directory(order, now);
        criterion.bench_function(name, |bencher| {
            bencher.iter(|| {
                let pick = directory.pick(black_box("dc17"), any_server, &[], now).expect("a server");
                directory.ended(&pick, Outcome::Answered(Duration::from_millis(1)), now);
            });
        });
    }
}

criterion_group!(benches, choices);
criterion_main!(benches);
