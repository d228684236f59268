use base64::{Engine, prelude::BASE64_STANDARD as BASE64};
use serde_json::{Value, json};

use super::{assert_refused, configured, login, stand_in::StandIn};
use crate::{Validator, interpolation::interpolate};

const SESSION: &str = "arn:aws:sts::12:assumed-role/Web/i-1";

fn method(aws: &StandIn, mut config: Value) -> Validator {
    config["STSEndpoint"] = format!("{}/sts", aws.url).into();
    config["IAMEndpoint"] = format!("{}/iam", aws.url).into();
    config["ServerIDHeaderValue"] = "here".into();
    configured("aws-iam", &config).unwrap()
}

fn token(url: &str) -> String {
    let mut headers = json!({
        "Authorization": ["AWS4-HMAC-SHA256 SignedHeaders=host;x-consul-iam-serverid, Signature=0"],
        "Content-Length": ["3"],
        "X-Consul-Iam-Serverid": ["here"],
    });
    let inner = headers.to_string();
    for (part, value) in
        [("Method", "POST"), ("Url", url), ("Headers", &inner), ("Body", "Action=GetRole&RoleName=Web")]
    {
        headers[format!("X-Consul-Iam-Getentity-{part}")] = json!([value]);
    }
    let envelope = json!({
        "iam_http_request_method": "POST",
        "iam_request_url": BASE64.encode(url),
        "iam_request_headers": BASE64.encode(headers.to_string()),
        "iam_request_body": BASE64.encode("Action=GetCallerIdentity&Version=2011-06-15"),
    });
    envelope.to_string()
}

fn answer(action: &str, result: &str) -> String {
    format!("<{action}Response xmlns='urn:x'><{action}Result>{result}</{action}Result></{action}Response>")
}

fn caller(arn: &str) -> String {
    answer("GetCallerIdentity", &format!("<Arn>{arn}</Arn><UserId>AROA:i-1</UserId><Account>12</Account>"))
}

fn role(id: &str, path: &str) -> String {
    let tags = ["team", "cost"].map(|key| format!("<member><Key>{key}</Key><Value>Ops</Value></member>")).concat();
    let arn = format!("<Arn>arn:aws:iam::12:role{path}Web</Arn>");
    answer("GetRole", &format!("<Role>{arn}<Path>{path}</Path><RoleId>{id}</RoleId><Tags>{tags}</Tags></Role>"))
}

#[tokio::test]
async fn a_session_of_a_bound_role_logs_in_after_a_retry() {
    let (aws, signed_for) = (StandIn::start(None).await, StandIn::start(None).await);
    let validator = method(&aws, json!({ "BoundIAMPrincipalARNs": "arn:aws:iam::12:role/Web", "MaxRetries": 1 }));
    aws.answer(503, "");
    aws.answer(200, caller(SESSION));
    let identity = login(&validator, &token(&signed_for.url)).await.unwrap();
    assert_eq!(interpolate("${entity_name} ${entity_id} ${account_id}", &identity).unwrap(), "web aroa 12");
    assert!(interpolate("${entity_path}", &identity).is_err());
    let request = &aws.requests.lock()[1];
    assert!(request.starts_with("POST /sts/ ") && request.ends_with("2011-06-15"), "{request}");
    assert!(request.contains(&signed_for.url.replace("http://", "host: ")) && signed_for.requests.lock().is_empty());
}

#[tokio::test]
async fn any_other_answer_is_a_refusal() {
    let aws = StandIn::start(None).await;
    let validator = method(&aws, json!({ "BoundIAMPrincipalARNs": "arn:aws:iam::12:role/Web" }));
    for (status, answer, part) in [
        (200, caller("arn:aws:iam::12:user/x/Web"), "IAM principal arn:aws:iam::12:user/Web is not trusted"),
        (200, caller("arn:aws:iam::12:role/Web2"), "is not trusted"),
        (200, caller("arn:aws:iam::12:root"), "unrecognized arn"),
        (200, format!("<Error>{}</Error>", caller(SESSION)), "error parsing STS response"),
        (200, "<a>".repeat(250), "error parsing STS response"),
        (200, "<a>".repeat(100_000), "error parsing STS response"),
        (200, json!({ "echo": caller(SESSION) }).to_string(), "response body is invalid"),
        (307, caller(SESSION), "received error code 307"),
        (500, String::new(), "giving up after 1 attempt(s)"),
    ] {
        aws.answer(status, answer);
        assert_refused(&validator, &token(&aws.url), part).await;
    }
    assert_refused(&validator, &token(&format!("{}/?Action=AssumeRole", aws.url)), "without a query").await;
}

#[tokio::test]
async fn details_of_the_same_entity_give_its_path_and_the_configured_tags() {
    let aws = StandIn::start(None).await;
    let bound = "arn:aws:iam::12:role/apps/*";
    let validator = method(
        &aws,
        json!({ "BoundIAMPrincipalARNs": bound, "EnableIAMEntityDetails": true, "IAMEntityTags": ["team", "x"] }),
    );
    for details in [role("AROA", "/apps/"), role("OTHER", "/apps/"), role("AROA", "/")] {
        aws.answer(200, caller(SESSION));
        aws.answer(200, details);
    }
    let identity = login(&validator, &token(&aws.url)).await.unwrap();
    assert_eq!(interpolate("${entity_path}${entity_tags.team}${entity_tags.x}", &identity).unwrap(), "/apps/ops");
    assert!(identity.satisfies(b"entity_tags.team == Ops and cost not in entity_tags").unwrap());
    assert_refused(&validator, &token(&aws.url), "unique id mismatch").await;
    assert_refused(&validator, &token(&aws.url), "is not trusted").await;
}
