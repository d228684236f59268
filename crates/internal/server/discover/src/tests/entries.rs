use proptest::prelude::*;
use serde_json::json;

use super::{World, ok};
use crate::{
    ADDRESSES_MAX, Entry,
    http::{REQUESTS_MAX, RESPONSE_BYTES_MAX},
    parse_untrusted,
};

const AWS: &str = "provider=aws tag_key=a tag_value=b region=r access_key_id=i secret_access_key=s3cret";
const AZURE: &str = "provider=azure subscription_id=s resource_group=g vm_scale_set=v";

#[test]
fn pairs_are_read_as_by_go_discover() {
    for (text, shown) in [
        ("  tag_key=a   provider=aws ", "provider=aws tag_key=a"),
        ("provider=aws tag_key = a", "provider=aws tag_key=a"),
        (
            r#"provider=k8s label_selector="app=consul, a in (b)""#,
            r#"provider=k8s label_selector="app=consul, a in (b)""#,
        ),
        (
            r#"provider=aws "tag_key"="\x41\101\u00e4\\\"" tag_value="""#,
            r#"provider=aws tag_key="AAä\\\"" tag_value="""#,
        ),
        (r#"provider=aws tag_key=a"b\c"#, r#"provider=aws tag_key="a\"b\\c""#),
        ("provider=aws tag_key=a secret_acess_key=s3cret", "provider=aws secret_acess_key=hidden tag_key=a"),
    ] {
        assert_eq!(format!("{:?}", Entry::parse(text).unwrap()), shown);
    }
}

#[test]
fn a_fault_is_reported_without_the_text() {
    for (text, fault) in [
        ("provider=aws secret_access_key=s3cret=", "pair 2 is malformed"),
        ("provider=aws secret_access_key=a s3cret", "pair 3 is malformed"),
        ("provider=aws secret_access_key=\"s3cret", "pair 2 is malformed"),
        ("provider=aws secret_access_key=\"s3cret\\q\"", "pair 2 is malformed"),
        ("provider=aws tag_key=", "pair 2 is malformed"),
        ("provider=aws s3cret=a s3cret=b", "pair 3 repeats a key"),
        ("my_provider=aws", "no key provider"),
        (
            "provider=digitalocean api_token=s3cret",
            "the provider digitalocean is not supported: use one of aws, azure, gce, k8s, srv",
        ),
        ("provider=\"aws s3cret\"", "its provider is not supported"),
        ("provider=aws", "needs tag_key"),
        ("provider=gce label_key=a", "needs tag_value, or label_key with label_value"),
        ("provider=azure tag_name=a tag_value=b vm_scale_set=c", "needs either"),
        ("provider=k8s host_network=yes", "true or false"),
        ("provider=srv service=a", "needs service and domain"),
        ("provider=srv service=a domain=b..c", "no valid DNS name"),
    ] {
        let error = Entry::parse(text).unwrap_err().to_string();
        assert!(error.contains(fault) && !error.contains("s3cret"), "{text}: {error}");
    }
}

#[test]
fn the_environment_of_tests_permits_only_the_loopback() {
    let environment = crate::Environment::confined("none".as_ref(), Default::default());
    let permitted = ["127.0.0.1", "192.0.2.1", "a name"].map(|host| environment.permits(host.parse().ok()));
    assert_eq!(permitted, [true, false, false]);
}

#[tokio::test]
async fn an_error_has_the_status_and_the_code_but_no_text_of_the_response() {
    for (status, body, expected) in [
        (403, "<Code>AuthFailure</Code><Message>s3cret</Message>", "status 403 (AuthFailure); check the credentials"),
        (400, r#"{"__type": "ClientException", "message": "s3cret"}"#, "status 400 (ClientException)"),
        (404, r#"{"error": "the s3cret"}"#, "status 404"),
        (302, "", "status 302"),
        (200, "<html>s3cret</html>", "is not EC2's"),
        (200, "s3cret", "is no XML"),
    ] {
        let world = World::new(move |_| (status, body.to_owned())).await;
        let error = world.look_up(AWS).await;
        assert!(error.contains(expected) && !error.contains("s3cret"), "{error}");
        assert_eq!(world.requests().len(), 1, "no redirect is followed");
    }
}

#[tokio::test]
async fn pages_bytes_and_nesting_are_limited() {
    for (body, expected) in [
        (
            "<DescribeInstancesResponse><nextToken>a</nextToken></DescribeInstancesResponse>".to_owned(),
            REQUESTS_MAX.to_string(),
        ),
        (" ".repeat(RESPONSE_BYTES_MAX + 1), RESPONSE_BYTES_MAX.to_string()),
        ("<a>".repeat(100_000), "nested too deeply".to_owned()),
        ("<a b='/>'>".repeat(100_000), "nested too deeply".to_owned()),
        ("<a><!-- </a> -->".repeat(100_000), "nested too deeply".to_owned()),
    ] {
        let error = World::new(move |_| ok(&body)).await.look_up(AWS).await;
        assert!(error.contains(&expected), "{error}");
    }
}

#[tokio::test]
async fn only_addresses_are_returned_each_once_and_up_to_a_limit() {
    let addresses = ["exec=true", "a.invalid", "10.0.0.0"].map(str::to_owned).into_iter();
    let addresses = addresses.chain((0..2000).map(|number| format!("10.0.{}.{}", number / 250, number % 250)));
    let configurations: Vec<_> =
        addresses.map(|address| json!({"properties": {"privateIPAddress": address}})).collect();
    let page = json!({"access_token": "t", "value": [{"properties": {"ipConfigurations": configurations}}]});
    let found = World::new(move |_| ok(&page)).await.look_up(AZURE).await;
    assert!(found.starts_with("10.0.0.0 10.0.0.1 ") && found.split(' ').count() == ADDRESSES_MAX, "{found}");
}

#[tokio::test(start_paused = true)]
async fn a_server_that_never_responds_is_given_up() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let entry = format!("{AWS} endpoint=http://{}", silent.local_addr().unwrap());
    let error = World::new(|_| ok("")).await.look_up(&entry).await;
    assert!(error.contains("no response within 30s"), "{error}");
}

proptest! {
    #[test]
    fn no_parser_panics(bytes in proptest::collection::vec(prop_oneof![any::<u8>(), 0_u8..3, Just(0xc0)], 0..200)) {
        parse_untrusted(&bytes);
    }

    #[test]
    fn no_parser_panics_on_its_own_syntax(text in r#"(provider=|aws|[ ="\\xuU0-7ä<>/!?:&*\[\]{},a\n-]){0,40}"#) {
        parse_untrusted(text.as_bytes());
    }

    #[test]
    fn a_quoted_value_is_read_back(value in "[ -~]{1,20}") {
        let entry = Entry::parse(&format!("provider=aws tag_key={value:?}")).unwrap().to_string();
        prop_assert_eq!(Entry::parse(&entry).unwrap().to_string(), entry);
    }
}

#[tokio::test]
async fn credentials_in_place_of_their_file_are_not_printed() {
    let body = "k".repeat(64);
    let key = format!(r"-----BEGIN PRIVATE KEY-----\n{body}\n-----END PRIVATE KEY-----\n");
    let mut world = World::new(|_| ok("")).await;
    world.set("GOOGLE_APPLICATION_CREDENTIALS", &format!(r#"{{"private_key": "{key}"}}"#));
    let error = world.look_up("provider=gce project_name=shop tag_value=consul").await;
    assert!(error.contains("cannot be read") && !error.contains(&body), "{error}");
}
