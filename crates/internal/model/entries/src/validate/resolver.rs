//! `service-resolver`.
use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{
    FailoverMode, HashField, HashPolicy, LoadBalancer, LoadBalancerPolicy, LocalityMode, PrioritizeByLocality,
    ServiceResolver, ServiceResolverFailover, ServiceResolverFailoverTarget, ServiceResolverRedirect,
    ServiceResolverSubset,
};

use super::{meta, named};
use crate::{
    refusal::{Verdict, Within, count_set, each, items, quoted, quoted_word, require},
    syntax::{LABEL_BYTES_MAX, is_lower_case_label},
};

/// Failover targets of all subsets of one resolver, at most. Every server walks them when it applies a change of the chain.
const STANDBYS_MAX: usize = 10_000;

/// Length of the filters of all subsets of one resolver in bytes, at most. Each is parsed when the resolver is written.
const SUBSET_FILTERS_BYTES_MAX: usize = 256 * 1024;

pub(super) fn check(entry: &ServiceResolver) -> Verdict {
    named(&entry.name)?;
    meta(&entry.meta)?;
    require!(
        entry.subsets.iter().flatten().map(|(_, subset)| subset.filter.len()).sum::<usize>()
            <= SUBSET_FILTERS_BYTES_MAX,
        "the filters of all subsets are longer than {SUBSET_FILTERS_BYTES_MAX} bytes together: define fewer, or shorten them"
    );
    entry.subsets.iter().flatten().try_for_each(subset)?;
    let default = &entry.default_subset;
    require!(
        default.is_empty() || has_subset(entry, default),
        "DefaultSubset {} is not a valid subset",
        quoted(default)
    );
    entry.prioritize_by_locality.iter().try_for_each(locality)?;
    entry.redirect.iter().try_for_each(|to| redirect(entry, to))?;
    for (subset, to) in entry.failover.iter().flatten() {
        let place = format!("Bad Failover[{}]", quoted(subset));
        failover(entry, subset, to).within(": ").within(&place)?;
        each(".Targets", ": ", &to.targets, |to| failover_target(entry, to)).within(&place)?;
        require!(!items(&to.datacenters).contains(&GoStr::EMPTY), "{place}.Datacenters: found empty datacenter");
    }
    require!(
        standbys(entry) <= STANDBYS_MAX,
        "the subsets have more than {STANDBYS_MAX} failover targets together: list fewer"
    );
    for (field, timeout) in [("ConnectTimeout", entry.connect_timeout), ("RequestTimeout", entry.request_timeout)] {
        require!(timeout.0 >= 0, "Bad {field} '{timeout}', must be >= 0");
    }
    entry.load_balancer.iter().try_for_each(load_balancer).within("Bad LoadBalancer ")
}

/// Counts the failover targets. The targets under `*` count for the service and for each subset.
fn standbys(entry: &ServiceResolver) -> usize {
    let subsets = entry.subsets.iter().flatten().count();
    let count = |(subset, to): (&GoStr, &ServiceResolverFailover)| {
        (items(&to.datacenters).len() + items(&to.targets).len()) * if subset == "*" { 1 + subsets } else { 1 }
    };
    entry.failover.iter().flatten().map(count).sum()
}

pub(super) fn locality(preference: &PrioritizeByLocality) -> Verdict {
    require!(preference.mode == LocalityMode::Unset, "Prioritize-by-locality requires Consul Enterprise ");
    Ok(())
}

fn subset((name, subset): (&GoStr, &ServiceResolverSubset)) -> Verdict {
    let shown = quoted(name);
    require!(!name.is_empty(), "Subset defined with empty name");
    require!(name.len() <= LABEL_BYTES_MAX, "Subset {shown} is invalid: must be non-empty and 63 characters or fewer");
    require!(
        is_lower_case_label(name),
        "Subset {shown} is invalid: must be 63 characters or fewer, begin or end with lower case alphanumeric \
         characters, and contain lower case alphanumeric characters or '-' in between"
    );
    if subset.filter.is_empty() {
        return Ok(());
    }
    proconsul_bexpr::check_limits(&subset.filter)
        .within(format_args!("Filter for subset {shown} is not a valid expression: "))
}

fn has_subset(entry: &ServiceResolver, name: &GoStr) -> bool {
    entry.subsets.as_ref().is_some_and(|subsets| subsets.contains_key(name))
}

/// Checks a reference to a subset, if the subset belongs to the resolver's service. `shown` names that service in the fault.
fn own_subset(entry: &ServiceResolver, (service, subset): (&GoStr, &GoStr), shown: &GoStr) -> Verdict {
    let is_own = service.is_empty() || *service == entry.name;
    require!(
        !is_own || subset.is_empty() || has_subset(entry, subset),
        "ServiceSubset {} is not a valid subset of {}",
        quoted(subset),
        quoted(shown)
    );
    Ok(())
}

