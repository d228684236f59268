//! Auth methods, binding rules and logins, on both RPC systems.
use proconsul_client::{
    Transport,
    grpc::{GrpcChannel, GrpcOptions},
};
use proconsul_proto_public::pbacl::{LoginRequest, LogoutRequest, acl_service_client::AclServiceClient};
use proconsul_server::{Bootstrap, GossipConfig, PortAt, Server};
use proconsul_structs::Token;
use serde_json::{Value, json};
use tonic::Code;

use super::support::{Cluster, Setup, call};
use crate::support::until;

const MANAGEMENT: &str = "11111111-2222-3333-4444-555555555555";

pub(crate) const KEY: &str = "-----BEGIN PUBLIC KEY-----
MCowBQYDK2VwAyEAqgErACud64RcS7S6xk4XnH7bfMFd/dbOpdobRJ+07/8=
-----END PUBLIC KEY-----";

/// Token of [`KEY`] for the subject `web`, valid until 2100.
pub(crate) const JWT: &str = "eyJhbGciOiJFZERTQSJ9.eyJuYmYiOjEsImV4cCI6NDEwMjQ0NDgwMCwic3ViIjoid2ViIn0.\
    jN-WpxXkgdkvb-6pxsCU1Qxi_eAh4KcbJE-pDDT0-D2CIvHFHpalclzIXXdz4OR5QSSx5Hf3GWB3Q8OQMZ7SAQ";

pub(crate) fn guarded(setup: &mut Setup) {
    let acl = &mut setup.features.acl;
    (acl.enabled, acl.default_allow, acl.tokens.initial_management) = (true, false, Token::new(MANAGEMENT));
}

async fn manage(server: &Server, method: &str, mut request: Value) -> Result<Value, String> {
    request["Token"] = MANAGEMENT.into();
    call(server, &format!("ACL.{method}"), request).await
}

/// Stores the auth method `m`, which gives global tokens, with these fields changed.
async fn set_method(server: &Server, changes: Value) -> Result<Value, String> {
    until("the management token", async || manage(server, "AuthMethodList", json!({})).await.is_ok()).await;
    let config = json!({"JWTValidationPubKeys": KEY, "ClaimMappings": {"sub": "name"}});
    let method = json!({"Name": "m", "Type": "jwt", "TokenLocality": "global", "Config": config});
    manage(server, "AuthMethodSet", json!({"AuthMethod": changed(method, &changes)})).await
}

/// Stores a rule of `m` that binds the subject as a service, with these fields changed.
async fn set_rule(server: &Server, changes: Value) -> Result<Value, String> {
    let rule = json!({"AuthMethod": "m", "BindType": "service", "BindName": "${value.name}"});
    manage(server, "BindingRuleSet", json!({"BindingRule": changed(rule, &changes)})).await
}

fn changed(mut record: Value, changes: &Value) -> Value {
    record.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    record
}

async fn log_in(server: &Server) -> Result<Value, String> {
    call(server, "ACL.Login", json!({"Auth": {"AuthMethod": "m", "BearerToken": JWT, "Meta": {"pod": "<a>"}}})).await
}

async fn log_out(server: &Server, secret: &Value) -> Result<Value, String> {
    call(server, "ACL.Logout", json!({"Token": secret})).await
}

fn grpc(server: &Server) -> AclServiceClient<GrpcChannel> {
    AclServiceClient::new(GrpcChannel::new(server.rpc_address().to_string(), Transport::Plain, GrpcOptions::default()))
}

async fn grpc_login(server: &Server, datacenter: &str, method: &str, bearer: &str) -> Result<String, Code> {
    let (datacenter, auth_method, bearer_token) = (datacenter.into(), method.into(), bearer.into());
    let reply = grpc(server).login(LoginRequest { datacenter, auth_method, bearer_token, ..Default::default() }).await;
    reply.map(|reply| reply.into_inner().token.unwrap().secret_id).map_err(|status| status.code())
}

