//! Verdict on one discovery chain: a router, then splitters, then resolvers. Source: `discoverychain/compile.go`.
//!
//! Each splitter is visited once, however many paths lead to it. The order of visits decides which fault a refusal names.

use std::collections::{BTreeMap, BTreeSet};

use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::ServiceRoute;
use proconsul_types::WireText;

use super::DEFAULT;
use super::resolution::Resolution;
use super::scope::Scope;
use super::target::{Target, or};
use super::view::View;
use crate::tables::records::refusal::{Verdict, quoted, refuse_if};

/// Discovery chain without a fault.
pub(super) struct Chain<'a> {
    pub(super) resolution: Resolution<'a>,
    /// Splitters to which each step leads.
    edges: BTreeMap<Step<'a>, Vec<Step<'a>>>,
}

/// Place at which traffic divides.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step<'a> {
    /// Start of the chain: its router, if it has one.
    Start,
    /// Splitter of a service.
    Splitter(&'a [u8]),
}

impl<'a> Chain<'a> {
    /// Walks the chain of a service, and refuses it at the first fault.
    pub(super) fn of(view: View<'a>, service: &'a GoStr) -> Result<Self, WireText> {
        refuse_if!(service.is_empty(), "serviceName is required");
        let mut chain = Self { resolution: Resolution::new(Scope::of(view, service)), edges: BTreeMap::new() };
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
        !self.edges.is_empty() || self.resolution.scope.router().is_some()
    }

    /// Adds all that is behind one route, depth first.
    fn add_route(&mut self, to: Target<'a>) -> Verdict {
        let interned = self.resolution.intern(to);
        let mut pending = vec![(Step::Start, interned, to.subset.is_empty())];
        while let Some((from, to, may_split)) = pending.pop() {
            let Some(splitter) = self.resolution.scope.splitter(to.service).filter(|_| may_split) else {
                self.resolution.add(to)?;
                continue;
            };
            let step = Step::Splitter(to.service);
            self.edges.entry(from).or_default().push(step);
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
        let mut untaken = self.edges.clone();
        let (mut path, mut on_path) = (vec![Step::Start], BTreeSet::new());
        while let Some(step) = path.last() {
            if let Some(next) = untaken.get_mut(step).and_then(Vec::pop) {
                path.push(next);
                refuse_if!(!on_path.insert(next), "detected circular reference: [{}]", self.describe(&path));
            } else {
                on_path.remove(step);
                path.pop();
            }
        }
        Ok(())
    }

    fn describe(&self, path: &[Step<'a>]) -> String {
        let steps = path.iter().filter_map(|step| match step {
            Step::Start => self.resolution.scope.router().map(|router| ("router", router.name.clone())),
            Step::Splitter(service) => Some(("splitter", GoStr::from(*service))),
        });
        steps.map(|(kind, name)| format!("{kind}:{name}.{DEFAULT}.{DEFAULT}")).collect::<Vec<_>>().join(" -> ")
    }
}

/// True for the protocols whose requests a proxy can tell apart.
pub(super) fn is_http(protocol: &[u8]) -> bool {
    matches!(protocol, b"http" | b"http2" | b"grpc")
}

fn destination<'a>(service: &'a GoStr, route: &'a ServiceRoute) -> Target<'a> {
    let Some(to) = &route.destination else { return Target::of(service, &[]) };
    let service = or(&to.service, service);
    Target { namespace: &to.namespace, partition: &to.partition, ..Target::of(service, &to.service_subset) }
}
