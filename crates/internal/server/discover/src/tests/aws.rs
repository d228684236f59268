use serde_json::{Value, json};

use super::{Reply, Seen, World, ok};
use crate::aws::Aws;

const ENTRY: &str = "provider=aws tag_key=role tag_value=\"consul server\"";

/// EC2 with two pages, STS, and the metadata services. The ID of a key says where it came from.
pub(super) fn cloud(seen: &Seen) -> Reply {
    let key = |id: &str| ok(json!({"AccessKeyId": id, "SecretAccessKey": "s", "Token": "session"}));
    let action = seen.parameter("Action");
    match seen.line.as_str() {
        "PUT /latest/api/token" => ok("imds"),
        line if line.contains("/latest/") && seen.header("x-aws-ec2-metadata-token") != "imds" => (401, String::new()),
        "GET /latest/dynamic/instance-identity/document" => ok(json!({"region": "of-instance"})),
        "GET /latest/meta-data/iam/security-credentials/" => ok("web\n"),
        "GET /latest/meta-data/iam/security-credentials/web" => key("instance"),
        "GET /v4/task" => ok(json!({"TaskARN": "arn:aws:ecs:of-task:1:task/a/b"})),
        "GET /container" => key(&format!("container-{}", seen.header("authorization"))),
        "POST /" if action.starts_with("AssumeRole") => {
            let proof = if action == "AssumeRole" { signer(seen).0 } else { seen.parameter("WebIdentityToken") };
            ok(format!(
                "<R><{action}Result><Credentials><AccessKeyId>{}-by-{proof}</AccessKeyId><SecretAccessKey>s</SecretAccessKey>\
                 <SessionToken>session</SessionToken></Credentials></{action}Result></R>",
                seen.parameter("RoleArn")
            ))
        }
        "POST /" => instances(seen),
        _ => (404, String::new()),
    }
}

fn instances(seen: &Seen) -> Reply {
    let (number, next) = if seen.parameter("NextToken") == "a+b=" { (2, "") } else { (1, "a+b=") };
    ok(format!(
        "<?xml version=\"1.0\"?><DescribeInstancesResponse xmlns=\"urn:ec2\"><reservationSet><item><instancesSet><item/><item>\
         <privateIpAddress>10.0.0.{number}</privateIpAddress><ipAddress>192.0.2.{number}</ipAddress><networkInterfaceSet><item>\
         <privateIpAddress>10.9.9.9</privateIpAddress><ipv6AddressesSet><item><ipv6Address>2001:db8::{number}</ipv6Address></item>\
         </ipv6AddressesSet></item></networkInterfaceSet></item></instancesSet></item></reservationSet><nextToken>{next}</nextToken>\
         </DescribeInstancesResponse>"
    ))
}

/// Returns the key's ID and the region of a signature.
fn signer(seen: &Seen) -> (&str, &str) {
    let scope: Vec<_> = seen.header("authorization").split_once("Credential=").unwrap().1.split('/').collect();
    (scope[0], scope[2])
}

/// Returns `ID in REGION` of the last request of a lookup, or the lookup's error.
async fn identity(world: &World, arguments: &str) -> String {
    let found = world.look_up(&format!("{ENTRY} {arguments}")).await;
    if found.starts_with("error") {
        return found;
    }
    let last = world.requests().pop().unwrap();
    let (id, region) = signer(&last);
    format!("{id} in {region}")
}

#[tokio::test]
async fn running_instances_are_listed_from_all_pages() {
    let world = World::new(cloud).await;
    for (addr_type, expected) in [
        ("private_v4", "10.0.0.1 10.0.0.2"),
        ("unknown", "10.0.0.1 10.0.0.2"),
        ("public_v4", "192.0.2.1 192.0.2.2"),
        ("public_v6", "2001:db8::1 2001:db8::2"),
    ] {
        assert_eq!(world.look_up(&format!("{ENTRY} addr_type={addr_type}")).await, expected);
    }
    let last = world.requests().pop().unwrap();
    let filters = ["1.Name", "1.Value.1", "2.Name", "2.Value.1"].map(|name| last.parameter(&format!("Filter.{name}")));
    assert_eq!(filters, ["tag:role", "consul server", "instance-state-name", "running"]);
    assert_eq!(last.header("x-amz-security-token"), "session");
}

