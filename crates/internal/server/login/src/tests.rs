mod aws;
mod jose;
mod jwt;
mod kubernetes;
mod stand_in;

use std::time::{Duration, UNIX_EPOCH};

use serde::Deserialize;
use serde_json::Value;

use crate::{Identity, Refusal, Validator};

/// Time of every login, in seconds since 1970.
const NOW: u64 = 1_800_000_000;

fn configured(method_type: &str, config: &Value) -> Result<Validator, Refusal> {
    Validator::new(method_type, &Deserialize::deserialize(config).unwrap())
}

async fn login(validator: &Validator, token: &str) -> Result<Identity, String> {
    validator.validate(token.as_bytes(), UNIX_EPOCH + Duration::from_secs(NOW)).await.map_err(|why| why.to_string())
}

async fn assert_refused(validator: &Validator, token: &str, part: &str) {
    let refusal = login(validator, token).await.expect_err(part);
    assert!(refusal.contains(part), "{refusal:?} lacks {part:?}");
}

fn rows(lines: &str) -> impl Iterator<Item = Value> {
    lines.lines().map(|line| line.parse().unwrap())
}

/// The file has Consul 1.21.4's answers to `PUT /v1/acl/auth-method`, each followed by those to logins by that method. No row
/// gets as far as a connection.
#[tokio::test]
async fn settings_and_tokens_get_consuls_verdicts() {
    let mut validator = None;
    for row in rows(include_str!("tests/recorded.jsonl")) {
        let refusal = match (row["type"].as_str().map(|kind| configured(kind, &row["config"])), row["token"].as_str()) {
            (Some(Ok(made)), _) => validator.insert(made).probe().await.err().map(|why| why.to_string()),
            (Some(Err(why)), _) => Some(why.to_string()),
            (None, token) => login(validator.as_ref().unwrap(), token.unwrap()).await.err(),
        };
        assert_eq!(refusal.as_deref(), row["error"].as_str(), "{row}");
    }
}
