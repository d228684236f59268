//! Messages as protobuf JSON.

use proconsul_envoy::{
    MessageError, TopLevel,
    cluster::Cluster,
    json::{parse, parse_any, to_value},
    listener::Listener,
    unpack,
};
use serde_json::json;

#[test]
fn maps_inside_an_any_encode_the_same_every_time() {
    let format: serde_json::Map<_, _> = (0..20).map(|n| (format!("key{n}"), json!(n.to_string()))).collect();
    let listener = json!({"name": "l", "accessLog": [{"typedConfig": {
        "@type": "type.googleapis.com/envoy.extensions.access_loggers.stream.v3.StdoutAccessLog",
        "logFormat": {"jsonFormat": format},
    }}]});
    let encode = || parse::<Listener>(&listener.to_string()).unwrap().to_bytes();
    assert_eq!(encode(), encode());
    assert_eq!(to_value(Listener::TYPE_URL, &encode()).unwrap(), listener);
}

#[test]
fn types_without_generated_code_pass_through() {
    let text = r#"{"filter_chains": [{"filters": [{"typed_config": {"stat_prefix": "r",
        "@type": "type.googleapis.com/envoy.extensions.filters.network.redis_proxy.v3.RedisProxy"}}]}],
        "@type": "type.googleapis.com/envoy.config.listener.v3.Listener"}"#;
    let any = parse_any(text).unwrap();
    assert_eq!(unpack::<Listener>(&any).unwrap().filter_chains.len(), 1);
    assert!(matches!(unpack::<Cluster>(&any), Err(MessageError::WrongType { .. })));
}

#[test]
fn invalid_text_is_an_error() {
    for text in ["", "{", r#"{"title": "x"}"#, r#"{"name": 1}"#, "{} {}", r#"{"connectTimeout": "5m"}"#] {
        assert!(parse::<Cluster>(text).is_err(), "{text}");
    }
    for text in [r#"{"name": "x"}"#, r#"{"@type": "type.googleapis.com/no.Such"}"#] {
        assert!(parse_any(text).is_err(), "{text}");
    }
}
