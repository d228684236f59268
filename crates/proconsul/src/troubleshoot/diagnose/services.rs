//! Findings about the upstream's targets: instances, health checks, intentions and protocols.
use serde_json::Value;

use super::Facts;
use crate::{
    api::Fields,
    troubleshoot::{
        finding::{Finding, Topic},
        mesh::{Instances, Intention, Target},
        path::Filter,
    },
};

pub(super) fn findings(facts: &Facts) -> Vec<Finding> {
    let mut all = Vec::from_iter(protocol_errors(facts));
    let targets = match &facts.mesh.targets {
        Ok(targets) => targets,
        Err(why) => {
            let what = format!("the instances, checks, intentions and protocol of {}", facts.upstream);
            all.push(Topic::Instance.unexamined(&what, why));
            return all;
        }
    };
    let has_protocol_errors = !all.is_empty();
    for target in targets {
        all.push(instances(target));
        all.extend(checks(target));
        all.push(intention(&facts.source, target));
        all.extend(protocol(facts, target).filter(|_| !has_protocol_errors));
    }
    all
}

fn instances(Target { service, label, instances, is_imported, .. }: &Target) -> Finding {
    let (text, remedy) = match instances {
        Err(why) => return Topic::Instance.unexamined(&format!("the instances and checks of {label}"), why),
        Ok(Instances::InMesh(found)) => {
            return Topic::Instance.passed(format!("{label} has {} instance(s) in the mesh", found.len()));
        }
        Ok(Instances::Destination) => {
            return Topic::Instance.passed(format!("{label} is a destination outside the mesh"));
        }
        Ok(Instances::Unregistered) if *is_imported => (
            format!("No instance of {label} is imported"),
            "Register the service in the peer's cluster, and list it in `exported-services` there.".to_owned(),
        ),
        Ok(Instances::Unregistered) => (
            format!("No instance of {label} is registered"),
            format!(
                "Register {service} with a sidecar, or correct the upstream's name; `proconsul catalog services` lists the names."
            ),
        ),
        Ok(Instances::WithoutSidecar) => (
            format!("No instance of {label} is in the mesh: it is registered without a sidecar"),
            format!(
                "Add `connect {{ sidecar_service {{}} }}` to the registration of {service}, or link it to a terminating gateway."
            ),
        ),
        Ok(Instances::OutsideSubset(filter)) => (
            format!("No instance of {label} matches the subset's filter, {filter}"),
            format!("Correct the filter in the service-resolver {service}, or the tags and metadata of the sidecars."),
        ),
    };
    Topic::Instance.problem(text, remedy)
}

fn checks(target: &Target) -> Option<Finding> {
    let (label, first) = (&target.label, target.listed().first()?);
    let healthy = target.healthy().count();
    if healthy > 0 {
        return Some(
            Topic::Check.passed(format!("{healthy} of {} instance(s) of {label} are healthy", target.listed().len())),
        );
    }
    let failing = target.failing_checks(first);
    let check = failing.first()?;
    let (id, node, output) = (check["CheckID"].text(), first["Node"]["Node"].text(), check["Output"].text());
    let note = Some(output).filter(|text| !text.is_empty()).unwrap_or(check["Notes"].text());
    let text = format!(
        "Every instance of {label} has a failing check. On node {node}, the check {id} ({}) is {}{}{note}",
        check["Name"].text(),
        check["Status"].text(),
        if note.is_empty() { "" } else { ": " },
    );
    let remedy = match id {
        "serfHealth" => format!("Start the agent of the node {node}, or repair its gossip."),
        _ if id.starts_with("_node_maintenance") || id.starts_with("_service_maintenance") => {
            format!("End the maintenance with `proconsul maint -disable` on the node {node}.")
        }
        _ if check["Type"] == "alias" => {
            format!("The check follows the checks of {}. Make those pass.", target.service)
        }
        _ => "Repair what the check tests, such as the application or its Envoy, or correct the check.".to_owned(),
    };
    Some(Topic::Check.problem(text, remedy))
}

fn intention(source: &str, Target { service, intention, .. }: &Target) -> Finding {
    let Intention { deciding, is_allowed } = match intention {
        Ok(intention) => intention,
        Err(why) => return Topic::Intention.unexamined(&format!("the intentions of {service}"), why),
    };
    let name = format!("{} => {}", deciding["SourceName"].text(), deciding["DestinationName"].text());
    let permissions = deciding["Permissions"].items();
    let allow = format!("Allow it with `proconsul intention create -replace {source} {service}`.");
    let is_allowed = match permissions.first() {
        None => *is_allowed,
        Some(first) if matches_every_request(first) => first["Action"] == "allow",
        Some(_) => {
            let why = format!(
                "the intention {name} decides each request by its permissions; `proconsul intention get` shows them"
            );
            return Topic::Intention.unexamined(&format!("whether {service} allows the caller's requests"), &why);
        }
    };
    if is_allowed && !deciding["JWT"]["Providers"].items().is_empty() {
        return Topic::Intention
            .unexamined("the caller's JWT", &format!("the intention {name} requires one in each request"));
    }
    match (deciding.is_null(), is_allowed) {
        (true, true) => Topic::Intention.passed(format!("The default allows {source} to reach {service}")),
        (false, true) => Topic::Intention.passed(format!("The intention {name} allows the connection")),
        (true, false) => Topic::Intention
            .problem(format!("No intention allows {source} to reach {service}, and the default denies it"), allow),
        (false, false) => Topic::Intention.problem(format!("The intention {name} denies the connection"), allow),
    }
}

