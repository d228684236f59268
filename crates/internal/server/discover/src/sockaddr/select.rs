//! `include`, `exclude` and `sort`.
use std::{cmp::Ordering, net::IpAddr};

use regex::{Regex, RegexBuilder};

use crate::sockaddr::{
    Flags, InterfaceAddress, Network, TemplateError,
    networks::{NOT_FORWARDED, is_in_rfc},
};

type Addresses = Vec<InterfaceAddress>;

/// Largest compiled pattern, in bytes.
const PATTERN_BYTES_MAX: usize = 1 << 20;

/// Splits addresses into those that fit a selector and those that do not.
///
/// Each choice of a selector (`"ipv4|ipv6"`) sorts every address, as in go-sockaddr. So an address can fit twice, and can be in both
/// lists.
pub(crate) fn partition(
    selector: &str,
    asked: &str,
    all: &[InterfaceAddress],
) -> Result<(Addresses, Addresses), TemplateError> {
    match selector.to_ascii_lowercase().as_str() {
        "address" => {
            let pattern = pattern(asked)?;
            Ok(by(all, &[&|one| pattern.is_match(&one.network.to_string())]))
        }
        "name" => {
            let pattern = pattern(asked)?;
            Ok(by(all, &[&|one| pattern.is_match(&one.name)]))
        }
        "port" => {
            let fits = pattern(asked)?.is_match("0"); // the port of every address of an interface
            Ok(by(all, &[&|_| fits]))
        }
        "flag" | "flags" => {
            let asked = FlagSelector::parse(asked)?;
            Ok(by(all, &[&|one| asked.fit(one)]))
        }
        "network" => {
            let mut networks = Vec::new();
            for text in asked.split('|') {
                let network: Network =
                    text.parse().map_err(|error| TemplateError::failed(format!("network {text:?}: {error}")))?;
                networks.push(network);
            }
            Ok(each(all, &networks, |network, one| network.contains(one.network)))
        }
        "rfc" | "rfcs" => {
            let mut rfcs = Vec::new();
            for text in asked.split('|') {
                let number = text.parse().ok().filter(|number| is_in_rfc(*number, Network::new(ANY, 0)).is_some());
                rfcs.push(
                    number.ok_or_else(|| TemplateError::failed(format!("no networks of RFC {text:?} are known")))?,
                );
            }
            Ok(each(all, &rfcs, |rfc, one| is_in_rfc(*rfc, one.network) == Some(true)))
        }
        "size" => {
            let size = asked.parse::<u8>().ok().filter(|size| all.iter().all(|one| *size <= one.network.width()));
            let size = size.ok_or_else(|| {
                TemplateError::failed(format!(
                    "size {asked:?} is no length of a network's prefix for all of the addresses"
                ))
            })?;
            Ok(by(all, &[&|one| one.network.prefix() == size]))
        }
        "type" => {
            let mut types = Vec::new();
            for name in asked.to_ascii_lowercase().split('|') {
                types.push(match name {
                    "ip" => (true, true),
                    "ipv4" => (true, false),
                    "ipv6" => (false, true),
                    "unix" => (false, false),
                    _ => return Err(TemplateError::failed(format!("type {name:?} is none of ip, ipv4, ipv6, unix"))),
                });
            }
            let mut parts = (Vec::new(), Vec::new());
            for one in all {
                for (ipv4, ipv6) in &types {
                    let fits = if one.network.is_ipv4() { *ipv4 } else { *ipv6 };
                    if fits { parts.0.push(one.clone()) } else { parts.1.push(one.clone()) }
                }
            }
            Ok(parts)
        }
        _ => Err(TemplateError::failed(format!(
            "{selector:?} is nothing to select by: use one of address, flags, name, network, port, rfc, size, type"
        ))),
    }
}

const ANY: IpAddr = IpAddr::V4(std::net::Ipv4Addr::UNSPECIFIED);

fn by(all: &[InterfaceAddress], choices: &[&dyn Fn(&InterfaceAddress) -> bool]) -> (Addresses, Addresses) {
    each(all, choices, |fits, one| fits(one))
}

fn each<T>(
    all: &[InterfaceAddress],
    choices: &[T],
    fits: impl Fn(&T, &InterfaceAddress) -> bool,
) -> (Addresses, Addresses) {
    let mut parts = (Vec::new(), Vec::new());
    for choice in choices {
        let (fit, other): (Vec<_>, Vec<_>) = all.iter().cloned().partition(|one| fits(choice, one));
        parts.0.extend(fit);
        parts.1.extend(other);
    }
    parts
}

pub(crate) fn pattern(text: &str) -> Result<Regex, TemplateError> {
    let pattern = RegexBuilder::new(text).size_limit(PATTERN_BYTES_MAX).build();
    pattern.map_err(|error| {
        let error = error.to_string(); // a drawing of the place, then what is wrong there
        let why = error.lines().last().unwrap_or_default();
        TemplateError::failed(format!("{text:?} is no regular expression: {why}"))
    })
}

/// Selector `flags`. An address fits if its interface has all the flags, or if it is of one of the kinds.
#[derive(Default)]
struct FlagSelector {
    flags: Option<Flags>,
    kinds: Vec<IsOfKind>,
}

type IsOfKind = fn(Network) -> bool;

