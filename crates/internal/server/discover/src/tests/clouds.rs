use aws_lc_rs::{
    encoding::AsDer,
    rsa::KeySize,
    signature::{KeyPair, RSA_PKCS1_2048_8192_SHA256, RsaKeyPair, UnparsedPublicKey},
};
use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use serde_json::{Value, json};

use super::{Reply, Seen, World, ok};

pub(super) fn google(seen: &Seen) -> Reply {
    let is_first = seen.parameter("pageToken").is_empty();
    let instance = |ip: String, tag: &str, label: &str| {
        let interfaces = [json!({"networkIP": ip}), json!({"networkIP": "10.9.9.9"})];
        json!({"tags": {"items": ["a", tag]}, "labels": {"role": label}, "networkInterfaces": interfaces})
    };
    let is_metadata = seen.header("metadata-flavor") == "Google";
    match seen.line.split('/').skip(1).collect::<Vec<_>>()[..] {
        ["computeMetadata", "v1", "project", "project-id"] if is_metadata => ok("shop"),
        ["computeMetadata", "v1", "instance", "service-accounts", "default", "token"] if is_metadata => {
            ok(json!({"access_token": "of-machine"}))
        }
        ["subject"] => ok(json!({"id": seen.header("x-name")})),
        ["exchange"] => ok(json!({"access_token": format!("for-{}", seen.parameter("subject_token"))})),
        ["impersonate"] => {
            let token = seen.header("authorization").replace("Bearer ", "account-");
            ok(json!({"accessToken": token, "expireTime": "2999-01-01T00:00:00Z"}))
        }
        ["token"] => ok(json!({"access_token": "of-file", "expires_in": 3599})),
        ["projects", "shop", "zones"] if is_first => ok(json!({"items": [{"name": "1"}], "nextPageToken": "a"})),
        ["projects", "shop", "zones"] => ok(json!({"items": [{"name": "2"}, {"name": "empty"}]})),
        ["projects", "shop", "zones", "empty", "instances"] => ok("{}"),
        ["projects", "shop", "zones", zone, "instances"] if is_first => {
            ok(json!({"items": [instance(format!("10.0.{zone}.1"), "consul", "web"), {}], "nextPageToken": "a"}))
        }
        ["projects", "shop", "zones", zone, "instances"] => ok(json!({"items": [
            instance(format!("10.0.{zone}.2"), "consul", "server"), instance(format!("10.0.{zone}.3"), "b", "server"),
        ]})),
        _ => (404, String::new()),
    }
}

#[tokio::test]
async fn googles_instances_are_selected_by_tag_and_label_from_all_pages_of_all_zones() {
    let world = World::new(google).await;
    for (arguments, expected) in [
        ("tag_value=consul", "10.0.1.1 10.0.1.2 10.0.2.1 10.0.2.2"),
        ("label_key=role label_value=server", "10.0.1.2 10.0.1.3 10.0.2.2 10.0.2.3"),
        ("tag_value=consul label_key=role label_value=server", "10.0.1.2 10.0.2.2"),
    ] {
        assert_eq!(world.look_up(&format!("provider=gce {arguments}")).await, expected);
    }
    world.requests();
    assert_eq!(world.look_up("provider=gce tag_value=none project_name=shop zone_pattern=us-.*").await, "");
    let zones = &world.requests()[1];
    assert_eq!((zones.parameter("filter"), zones.header("authorization")), ("name eq us-.*", "Bearer of-machine"));
}

#[tokio::test]
async fn googles_credentials_come_from_a_service_account_or_from_gcloud() {
    let world = World::new(google).await;
    let token_uri = format!("{}/token", world.url);
    let user = json!({"type": "authorized_user", "client_id": "a", "client_secret": "b", "refresh_token": "c", "token_uri": token_uri});
    world.write(".config/gcloud/application_default_credentials.json", user);
    let entry = "provider=gce project_name=shop tag_value=b";
    assert_eq!(world.look_up(entry).await, "10.0.1.3 10.0.2.3");
    let requests = world.requests();
    assert!(requests[0].body.contains(r#""refresh_token":"c""#));
    assert_eq!(requests[1].header("authorization"), "Bearer of-file");

    let key = RsaKeyPair::generate(KeySize::Rsa2048).unwrap();
    let label = "PRIVATE KEY";
    let pem = format!(
        "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
        STANDARD.encode(key.as_der().unwrap().as_ref())
    );
    let account =
        json!({"type": "service_account", "client_email": "a@b.invalid", "private_key": pem, "token_uri": token_uri});
    let file = world.write("account.json", account);
    assert_eq!(world.look_up(&format!("{entry} credentials_file={file}")).await, "10.0.1.3 10.0.2.3");
    let request = world.requests().remove(0);
    let (signed, signature) = request.parameter("assertion").rsplit_once('.').unwrap();
    let public_key = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key.public_key());
    public_key.verify(signed.as_bytes(), &URL_SAFE_NO_PAD.decode(signature).unwrap()).unwrap();
    let claims: Value =
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(signed.split_once('.').unwrap().1).unwrap()).unwrap();
    assert_eq!((&claims["iss"], &claims["aud"]), (&json!("a@b.invalid"), &json!(token_uri)));
}