#[tokio::test]
async fn each_source_of_credentials_and_regions_wins_over_the_one_before() {
    let mut world = World::new(cloud).await;
    let url = world.url.clone();
    assert_eq!(identity(&world, "").await, "instance in of-instance");
    world.set("ECS_CONTAINER_METADATA_URI_V4", &format!("{url}/v4"));
    world
        .set("AWS_CONTAINER_CREDENTIALS_FULL_URI", &format!("{url}/container"))
        .set("AWS_CONTAINER_AUTHORIZATION_TOKEN", "a");
    assert_eq!(identity(&world, "").await, "container-a in of-task");
    let file = world.write("token", "jwt\n");
    world.set("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &file);
    assert_eq!(identity(&world, "region=r").await, "container-jwt in r");
    world.write(".aws/credentials", "[default]\naws_access_key_id = profile\naws_secret_access_key = s");
    assert_eq!(identity(&world, "region=r").await, "profile in r");
    world.set("AWS_WEB_IDENTITY_TOKEN_FILE", &file).set("AWS_ROLE_ARN", "pod");
    assert_eq!(identity(&world, "region=r").await, "pod-by-jwt in r");
    world.set("AWS_ACCESS_KEY_ID", "variable").set("AWS_SECRET_ACCESS_KEY", "s");
    assert_eq!(identity(&world, "region=r").await, "variable in r");
    assert_eq!(identity(&world, "region=r access_key_id=entry secret_access_key=s").await, "entry in r");
}

#[tokio::test]
async fn a_profile_may_assume_roles_or_run_a_program() {
    let mut world = World::new(cloud).await;
    let token = world.write("token", "jwt");
    let config = format!(
        "[profile process]\ncredential_process = echo '{{\"AccessKeyId\": \"printed\", \"SecretAccessKey\": \"s\"}}'\n\
         [profile failing]\ncredential_process = false\n\
         [profile one]\nrole_arn = one\nsource_profile = process\n[profile two]\nrole_arn = two\nsource_profile = one\n\
         [profile own]\nrole_arn = own\nsource_profile = own\naws_access_key_id = key\naws_secret_access_key = s\n\
         [profile machine]\nrole_arn = machine\ncredential_source = Ec2InstanceMetadata\n\
         [profile web]\nrole_arn = web\nweb_identity_token_file = {token}\n\
         [profile a]\nsource_profile = b\n[profile b]\nsource_profile = a\n[profile bare]\nrole_arn = bare\n\
         [profile lost]\nrole_arn = lost\nsource_profile = none\n[unprefixed]\nrole_arn = unprefixed\n\
         [profile short]\nrole_arn = short\nsource_profile = keyed\n\
         [profile keyed]\nsource_profile = failing\naws_access_key_id = key\naws_secret_access_key = s\n"
    );
    world.write(".aws/config", config);
    for (profile, expected) in [
        ("process", "printed in r"),
        ("failing", "credential_process: the program sh failed"),
        ("two", "two-by-one-by-printed in r"),
        ("own", "own-by-key in r"),
        ("machine", "machine-by-instance in r"),
        ("web", "web-by-jwt in r"),
        ("a", "more than 8 profiles"),
        ("bare", "bare-by-instance in r"),
        ("lost", "none has no credentials"),
        ("short", "short-by-key in r"),
        ("unprefixed", "neither a section [profile NAME]"),
    ] {
        let found = identity(world.set("AWS_PROFILE", profile), "region=r").await;
        assert!(found.contains(expected), "{profile}: {found}");
    }
}

#[tokio::test]
async fn the_metadata_service_may_speak_version_1_or_be_turned_off() {
    let mut world = World::new(|seen| match seen.line.as_str() {
        "PUT /latest/api/token" => (405, String::new()),
        _ => {
            let mut seen = seen.clone();
            seen.headers.insert("x-aws-ec2-metadata-token".to_owned(), "imds".to_owned());
            cloud(&seen)
        }
    })
    .await;
    assert_eq!(identity(&world, "").await, "instance in of-instance");
    world.set("AWS_EC2_METADATA_DISABLED", "true");
    assert!(identity(&world, "").await.contains("the entry has no region"));
    assert!(identity(world.set("AWS_REGION", "r"), "").await.contains("AWS credentials not found"));
    assert!(world.requests().is_empty());
}

/// Only URLs are compared; nothing is sent.
#[tokio::test]
async fn endpoints_follow_the_region_and_the_variables() {
    let world = World::new(cloud).await;
    for (variable, region, expected) in [
        (("A", ""), "eu-west-1", "https://ec2.eu-west-1.amazonaws.com/"),
        (("A", ""), "cn-north-1", "https://ec2.cn-north-1.amazonaws.com.cn/"),
        (("A", ""), "us-iso-east-1", "https://ec2.us-iso-east-1.c2s.ic.gov/"),
        (("A", ""), "us-isob-east-1", "https://ec2.us-isob-east-1.sc2s.sgov.gov/"),
        (("A", ""), "a.invalid/", "the region is invalid"),
        (("AWS_USE_DUALSTACK_ENDPOINT", "true"), "eu-west-1", "https://ec2.eu-west-1.api.aws/"),
        (("AWS_USE_FIPS_ENDPOINT", "true"), "us-east-1", "https://ec2-fips.us-east-1.amazonaws.com/"),
        (("AWS_ENDPOINT_URL_EC2", "a.invalid"), "r", "https://a.invalid/"),
    ] {
        let variables = [(variable.0.to_owned(), variable.1.to_owned())].into();
        let environment = crate::Environment::confined(world.root.path(), variables);
        let mut aws = Aws::new(&environment).await.unwrap();
        region.clone_into(&mut aws.region);
        let endpoint = aws.endpoint("ec2").map_or_else(|error| error.to_string(), String::from);
        assert!(endpoint.starts_with(expected), "{endpoint}");
    }
}

#[tokio::test]
async fn tasks_are_listed_from_all_pages_of_all_clusters_and_described_in_hundreds() {
    let world = World::new(|seen| {
        let query: Value = serde_json::from_str(&seen.body).unwrap();
        let is_first = query["nextToken"].is_null();
        let cluster = query["cluster"].as_str().unwrap_or_default();
        let tasks = |numbers: std::ops::Range<u8>| numbers.map(|number| format!("10.0.{cluster}.{number}")).collect::<Vec<_>>();
        let describe = |task: &Value| {
            let arn = task.as_str().unwrap();
            json!({
                "desiredStatus": if arn.ends_with(".1") { "STOPPED" } else { "RUNNING" },
                "tags": [{"key": "role", "value": if arn.ends_with('1') { "consul server" } else { "web" }}],
                "attachments": [{"details": [{"name": "subnetId", "value": "a"}, {"name": "privateIPv4Address", "value": arn}]}],
            })
        };
        match seen.header("x-amz-target").rsplit('.').next().unwrap() {
            "ListClusters" if is_first => ok(json!({"clusterArns": ["1"], "nextToken": "a"})),
            "ListClusters" => ok(json!({"clusterArns": ["2"]})),
            "ListTasks" if is_first => ok(json!({"taskArns": tasks(0..100), "nextToken": "a"})),
            "ListTasks" => ok(json!({"taskArns": tasks(100..102)})),
            _ => match query["tasks"].as_array().unwrap() {
                tasks if tasks.len() > 100 => (400, String::new()),
                tasks => ok(json!({"tasks": tasks.iter().map(describe).collect::<Value>()})),
            },
        }
    })
    .await;
    let entry = format!("{ENTRY} service=ecs region=r access_key_id=i secret_access_key=s");
    let of = |cluster: u8| (1..=10).map(|tens| format!("10.0.{cluster}.{tens}1")).collect::<Vec<_>>().join(" ");
    assert_eq!(world.look_up(&entry).await, format!("{} {}", of(1), of(2)));
    world.requests();
    assert_eq!(world.look_up(&format!("{entry} ecs_cluster=7 ecs_family=f")).await, of(7));
    assert!(world.requests()[0].body.contains(r#""family":"f""#));
}

#[tokio::test]
async fn keys_may_be_quoted_and_their_file_may_have_another_encoding() {
    let world = World::new(cloud).await;
    let path = world.write(".aws/credentials", "");
    let keys = "[default]\r\naws_access_key_id = \"key\"\r\naws_secret_access_key: 's'\r\n[profile default]\naws_access_key_id = no";
    let marked = format!("\u{feff}{keys}");
    let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for file in [keys.into(), [b"# \xe4\n", keys.as_bytes()].concat(), marked.into_bytes(), utf16] {
        std::fs::write(&path, file).unwrap();
        assert_eq!(identity(&world, "region=r").await, "key in r");
    }
    let unmarked = keys.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for file in [b"[default]\naws_access_key_id = \xe4".to_vec(), unmarked] {
        std::fs::write(&path, file).unwrap();
        assert!(identity(&world, "region=r").await.contains("credentials is not UTF-8"));
    }
}

#[tokio::test]
async fn a_failure_of_the_instances_role_has_its_code() {
    let failure = json!({"Code": "AssumeRoleUnauthorizedAccess"});
    let world = World::new(move |seen| if seen.line.ends_with("/web") { ok(&failure) } else { cloud(seen) }).await;
    assert!(identity(&world, "region=r").await.contains("reports AssumeRoleUnauthorizedAccess"));
}

#[tokio::test]
async fn a_signed_request_goes_only_to_the_endpoint_of_its_service() {
    let mut world = World::new(cloud).await;
    let own = format!("endpoint_url = {}", world.url);
    let other = format!("{own}/other");
    let url = world.url.clone();
    let services =
        |profile, ec2| format!("[default]\n{profile}\nservices = s\n[services s]\nec2 =\n  {ec2}\ns3 =\n  {other}");
    for (variable, config) in [
        ("", format!("[default]\n{own}\ns3 =\n  {other}")),
        ("", format!("[profile default]\n{own}\n[default]\n{other}")),
        ("", services(&other, &own)),
        (&url, services(&other, &other)),
    ] {
        world.set("AWS_ENDPOINT_URL", variable).write(".aws/config", &config);
        assert_eq!(identity(&world, "region=r").await, "instance in r", "{config}");
    }
}
