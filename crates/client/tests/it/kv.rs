//! The key/value store against our own server.
use proconsul_client::{
    Client, KV_VALUE_BYTES_MAX, KvError, Options, Session, SessionOptions, SharedToken, Transport,
    structs::{Method, Token, kvs::KeyRequest, methods::kvs, query::QueryOptions},
};

use crate::support::{ROOT, start, start_with_acls};

#[tokio::test]
async fn keys_are_written_read_listed_and_deleted() {
    let (_server, client) = start().await;
    let kv = client.kv();
    assert_eq!(kv.get("a/1").await.unwrap(), None);
    for (key, value) in [("a/2", &b""[..]), ("a/1", b"\xff"), ("a/10", b"x"), ("b", b"y")] {
        kv.put(key, value).await.unwrap();
        assert_eq!(kv.get(key).await.unwrap().unwrap(), value);
    }
    for _ in 0..2 {
        kv.delete("a/1").await.unwrap();
    }
    let keys: Vec<_> = kv.list("a/").await.unwrap().into_iter().map(|entry| entry.key).collect();
    assert_eq!(keys, ["a/10", "a/2"]);
    assert_eq!(kv.list("c").await.unwrap(), []);
}

#[tokio::test]
async fn check_and_set_writes_only_at_the_current_index() {
    let (_server, client) = start().await;
    let kv = client.kv();
    assert!(kv.cas("k", "1", 0).await.unwrap());
    assert!(!kv.cas("k", "2", 0).await.unwrap());
    let index = kv.entry("k").await.unwrap().unwrap().modify_index;
    assert!(kv.cas("k", "3", index).await.unwrap());
    assert!(!kv.cas("k", "4", index).await.unwrap());
    assert_eq!(kv.get("k").await.unwrap().unwrap(), "3");
}

#[tokio::test]
async fn a_value_that_an_agent_would_reject_is_not_sent() {
    let (_server, client) = start().await;
    let large = vec![0; KV_VALUE_BYTES_MAX + 1];
    assert!(matches!(client.kv().put("k", &large).await, Err(KvError::TooLarge { .. })));
    client.kv().put("k", &large[1..]).await.unwrap();
    client.kv().value_bytes_max(large.len()).put("k", &large).await.unwrap();
}

#[tokio::test]
async fn reads_and_writes_have_the_token_and_the_datacenter() {
    let server = start_with_acls().await;
    let anonymous = Client::connect([server.rpc_address().to_string()], Transport::Plain).await.unwrap().kv();
    assert!(anonymous.put("k", "v").await.unwrap_err().to_string().contains("Permission denied"));
    let kv = anonymous.with_token(ROOT);
    kv.put("k", "v").await.unwrap();
    assert_eq!(kv.get("k").await.unwrap().unwrap(), "v");
    let elsewhere = kv.in_datacenter("nowhere");
    for error in [elsewhere.get("k").await.unwrap_err(), elsewhere.delete("k").await.unwrap_err()] {
        assert!(error.to_string().contains("No path to datacenter"), "{error}");
    }
}

#[tokio::test]
async fn an_empty_token_is_anonymous_and_not_the_clients_own() {
    let server = start_with_acls().await;
    let options = Options { token: Some(SharedToken::new(ROOT)), ..Options::default() };
    let gateway = Client::lazy([server.rpc_address().to_string()], Transport::Plain, options);
    gateway.kv().put("k", "v").await.unwrap();
    let outsider = gateway.kv().with_token("");
    for error in [outsider.get("k").await.unwrap_err(), outsider.delete("k").await.unwrap_err()] {
        assert!(error.to_string().contains("Permission denied"), "{error}");
    }

    let unset = KeyRequest { key: "k".into(), ..KeyRequest::default() };
    let query_options = QueryOptions { token: Token::new(""), ..QueryOptions::default() };
    let literal = KeyRequest { query_options, ..unset.clone() };
    let encoded = proconsul_msgpack::to_vec(&unset).unwrap();
    assert_eq!((&literal, proconsul_msgpack::to_vec(&literal).unwrap()), (&unset, encoded.clone()));
    let without_field = proconsul_msgpack::to_vec(&std::collections::BTreeMap::from([("Key", "k")])).unwrap();
    let [relayed, relayed_without_field] =
        [&encoded, &without_field].map(|it| proconsul_msgpack::from_slice(it).unwrap());
    for request in [literal, relayed, relayed_without_field] {
        let error = gateway.call::<kvs::Get>(&request).await.unwrap_err();
        assert!(format!("{error:?}").contains("Permission denied"), "{error:?}");
    }
    gateway.call::<kvs::Get>(&unset).await.unwrap();
    gateway.call_raw(<kvs::Get as Method>::ROW, &encoded, Default::default()).await.unwrap();

    let session = Session::create(&gateway, server.node_name(), SessionOptions::default()).await.unwrap();
    assert!(session.lock("lock", "").await.unwrap().release().await.unwrap());
    session.close().await.unwrap();
    let options = SessionOptions { token: Token::new(""), ..SessionOptions::default() };
    let error = Session::create(&gateway, server.node_name(), options).await.unwrap_err();
    assert!(error.answered().is_some_and(|text| text.as_str().contains("Permission denied")), "{error:?}");
}

#[tokio::test]
async fn a_key_with_a_leading_slash_keeps_its_meaning_and_causes_one_warning() {
    let (server, client) = start().await;
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(log.reopen().unwrap());
    // With a single dispatcher, tracing would let the thread of another test decide that nobody wants these events.
    let _second_dispatcher = tracing::Dispatch::new(tracing_subscriber::registry());
    let _logging = tracing::subscriber::set_default(subscriber.finish());
    let warnings = || std::fs::read_to_string(log.path()).unwrap().matches("a key begins with a slash").count();

    client.kv().put("a", "1").await.unwrap();
    assert_eq!(warnings(), 0);
    assert_eq!((client.kv().get("/a").await.unwrap(), warnings()), (None, 1));
    client.kv().put("/a", "2").await.unwrap();
    assert_eq!((client.kv().get("/a").await.unwrap().unwrap(), warnings()), ("2".into(), 1));

    let other = Client::connect([server.rpc_address().to_string()], Transport::Plain).await.unwrap();
    let session = Session::create(&other, server.node_name(), SessionOptions::default()).await.unwrap();
    session.lock("/lock", "").await.unwrap();
    assert_eq!(warnings(), 2);
}
