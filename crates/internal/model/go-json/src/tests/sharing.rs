use bytes::Bytes;
use proconsul_msgpack::to_vec;
use proconsul_structs::{check::HealthCheck, health::IndexedHealthChecks, query::QueryMeta};

use crate::{
    Document, Style,
    shared::{CACHE, Cache},
    tokens::Tokens,
};

/// A reply with one check. The name keeps the replies of different tests apart.
fn reply(name: &str, output: &str, index: u64) -> Bytes {
    let check = HealthCheck { check_id: name.into(), output: output.into(), ..HealthCheck::default() };
    let query_meta = QueryMeta { index, ..QueryMeta::default() };
    to_vec(&IndexedHealthChecks { health_checks: Some(vec![check.into()]), query_meta }).unwrap().into()
}

fn checks(reply: Bytes) -> Document {
    Document::reply::<IndexedHealthChecks>(reply).field("HealthChecks")
}

#[tokio::test]
async fn equal_results_share_one_encoding_whatever_their_index() {
    let output = "x".repeat(2000);
    let first = checks(reply("equal", &output, 1)).encode(Style::Compact).await.unwrap();
    let second = checks(reply("equal", &output, 2)).encode(Style::Compact).await.unwrap();
    assert_eq!(first.as_ptr(), second.as_ptr());
}

#[tokio::test]
async fn results_that_differ_in_one_byte_or_in_their_form_share_nothing() {
    for at in (0..2000).step_by(97) {
        let document = checks(reply("differs", &format!("{}y{}", "x".repeat(at), "x".repeat(2000 - at)), 1));
        for document in [document.clone(), document.never_nil(&["HealthCheck.ServiceTags"])] {
            for style in [Style::Compact, Style::Pretty, Style::Indented] {
                assert_eq!(document.clone().encode(style).await, document.encode_now(style));
            }
        }
    }
}

#[tokio::test]
async fn a_result_too_large_for_the_cache_is_shared_while_it_is_in_flight() {
    let reply = reply("large", &"x".repeat(3 << 20), 1);
    let encode = || async { checks(reply.clone()).encode(Style::Compact).await.unwrap() };
    let result = Tokens(&reply).find("HealthChecks").unwrap().unwrap();
    let in_flight = CACHE.value(&reply, result.0).unwrap();
    let (first, second) = tokio::join!(encode(), encode());
    assert_eq!(first.as_ptr(), second.as_ptr());
    drop(in_flight);
    assert_ne!(first.as_ptr(), encode().await.as_ptr());
}

#[test]
fn the_cache_stays_within_its_limit_and_keeps_what_is_used() {
    let (cache, hot) = (Cache::default(), reply("hot", &"x".repeat(2000), 1));
    let cached = cache.value(&hot, &hot).unwrap();
    for round in 0..60 {
        let reply = reply("cold", &"x".repeat(500_000 + round), 1);
        cache.charge(&cache.value(&reply, &reply).unwrap(), reply.len());
        assert!(std::sync::Arc::ptr_eq(&cached, &cache.value(&hot, &hot).unwrap()));
        assert!(cache.bytes() < 18 << 20);
    }
}
