//! Findings about the Envoys: certificates, rejected updates, xDS streams, resources and connections.
use proconsul_admin::view::ProxyView;
use serde_json::Value;

use super::Facts;
use crate::{
    api::Fields,
    troubleshoot::{
        envoy::{Envoy, Trust, is_expired, is_healthy},
        finding::{Finding, Topic},
        path::{PUBLIC_LISTENER, is_passthrough},
        streams::stream_of,
        validation,
    },
};

const RENEWAL: &str = "Envoy gets certificates over its xDS stream. Restore the stream, which needs a valid token and a reachable agent, \
    and look for errors of the CA in the servers' logs.";

const CORRECTION: &str = "Correct the escape hatch, extension or config entry that Envoy objects to; `proconsul explain proxy ID` shows \
    the sources of each resource.";

/// One of the two Envoys.
struct Proxy<'a> {
    facts: &'a Facts,
    envoy: &'a Envoy,
    /// "Envoy of web".
    name: String,
    /// The clusters to which it forwards the traffic.
    clusters: Vec<String>,
    stream: Option<&'a ProxyView>,
}

pub(super) fn findings(facts: &Facts) -> Vec<Finding> {
    let Facts { source, upstream, envoy, path, .. } = facts;
    let streams = facts.streams.as_ref().and_then(|read| read.as_ref().ok());
    let stream = streams.and_then(|streams| streams.own.as_ref());
    let caller =
        Proxy { facts, envoy, name: format!("Envoy of {source}"), clusters: path.leaf_clusters(envoy), stream };
    let mut all = caller.findings();
    all.push(resources(facts));
    if let Some(Err(why)) = &facts.streams {
        all.push(Topic::Stream.unexamined("the node's view of its proxies", why));
    }
    let mut targets = facts.mesh.targets.iter().flatten();
    let name = format!("Envoy of {upstream}");
    match &facts.upstream_envoy {
        None => {}
        Some(Err(why)) => all.push(Topic::Certificate.unexamined(&format!("the {name}"), why)),
        Some(Ok(other)) if other.service() != *upstream && !targets.any(|it| it.service == other.service()) => {
            let why = format!("-upstream-admin-endpoint belongs to a proxy of {}", other.service());
            all.push(Topic::Certificate.unexamined(&format!("the {name}"), &why));
        }
        Some(Ok(envoy)) => {
            let stream = streams.and_then(|streams| stream_of(&streams.open, envoy));
            all.extend(Proxy { facts, envoy, name, clusters: vec!["local_app".to_owned()], stream }.findings());
        }
    }
    // The node may also serve sidecars of the upstream.
    for target in facts.mesh.targets.iter().flatten().filter(|target| !target.is_imported) {
        let is_listed = |stream: &&ProxyView| {
            target.healthy().any(|it| it["Service"]["ID"] == stream.id && it["Node"]["Node"] == stream.node)
        };
        let sidecars = streams.iter().flat_map(|streams| &streams.open).filter(is_listed);
        all.extend(sidecars.filter_map(|stream| current_rejection(&format!("Envoy of {}", target.service), stream)));
    }
    all
}

