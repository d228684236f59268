//! Walk of one discovery chain: a router, then splitters, then resolvers. Source: `discoverychain/compile.go`.
//!
//! Each splitter is visited once, however many paths lead to it. The order of visits decides which fault a refusal names.

use std::collections::{BTreeMap, BTreeSet};

use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::ServiceRoute;
use proconsul_structs::discovery_chain::DiscoveryGraphNodeType::{self, Resolver, Router, Splitter};
use proconsul_types::WireText;

use super::DEFAULT;
use super::resolution::Resolution;
use super::scope::Scope;
use super::target::{Target, or};
use super::view::View;
use super::walk_limits::WalkMeter;
use crate::tables::records::refusal::{Verdict, quoted, refuse_if};

/// Datacenter in which Consul checks every change, whatever the local datacenter is called.
pub(super) const CHECKED_IN: &[u8] = b"dc1";

/// Discovery chain without a fault.
pub(super) struct Chain<'a> {
    pub(super) resolution: Resolution<'a>,
    /// Hops from each step: one for each of its routes or splits, in their order.
    edges: BTreeMap<Step<'a>, Vec<Hop<'a>>>,
}

/// Place to which a route or split leads.
#[derive(Clone, Copy)]
pub(super) enum Hop<'a> {
    /// Splitter of a service.
    Splitter(&'a [u8]),
    /// Target after all redirects.
    End(Target<'a>),
}

/// Place at which traffic divides.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step<'a> {
    /// Start of the chain: its router, if it has one.
    Start,
    /// Splitter of a service.
    Splitter(&'a [u8]),
}

impl<'a> Chain<'a> {
    /// Walks the chain of a service to check a change.
    pub(super) fn of(view: View<'a>, service: &'a GoStr) -> Result<Self, WireText> {
        Self::walk(Scope::of(view, service), CHECKED_IN, None)
    }

    /// Walks a chain as callers in a datacenter see it, and refuses it at the first fault.
    pub(super) fn walk(scope: Scope<'a>, datacenter: &'a [u8], meter: Option<&'a WalkMeter>) -> Result<Self, WireText> {
        let service = scope.service;
        refuse_if!(service.is_empty(), "serviceName is required");
        refuse_if!(datacenter.is_empty(), "evaluateInDatacenter is required");
        let mut chain = Self { resolution: Resolution::new(scope, datacenter, meter), edges: BTreeMap::new() };
        let router = chain.resolution.scope.router();
        if let Some(router) = router {
            chain.resolution.check_protocol(&router.name)?;
            router.routes.iter().flatten().try_for_each(|route| chain.add_route(destination(service, route)))?;
        }
        chain.add_route(Target::of(router.map_or(service, |router| &router.name), &[]))?;
        chain.check_acyclic()?;
        refuse_if!(
            chain.divides_traffic() && !is_http(&chain.resolution.protocol),
            "discovery chain {} uses a protocol {} that does not permit advanced routing or splitting behavior",
            quoted(service),
            quoted(&chain.resolution.protocol)
        );
        Ok(chain)
    }

    /// True if the chain has a router or a splitter.
    pub(super) fn divides_traffic(&self) -> bool {
        self.edges.keys().any(|step| *step != Step::Start) || self.resolution.scope.router().is_some()
    }

    /// Hops from a step. The last one from the start takes all traffic that matches no route.
    pub(super) fn hops(&self, from: Step<'a>) -> &[Hop<'a>] {
        self.edges.get(&from).map_or(&[], Vec::as_slice)
    }

    /// Adds all that is behind one route, depth first.
    fn add_route(&mut self, to: Target<'a>) -> Verdict {
        let interned = self.resolution.intern(to);
        let mut pending = vec![(Step::Start, interned, to.subset.is_empty())];
        while let Some((from, to, may_split)) = pending.pop() {
            let Some(splitter) = self.resolution.scope.splitter(to.service).filter(|_| may_split) else {
                self.edges.entry(from).or_default().push(Hop::End(self.resolution.add(to)?));
                continue;
            };
            let step = Step::Splitter(to.service);
            self.edges.entry(from).or_default().push(Hop::Splitter(to.service));
            self.edges.entry(step).or_insert_with(|| {
                pending.extend(splitter.splits.iter().flatten().rev().map(|split| {
                    let next = Target::of(or(split.service.as_bytes(), to.service), &split.service_subset);
                    (step, next, next.subset.is_empty() && next.service != to.service)
                }));
                Vec::new()
            });
        }
        Ok(())
    }

    /// Checks that no splitter leads back to itself. Takes each edge once, the last of a step first.
    fn check_acyclic(&self) -> Verdict {
        let mut untaken: BTreeMap<_, _> = self.edges.iter().map(|(step, hops)| (*step, hops.iter())).collect();
        let (mut path, mut on_path) = (vec![Step::Start], BTreeSet::new());
        while let Some(step) = path.last() {
            match untaken.get_mut(step).and_then(DoubleEndedIterator::next_back) {
                Some(Hop::End(_)) => {}
                Some(&Hop::Splitter(service)) => {
                    let next = Step::Splitter(service);
                    path.push(next);
                    refuse_if!(!on_path.insert(next), "detected circular reference: [{}]", self.describe(&path));
                }
                None => {
                    on_path.remove(step);
                    path.pop();
                }
            }
        }
        Ok(())
    }

    fn describe(&self, path: &[Step<'a>]) -> String {
        let keys = path.iter().filter_map(|step| match step {
            Step::Start => self.resolution.scope.router().map(|it| node_key(&Router, &qualified(&it.name))),
            Step::Splitter(service) => Some(Hop::Splitter(service).key()),
        });
        keys.map(|key| key.to_string()).collect::<Vec<_>>().join(" -> ")
    }
}

impl Hop<'_> {
    /// Key of the compiled node.
    pub(super) fn key(self) -> GoStr {
        match self {
            Self::Splitter(service) => node_key(&Splitter, &qualified(service)),
            Self::End(target) => node_key(&Resolver, &target.id()),
        }
    }
}

/// Key of a node in a compiled chain.
pub(super) fn node_key(kind: &DiscoveryGraphNodeType, name: &[u8]) -> GoStr {
    [&GoStr::from(kind), name].join(&b':').into()
}

/// Name of a service with namespace and partition.
pub(super) fn qualified(service: &[u8]) -> GoStr {
    [service, DEFAULT.as_bytes(), DEFAULT.as_bytes()].join(&b'.').into()
}

/// True for the protocols whose requests a proxy can tell apart.
pub fn is_http(protocol: &[u8]) -> bool {
    matches!(protocol, b"http" | b"http2" | b"grpc")
}

fn destination<'a>(service: &'a GoStr, route: &'a ServiceRoute) -> Target<'a> {
    let Some(to) = &route.destination else { return Target::of(service, &[]) };
    let service = or(&to.service, service);
    Target { namespace: &to.namespace, partition: &to.partition, ..Target::of(service, &to.service_subset) }
}
