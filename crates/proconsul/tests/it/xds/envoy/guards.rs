//! A guard that cannot be enforced denies, and holds back no other denial.
use std::{fs, net::TcpListener};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    Envoy, Server, application, register, responds, responds_to, server,
    traffic::{http_server, sidecar, upstream},
};
use crate::support::{ReservedPort, http, until};

/// A key set with one key for HS256, in base64.
pub(super) const KEYS: &str =
    "eyJrZXlzIjpbeyJrdHkiOiJvY3QiLCJrIjoiWVNCclpYa2dabTl5SUhSb1pTQjBaWE4wY3lCdlppQm5kV0Z5WkhNdUxpNCJ9XX0=";
/// A token of the issuer `good`, signed with that key.
pub(super) const TOKEN: &str =
    "Authorization: Bearer eyJhbGciOiJIUzI1NiJ9.eyJpc3MiOiJnb29kIn0.ZrvwVzQ8V4l9sWLWJO2oPiMEkXnCGUCfYssELw_QKnM";
/// A key set whose only key is not a point on its curve, in base64.
const INVALID_KEYS: &str = "eyJrZXlzIjpbeyJrdHkiOiJFQyIsIngiOiJBQUFBIiwieSI6IkFBQUEifV19";

pub(super) fn provide(server: &Server, name: &str, keys: &Value) {
    server.write_entry(json!({"Kind": "jwt-provider", "Name": name, "Issuer": name, "JSONWebKeySet": keys}));
}

pub(super) fn token_of(provider: &str) -> Value {
    json!({"Providers": [{"Name": provider}]})
}

pub(super) fn write_intentions(server: &Server, service: &str, sources: &Value, jwt: &Value) {
    server.write_entry(json!({"Kind": "service-intentions", "Name": service, "Sources": sources, "JWT": jwt}));
}

/// Starts the sidecars of `web` and `caller`, and returns the port by which `caller` reaches `web`.
pub(super) fn serving_pair(server: &Server) -> (ReservedPort, [Envoy; 2]) {
    let to_web = ReservedPort::new();
    let sidecars = [sidecar(server, "web", &[]), sidecar(server, "caller", &[upstream("web", &to_web)])];
    responds(to_web.address, 200);
    (to_web, sidecars)
}

#[test]
#[ignore = "needs Envoy"]
fn a_denial_arrives_despite_keys_that_envoy_cannot_load() {
    let server = http_server();
    let (to_web, _sidecars) = serving_pair(&server);
    let folder = TempDir::new().unwrap();
    fs::write(folder.path().join("empty"), "").unwrap();
    fs::write(folder.path().join("text"), "no keys").unwrap();
    let file = |name: &str| json!({"Local": {"Filename": folder.path().join(name)}});
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let uri = format!("https://{}/keys", silent.local_addr().unwrap());
    let missing_ca =
        json!({"DiscoveryType": "STATIC", "TLSCertificates": {"TrustedCA": {"Filename": folder.path().join("ca")}}});
    let with_token = |source: &str, provider: &str| {
        let everything = json!({"PathPrefix": "/"});
        let allow = json!({"Action": "allow", "HTTP": everything, "JWT": token_of(provider)});
        json!({"Name": source, "Permissions": [allow, {"Action": "deny", "HTTP": everything}]})
    };
    provide(&server, "good", &json!({"Local": {"JWKS": KEYS}}));
    let mut sources = vec![Value::Null];
    // Each faulty provider joins the earlier ones.
    for (name, keys) in [
        ("hanging", json!({"Remote": {"URI": uri.replace("https", "http")}})),
        ("missing", file("missing")),
        ("empty", file("empty")),
        ("text", file("text")),
        ("invalid", json!({"Local": {"JWKS": INVALID_KEYS}})),
        ("untrusted", json!({"Remote": {"URI": uri, "JWKSCluster": missing_ca}})),
    ] {
        provide(&server, name, &keys);
        sources.push(with_token(name, name));
        for (caller, status) in
            [(json!({"Name": "caller", "Action": "deny"}), 403), (with_token("caller", "good"), 200)]
        {
            sources[0] = caller;
            write_intentions(&server, "web", &json!(sources), &Value::Null);
            responds_to(&[TOKEN], to_web.address, status);
        }
    }
    responds(to_web.address, 403);
    server.explains("web-proxy", "is accepted, because Envoy cannot load its keys");

    provide(&server, "good", &file("gone"));
    responds_to(&[TOKEN], to_web.address, 403);
    provide(&server, "good", &json!({"Local": {"JWKS": KEYS}}));
    responds_to(&[TOKEN], to_web.address, 200);
}

#[test]
#[ignore = "needs Envoy"]
fn a_jwt_denies_the_connections_to_a_service_that_is_or_becomes_tcp() {
    let server = server();
    provide(&server, "good", &json!({"Local": {"JWKS": KEYS}}));
    server.write_entry(json!({"Kind": "service-defaults", "Name": "web", "Protocol": "http"}));
    register(&server, json!({"Service": "db", "Address": "127.0.0.1", "Port": application(200)}));
    server.write_entry(json!({"Kind": "terminating-gateway", "Name": "gate", "Services": [{"Name": "db"}]}));
    let [to_web, to_db] = [(); 2].map(|()| ReservedPort::new());
    let web = sidecar(&server, "web", &[]);
    let gateway = Envoy::start(&server, "gate", "terminating-gateway", json!({}));
    let _caller = sidecar(&server, "caller", &[upstream("web", &to_web), upstream("db", &to_db)]);
    responds(to_db.address, 200);
    let sources = json!([{"Name": "caller", "Action": "allow"}, {"Name": "*", "Action": "deny"}]);
    write_intentions(&server, "*", &sources, &token_of("good"));
    responds(to_web.address, 403);
    responds_to(&[TOKEN], to_web.address, 200);

    server.write_entry(json!({"Kind": "service-defaults", "Name": "web"}));
    for (id, proxy, port) in [("web-proxy", &web, &to_web), ("gate", &gateway, &to_db)] {
        let call = || {
            let is_closed = http::request(port.address, "GET", "/", &[TOKEN], b"").is_err();
            (is_closed, proxy.page("/stats?usedonly&filter=connect_authz.rbac.denied"))
        };
        until("a denied connection", call, |(is_closed, counter)| *is_closed && counter.contains("denied"));
        server.explains(id, "a JWT deny every connection");
    }
}

