//! Chooses the servers of a long list over which one client balances its calls.
use std::{cmp::Reverse, collections::HashMap};

use super::{Listed, Protocol, SERVERS_MAX};
use crate::picker::{balancer::mix, key_of};

/// The position and the weight of each server of a list, by name.
pub(super) type Places<'a> = HashMap<&'a str, (usize, u32)>;

/// Gives the first [`SERVERS_MAX`] positions to a random subset. Each `seed` has another subset, which changes little from list to list.
///
/// This is priority sampling: a server's priority is its weight divided by a random fraction. A chosen server that is lighter than the
/// first priority which was left out also stands for those that were left out, and gets that priority as its weight.
pub(super) fn put_first(places: &mut Places<'_>, seed: u64) {
    let priority = |name: &str, weight: u32| {
        let random = mix(seed ^ key_of(name.as_bytes()));
        ((u128::from(weight) << 64) / u128::from(random.max(1)), !random)
    };
    let mut ranked: Vec<_> = places.iter_mut().map(|(name, place)| (priority(name, place.1), place)).collect();
    ranked.sort_by_key(|(priority, place)| (Reverse(*priority), place.0));
    let least = ranked.get(SERVERS_MAX).map_or(0, |((priority, _), _)| u32::try_from(*priority).unwrap_or(u32::MAX));
    for (rank, (_, (position, weight))) in ranked.into_iter().enumerate() {
        *position = rank;
        if rank < SERVERS_MAX {
            *weight = least.max(*weight);
        }
    }
}

/// Brings a ready server into a subset that has none, as after a short list has become long. Calls would otherwise wait for a dial.
pub(super) fn keep_ready_server(servers: &mut [Listed]) {
    for protocol in Protocol::ALL {
        if let Some(at @ SERVERS_MAX..) = servers.iter().position(|listed| listed.is_ready(protocol)) {
            servers.swap(at, SERVERS_MAX - 1 - protocol as usize);
        }
    }
}
