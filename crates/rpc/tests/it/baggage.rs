//! Baggage in a process without a tracer. The binary `traces` has the tests with one.
use parking_lot::Mutex;
use proconsul_rpc::{
    CallOptions, Incoming,
    trace::{Context, Span, TraceParent},
};
use tower::util::MapRequestLayer;

use crate::fixture::*;

#[tokio::test(start_paused = true)]
async fn without_a_tracer_only_the_baggage_that_the_program_sets_is_sent() {
    static SEEN: Mutex<Vec<Option<String>>> = Mutex::new(Vec::new());
    let note = MapRequestLayer::new(|call: Incoming| {
        SEEN.lock().push(call.context().metadata("baggage").map(String::from));
        call
    });
    let server = Node::new("alpha").builder().layer(note).in_memory().await.unwrap();
    let caller = Context::remote(TraceParent::new(1, 1, 1).unwrap(), false).with_baggage(["session=7"]);
    for (options, expected) in
        [(CallOptions::new(), None), (CallOptions::new().metadata("baggage", "own=1"), Some("own=1".to_owned()))]
    {
        let client = server.client().await.unwrap().with_options(options);
        let calls = async {
            let by_netrpc = LaboratoryClient::new(&client).seen().await.unwrap();
            let by_grpc: Seen = query(client.channel(), "seen").await.unwrap();
            assert!(by_netrpc.trace.is_some() && by_netrpc.trace == by_grpc.trace);
        };
        Span::carrying(caller.clone()).instrument(calls).await;
        assert_eq!(std::mem::take(&mut *SEEN.lock()), [expected.clone(), expected]);
    }
}
