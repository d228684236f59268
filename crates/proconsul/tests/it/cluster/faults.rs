//! Servers that are killed, paused and lost.
use std::fs;

use serde_json::json;

use super::{
    calls::{Load, Read, assert_has, list, put, write},
    servers::{Node, leader, three, until},
};
use crate::support::{code, out};

#[test]
#[ignore = "needs time"]
fn kills_under_load_lose_no_acknowledged_write_and_no_read_after_them_is_old() {
    let mut nodes = three();
    let load = Load::on(&nodes);
    // The leader and a follower in turn, with every kind of read as the first.
    for (round, read) in [Read::Stale, Read::Default, Read::Consistent, Read::Stale].into_iter().enumerate() {
        load.progress();
        let victim = (leader(&nodes) + round % 2) % 3;
        nodes[victim].kill();
        let missed = load.progress();
        nodes[victim].start();
        assert_has(&nodes[victim], read, &missed);
    }
    for read in [Read::Stale, Read::Default] {
        let last = load.progress();
        nodes.iter_mut().for_each(Node::kill);
        nodes.iter_mut().for_each(Node::start);
        nodes.iter().for_each(|node| assert_has(node, read, &last));
    }
    load.verify(&nodes);
}

#[test]
#[ignore = "needs time"]
fn pauses_under_load_lose_no_acknowledged_write_and_a_deposed_leader_reads_nothing_old() {
    let nodes = three();
    let load = Load::on(&nodes);
    for (offset, read) in [(0, Read::Default), (1, Read::Default), (0, Read::Consistent)] {
        load.progress();
        let victim = &nodes[(leader(&nodes) + offset) % 3];
        victim.signal("STOP");
        let missed = load.progress();
        victim.signal("CONT");
        assert_has(victim, read, &missed);
    }
    load.verify(&nodes);
}

#[test]
#[ignore = "needs time"]
fn a_lone_survivor_answers_nothing_until_peers_json_makes_it_a_cluster() {
    let mut nodes = three();
    write(&nodes[0], "before");
    until("it has the write", || list(&nodes[0], Read::Stale).unwrap_or_default(), |keys| !keys.is_empty());
    nodes.iter_mut().for_each(Node::kill);
    let [survivor, newcomer, _] = &mut nodes;
    survivor.start();
    for read in [Read::Stale, Read::Default] {
        list(survivor, read).expect_err("it cannot know what it has missed");
    }
    put(survivor.address, "without a quorum", "").expect_err("there is no leader");
    let doctor = survivor.run("doctor cluster");
    assert!(code(&doctor) == Some(1) && out(&doctor).contains("knows no leader"), "{doctor:?}");
    assert_eq!(out(&doctor).matches("does not answer").count(), 2, "{doctor:?}");
    survivor.stop();

    let file = survivor.data().join("raft/peers.json");
    fs::write(&file, "[{").expect("written");
    let refusal = survivor.refusal();
    assert!(refusal.contains("peers.json"), "{refusal}");
    fs::write(&file, json!([{"id": survivor.id, "address": survivor.address.to_string()}]).to_string())
        .expect("written");
    survivor.start();
    assert_has(survivor, Read::Consistent, "before");
    assert!(!file.exists(), "the next start must not recover again");
    write(survivor, "after");

    fs::remove_dir_all(newcomer.data()).expect("removed");
    newcomer.start();
    assert_has(newcomer, Read::Stale, "before");
    assert_has(newcomer, Read::Stale, "after");
}