impl FlagSelector {
    fn parse(asked: &str) -> Result<Self, TemplateError> {
        let mut these = Self::default();
        for name in asked.to_ascii_lowercase().split('|') {
            let (flag, kind): (Option<Flags>, Option<IsOfKind>) = match name {
                "up" => (Some(Flags::UP), None),
                // No flag is required, so every interface fits.
                "down" => (Some(Flags::default()), None),
                "broadcast" => (Some(Flags::BROADCAST), None),
                "point-to-point" => (Some(Flags::POINT_TO_POINT), None),
                "loopback" => (Some(Flags::LOOPBACK), Some(|network| network.ip().is_loopback())),
                "multicast" => (Some(Flags::MULTICAST), Some(|network| network.ip().is_multicast())),
                "forwardable" => (None, Some(|network| is_in_rfc(NOT_FORWARDED, network) == Some(false))),
                "unspecified" => (None, Some(|network| network.ip().is_unspecified())),
                "global unicast" => (None, Some(|network| is_global_unicast(network.ip()))),
                "link-local unicast" => (None, Some(|network| is_link_local(network.ip()))),
                "link-local multicast" => (None, Some(|network| is_multicast_of(network.ip(), 2))),
                "interface-local multicast" => (None, Some(|network| is_multicast_of(network.ip(), 1))),
                _ => return Err(TemplateError::failed(format!("{name:?} is no flag of an interface"))),
            };
            these.flags = flag.map_or(these.flags, |flag| Some(these.flags.unwrap_or_default().and(flag)));
            these.kinds.extend(kind);
        }
        Ok(these)
    }

    fn fit(&self, one: &InterfaceAddress) -> bool {
        self.flags.is_some_and(|flags| one.flags.has(flags)) || self.kinds.iter().any(|is| is(one.network))
    }
}

fn is_link_local(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}

fn is_global_unicast(ip: IpAddr) -> bool {
    let is_broadcast = matches!(ip, IpAddr::V4(ip) if ip.is_broadcast());
    !(is_broadcast || ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() || is_link_local(ip))
}

/// True for a multicast address of this scope: 1 is the interface, 2 is the link.
fn is_multicast_of(ip: IpAddr, scope: u8) -> bool {
    match ip {
        IpAddr::V4(ip) => scope == 2 && ip.octets()[..3] == [224, 0, 0],
        IpAddr::V6(ip) => ip.octets()[0] == 0xff && ip.octets()[1] & 0x0f == scope,
    }
}

type Compare<'m> = Box<dyn Fn(&InterfaceAddress, &InterfaceAddress) -> Ordering + 'm>;

/// Function `sort`. `clauses` names the sort keys in order of precedence, such as `"default,-type,size"`.
pub(crate) fn sort(
    clauses: &str,
    mut all: Addresses,
    default_interface: Option<&str>,
) -> Result<Addresses, TemplateError> {
    let mut compares: Vec<Compare<'_>> = Vec::new();
    for clause in clauses.split(',') {
        let clause = clause.trim().to_ascii_lowercase();
        let (descends, name) = match clause.strip_prefix('-') {
            Some(name) => (true, name),
            None => (false, clause.strip_prefix('+').unwrap_or(&clause)),
        };
        let compare: Compare<'_> = match name {
            "address" => Box::new(|a, b| of_one_type(a, b, a.ip().cmp(&b.ip()))),
            "default" => Box::new(move |a, b| {
                let leads = |one: &InterfaceAddress| default_interface == Some(&*one.name);
                true_first(leads(a), leads(b))
            }),
            "name" => Box::new(|a, b| a.name.cmp(&b.name)),
            "port" => Box::new(|_, _| Ordering::Equal), // addresses of interfaces have none
            "private" => Box::new(private),
            "size" => Box::new(|a, b| of_one_type(a, b, a.network.prefix().cmp(&b.network.prefix()))),
            "type" => Box::new(|a, b| a.network.width().cmp(&b.network.width())),
            _ => {
                let known = "address, default, name, port, private, size or type";
                return Err(TemplateError::failed(format!("{clause:?} is nothing to sort by: use {known}")));
            }
        };
        compares.push(if descends { Box::new(move |a, b| compare(a, b).reverse()) } else { compare });
    }
    let compare = |a: &InterfaceAddress, b: &InterfaceAddress| {
        compares.iter().fold(Ordering::Equal, |so, by| so.then_with(|| by(a, b)))
    };
    insertion_sort(&mut all, compare);
    Ok(all)
}

/// Stable insertion sort, as Go sorts a short list. Most sort keys treat IPv4 and IPv6 as equal. There may thus be no total order,
/// which the standard library's sort requires.
fn insertion_sort(all: &mut [InterfaceAddress], compare: impl Fn(&InterfaceAddress, &InterfaceAddress) -> Ordering) {
    for end in 1..all.len() {
        let mut at = end;
        while at > 0 && compare(&all[at], &all[at - 1]).is_lt() {
            all.swap(at, at - 1);
            at -= 1;
        }
    }
}

/// Returns `so` for two addresses of one type, and `Equal` for IPv4 and IPv6.
fn of_one_type(a: &InterfaceAddress, b: &InterfaceAddress, so: Ordering) -> Ordering {
    if a.network.is_ipv4() == b.network.is_ipv4() { so } else { Ordering::Equal }
}

/// Orders true before false.
fn true_first(a: bool, b: bool) -> Ordering {
    b.cmp(&a)
}

/// Orders private addresses before others. If the types differ, `b` counts as not private.
fn private(a: &InterfaceAddress, b: &InterfaceAddress) -> Ordering {
    let is_private = |one: &InterfaceAddress| is_in_rfc(6890, one.network) == Some(true);
    let is_b_asked = a.network.is_ipv4() == b.network.is_ipv4();
    true_first(is_private(a), is_b_asked && is_private(b))
}