fn enterprise_only(fields: &[(&str, &GoStr)]) -> Verdict {
    for (name, value) in fields {
        require!(value.is_empty(), "Setting {name} requires Consul Enterprise");
    }
    Ok(())
}

fn redirect(entry: &ServiceResolver, to: &ServiceResolverRedirect) -> Verdict {
    enterprise_only(&[
        ("Partition", &to.partition),
        ("Namespace", &to.namespace),
        ("SamenessGroup", &to.sameness_group),
    ])
    .within("Redirect: ")?;
    require!(entry.failover.iter().flatten().next().is_none(), "Redirect and Failover cannot both be set");
    require!(count_set(&[&to.service, &to.service_subset, &to.datacenter, &to.peer]) > 0, "Redirect is empty");
    for (field, value) in [("ServiceSubset", &to.service_subset), ("Datacenter", &to.datacenter)] {
        require!(to.peer.is_empty() || value.is_empty(), "Redirect.Peer cannot be set with Redirect.{field}");
    }
    for (field, value) in [("ServiceSubset", &to.service_subset), ("Peer", &to.peer)] {
        require!(value.is_empty() || !to.service.is_empty(), "Redirect.{field} defined without Redirect.Service");
    }
    own_subset(entry, (&to.service, &to.service_subset), &entry.name).within("Redirect.")
}

fn failover(entry: &ServiceResolver, subset: &GoStr, to: &ServiceResolverFailover) -> Verdict {
    enterprise_only(&[("Namespace", &to.namespace), ("SamenessGroup", &to.sameness_group)])?;
    require!(subset == "*" || has_subset(entry, subset), "not a valid subset subset");
    let has_targets = !items(&to.targets).is_empty();
    let sizes = [
        ("Datacenters", items(&to.datacenters).len()),
        ("ServiceSubset", to.service_subset.len()),
        ("Service", to.service.len()),
    ];
    require!(
        has_targets || sizes.iter().any(|(_, size)| *size > 0),
        "one of Service, ServiceSubset, Namespace, Targets, SamenessGroup, or Datacenters is required"
    );
    require!(
        to.policy.iter().all(|policy| policy.mode == FailoverMode::Unset),
        "Setting failover policies requires Consul Enterprise"
    );
    own_subset(entry, (&to.service, &to.service_subset), &to.service)?;
    for (field, size) in sizes {
        require!(!has_targets || size == 0, "Targets cannot be set with {field}");
    }
    Ok(())
}

fn failover_target(entry: &ServiceResolver, to: &ServiceResolverFailoverTarget) -> Verdict {
    enterprise_only(&[("Partition", &to.partition), ("Namespace", &to.namespace)])?;
    for (field, value) in [("ServiceSubset", &to.service_subset), ("Datacenter", &to.datacenter)] {
        require!(to.peer.is_empty() || value.is_empty(), "Peer cannot be set with {field}");
    }
    own_subset(entry, (&to.service, &to.service_subset), &entry.name)
}

fn load_balancer(balancer: &LoadBalancer) -> Verdict {
    use LoadBalancerPolicy::{LeastRequest, Maglev, RingHash};
    let (policy, shown) = (&balancer.policy, quoted_word(&balancer.policy));
    require!(LoadBalancerPolicy::KNOWN.contains(policy), "policy: {shown} is not supported");
    for (field, is_set, owner) in [
        ("RingHashConfig", balancer.ring_hash_config.is_some(), RingHash),
        ("LeastRequestConfig", balancer.least_request_config.is_some(), LeastRequest),
    ] {
        require!(
            !is_set || *policy == owner,
            "configuration. {field} specified for incompatible load balancing policy {shown}"
        );
    }
    require!(
        matches!(policy, Maglev | RingHash) || items(&balancer.hash_policies).is_empty(),
        "configuration: HashPolicies specified for non-hash-based Policy: {shown}"
    );
    each("HashPolicy", ": ", &balancer.hash_policies, hash_policy)
}

fn hash_policy(policy: &HashPolicy) -> Verdict {
    let field = quoted_word(&policy.field);
    let (has_field, has_value) = (policy.field != HashField::Unset, !policy.field_value.is_empty());
    require!(HashField::KNOWN.contains(&policy.field), "{field} is not a supported field");
    if policy.source_ip {
        require!(!has_field, "A single hash policy cannot hash both a source address and a {field}");
        require!(!has_value, "A FieldValue cannot be specified when hashing SourceIP");
    }
    require!(has_value || !has_field, "Field {field} was specified without a FieldValue");
    require!(has_field || !has_value, "FieldValue requires a Field to apply to");
    if let Some(cookie) = &policy.cookie_config {
        require!(policy.field == HashField::Cookie, "cookie_config provided for {field}");
        require!(!cookie.session || cookie.ttl.0 == 0, "a session cookie cannot have an associated TTL");
    }
    Ok(())
}
