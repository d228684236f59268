//! Random changes, failed writes, and changes during writes. Afterwards the catalog must equal the local state.

use fastrand::Rng;
use proconsul_rights::Rights;
use proconsul_types::internal::quick_set;

use super::*;
use crate::local::compare::{is_same_check, is_same_service};

const SEEDS: u64 = 150;
const STEPS: usize = 80;

fn pick(random: &mut Rng, choices: &[&'static str]) -> &'static str {
    choices[random.usize(..choices.len())]
}

/// Something that a client or a check does at the agent.
fn act_locally(world: &mut World, random: &mut Rng) {
    let (service, check_id) = (pick(random, &["a", "b", "c"]), pick(random, &["x", "y", "z", "service:a"]));
    match random.u8(..8) {
        0 | 1 => {
            let mut definition = json!({
                "ID": service,
                "Name": pick(random, &["web", "db"]),
                "Tags": [pick(random, &["1", "2"])],
                "Port": random.i64(1..3),
                "Token": pick(random, &["", "own"]),
                "Check": {"CheckID": pick(random, &["", "x"]), "TTL": "1s"},
            });
            if random.bool() {
                definition["Connect"] = json!({"SidecarService": {"Proxy": {"Config": {"number": 300}}}});
            }
            world.change(|all| all.register_as(&Rights::default(), &definition, random.bool()).unwrap());
        }
        2 => world.change(|all| all.remove_service(&service.into())),
        3 => {
            let definition = check(pick(random, &["", service]), &json!({"Name": check_id, "TTL": "1s"}));
            // Its service may not exist.
            world.change(|all| drop(all.add_check(definition, Source::Api)));
        }
        4 => world.change(|all| all.remove_check(&check_id.into())),
        5 => world.now += Duration::from_secs(random.u64(..200)),
        _ => drop(world.report(check_id, pick(random, &[PASSING, CRITICAL]), pick(random, &["", "1", "2"]))),
    }
}

/// Something that another client does to the node's records in the catalog.
fn act_in_catalog(world: &mut World, random: &mut Rng) {
    let (service, check) = (pick(random, &["", "a", "b", "stranger"]), pick(random, &["", "x", "strange"]));
    if random.bool() || service.is_empty() || check.is_empty() {
        let request =
            DeregisterRequest { node: "node".into(), ..parse(&json!({"ServiceID": service, "CheckID": check})) };
        world.write(&Write::Deregister(request));
    } else {
        let checks = json!([{"Node": "node", "CheckID": check, "ServiceID": service, "Status": WARNING}]);
        world.interfere(&json!({"Service": {"ID": service, "Service": "other"}, "Checks": checks}));
    }
}

/// A sync during which the local state changes, and whose writes may be lost or lose their replies.
fn sync_with_faults(world: &mut World, random: &mut Rng) {
    world.local.release_deferred(world.now);
    for record in world.local.pending() {
        let Some(write) = world.local.begin(&record, &world.tokens) else { continue };
        while random.u8(..4) == 0 {
            act_locally(world, random);
        }
        let outcome = match random.u8(..6) {
            0 => Outcome::Failed,
            1 => {
                world.write(&write);
                Outcome::Failed
            }
            _ => world.write(&write),
        };
        world.local.finish(&record, &write, outcome);
    }
}

fn assert_catalog_is_local_state(world: &mut World, seed: u64) {
    let (list, checks) = world.read_catalog();
    let services = list.services.unwrap_or_default();
    let ids: Vec<_> = services.iter().map(|it| &it.id).chain(checks.iter().map(|it| &it.check_id)).collect();
    assert_eq!(ids, world.all.services.keys().chain(world.all.checks.keys()).collect::<Vec<_>>(), "seed {seed}");
    for (remote, entry) in services.iter().zip(world.all.services.values()) {
        // The catalog adds virtual IPs.
        let remote = NodeService { tagged_addresses: None, ..NodeService::clone(remote) };
        assert!(is_same_service(&entry.service, &remote), "seed {seed}: {remote:?}");
    }
    for (remote, local) in checks.iter().zip(world.local.checks()) {
        assert!(is_same_check(local, remote) && local.output == remote.output, "seed {seed}: {local:?} {remote:?}");
    }
    assert_eq!(world.full_sync().len(), 0, "seed {seed}: a full sync has nothing left to write");
}

fn simulate(seed: u64, has_other_writers: bool) {
    let (mut world, mut random) = (World::new(seed), Rng::with_seed(seed));
    for _ in 0..STEPS {
        match random.u8(..10) {
            0 if has_other_writers => act_in_catalog(&mut world, &mut random),
            1 => world.compare(),
            2..=4 => sync_with_faults(&mut world, &mut random),
            _ => act_locally(&mut world, &mut random),
        }
    }
    world.now += Duration::from_secs(450);
    if has_other_writers {
        world.compare();
    }
    // The first sync may delete a record that takes others with it, which the second restores.
    world.sync();
    world.sync();
    assert_eq!(world.local.pending(), [], "seed {seed}");
    assert_catalog_is_local_state(&mut world, seed);
}

#[test]
fn partial_syncs_alone_deliver_every_local_change() {
    quick_set::of(0..SEEDS).for_each(|seed| simulate(seed, false));
}

#[test]
fn one_full_sync_repairs_what_others_have_written() {
    quick_set::of(0..SEEDS).for_each(|seed| simulate(seed, true));
}
