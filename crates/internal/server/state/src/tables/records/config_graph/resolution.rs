//! Last stage of a discovery chain: redirects, subsets and failover. Source: `discoverychain/compile.go`.

use std::collections::{BTreeMap, BTreeSet};

use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{ServiceResolver, ServiceResolverFailover};
use proconsul_types::WireText;

use super::WILDCARD;
use super::scope::Scope;
use super::target::Target;
use super::walk_limits::WalkMeter;
use crate::tables::records::refusal::{Verdict, quoted, refuse_if};

/// Reads the target of a redirect or of a failover, whose fields have the same names.
macro_rules! target_of {
    ($to:expr) => {
        Target {
            namespace: &$to.namespace,
            partition: &$to.partition,
            datacenter: &$to.datacenter,
            peer: &$to.peer,
            ..Target::of(&$to.service, &$to.service_subset)
        }
    };
}

/// Targets of one chain so far, by id, and their common protocol.
pub(super) struct Resolution<'a> {
    pub(super) scope: Scope<'a>,
    /// Protocol of the first service; empty before it.
    pub(super) protocol: GoStr,
    /// Datacenter of targets that name none.
    pub(super) datacenter: &'a [u8],
    named: BTreeMap<GoStr, Target<'a>>,
    /// End of the redirects of each target that was followed.
    ends: BTreeMap<GoStr, Target<'a>>,
    /// Ends of routes and splits.
    pub(super) primary: BTreeMap<GoStr, Primary<'a>>,
    standby: BTreeMap<GoStr, Target<'a>>,
    /// `None` for a committed entry, whose outcome must not depend on a limit that Consul lacks.
    meter: Option<&'a WalkMeter>,
}

/// End of a route or split.
pub(super) struct Primary<'a> {
    pub(super) target: Target<'a>,
    /// Failover that holds for the target's subset.
    pub(super) failover: Option<&'a ServiceResolverFailover>,
    /// Ids of the failover's ends, in order.
    pub(super) standbys: Vec<GoStr>,
}

impl<'a> Resolution<'a> {
    pub(super) fn new(scope: Scope<'a>, datacenter: &'a [u8], meter: Option<&'a WalkMeter>) -> Self {
        let (named, ends, primary, standby) = Default::default();
        Self { scope, protocol: GoStr::EMPTY, datacenter, named, ends, primary, standby, meter }
    }

