//! Envoy's rules for the addresses of listeners and the matches of their filter chains.
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use proconsul_envoy::{
    core::{CidrRange, TrafficDirection},
    listener::{FilterChain, FilterChainMatch, Listener},
};
use prost::Message;

use super::{Report, clusters::keeps_address};
use crate::translate::{instance::REGISTERED_HOST, listeners::filter_chain};

/// Returns whether the listener is kept. `bound` has the names of earlier listeners, by their encoded address.
pub(super) fn check(report: &Report<'_>, listener: &mut Listener, bound: &mut BTreeMap<Vec<u8>, String>) -> bool {
    // An escape hatch may define an internal listener, which has no address.
    if listener.address.is_none() && listener.traffic_direction() == TrafficDirection::Unspecified {
        return true;
    }
    if !keeps_address(report, listener.address.as_ref(), |host| host == REGISTERED_HOST) {
        return false;
    }
    let address = listener.address.as_ref().map(Message::encode_to_vec).unwrap_or_default();
    let owner = bound.entry(address).or_insert_with(|| listener.name.clone());
    if listener.filter_chains.len() > 1 && listener.filter_chain_matcher.is_none() {
        separate_chains(report, &mut listener.filter_chains);
    }
    report.keeps(*owner == listener.name, format_args!("its address, which {owner:?} has too"))
}

/// One SNI or one destination address that a filter chain matches.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Selector {
    Name(String),
    Range(String, Option<u32>),
}

impl Selector {
    fn name(name: &str) -> Self {
        Self::Name(name.to_ascii_lowercase())
    }

    fn range(range: &CidrRange) -> Self {
        let prefix = &range.address_prefix;
        Self::Range(prefix.parse::<IpAddr>().map_or_else(|_| prefix.clone(), |ip| ip.to_string()), range.prefix_len)
    }
}

/// Returns true for the matches that translation makes: SNIs or addresses, and perhaps a port.
fn is_simple(matching: &FilterChainMatch) -> bool {
    let rest = FilterChainMatch {
        destination_port: None,
        server_names: Vec::new(),
        prefix_ranges: Vec::new(),
        ..matching.clone()
    };
    matching.server_names.is_empty() != matching.prefix_ranges.is_empty() && rest == FilterChainMatch::default()
}

/// Makes each connection match at most one filter chain.
///
/// An SNI or address that two different chains claim gets a chain without filters, which closes the connection. Choosing either
/// chain would hand one service's traffic to another, and with no chain it could pass through a default chain without mTLS.
fn separate_chains(report: &Report<'_>, chains: &mut Vec<FilterChain>) {
    let mut owners = BTreeMap::new();
    let mut contested = BTreeSet::new();
    for chain in chains.iter() {
        let Some(matching) = chain.filter_chain_match.as_ref().filter(|it| is_simple(it)) else { continue };
        let names = matching.server_names.iter().map(|name| Selector::name(name));
        for selector in names.chain(matching.prefix_ranges.iter().map(Selector::range)) {
            let key = (matching.destination_port, selector);
            let owner: &FilterChain = owners.entry(key.clone()).or_insert(chain);
            if !std::ptr::eq(owner, chain) && owner.filters != chain.filters {
                contested.insert(key);
            }
        }
    }
    let mut seen = contested.clone();
    let mut has_catch_all = false;
    chains.retain_mut(|chain| match &mut chain.filter_chain_match {
        Some(matching) if is_simple(matching) => {
            let port = matching.destination_port;
            matching.server_names.retain(|name| {
                report.keeps(is_server_name(name), format_args!("the invalid SNI {name:?}"))
                    && seen.insert((port, Selector::name(name)))
            });
            matching.prefix_ranges.retain(|range| seen.insert((port, Selector::range(range))));
            !matching.server_names.is_empty() || !matching.prefix_ranges.is_empty()
        }
        Some(matching) if *matching != FilterChainMatch::default() => true,
        _ => report.keeps(!std::mem::replace(&mut has_catch_all, true), "a second filter chain for all connections"),
    });
    for (destination_port, selector) in contested {
        let (Selector::Name(text) | Selector::Range(text, _)) = &selector;
        report.keeps(false, format_args!("{text:?}, which two services claim; connections to it are closed"));
        let mut matching = FilterChainMatch { destination_port, ..Default::default() };
        match selector {
            Selector::Name(name) if !is_server_name(&name) => continue,
            Selector::Name(name) => matching.server_names.push(name),
            Selector::Range(address_prefix, prefix_len) => {
                matching.prefix_ranges.push(CidrRange { address_prefix, prefix_len })
            }
        }
        chains.push(filter_chain(Some(matching), Vec::new(), None));
    }
}

fn is_server_name(name: &str) -> bool {
    !name.is_empty() && (name.starts_with("*.") || !name.contains('*'))
}
