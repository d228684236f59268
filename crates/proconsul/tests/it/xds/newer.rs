//! Relates the recordings to what is sent by default to Envoy 1.39: secrets, and the successors of deprecated fields.
use std::collections::BTreeSet;

use serde_json::{Value, json};

/// Calls `change` for every object, inner ones first.
pub(super) fn each_object(value: &mut Value, change: &mut dyn FnMut(&mut Value)) {
    match value {
        Value::Object(fields) => {
            fields.values_mut().for_each(|field| each_object(field, change));
            change(value);
        }
        Value::Array(items) => items.iter_mut().for_each(|item| each_object(item, change)),
        _ => {}
    }
}

fn take(object: &mut Value, key: &str) -> Option<Value> {
    object.as_object_mut()?.remove(key)
}

/// Puts the mesh's secrets in the place of the references to them, as Envoy does, and removes them from `held`, which has the resources
/// by type. A secret that has not arrived leaves a null.
pub(super) fn resolve_secrets(held: &mut Value) {
    let secrets = held["secrets"].clone();
    let mut used = BTreeSet::new();
    each_object(held, &mut |common| {
        assert!(
            common["tlsCertificates"].is_null() || common["validationContext"]["trustedCa"]["inlineString"].is_null()
        );
        if !common["tlsCertificateSdsSecretConfigs"][0]["name"].as_str().is_some_and(|it| it.starts_with("mesh-leaf")) {
            return;
        }
        let mut resolve = |reference: &Value, field: &str| {
            let name = reference["name"].as_str().unwrap();
            used.insert(name.to_owned());
            secrets[name][field].clone()
        };
        let leaf = take(common, "tlsCertificateSdsSecretConfigs").unwrap();
        common["tlsCertificates"] = json!([resolve(&leaf[0], "tlsCertificate")]);
        let mut holder = take(common, "combinedValidationContext").unwrap_or_else(
            || json!({"validationContextSdsSecretConfig": take(common, "validationContextSdsSecretConfig")}),
        );
        common["validationContext"] = resolve(&holder["validationContextSdsSecretConfig"], "validationContext");
        if let Some(names) = take(&mut holder, "defaultValidationContext") {
            common["validationContext"]["matchTypedSubjectAltNames"] = names["matchTypedSubjectAltNames"].clone();
        }
    });
    held["secrets"].as_object_mut().unwrap().retain(|name, _| !used.contains(name));
}

/// Adds the limit of an hour to the HTTP connections of recorded filter chains that require a client certificate. Consul needs none,
/// because each renewal of its inline certificates drains them.
pub(super) fn limit_connection_age(recorded: &mut Value) {
    each_object(recorded, &mut |chain| {
        if chain["transportSocket"]["typedConfig"]["requireClientCertificate"] != true {
            return;
        }
        each_object(chain, &mut |filter| {
            if filter["@type"].as_str().is_some_and(|url| url.ends_with(".HttpConnectionManager")) {
                filter["commonHttpProtocolOptions"]["maxConnectionDuration"] = "3600s".into();
                filter["http1SafeMaxConnectionDuration"] = true.into();
            }
        });
    });
}

/// Replaces the fields in recorded resources that Envoy 1.39 has deprecated.
pub(super) fn use_successors(recorded: &mut Value) {
    each_object(recorded, &mut |object| {
        if let Some(rate) = take(object, "dnsRefreshRate") {
            let mut config = json!({
                "@type": "type.googleapis.com/envoy.extensions.clusters.dns.v3.DnsCluster",
                "dnsRefreshRate": rate,
                "dnsLookupFamily": take(object, "dnsLookupFamily"),
            });
            if take(object, "type").unwrap() == "LOGICAL_DNS" {
                config["allAddressesInSingleEndpoint"] = true.into();
            }
            object["clusterType"] = json!({"name": "envoy.cluster.dns", "typedConfig": config});
        }
        if object["metadata"]["filter"].is_string() {
            *object = json!({"sourcedMetadata": {"metadataMatcher": object["metadata"]}});
        }
        if take(object, "failOpen").is_some() {
            object["failurePolicy"] = "FAIL_OPEN".into();
        }
        let request = object.pointer_mut("/httpService/authorizationRequest");
        if let Some(headers) = request.and_then(|request| take(request, "allowedHeaders")) {
            object["allowedHeaders"] = headers;
        }
        if let Some(mut common) = take(object, "commonConfig") {
            take(&mut common, "transportApiVersion");
            if let Some(policy) = take(&mut common, "grpcStreamRetryPolicy") {
                common["grpcService"]["retryPolicy"] = policy;
            }
            object.as_object_mut().unwrap().append(common.as_object_mut().unwrap());
        }
    });
}