    /// Targets of the chain to which no failover leads.
    pub(super) fn regular_targets(&self) -> impl Iterator<Item = Target<'a>> {
        self.primary.iter().filter(|(id, _)| !self.standby.contains_key(*id)).map(|(_, end)| end.target)
    }

    /// All targets of the chain, each once.
    pub(super) fn targets(&self) -> impl Iterator<Item = Target<'a>> {
        self.regular_targets().chain(self.standby.values().copied())
    }

    /// Completes a target. Ids are ambiguous (names may have dots, and a peer's has no subset): the first target keeps its id.
    pub(super) fn intern(&mut self, target: Target<'a>) -> Target<'a> {
        let target = target.completed(self.datacenter);
        *self.named.entry(target.id()).or_insert(target)
    }

    /// Counts a target that the walk visits.
    fn count(&self, target: Target<'a>) -> Verdict {
        self.meter.map_or(Ok(()), |meter| meter.count(self.scope.service, target))
    }

    /// Checks that a service has the chain's protocol.
    pub(super) fn check_protocol(&mut self, service: &[u8]) -> Verdict {
        let protocol = self.scope.protocol(service);
        refuse_if!(
            !self.protocol.is_empty() && self.protocol != protocol,
            "discovery chain {} uses inconsistent protocols; service {} has {} which is not {}",
            quoted(self.scope.service),
            quoted(service),
            quoted(&protocol),
            quoted(&self.protocol)
        );
        self.protocol = protocol;
        Ok(())
    }

    /// Adds the destination of a route or split, and returns its end.
    pub(super) fn add(&mut self, target: Target<'a>) -> Result<Target<'a>, WireText> {
        let start = self.intern(target);
        let target = self.follow(start)?;
        let id = target.id();
        if self.primary.contains_key(&id) {
            return Ok(target);
        }
        let failover = self.failover(target)?;
        let standbys = failover.map_or(Ok(Vec::new()), |failover| self.add_standbys(target, failover))?;
        self.primary.insert(id, Primary { target, failover, standbys });
        Ok(target)
    }

    fn failover(&self, end: Target<'a>) -> Result<Option<&'a ServiceResolverFailover>, WireText> {
        let Some(resolver) = self.scope.resolver(end.service) else { return Ok(None) };
        let failover = resolver.failover.as_ref().and_then(|all| all.get(end.subset).or(all.get(WILDCARD.as_bytes())));
        let groups = [resolver.redirect.as_ref().map(|to| &to.sameness_group), failover.map(|to| &to.sameness_group)];
        let names_group = groups.iter().flatten().any(|group| !group.is_empty());
        refuse_if!(names_group, "sameness group missing for service {}", quoted(end.service));
        Ok(failover)
    }

    /// Adds the ends of a failover, and returns their ids. Their own failover does not count.
    fn add_standbys(&mut self, end: Target<'a>, failover: &'a ServiceResolverFailover) -> Result<Vec<GoStr>, WireText> {
        let mut others = Vec::new();
        for other in standbys(failover).into_iter().map(|to| to.inheriting(end)) {
            self.count(other)?;
            others.push(self.intern(other));
        }
        let mut ids = Vec::new();
        for other in others.into_iter().filter(|other| *other != end) {
            let standby = self.follow(other)?;
            self.standby.insert(standby.id(), standby);
            ids.push(standby.id());
        }
        Ok(ids)
    }

    /// Follows redirects and default subsets to their end. The whole chain passes no target twice.
    fn follow(&mut self, mut target: Target<'a>) -> Result<Target<'a>, WireText> {
        let (mut passed, mut path) = (BTreeSet::new(), Vec::new());
        let end = loop {
            self.count(target)?;
            let id = target.id();
            if let Some(end) = self.ends.get(&id) {
                self.count(*end)?;
                break *end;
            }
            if target.peer.is_empty() {
                self.check_protocol(target.service)?;
            }
            path.push(id.to_string());
            refuse_if!(!passed.insert(id), "detected circular resolver redirect: [{}]", path.join(" -> "));
            let resolver = self.scope.resolver(target.service);
            match resolver.and_then(|resolver| self.next_hop(target, resolver)) {
                Some(next) => target = next,
                None => break self.check_end(target, resolver).map(|()| target)?,
            }
        };
        self.ends.extend(passed.into_iter().map(|id| (id, end)));
        Ok(end)
    }

    fn next_hop(&mut self, from: Target<'a>, resolver: &'a ServiceResolver) -> Option<Target<'a>> {
        let redirect = resolver.redirect.as_ref().filter(|to| to.sameness_group.is_empty());
        let redirected = redirect.map(|to| self.intern(target_of!(to).inheriting(from)));
        redirected.filter(|to| *to != from).or_else(|| {
            let takes_default = from.subset.is_empty() && !resolver.default_subset.is_empty();
            takes_default.then(|| self.intern(Target::of(from.service, &resolver.default_subset).inheriting(from)))
        })
    }

    /// Checks that the subset exists, and that a service outside the mesh has a plain resolver.
    fn check_end(&self, Target { service, subset, .. }: Target<'a>, resolver: Option<&ServiceResolver>) -> Verdict {
        let subsets = resolver.and_then(|resolver| resolver.subsets.as_ref());
        let exists = subset.is_empty() || subsets.is_some_and(|all| all.contains_key(subset));
        refuse_if!(!exists, "service {} does not have a subset named {}", quoted(service), quoted(subset));
        let is_external = self.scope.defaults(service).is_some_and(|own| !own.external_sni.is_empty());
        let Some(resolver) = resolver.filter(|_| is_external) else { return Ok(()) };
        for (feature, used) in [
            ("redirects", resolver.redirect.is_some()),
            ("subsets", subsets.is_some_and(|all| !all.is_empty())),
            ("failover", resolver.failover.as_ref().is_some_and(|all| !all.is_empty())),
        ] {
            let service = quoted(service);
            refuse_if!(
                used,
                "service {service} has an external SNI set; cannot define {feature} for external services"
            );
        }
        Ok(())
    }
}

/// Targets of a failover, in whichever of its three forms.
fn standbys(failover: &ServiceResolverFailover) -> Vec<Target<'_>> {
    let base = Target { namespace: &failover.namespace, ..Target::of(&failover.service, &failover.service_subset) };
    match (failover.datacenters.as_deref().unwrap_or_default(), failover.targets.as_deref().unwrap_or_default()) {
        ([], []) => vec![base],
        ([], targets) => targets.iter().map(|to| target_of!(to)).collect(),
        (datacenters, _) => datacenters.iter().map(|datacenter| Target { datacenter, ..base }).collect(),
    }
}
