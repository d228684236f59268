//! Last stage of a discovery chain: redirects, subsets and failover. Source: `discoverychain/compile.go`.

use std::collections::{BTreeMap, BTreeSet};

use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{ServiceResolver, ServiceResolverFailover};
use proconsul_types::WireText;

use super::WILDCARD;
use super::scope::Scope;
use super::target::Target;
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
    named: BTreeMap<GoStr, Target<'a>>,
    primary: BTreeMap<GoStr, Target<'a>>,
    standby: BTreeSet<GoStr>,
}

impl<'a> Resolution<'a> {
    pub(super) fn new(scope: Scope<'a>) -> Self {
        Self {
            scope,
            protocol: GoStr::EMPTY,
            named: BTreeMap::new(),
            primary: BTreeMap::new(),
            standby: BTreeSet::new(),
        }
    }

    /// Targets of the chain to which no failover leads.
    pub(super) fn regular_targets(&self) -> impl Iterator<Item = Target<'a>> {
        self.primary.iter().filter(|(id, _)| !self.standby.contains(*id)).map(|(_, target)| *target)
    }

    /// Completes a target. Ids are ambiguous (names may have dots, and a peer's has no subset): the first target keeps its id.
    pub(super) fn intern(&mut self, target: Target<'a>) -> Target<'a> {
        let target = target.completed();
        *self.named.entry(target.id()).or_insert(target)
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

    /// Adds the destination of a route or split, and its failover. The failover of a failover does not count.
    pub(super) fn add(&mut self, target: Target<'a>) -> Verdict {
        let start = self.intern(target);
        let end = self.follow(start)?;
        let is_new = self.primary.insert(end.id(), end).is_none();
        let Some(resolver) = self.scope.resolver(end.service).filter(|_| is_new) else { return Ok(()) };
        let failover = resolver.failover.as_ref().and_then(|all| all.get(end.subset).or(all.get(WILDCARD.as_bytes())));
        let groups = [resolver.redirect.as_ref().map(|to| &to.sameness_group), failover.map(|to| &to.sameness_group)];
        let names_group = groups.iter().flatten().any(|group| !group.is_empty());
        refuse_if!(names_group, "sameness group missing for service {}", quoted(end.service));
        let others: Vec<_> =
            failover.into_iter().flat_map(standbys).map(|to| self.intern(to.inheriting(end))).collect();
        for other in others.into_iter().filter(|other| other.id() != end.id()) {
            let standby = self.follow(other)?;
            self.standby.insert(standby.id());
        }
        Ok(())
    }

    /// Follows redirects and default subsets to their end. No target is passed twice.
    fn follow(&mut self, mut target: Target<'a>) -> Result<Target<'a>, WireText> {
        let (mut passed, mut path) = (BTreeSet::new(), Vec::new());
        while !self.primary.contains_key(&target.id()) {
            if target.peer.is_empty() {
                self.check_protocol(target.service)?;
            }
            path.push(target.id().to_string());
            refuse_if!(!passed.insert(target.id()), "detected circular resolver redirect: [{}]", path.join(" -> "));
            let resolver = self.scope.resolver(target.service);
            match resolver.and_then(|resolver| self.next_hop(target, resolver)) {
                Some(next) => target = next,
                None => return self.check_end(target, resolver).map(|()| target),
            }
        }
        Ok(target)
    }

    fn next_hop(&mut self, from: Target<'a>, resolver: &'a ServiceResolver) -> Option<Target<'a>> {
        let redirect = resolver.redirect.as_ref().filter(|to| to.sameness_group.is_empty());
        let redirected = redirect.map(|to| self.intern(target_of!(to).inheriting(from)));
        redirected.filter(|to| to.id() != from.id()).or_else(|| {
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