impl Proxy<'_> {
    fn findings(&self) -> Vec<Finding> {
        [Some(self.certificates()), Some(self.updates()), Some(self.xds()), self.connections()]
            .into_iter()
            .flatten()
            .collect()
    }

    /// What the clusters of the upstream trust, or else the public listener. A peer's clusters trust the peer's roots.
    fn trust(&self) -> Trust {
        let envoy = self.envoy;
        let own = self.clusters.iter().filter(|name| !name.contains(".external."));
        let clusters = own.filter_map(|name| envoy.cluster(name).or(envoy.warming_cluster(name)));
        let mut holders: Vec<_> = clusters.filter(|cluster| cluster["transport_socket"].is_object()).collect();
        if holders.is_empty() {
            holders = envoy.filter_chains(PUBLIC_LISTENER);
        }
        let mut trust = Trust::default();
        holders.iter().for_each(|holder| envoy.add_trust(&holder["transport_socket"], &mut trust));
        trust
    }

    fn certificates(&self) -> Finding {
        let Self { facts, envoy, name, .. } = self;
        let problem = |text: String| Topic::Certificate.problem(text, RENEWAL);
        for (kind, words) in [("cert_chain", "leaf certificate"), ("ca_cert", "CA certificate")] {
            if let Some(old) = envoy.certificates(kind).find(|it| is_expired(it, &facts.now)) {
                return problem(format!("A {words} in the {name} expired at {}", old["expiration_time"].text()));
            }
            if let Some(early) = envoy.certificates(kind).find(|it| it["valid_from"].text() > facts.now.as_str()) {
                let text = format!("A {words} in the {name} is not valid before {}", early["valid_from"].text());
                return Topic::Certificate.problem(text, "Synchronize the clocks of this host and the servers.");
            }
        }
        let trust = self.trust();
        if let Some(secret) = trust.missing_secrets.first() {
            return problem(format!("The {name} waits for a certificate, the SDS secret {secret}"));
        }
        let Some(end) = envoy.certificates("cert_chain").map(|leaf| leaf["expiration_time"].text()).min() else {
            // Inline certificates are a part of listeners and clusters, and are missing if those were rejected or never sent.
            return match envoy.total("update_rejected") > 0
                || envoy.stats.get("control_plane.connected_state") == Some(&0)
            {
                true => Topic::Certificate.unexamined(&format!("the certificates of the {name}"), "it has none"),
                false => problem(format!("The {name} has no leaf certificate")),
            };
        };
        let compact = |pem: &str| pem.split_whitespace().collect::<String>();
        let root = facts.mesh.root.as_ref().map_err(String::as_str);
        let root =
            root.and_then(|root| if trust.roots.is_empty() { Err("its configuration shows none") } else { Ok(root) });
        if root.is_ok_and(|root| !compact(&trust.roots).contains(&compact(root))) {
            return problem(format!("The {name} does not trust the CA's active root certificate"));
        }
        let never_shook_hands = |cluster: &&String| {
            let total = |stat| envoy.cluster_total(cluster, stat);
            total("ssl.handshake") == 0 && (total("ssl.fail_verify") > 0 || total("ssl.connection_error") > 0)
        };
        if let Some(cluster) = self.clusters.iter().find(never_shook_hands) {
            return Topic::Certificate.problem(
                format!("Every TLS handshake of the {name} with the cluster {cluster} has failed: no valid certificate was presented"),
                "Make sure that the upstream's own Envoy listens at the registered port, and examine it with -upstream-admin-endpoint.",
            );
        }
        match root {
            Ok(_) => Topic::Certificate
                .passed(format!("The {name} trusts the active root, and its leaf is valid until {end}")),
            Err(why) => Topic::Certificate.unexamined(&format!("the roots of the {name}"), why),
        }
    }

    fn updates(&self) -> Finding {
        let Self { envoy, name, stream, .. } = self;
        if let Some(finding) = stream.and_then(|stream| current_rejection(name, stream)) {
            return finding;
        }
        let count = envoy.total("update_rejected");
        if stream.is_some_and(|stream| stream.state == "synced") {
            return Topic::Update.passed(format!("The {name} has accepted its current configuration"));
        }
        if count == 0 {
            return match envoy.stats.keys().any(|stat| stat.ends_with("update_rejected")) {
                true => Topic::Update.passed(format!("The {name} has accepted every update")),
                false => Topic::Update.unexamined(&format!("the updates of the {name}"), "it does not count them"),
            };
        }
        let reason = envoy.listeners().iter().find_map(|listener| listener["error_state"]["details"].as_str());
        let counters = envoy.stats.iter().filter(|(stat, value)| stat.ends_with("update_rejected") && **value > 0);
        let counters = counters.map(|(stat, _)| stat.as_str()).collect::<Vec<_>>().join(", ");
        Topic::Update.problem(
            format!("The {name} has rejected {count} update(s), and may run an old configuration: {}", reason.unwrap_or(&counters)),
            format!("{CORRECTION} Envoy's log has the reason. If that is done, give --admin, or POST to Envoy's /reset_counters."),
        )
    }

    fn xds(&self) -> Finding {
        let Self { envoy, name, stream, .. } = self;
        let cause = stream.map(|stream| stream.cause.as_str()).filter(|cause| !cause.is_empty());
        let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
        let is_stuck = stream.is_some_and(|stream| stream.state == "waiting" || stream.state == "stale");
        match envoy.stats.get("control_plane.connected_state") {
            Some(0) => Topic::Stream.problem(
                format!("The {name} has no xDS stream, so it gets no updates{cause}"),
                "Make sure that the agent's gRPC port is reachable, that the proxy is registered, and that its token has service:write.",
            ),
            _ if is_stuck => Topic::Stream.problem(
                format!("The node has no current configuration for the {name}{cause}"),
                "`proconsul explain proxy ID` shows what the proxy waits for or may not read.",
            ),
            Some(_) => Topic::Stream.passed(format!("The {name} has an xDS stream")),
            None => Topic::Stream.unexamined(&format!("the xDS stream of the {name}"), "it has no statistic for it"),
        }
    }

    /// Finds a cluster whose endpoints have all been dialled, always in vain.
    fn connections(&self) -> Option<Finding> {
        let count = |host: &Value, stat: &str| {
            let found = host["stats"].items().iter().find(|it| it["name"] == stat);
            found.and_then(|it| it["value"].text().parse::<u64>().ok()).unwrap_or(0)
        };
        let is_unreachable = |host: &&Value| (1..=count(host, "cx_connect_fail")).contains(&count(host, "cx_total"));
        let host = self.clusters.iter().filter(|cluster| !is_passthrough(cluster)).find_map(|cluster| {
            let healthy: Vec<_> = self.envoy.hosts(cluster).iter().filter(|host| is_healthy(host)).collect();
            healthy.first().copied().filter(|_| healthy.iter().all(is_unreachable))
        })?;
        let address = &host["address"]["socket_address"];
        Some(Topic::Connection.problem(
            format!(
                "Every connection of the {} to {}:{} has failed",
                self.name,
                address["address"].text(),
                address["port_value"]
            ),
            "Start what should listen there, correct the registered address and port, or open the firewall.",
        ))
    }
}

