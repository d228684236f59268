//! Members, and requests about gossip.
use std::time::Duration;

use super::support::{Behavior, Running, header, status};
use proconsul_admin::{BODY_BYTES_MAX, GOSSIP_BODY_BYTES_MAX, GOSSIP_TIME_MAX, TOKEN_HEADER, client::Client, view::*};
use tokio::time::Instant;

const POST: &str = "POST /v1/gossip";

async fn gossiping(takes: Duration) -> Running {
    Running::tcp(Behavior { gossip: Some(takes), ..Behavior::default() }).await
}

/// A request with `body`, and the token if `is_trusted`.
fn post(running: &Running, body: &str, is_trusted: bool) -> String {
    let token = if is_trusted { format!("{TOKEN_HEADER}: {}\r\n", running.token.reveal()) } else { String::new() };
    running.request(POST, &format!("{token}Content-Length: {}\r\n", body.len())) + body
}

/// An event whose JSON is `bytes` long.
fn event(bytes: usize) -> String {
    let (start, end) = (r#"{"op":"event","name":"e","payload":""#, r#""}"#);
    format!("{start}{}{end}", "x".repeat(bytes - start.len() - end.len()))
}

#[tokio::test]
async fn a_request_is_answered_with_what_was_done_or_the_reason_why_not() {
    let running = gossiping(Duration::ZERO).await;
    for (body, is_trusted, expected, text) in [
        (r#"{"op":"join","addresses":["a","b"]}"#, true, 200, r#"{"done":"joined","nodes":2}"#),
        (r#"{"op":"join","addresses":["a","b"]}"#, false, 403, "this takes the token"),
        (r#"{"op":"leave"}"#, true, 400, r#"not done: {"op":"leave"}"#),
        (r#"{"op":"leave""#, true, 400, "not a gossip request: EOF"),
        (r#"{"op":"join","addresses":[],"wna":true}"#, true, 400, "unknown field `wna`"),
        ("", true, 400, "not a gossip request"),
    ] {
        let answer = running.exchange(post(&running, body, is_trusted)).await;
        assert_eq!(status(&answer), expected, "{body}: {answer}");
        assert!(answer.contains(text), "{body}: {answer}");
    }
    let answer = running.exchange(running.request("GET /v1/gossip", "")).await;
    assert_eq!((status(&answer), header(&answer, "allow")), (405, Some("POST")));
}

#[tokio::test]
async fn a_gossip_request_has_a_bound_of_its_own_and_others_keep_theirs() {
    let running = gossiping(Duration::ZERO).await;
    for (bytes, expected) in [(BODY_BYTES_MAX + 1, 200), (GOSSIP_BODY_BYTES_MAX, 200), (GOSSIP_BODY_BYTES_MAX + 1, 413)]
    {
        let answer = running.exchange(post(&running, &event(bytes), true)).await;
        assert_eq!(status(&answer), expected, "{bytes}: {answer}");
    }
    let long = format!("Content-Length: {}\r\n", BODY_BYTES_MAX + 1);
    assert_eq!(running.status("GET /v1/members", &long).await, 413);
}

#[tokio::test(start_paused = true)]
async fn a_join_may_take_half_a_minute_and_not_for_ever() {
    let join = GossipRequest::Join { wan: false, addresses: vec!["a".into()] };
    for (takes, is_done) in [(Duration::from_secs(30), true), (10 * GOSSIP_TIME_MAX, false)] {
        let running = gossiping(takes).await;
        let start = Instant::now();
        let answer = Client::new(running.address.clone()).gossip(&join, Some(&running.token)).await;
        assert!(start.elapsed() < GOSSIP_TIME_MAX + Duration::from_secs(1), "{:?}", start.elapsed());
        match answer {
            Ok(answer) => assert!(is_done && answer == GossipAnswer::Joined { nodes: 1 }, "{answer:?}"),
            Err(error) => assert!(!is_done && error.to_string().contains("answered 503"), "{error}"),
        }
    }
}

#[tokio::test]
async fn members_are_listed_by_pool_and_stand_in_snapshots() {
    let running = gossiping(Duration::from_millis(7)).await;
    let client = Client::new(running.address.clone());
    let members = client.members(false).await.expect("members");
    assert_eq!((members[0].name.as_str(), members[0].since_ms), ("node", 7));
    let error = client.members(true).await.expect_err("there is no such pool").to_string();
    assert!(error.contains("answered 404: no such pool"), "{error}");
    let snapshot: serde_json::Value = client.get("/v1/snapshot").await.expect("a snapshot");
    assert_eq!((&snapshot["members"][0]["name"], &snapshot["members_total"]), (&"node".into(), &1.into()));
    assert_eq!(snapshot["server"]["node"], "node", "beside the rest");
}

#[tokio::test]
async fn without_gossip_snapshots_have_no_members_and_requests_are_refused() {
    let running = Running::tcp(Behavior::default()).await;
    assert_eq!(running.status("GET /v1/members", "").await, 404);
    let answer = running.exchange(post(&running, r#"{"op":"leave"}"#, true)).await;
    assert!(status(&answer) == 400 && answer.ends_with("\r\n\r\nno gossip\n"), "{answer}");
    let snapshot: serde_json::Value =
        Client::new(running.address.clone()).get("/v1/snapshot").await.expect("a snapshot");
    assert!(snapshot.get("members").is_none() && snapshot.get("members_total").is_none(), "{snapshot}");
}
