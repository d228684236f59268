//! Replays the scenarios of tests/golden/xds, which its README describes.
use std::{
    collections::BTreeMap,
    env, fs,
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
};

use proconsul_types::internal::quick_set;
use proconsul_xds::ResourceType;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    fixed::fix_reported_bugs,
    newer::{each_object, limit_connection_age, resolve_secrets, use_successors},
    normal::{Labels, compare},
    proxy::Proxy,
    server::Server,
};
use crate::support::in_parallel;

/// Scenarios that run at one time. This is one of the last tests to start, so it has to keep the cores busy by itself.
const PARALLEL: usize = 6;

/// The scenarios with a deprecated field, and one or two with each use of the mesh's certificates.
const NEWER_FORM: [&str; 21] = [
    "api/certificates",
    "api/file-system-certificate",
    "chain/failover-targets",
    "escape/public-listener",
    "escape/upstream",
    "extension/authz-all-arguments",
    "extension/otel-full",
    "extension/wasm-remote",
    "ingress/tls-names-and-changes",
    "intentions/default-deny-jwt",
    "intentions/peer-http",
    "mesh/exports",
    "mesh/hostnames",
    "peer/failover",
    "peer/host-names",
    "sidecar/mesh-tls",
    "sidecar/prepared-query",
    "stream/reconnect",
    "terminating/hostnames",
    "terminating/nothing-then-wildcard",
    "transparent/dialed-directly",
];

/// The form in which a scenario is played.
#[derive(Clone, Copy, PartialEq)]
enum Form {
    /// With `xds.inline_certificates`, and the recorded version of Envoy.
    Recorded,
    /// With secrets, and Envoy 1.39.
    Newer,
}

#[test]
fn replay() {
    play_all(scenarios(), Form::Recorded);
}

#[test]
fn secrets_and_newer_fields_give_the_recorded_configuration() {
    let mut scenarios = scenarios();
    scenarios.retain(|scenario| NEWER_FORM.contains(&string(&scenario["name"])));
    assert_eq!(scenarios.len(), NEWER_FORM.len());
    for scenario in &mut scenarios {
        scenario["proxy"]["envoy"] = "1.39.1".into();
        use_successors(scenario);
        limit_connection_age(scenario);
    }
    play_all(scenarios, Form::Newer);
}

fn scenarios() -> Vec<Value> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/xds");
    let files = ["xds.jsonl", "sidecars.jsonl", "gateways.jsonl", "filters.jsonl"];
    let text = files.map(|file| fs::read_to_string(folder.join(file)).unwrap()).concat();
    let text = with_valid_values(&close_forwarded_certificate_hole(&text));
    let mut scenarios: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    scenarios.iter_mut().filter(|scenario| scenario["name"] == "intentions/jwt-local").for_each(close_jwt_hole);
    scenarios.iter_mut().filter(|it| it["name"] == "intentions/l7-headers").for_each(close_missing_header_hole);
    scenarios.iter_mut().for_each(close_waiting_listener_hole);
    let is_exported = |scenario: &Value| scenario["setup"].to_string().contains("exported-services");
    scenarios.iter_mut().filter(|scenario| !is_exported(scenario)).for_each(close_claimed_certificate_hole);
    scenarios.iter_mut().for_each(fix_reported_bugs);
    scenarios.iter_mut().for_each(adapt_stage);
    // Consul closes the stream for this fault of an upstream. `bad_input` shows that proconsul serves the other upstreams.
    scenarios.retain(|scenario| scenario["name"] != "extension/lambda-invalid-arn");
    scenarios
}

fn play_all(mut scenarios: Vec<Value>, form: Form) {
    if let Ok(prefixes) = env::var("PROCONSUL_SCENARIOS") {
        scenarios.retain(|scenario| prefixes.split(',').any(|prefix| string(&scenario["name"]).starts_with(prefix)));
    } else {
        scenarios = quick_set::of(scenarios).collect();
    }
    assert!(!scenarios.is_empty() || form == Form::Newer, "no scenario is selected");
    // Scenarios with a second cluster wait for it to join or to peer. They start first, so that other scenarios fill their waits.
    scenarios.sort_by_key(|scenario| items(&scenario["others"]).next().is_none());
    let failure = |scenario: &Value| {
        let played = catch_unwind(AssertUnwindSafe(|| play(scenario, form)));
        let faults = played.unwrap_or_else(|_| Err(vec!["it panicked".into()])).err()?;
        Some(format!("{}\n    {}", scenario["name"], faults[..faults.len().min(8)].join("\n    ")))
    };
    let failures: Vec<String> = in_parallel(&scenarios, PARALLEL, failure).into_iter().flatten().collect();
    assert!(
        failures.is_empty(),
        "{} of {} scenarios differ:\n{}",
        failures.len(),
        scenarios.len(),
        failures.join("\n")
    );
}