/// The rejection that keeps a proxy from its current configuration, as its node sees it.
fn current_rejection(name: &str, stream: &ProxyView) -> Option<Finding> {
    let nack = stream.last_nack.as_ref().filter(|_| stream.state == "rejected")?;
    let text = format!("The {name} has rejected an update of its {}: {}", nack.resource_type, nack.reason);
    Some(Topic::Update.problem(text, CORRECTION.replace(" ID`", &format!(" {}`", stream.id))))
}

fn resources(Facts { source, upstream, envoy, path, streams, .. }: &Facts) -> Finding {
    let Some(failed) = validation::resources(envoy, path, upstream).into_iter().find(|check| !check.is_passed) else {
        return Topic::Resources
            .passed(format!("The Envoy of {source} has the listener and the clusters for {upstream}"));
    };
    let omissions = streams.iter().flatten().flat_map(|streams| &streams.omissions);
    let reason = omissions
        .filter(|text| text.contains(upstream.as_str()))
        .map(|text| format!(". The node reports: {text}"))
        .next();
    let is_ejected =
        |cluster: &String| envoy.hosts(cluster).iter().any(|it| it["health_status"]["failed_outlier_check"] == true);
    let remedy = if path.id.is_none() && path.filter.is_none() {
        "Dial an address that `proconsul troubleshoot upstreams` lists. An instance's own address needs DialedDirectly."
            .to_owned()
    } else if path.filter.is_none() {
        format!(
            "Add {upstream} to the upstreams of the sidecar of {source}. An upstream of a transparent proxy has no ID: name it with -upstream."
        )
    } else if path.leaf_clusters(envoy).iter().any(is_ejected) {
        format!("Outlier detection has ejected endpoints after errors. Repair {upstream}; Envoy then tries them again.")
    } else {
        format!(
            "Let the proxy's token read {upstream} and its nodes. If a gateway is on the way, make sure that one is healthy."
        )
    };
    Topic::Resources.problem(failed.text + &reason.unwrap_or_default(), remedy)
}
