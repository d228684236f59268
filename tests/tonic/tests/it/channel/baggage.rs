//! Inherited baggage at tonic's limit on headers.
use proconsul_rpc::trace::{Context, Span, TraceParent};

use super::peers::Peer;
use crate::fixture::*;

#[tokio::test(start_paused = true)]
async fn baggage_of_any_size_arrives_or_is_left_out_and_fails_no_call() {
    const LIMIT: u32 = 600;
    proconsul_rpc::join_opentelemetry();
    let server = tonic::transport::Server::builder().http2_max_header_list_size(LIMIT).add_service(echo());
    let channel = Peer::tonic(server).channel().await;
    let mut has_arrived = Vec::new();
    for size in 1..LIMIT as usize {
        let baggage = format!("a={}", "x".repeat(size));
        let caller = Context::remote(TraceParent::new(1, 1, 1).unwrap(), false).with_baggage([&baggage]);
        let seen = Span::carrying(caller).instrument(say(channel.clone(), "header baggage")).await.unwrap();
        has_arrived.push(seen == baggage);
    }
    has_arrived.dedup();
    assert_eq!(has_arrived, [true, false]);
}
