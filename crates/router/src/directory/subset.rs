//! Subsetting: if a service has very many servers, each client balances its calls over only a random subset of them, which this module
//! chooses.
use std::{cmp::Reverse, collections::HashMap};

use super::{ListedServer, Protocol, SERVERS_MAX};
use crate::picker::{balancer::mix, key_of};

/// The position and the weight of each server of a list, by name.
pub(super) type Places<'a> = HashMap<&'a str, (usize, u32)>;

/// Chooses a weighted random subset of [`SERVERS_MAX`] servers, and moves it to the front by rewriting each server's list position in
/// `places`.
///
/// Each `seed` gives a different subset, which changes little when the list changes.
///
/// This is priority sampling: a server's priority is its weight divided by a random fraction, and the highest priorities are chosen. The
/// highest priority that was not chosen is the threshold. A chosen server whose weight is below the threshold gets the threshold as its
/// weight, because it also represents the servers that were not chosen.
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

/// Calls are balanced over only the first `SERVERS_MAX` servers.
///
/// If none of them is connected, as can happen when a short list grows, this swaps a connected server in among them. Calls would otherwise
/// wait for a dial.
pub(super) fn keep_ready_server(servers: &mut [ListedServer]) {
    for protocol in Protocol::ALL {
        if let Some(at @ SERVERS_MAX..) = servers.iter().position(|listed| listed.is_ready(protocol)) {
            servers.swap(at, SERVERS_MAX - 1 - protocol as usize);
        }
    }
}