#[test]
#[ignore = "needs Envoy"]
fn a_terminating_gateway_denies_only_the_service_that_requires_external_authorization() {
    let server = server();
    for service in ["db", "open"] {
        register(&server, json!({"Service": service, "Address": "127.0.0.1", "Port": application(200)}));
    }
    server.write_entry(
        json!({"Kind": "terminating-gateway", "Name": "gate", "Services": [{"Name": "db"}, {"Name": "open"}]}),
    );
    let [to_db, to_open, authorizer] = [(); 3].map(|()| ReservedPort::new());
    let _gateway = Envoy::start(&server, "gate", "terminating-gateway", json!({}));
    let _caller = sidecar(&server, "caller", &[upstream("db", &to_db), upstream("open", &to_open)]);
    responds(to_db.address, 200);
    let arguments = json!({"Config": {"GrpcService": {"Target": {"URI": authorizer.address}}}});
    let extension = json!({"Name": "builtin/ext-authz", "Required": true, "Arguments": arguments});
    server.write_entry(json!({"Kind": "service-defaults", "Name": "db", "EnvoyExtensions": [extension]}));
    until("a denied connection", || http::request(to_db.address, "GET", "/", &[], b""), Result::is_err).unwrap_err();
    responds(to_open.address, 200);
    server.explains("gate", "cannot enforce its required builtin/ext-authz");
}

#[test]
fn a_jwt_denies_the_connections_that_an_application_authorizes_itself() {
    let server = server();
    provide(&server, "good", &json!({"Local": {"JWKS": KEYS}}));
    let ask = |verb: &str, path: &str, body: &str| -> Value {
        let response = http::request(server.address("http"), verb, path, &[], body.as_bytes()).unwrap();
        serde_json::from_str(&response.text()).unwrap()
    };
    for (service, jwt) in [("open", Value::Null), ("guarded", token_of("good"))] {
        write_intentions(&server, service, &json!([{"Name": "caller", "Action": "allow"}]), &jwt);
        let body = json!({"Target": service, "ClientCertURI": "spiffe://a.consul/ns/default/dc/dc1/svc/caller"});
        assert_eq!(ask("POST", "/v1/agent/connect/authorize", &body.to_string())["Authorized"], jwt.is_null());
        let check = format!("/v1/connect/intentions/check?source=caller&destination={service}");
        assert_eq!(ask("GET", &check, "")["Allowed"], jwt.is_null());
    }
}

#[test]
#[ignore = "needs Envoy"]
fn an_inverted_denial_holds_without_the_header() {
    let server = http_server();
    let (to_web, _sidecars) = serving_pair(&server);
    for (kind, value) in [
        ("Exact", json!("admin")),
        ("Prefix", json!("ad")),
        ("Suffix", json!("min")),
        ("Contains", json!("dm")),
        ("Regex", json!("(admin)?")),
        ("Present", json!(true)),
    ] {
        // The header is named after the kind, so no earlier intention gives the same responses.
        let denial = json!({"Action": "deny", "HTTP": {"Header": [{"Name": kind, kind: value, "Invert": true}]}});
        let permissions = json!([denial, {"Action": "allow", "HTTP": {"PathPrefix": "/"}}]);
        write_intentions(&server, "web", &json!([{"Name": "caller", "Permissions": permissions}]), &Value::Null);
        responds_to(&[&format!("{kind}: admin")], to_web.address, 200);
        responds(to_web.address, 403);
        responds_to(&[&format!("{kind}: guest")], to_web.address, if kind == "Present" { 200 } else { 403 });
    }
}

#[test]
#[ignore = "needs Envoy"]
fn a_required_authorization_that_is_not_in_effect_denies() {
    let server = http_server();
    let (to_web, _sidecars) = serving_pair(&server);
    let extend = |extensions: Value| {
        server.write_entry(json!({"Kind": "service-defaults", "Name": "web", "EnvoyExtensions": extensions}));
    };
    let untranslatable = json!({"Config": {"GrpcService": {"Target": {"Service": {"Name": "missing"}}}}});
    // Envoy rejects a filter after the router.
    let target = json!({"URI": format!("127.0.0.1:{}", application(200))});
    let rejected = json!({"Config": {"HttpService": {"Target": target}}, "InsertOptions": {"Location": "Last"}});
    for arguments in [untranslatable, rejected] {
        server.stream_in_state("web-proxy", "synced");
        extend(json!([{"Name": "builtin/ext-authz", "Required": true, "Arguments": arguments}]));
        responds(to_web.address, 503);
        server.explains("web-proxy", "every caller is denied");
        extend(json!([]));
        responds(to_web.address, 200);
    }
}
