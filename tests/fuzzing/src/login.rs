//! Templates of bind names, and bearer tokens.
use std::{collections::BTreeMap, time::UNIX_EPOCH};

use proconsul_login::{Validator, interpolation::Template};

const KEY: &str = "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAkMJvWAIhKIzbbbMbfkd5iAmBkGbB9Sg32ZYcHP+nRwU=\n-----END PUBLIC KEY-----";

/// Input: a text.
///
/// It renders or is refused. With its dollar signs doubled, it renders as itself.
pub fn interpolation(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let scope = BTreeMap::from([("n".to_owned(), "16".to_owned())]);
    let render = |text: &str| Template::parse(text)?.render(&scope);
    let _any_outcome = render(text);
    assert_eq!(render(&text.replace('$', "$$")).as_deref(), Ok(text));
}

/// Input: a bearer token.
///
/// It is refused by a `jwt` method whose private key nobody has, and by an `aws-iam` method whose server id fits no header, so
/// that nothing is ever sent.
pub fn bearer_tokens(data: &[u8]) {
    let aws = [
        ("BoundIAMPrincipalARNs", "arn:aws:iam::1:*"),
        ("EnableIAMEntityDetails", "true"),
        ("ServerIDHeaderValue", "\n"),
        ("STSEndpoint", "none://127.0.0.1"),
        ("IAMEndpoint", "none://127.0.0.1"),
    ];
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let runtime = runtime.unwrap_or_else(|error| panic!("{error}"));
    for (method_type, config) in [("jwt", &[("JWTValidationPubKeys", KEY)][..]), ("aws-iam", &aws)] {
        let config = config.iter().map(|&(key, value)| (key.into(), value.into())).collect();
        let validator = Validator::new(method_type, &config).unwrap_or_else(|error| panic!("{error}"));
        assert!(runtime.block_on(validator.validate(data, UNIX_EPOCH)).is_err());
    }
}
