//! Rewrites the recordings where proconsul has fixed a bug of Consul 1.21.4.
use serde_json::{Value, json};

use super::newer::each_object;

/// The label of the run's own certificate, which is the only system root of the servers under test.
const SYSTEM_ROOTS: &str = "<CERT>";

pub(super) fn fix_reported_bugs(scenario: &mut Value) {
    if scenario["name"] == "api/certificates" {
        present_second_certificate(scenario);
    }
    let requires_tls_1_3 = scenario.to_string().contains(r#""TLSMinVersion":"TLSv1_3""#);
    each_object(scenario, &mut |object| {
        strip_prefix_with_its_slash(object);
        let is_key_server = object["name"].as_str().is_some_and(|name| name.starts_with("jwks_cluster_"));
        let host = key_servers_host(object);
        let Some(context) = object.pointer_mut("/transportSocket/typedConfig") else { return };
        if !context["@type"].as_str().unwrap().ends_with("UpstreamTlsContext") {
            return;
        }
        if is_key_server {
            verify_key_server(context, &host);
        }
        let Some(common) = context.get_mut("commonTlsContext") else { return };
        let is_outside_mesh = is_key_server || common["validationContext"]["trustedCa"]["filename"].is_string();
        if (is_outside_mesh || requires_tls_1_3) && common["tlsParams"]["tlsMaximumProtocolVersion"].is_null() {
            common["tlsParams"]["tlsMaximumProtocolVersion"] = "TLSv1_3".into();
        }
    });
}

/// Consul never presents the certificate `two`, because its common name is also an alternative name.
fn present_second_certificate(scenario: &mut Value) {
    let mut entries = scenario["setup"].as_array().unwrap().iter().map(|step| &step["body"]["Entry"]);
    let entry = entries.find(|entry| entry["Name"] == "two").unwrap().clone();
    let chains = scenario["resources"]["listeners"]["http:127.0.1.90:6002"]["filterChains"].as_array_mut().unwrap();
    let mut chain = chains.iter().find(|chain| chain["filterChainMatch"].is_object()).unwrap().clone();
    chain["filterChainMatch"]["serverNames"] = json!(["two.test"]);
    chain["filters"][0]["typedConfig"]["statPrefix"] = "ingress_upstream_two".into();
    chain["transportSocket"]["typedConfig"]["commonTlsContext"]["tlsCertificates"] = json!([{
        "certificateChain": {"inlineString": entry["Certificate"]},
        "privateKey": {"inlineString": entry["PrivateKey"]},
    }]);
    chains.push(chain);
}

/// Consul's route sends `/v1/count` on as `//count`.
fn strip_prefix_with_its_slash(route: &mut Value) {
    if let (Some(prefix), Some("/")) = (route["match"]["prefix"].as_str(), route["route"]["prefixRewrite"].as_str()) {
        route["route"]["regexRewrite"] = json!({"pattern": {"regex": format!("^{prefix}/?")}, "substitution": "/"});
        route["route"].as_object_mut().unwrap().remove("prefixRewrite");
    }
}

fn key_servers_host(cluster: &Value) -> Value {
    cluster["loadAssignment"]["endpoints"][0]["lbEndpoints"][0]["endpoint"]["address"]["socketAddress"]["address"]
        .clone()
}

/// Consul's cluster compares no name, and without a CA in the entry verifies nothing.
fn verify_key_server(context: &mut Value, host: &Value) {
    context["sni"] = host.clone();
    let validation = &mut context["commonTlsContext"]["validationContext"];
    validation["matchTypedSubjectAltNames"] = json!([{"sanType": "DNS", "matcher": {"exact": host}}]);
    if validation["trustedCa"].is_null() {
        validation["trustedCa"] = json!({"inlineString": SYSTEM_ROOTS});
    }
}