/// Whether a permission has no condition but the prefix `/`.
fn matches_every_request(permission: &Value) -> bool {
    let http = &permission["HTTP"];
    http["PathPrefix"] == "/"
        && http["Header"].items().is_empty()
        && http["Methods"].items().is_empty()
        && permission["JWT"].is_null()
}

/// The protocol of a sidecar's public listener, in the terms of [`Filter::protocol`]. Gateways and native instances have none.
fn inbound_protocol(instance: &Value) -> Option<&'static str> {
    let service = Some(&instance["Service"]).filter(|service| service["Kind"] == "connect-proxy")?;
    let mut keys = service["Proxy"]["Config"].as_object().into_iter().flatten();
    let given =
        keys.find(|(key, _)| key.eq_ignore_ascii_case("protocol")).map(|(_, value)| value.text().to_lowercase());
    Some(match given.as_deref() {
        Some("http") => "http",
        Some("http2" | "grpc") => "http2",
        _ => "tcp",
    })
}

fn protocol(facts: &Facts, target: &Target) -> Option<Finding> {
    let (source, service) = (&facts.source, &target.service);
    // A peer's service has the protocol that the peer exports.
    let inbound: Vec<_> = target.healthy().filter_map(inbound_protocol).filter(|_| !target.is_imported).collect();
    let remedy = format!(
        "Set Protocol in the service-defaults of {service} to what its application speaks, and remove `protocol` from the Config of the upstream and of the sidecar."
    );
    let has_permissions = target.intention.as_ref().is_ok_and(|it| !it.deciding["Permissions"].items().is_empty());
    if has_permissions && inbound.contains(&"tcp") {
        let text = format!(
            "A sidecar of {service} has the protocol tcp, so it denies every connection under an intention with HTTP permissions"
        );
        return Some(Topic::Protocol.problem(text, remedy));
    }
    let filter = facts.path.filter.as_ref().filter(|filter| !filter.is_direct() && !inbound.is_empty())?;
    let outbound = filter.protocol;
    // An HTTP listener also accepts HTTP/2, and a TCP listener carries HTTP if the application speaks it.
    let fits = |inbound: &str| {
        inbound == outbound
            || (inbound, outbound) == ("http", "http2")
            || (inbound == "tcp" && http_total(facts, filter, "rq_2xx") > 0)
    };
    Some(match inbound.iter().find(|inbound| !fits(inbound)) {
        Some(other) => Topic::Protocol.problem(
            format!("The protocols differ: {source} treats {service} as {outbound}, but a sidecar of {service} expects {other}"),
            remedy,
        ),
        None => Topic::Protocol.passed(format!("The sidecars of {service} accept {outbound}, which the caller's proxy sends")),
    })
}

fn http_total(facts: &Facts, filter: &Filter, stat: &str) -> u64 {
    facts.envoy.stats.get(&format!("http.{}.downstream_{stat}", filter.stat_prefix)).copied().unwrap_or(0)
}

/// Finds an application that does not speak the HTTP for which the proxies are configured.
fn protocol_errors(facts: &Facts) -> Option<Finding> {
    let Facts { source, upstream, envoy, path, .. } = facts;
    let filter = path.filter.as_ref().filter(|it| it.protocol != "tcp" && http_total(facts, it, "rq_2xx") == 0)?;
    // The upstream's sidecar responds with 502 if it cannot parse the application's response.
    let has_bad_responses = |cluster: &String| {
        ["upstream_cx_protocol_error", "upstream_rq_502"].iter().any(|stat| envoy.cluster_total(cluster, stat) > 0)
    };
    let culprit = match http_total(facts, filter, "cx_protocol_error") {
        0 => path.leaf_clusters(envoy).iter().any(has_bad_responses).then_some(upstream)?,
        _ => source,
    };
    let protocol = filter.protocol;
    let text = format!(
        "The protocol of {upstream} is set to {protocol}, but no request has succeeded, and {culprit} has sent invalid {protocol}"
    );
    let remedy =
        format!("Set Protocol in the service-defaults of {upstream} to what the applications speak, such as tcp.");
    Some(Topic::Protocol.problem(text, remedy))
}