/// Rewrites the recorded patterns for `x-forwarded-client-cert`. Consul's match a `URI=` anywhere, also inside a DNS name.
fn close_forwarded_certificate_hole(recordings: &str) -> String {
    let start = json!(r#"(?s)^(?:(?:By|Hash|Cert|Chain)=[^;,]*;|Subject="(?:[^"\\]|\\.)*";)*URI="#).to_string();
    recordings.replace("\"^[^,]+;URI=", &start[..start.len() - 1]).replace("(?:,.*)?$\"", "(?:(?:;DNS=|,).*)?$\"")
}

/// Rewrites the connection managers of a service that is not exported. Consul forwards a caller's own `x-forwarded-client-cert`.
fn close_claimed_certificate_hole(scenario: &mut Value) {
    each_object(scenario, &mut |manager| {
        if manager["forwardClientCertDetails"] == "APPEND_FORWARD" {
            manager["forwardClientCertDetails"] = "SANITIZE_SET".into();
        }
    });
}

/// Rewrites the recorded rules for a JWT. Consul denies "anyone but `cart`, with a valid token", so every caller gets in without a
/// token. proconsul denies "`cart` without a valid token" and "anyone but `cart`".
fn close_jwt_hole(scenario: &mut Value) {
    let mut listeners = scenario["resources"]["listeners"].as_object_mut().unwrap().iter_mut();
    let (_, public) = listeners.find(|(name, _)| name.starts_with("public_listener")).unwrap();
    let filters = public["filterChains"][0]["filters"][0]["typedConfig"]["httpFilters"].as_array_mut().unwrap();
    let rbac = filters.iter_mut().find(|filter| filter["name"] == "envoy.filters.http.rbac").unwrap();
    let principals = &mut rbac["typedConfig"]["rules"]["policies"]["consul-intentions-layer4"]["principals"];
    let [others, token] = [0, 1].map(|at| principals[0]["andIds"]["ids"][at].clone());
    let cart = &others["andIds"]["ids"][1]["notId"];
    *principals = json!([{"andIds": {"ids": [cart, {"notId": token}]}}, others]);
}

/// Rewrites the inverted conditions of a recorded denial. In Consul a request without the header escapes the denial.
fn close_missing_header_hole(scenario: &mut Value) {
    each_object(scenario, &mut |matcher| {
        if matcher["invertMatch"] == true {
            matcher["treatMissingHeaderAsEmpty"] = true.into();
        }
    });
}

/// Rewrites remote key sets without a timeout. In Consul a listener with a new denial waits for as long as their server hangs.
fn close_waiting_listener_hole(scenario: &mut Value) {
    each_object(scenario, &mut |keys| {
        if keys["asyncFetch"].is_object() && keys["httpUri"]["timeout"] == "0s" {
            keys["asyncFetch"]["fastListener"] = true.into();
        }
    });
}

/// Replaces three values that Envoy rejects: an empty key set gets a key, an authorization service gets a timeout, and an ejection
/// time of zero is not sent.
fn with_valid_values(recordings: &str) -> String {
    recordings
        .replace("eyJrZXlzIjpbXX0=", "eyJrZXlzIjpbeyJrdHkiOiJvY3QiLCJrIjoiQUFBQSJ9XX0=")
        .replace(r#"{\"keys\":[]}"#, r#"{\"keys\":[{\"kty\":\"oct\",\"k\":\"AAAA\"}]}"#)
        .replace(
            r#""uri":"local_ext_authz","cluster":"local_ext_authz"}"#,
            r#""uri":"local_ext_authz","cluster":"local_ext_authz","timeout":"1s"}"#,
        )
        .replace(r#""baseEjectionTime":"0s","#, "")
}

/// Rewrites the resources of a stage and of its later stages.
fn adapt_stage(stage: &mut Value) {
    // Envoy rejects the host name in this static cluster.
    if let Some(group) = stage.pointer_mut("/resources/clusters/jwks_cluster_c/loadAssignment/endpoints/0") {
        *group = json!({});
    }
    // For `localhost`, Consul's cluster makes Envoy dial only ::1.
    for name in ["local_ext_authz", "local_access_log"] {
        let cluster = stage.pointer_mut(&format!("/resources/clusters/{name}"));
        if let Some(cluster) = cluster.filter(|cluster| cluster["type"] == "STRICT_DNS") {
            cluster["type"] = json!("LOGICAL_DNS");
            cluster["dnsLookupFamily"] = json!("ALL");
        }
    }
    let clusters: Vec<String> =
        stage["resources"]["clusters"].as_object().into_iter().flat_map(|all| all.keys().cloned()).collect();
    for (_, listener) in stage.pointer_mut("/resources/listeners").and_then(Value::as_object_mut).into_iter().flatten()
    {
        if let Some(chains) = listener.get_mut("filterChains").and_then(Value::as_array_mut) {
            close_static_cluster_hole(chains, &clusters);
        }
    }
    stage.get_mut("then").and_then(Value::as_array_mut).into_iter().flatten().for_each(adapt_stage);
}

/// Rewrites a gateway's last filter chain, which in Consul forwards to any cluster that the SNI names. In proconsul it forwards
/// nothing, and a mesh gateway has a chain for each cluster that it serves.
fn close_static_cluster_hole(chains: &mut Vec<Value>, clusters: &[String]) {
    let Some(last) = chains.iter_mut().find(|chain| chain["filters"][0]["name"] == "envoy.filters.network.sni_cluster")
    else {
        return;
    };
    let mut proxy = last["filters"][1].clone();
    last["filters"] = json!([proxy]);
    for cluster in clusters.iter().filter(|name| !name.starts_with("exported~")) {
        if !chains
            .iter()
            .flat_map(|chain| items(&chain["filterChainMatch"]["serverNames"]))
            .any(|name| name == cluster.as_str())
        {
            proxy["typedConfig"]["cluster"] = json!(cluster);
            chains.push(json!({"filterChainMatch": {"serverNames": [cluster]}, "filters": [proxy]}));
        }
    }
}

fn string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn types(names: &Value) -> impl Iterator<Item = ResourceType> {
    ResourceType::ALL.into_iter().filter(|kind| items(names).any(|name| name == kind.as_str()))
}

fn play(scenario: &Value, form: Form) -> Result<(), Vec<String>> {
    let (mut world, mut proxy) = (World::start(scenario, form), Proxy::new(scenario["proxy"].clone()));
    for (at, stage) in [scenario].into_iter().chain(items(&scenario["then"])).enumerate() {
        proxy.touched.clear();
        proxy.rejects = types(&stage["reject"]).collect();
        items(&stage["setup"]).for_each(|step| world.step(step));
        if at == 0 || stage["reconnect"] == true {
            proxy.connect(&world.servers["main"]);
        }
        let in_stage =
            |faults: Vec<String>| faults.iter().map(|fault| format!("stage {at}: {fault}")).collect::<Vec<_>>();
        proxy.try_run(|proxy| world.differences(stage, proxy)).map_err(in_stage)?;
    }
    Ok(())
}

/// The servers of one scenario.
struct World {
    servers: BTreeMap<String, Server>,
    /// Values for `${NAME}` in the bodies of steps.
    variables: BTreeMap<String, String>,
    labels: Labels,
    form: Form,
    _certificates: TempDir,
}

impl World {
    fn start(scenario: &Value, form: Form) -> Self {
        let (folder, pair) =
            (TempDir::new().unwrap(), rcgen::generate_simple_self_signed(["shop.example.test".to_owned()]).unwrap());
        let variables: BTreeMap<String, String> =
            [("CERT".into(), pair.cert.pem()), ("KEY".into(), pair.signing_key.serialize_pem())].into();
        let (mut labels, mut servers) = (Labels::default(), BTreeMap::<String, Server>::new());
        for (name, pem) in &variables {
            fs::write(folder.path().join(name), pem).unwrap();
            labels.blocks.insert(pem.trim().to_owned(), format!("<{name}>"));
        }
        for name in ["main"].into_iter().chain(items(&scenario["others"]).map(string)) {
            let (datacenter, primary, cluster_id) = match name {
                "main" => ("dc1", "dc1", "aaaaaaaa-0000-4000-8000-000000000001"),
                "dc2" => ("dc2", "dc1", "aaaaaaaa-0000-4000-8000-000000000001"),
                _ => ("dc9", "dc9", "bbbbbbbb-0000-4000-8000-000000000002"),
            };
            let mut keys = json!({
                "node_name": format!("srv-{name}"),
                "datacenter": datacenter,
                "primary_datacenter": primary,
                "tls": {"grpc": {"cert_file": folder.path().join("CERT"), "key_file": folder.path().join("KEY")}},
                "connect": {"enabled": true, "ca_config": {"cluster_id": cluster_id}},
            });
            if form == Form::Recorded {
                keys["xds"] = json!({"inline_certificates": true});
            }
            match name {
                "main" => {
                    keys.as_object_mut().unwrap().extend(scenario["server"].as_object().cloned().unwrap_or_default())
                }
                "dc2" => keys["retry_join_wan"] = json!([servers["main"].address("serf_wan")]),
                _ => {}
            }
            let roots = folder.path().join("CERT");
            let server = Server::start_with(&keys, &[("SSL_CERT_FILE", roots.as_ref()), ("SSL_CERT_DIR", "".as_ref())]);
            for root in items(&server.call("ConnectCA.Roots", &json!({}))["Roots"]) {
                let pem = string(&root["RootCert"]).trim();
                labels.blocks.entry(pem.to_owned()).or_insert_with(|| format!("<root of {name}>"));
                labels.roots.push((pem.to_owned(), name.to_owned()));
            }
            for (port, listener) in [("server", "rpc"), ("grpc", "grpc"), ("grpc_tls", "grpc_tls")] {
                labels.ports.insert(server.address(listener).port().into(), format!("<port {port} of {name}>"));
            }
            servers.insert(name.to_owned(), server);
        }
        Self { servers, variables, labels, form, _certificates: folder }
    }

    fn step(&mut self, step: &Value) {
        let mut body = step["body"].to_string();
        for (name, value) in &self.variables {
            let quoted = Value::from(value.as_str()).to_string();
            body = body.replace(&format!("${{{name}}}"), &quoted[1..quoted.len() - 1]);
        }
        let (server, body) =
            (&self.servers[step["on"].as_str().unwrap_or("main")], serde_json::from_str(&body).unwrap());
        let reply = match step["until"].as_str() {
            Some(text) => server.call_until(string(&step["rpc"]), &body, text),
            None => server.call(string(&step["rpc"]), &body),
        };
        for (name, field) in step["save"].as_object().into_iter().flatten() {
            let found = reply.as_object().unwrap().iter().find(|(key, _)| key.eq_ignore_ascii_case(string(field)));
            self.variables.insert(name.clone(), string(found.expect("the field to save").1).to_owned());
        }
    }

    /// Lists what keeps a stage from being complete.
    fn differences(&self, stage: &Value, proxy: &Proxy) -> Vec<String> {
        let mut faults = Vec::new();
        let is_code = |name: &Value, code| string(name).replace('_', "").eq_ignore_ascii_case(&format!("{code:?}"));
        let (error, may_end) = (&stage["error"], &stage["may_end"]);
        // Where a server may end the stream, proconsul does.
        let has_right_end = match &proxy.end {
            Some(end) if error.is_object() => is_code(&error["code"], end.code()) && error["message"] == end.message(),
            Some(end) => items(may_end).any(|name| is_code(name, end.code())),
            None => error.is_null() && may_end.is_null(),
        };
        if !has_right_end {
            faults.push(format!("wanted the status {error} or {may_end}, got {:?}", proxy.end));
        }
        let mut held: Value = ResourceType::ALL.into_iter().map(|kind| (kind.as_str(), proxy.held(kind))).collect();
        if self.form == Form::Newer {
            resolve_secrets(&mut held);
        }
        for kind in ResourceType::ALL.into_iter().filter(|_| error.is_null()) {
            let [wanted, got] =
                [&stage["resources"][kind.as_str()], &held[kind.as_str()]].map(|json| self.labels.normal(json, "", ""));
            compare(kind.as_str(), &wanted, &got, &mut faults);
        }
        let touched = types(&stage["untouched"]).filter(|kind| proxy.touched.contains(kind));
        // A secret is sent whenever it is subscribed, so also after a reconnect.
        let touched = touched.filter(|kind| self.form == Form::Recorded || *kind != ResourceType::Secret);
        faults.extend(touched.map(|kind| format!("{} were sent, though they have not changed", kind.as_str())));
        if faults.is_empty() && proxy.end.is_none() && !self.is_at_rest(stage, proxy) {
            faults.push("the exchange does not come to rest".into());
        }
        faults
    }

    /// Returns whether the server has done its part of a stage, so that nothing more is to come.
    fn is_at_rest(&self, stage: &Value, proxy: &Proxy) -> bool {
        let open = self.servers["main"].proxies().open;
        match open.last().map(|stream| stream.state.as_str()) {
            Some("waiting") => !open[0].cause.is_empty(),
            Some("rejected") => !proxy.rejects.is_empty(),
            Some("synced") => proxy.rejects.is_empty() && (stage["reconnect"].is_null() || proxy.is_initialized()),
            _ => false,
        }
    }
}
