//! Keys of an agent: the timing of gossip.
use super::{
    Keys,
    Kind::{Duration, Int},
    key,
};
use crate::gossip::{factor, nodes, time};

pub(super) static GOSSIP_LAN: Keys = Keys(&[
    key("gossip_nodes", Int)
        .default("3")
        .sets(|to, value| nodes(to, value, |all| &mut all.lan), "LAN members that each gossip round is sent to"),
    key("gossip_interval", Duration).default("200ms").sets(
        |to, value| time(to, value, |all| &mut all.lan.gossip_interval),
        "time between LAN gossip rounds; 0: no gossip rounds",
    ),
    key("probe_interval", Duration).default("1s").sets(
        |to, value| time(to, value, |all| &mut all.lan.probe_interval),
        "time between probes of LAN members; 0: no probes, so no failure detection",
    ),
    key("probe_timeout", Duration).default("500ms").sets(
        |to, value| time(to, value, |all| &mut all.lan.probe_timeout),
        "timeout of a direct probe of a LAN member",
    ),
    key("suspicion_mult", Int).default("4").sets(
        |to, value| factor(to, value, |all| &mut all.lan.suspicion_mult),
        "multiplier of the time after which a suspected LAN member counts as failed",
    ),
    key("retransmit_mult", Int).default("4").sets(
        |to, value| factor(to, value, |all| &mut all.lan.retransmit_mult),
        "multiplier of the number of times that a LAN message is retransmitted",
    ),
]);

pub(super) static GOSSIP_WAN: Keys = Keys(&[
    key("gossip_nodes", Int)
        .default("3")
        .sets(|to, value| nodes(to, value, |all| &mut all.wan), "WAN members that each gossip round is sent to"),
    key("gossip_interval", Duration).default("500ms").sets(
        |to, value| time(to, value, |all| &mut all.wan.gossip_interval),
        "time between WAN gossip rounds; 0: no gossip rounds",
    ),
    key("probe_interval", Duration).default("5s").sets(
        |to, value| time(to, value, |all| &mut all.wan.probe_interval),
        "time between probes of WAN members; 0: no probes, so no failure detection",
    ),
    key("probe_timeout", Duration).default("3s").sets(
        |to, value| time(to, value, |all| &mut all.wan.probe_timeout),
        "timeout of a direct probe of a WAN member",
    ),
    key("suspicion_mult", Int).default("6").sets(
        |to, value| factor(to, value, |all| &mut all.wan.suspicion_mult),
        "multiplier of the time after which a suspected WAN member counts as failed",
    ),
    key("retransmit_mult", Int).default("4").sets(
        |to, value| factor(to, value, |all| &mut all.wan.retransmit_mult),
        "multiplier of the number of times that a WAN message is retransmitted",
    ),
]);