#[tokio::test]
async fn googles_credentials_may_exchange_an_outside_token_and_impersonate_a_service_account() {
    let world = World::new(google).await;
    let url = |path: &str| format!("{}/{path}", world.url);
    let external = |source: Value, impersonated: Option<String>| {
        json!({
            "type": "external_account", "audience": "a", "subject_token_type": "jwt", "token_url": url("exchange"),
            "credential_source": source, "service_account_impersonation_url": impersonated,
        })
    };
    let of_file = external(json!({"file": world.write("jwt", "file\n")}), None);
    let format = json!({"type": "json", "subject_token_field_name": "id"});
    let of_url = json!({"url": url("subject"), "headers": {"X-Name": "url"}, "format": format});
    let impersonating = json!({
        "type": "impersonated_service_account", "source_credentials": of_file, "service_account_impersonation_url": url("impersonate"),
    });
    for (file, token) in [
        (of_file, "for-file"),
        (external(of_url, Some(url("impersonate"))), "account-for-url"),
        (impersonating, "account-for-file"),
    ] {
        world.write(".config/gcloud/application_default_credentials.json", file);
        assert_eq!(world.look_up("provider=gce project_name=shop tag_value=b").await, "10.0.1.3 10.0.2.3");
        assert_eq!(world.requests().pop().unwrap().header("authorization"), format!("Bearer {token}"));
    }
}

#[tokio::test]
async fn a_refusal_of_googles_credentials_has_its_status_and_code() {
    let world = World::new(|_| (400, json!({"error": "invalid_grant", "error_description": "c"}).to_string())).await;
    let user = json!({"type": "authorized_user", "client_id": "a", "client_secret": "b", "refresh_token": "c", "token_uri": world.url});
    world.write(".config/gcloud/application_default_credentials.json", user);
    assert!(world.look_up("provider=gce project_name=shop tag_value=b").await.ends_with("status 400 (invalid_grant)"));
}

pub(super) fn azure(seen: &Seen) -> Reply {
    let interface = |role: &str, ips: &[&str]| {
        let configurations: Vec<_> = ips.iter().map(|ip| json!({"properties": {"privateIPAddress": ip}})).collect();
        json!({"tags": {"role": role}, "properties": {"ipConfigurations": configurations}})
    };
    match seen.line.as_str() {
        "GET /metadata/identity/oauth2/token" if seen.header("metadata") == "true" => {
            ok(json!({"access_token": format!("managed{}", seen.parameter("client_id"))}))
        }
        "GET /app" => ok(json!({"access_token": seen.header("x-identity-header")})),
        "POST /t/oauth2/v2.0/token" => ok(
            json!({"access_token": format!("{}{}", seen.parameter("client_secret"), seen.parameter("client_assertion"))}),
        ),
        "GET /subscriptions/s/providers/Microsoft.Network/networkInterfaces"
        | "GET /subscriptions/s/resourceGroups/g/providers/microsoft.Compute/virtualMachineScaleSets/v/networkInterfaces" =>
        {
            let interfaces =
                [interface("consul", &["10.0.0.1", "10.0.0.2"]), interface("web", &["10.0.0.3"]), json!({})];
            ok(json!({"value": interfaces, "nextLink": format!("http://{}/next", seen.header("host"))}))
        }
        "GET /next" => ok(json!({"value": [interface("consul", &["10.0.0.4"])], "nextLink": null})),
        _ => (404, String::new()),
    }
}

const TAGGED: &str = "provider=azure subscription_id=s tag_name=role tag_value=consul";

#[tokio::test]
async fn azures_interfaces_are_selected_by_tag_or_scale_set_from_all_pages() {
    let mut world = World::new(azure).await;
    assert_eq!(world.look_up(TAGGED).await, "10.0.0.1 10.0.0.2 10.0.0.4");
    let scale_set = "provider=azure resource_group=g vm_scale_set=v";
    assert!(world.look_up(scale_set).await.contains("set subscription_id"));
    assert_eq!(world.set("ARM_SUBSCRIPTION_ID", "s").look_up(scale_set).await, "10.0.0.1 10.0.0.2 10.0.0.3 10.0.0.4");
}

#[tokio::test]
async fn each_source_of_azures_credentials_wins_over_the_one_before() {
    async fn token(world: &World, arguments: &str) -> String {
        world.look_up(&format!("{TAGGED} {arguments}")).await;
        world.requests().pop().unwrap().header("authorization").to_owned()
    }
    let mut world = World::new(azure).await;
    assert_eq!(token(&world, "").await, "Bearer managed");
    assert_eq!(token(world.set("AZURE_CLIENT_ID", "-c"), "").await, "Bearer managed-c");
    let endpoint = format!("{}/app", world.url);
    assert_eq!(token(world.set("IDENTITY_ENDPOINT", &endpoint).set("IDENTITY_HEADER", "app"), "").await, "Bearer app");
    let file = world.write("token", "jwt");
    assert_eq!(
        token(world.set("AZURE_FEDERATED_TOKEN_FILE", &file).set("AZURE_TENANT_ID", "t"), "").await,
        "Bearer jwt"
    );
    assert_eq!(token(world.set("ARM_CLIENT_SECRET", "variable"), "").await, "Bearer variable");
    assert_eq!(token(&world, "secret_access_key=\"entry=\"").await, "Bearer entry=");
}

#[tokio::test]
async fn azures_token_does_not_follow_a_link_to_another_server() {
    let other = World::new(azure).await;
    let page = json!({"access_token": "t", "nextLink": format!("{}/next", other.url)});
    let error = World::new(move |_| ok(&page)).await.look_up(TAGGED).await;
    assert!(error.contains("another server") && other.requests().is_empty(), "{error}");
}