async fn grpc_logout(server: &Server, secret: &str) -> Code {
    let reply = grpc(server).logout(LogoutRequest { token: secret.into(), ..Default::default() }).await;
    reply.map_or_else(|status| status.code(), |_| Code::Ok)
}

#[track_caller]
fn assert_refused(answer: Result<Value, String>, end: &str) {
    assert!(answer.as_ref().is_err_and(|text| text.ends_with(end)), "{end}: {answer:?}");
}

#[tokio::test]
async fn a_token_has_the_grants_of_the_matching_rules_and_ends_with_its_method() {
    let cluster = Cluster::start(1, guarded).await;
    let server = cluster.server(0);
    set_method(server, json!({"TokenLocality": "", "MaxTokenTTL": 3_600_000_000_000_u64})).await.unwrap();
    set_method(server, json!({"Name": "other"})).await.unwrap();
    for rule in [json!({"Selector": "value.name == db"}), json!({"AuthMethod": "other"}), json!({"BindType": "role"})] {
        set_rule(server, rule).await.unwrap();
    }
    assert_refused(log_in(server).await, "Permission denied");

    manage(server, "RoleSet", json!({"Role": {"Name": "web"}})).await.unwrap();
    manage(server, "PolicySet", json!({"Policy": {"Name": "web"}})).await.unwrap();
    let templated =
        json!({"BindType": "templated-policy", "BindName": "builtin/node", "BindVars": {"Name": "${value.name}"}});
    for rule in [json!({"BindType": "node", "Selector": "value.name == web"}), json!({"BindType": "policy"}), templated]
    {
        set_rule(server, rule).await.unwrap();
    }
    let token = log_in(server).await.unwrap();
    for name in [
        "/Roles/0/Name",
        "/Policies/0/Name",
        "/NodeIdentities/0/NodeName",
        "/TemplatedPolicies/0/TemplateVariables/Name",
    ] {
        assert_eq!(token.pointer(name).unwrap(), "web");
    }
    assert!(token["ServiceIdentities"] == json!([]) && !token["ExpirationTime"].is_null() && token["Local"] == true);
    assert_eq!(token["Description"], r#"token created via login: {"pod":"\u003ca\u003e"}"#);

    set_method(
        server,
        json!({"Type": "", "TokenLocality": "", "Config": {"JWTValidationPubKeys": KEY, "BoundIssuer": "i"}}),
    )
    .await
    .unwrap();
    assert_refused(log_in(server).await, "invalid issuer claim (iss)");
    manage(server, "AuthMethodDelete", json!({"AuthMethodName": "m"})).await.unwrap();
    assert_refused(log_in(server).await, "ACL not found: auth method \"m\" not found");
    assert_refused(log_out(server, &token["SecretID"]).await, "ACL not found");
}

#[tokio::test]
async fn wrong_methods_and_rules_are_refused() {
    let cluster = Cluster::start(1, guarded).await;
    let server = cluster.server(0);
    set_method(server, json!({})).await.unwrap();
    for (changes, end) in [
        (json!({"Name": "a b"}), "'-' and '_' are allowed"),
        (json!({"Type": "kubernetes"}), "is immutable"),
        (json!({"Name": "n", "Type": "oidc"}), "one of: [aws-iam jwt kubernetes]"),
        (json!({"MaxTokenTTL": -1}), "MaxTokenTTL -1ns cannot be less than 1m0s"),
        (json!({"TokenLocality": "x"}), "'local' or 'global'"),
        (json!({"Config": {"JWKSURL": "x"}}), "unsupported protocol scheme \"\""),
    ] {
        assert_refused(set_method(server, changes).await, end);
    }
    let id = &set_rule(server, json!({})).await.unwrap()["ID"];
    for (changes, end) in [
        (json!({"ID": "x"}), "invalid UUID"),
        (json!({"ID": id, "AuthMethod": "n"}), "is immutable"),
        (json!({"AuthMethod": "n"}), "cannot find auth method with name \"n\""),
        (json!({"Selector": "a == b"}), "Selector \"a\" is not valid"),
        (json!({"BindType": "x"}), "unknown BindType \"x\""),
        (json!({"BindName": "${value.x}"}), "unknown variable accessed: value.x"),
        (json!({"BindName": "A${value.name}"}), "invalid bind name: \"Afake\""),
        (json!({"BindVars": {}}), "is not templated-policy."),
    ] {
        assert_refused(set_rule(server, changes).await, end);
    }
    let updated = set_rule(server, json!({"ID": id, "AuthMethod": "", "BindName": "db"})).await.unwrap();
    let by_id = async |method| manage(server, method, json!({"BindingRuleID": id})).await;
    assert_eq!(by_id("BindingRuleRead").await.unwrap()["BindingRule"], updated);
    by_id("BindingRuleDelete").await.unwrap();
    assert_refused(by_id("BindingRuleDelete").await, "does not exist: ACL not found");
}

#[tokio::test]
async fn a_follower_passes_grpc_logins_on_with_their_codes() {
    let cluster = Cluster::start(2, guarded).await;
    let follower = cluster.server(1 - cluster.leader().await);
    set_method(follower, json!({})).await.unwrap();
    assert_eq!(grpc_login(follower, "dc9", "m", JWT).await, Err(Code::Unavailable));
    assert_eq!(grpc_login(follower, "", "none", JWT).await, Err(Code::InvalidArgument));
    assert_eq!(grpc_login(follower, "", "m", "e30.e30.").await, Err(Code::Unauthenticated));
    assert_eq!(grpc_login(follower, "", "m", JWT).await, Err(Code::PermissionDenied));
    set_rule(follower, json!({})).await.unwrap();
    let secret = grpc_login(follower, "dc1", "m", JWT).await.unwrap();
    for (secret, code) in [(MANAGEMENT, Code::PermissionDenied), (&secret, Code::Ok), (&secret, Code::Ok)] {
        assert_eq!(grpc_logout(follower, secret).await, code);
    }
    assert_refused(log_out(follower, &secret.into()).await, "ACL not found");
}

#[tokio::test]
async fn a_secondary_datacenter_leaves_global_tokens_to_the_primary() {
    let federated = |setup: &mut Setup, datacenter: &str, join: Option<String>| {
        guarded(setup);
        let wan = setup.gossip.wan.insert(GossipConfig::dev().wan.unwrap());
        (wan.port, wan.retry_join.addresses) = (PortAt::At(0), Vec::from_iter(join));
        (setup.config.datacenter, setup.cluster.bootstrap) = (datacenter.into(), Bootstrap::Alone);
        let features = &mut setup.features;
        (features.primary_datacenter, features.acl.enable_token_replication) = ("dc1".into(), true);
        features.acl.tokens.replication = Token::new(MANAGEMENT);
    };
    let first = Cluster::start(1, |setup| federated(setup, "dc1", None)).await;
    let primary = first.server(0);
    set_method(primary, json!({})).await.unwrap();
    set_rule(primary, json!({})).await.unwrap();
    let address = primary.serf_wan_address().map(|address| address.to_string());
    let second = Cluster::start(1, |setup| federated(setup, "dc2", address.clone())).await;
    let secondary = second.server(0);
    assert_refused(set_method(secondary, json!({})).await, "can only be used in the primary datacenter");

    let one = log_in(primary).await.unwrap()["SecretID"].take();
    let other = grpc_login(secondary, "dc1", "m", JWT).await.unwrap();
    let own = json!({"TokenID": other, "TokenIDType": "secret"});
    let is_replicated =
        async || manage(secondary, "TokenRead", own.clone()).await.is_ok_and(|read| read["Token"].is_object());
    until("the replicated tokens", is_replicated).await;
    log_out(secondary, &one).await.unwrap();
    assert_eq!(grpc_logout(secondary, &other).await, Code::Ok);
    for secret in [one, other.into()] {
        assert_refused(log_out(primary, &secret).await, "ACL not found");
    }
}
