//! Blocking queries for the user's own state.
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use futures_util::StreamExt;
use proconsul_rpc::{CallError, Changes, Denied, Incoming};
use tokio::time::{Instant, timeout};
use tower::{filter::FilterLayer, limit::ConcurrencyLimitLayer, timeout::TimeoutLayer};

use crate::{failover::pair, fixture::*};

async fn assert_quiet(changes: &mut Changes<u64>, time: Duration) {
    let change = timeout(time, changes.changed()).await;
    assert!(change.is_err(), "{change:?}");
}

#[tokio::test(start_paused = true)]
async fn a_client_gets_the_value_and_each_change_at_once_and_nothing_else() {
    let node = Node::new("alpha");
    let server = node.builder().in_memory().await.unwrap();
    let mut changes = LaboratoryClient::new(&server.client().await.unwrap()).value("a".into());
    assert_eq!(changes.next().await.unwrap().unwrap(), 0);

    node.value.set(0);
    assert_quiet(&mut changes, MINUTE * 12).await;
    // The first value, two whole waits with a run before and after each, and the third wait.
    assert_eq!(node.begun(), 6);

    let began = Instant::now();
    node.value.update(|value| *value += 1);
    assert_eq!(changes.changed().await.unwrap(), 1);
    assert_eq!((began.elapsed(), node.value.get()), (Duration::ZERO, 1));
}

#[tokio::test(start_paused = true)]
async fn a_stream_survives_a_lost_or_stopped_server_without_repeating_a_value() {
    for grace in [Duration::ZERO, MINUTE] {
        let ([(node, server), (survivor, _survivor_server)], client) = pair().await;
        node.value.set(1);
        survivor.value.set(1);
        let mut changes = LaboratoryClient::new(&client).value("a".into());
        assert_eq!(changes.changed().await.unwrap(), 1);
        assert_quiet(&mut changes, MINUTE).await;
        assert_eq!(survivor.begun(), 0);

        let began = Instant::now();
        tokio::join!(server.stop(grace), assert_quiet(&mut changes, Duration::from_secs(2)));
        survivor.value.set(2);
        assert_eq!(changes.changed().await.unwrap(), 2);
        assert_eq!(began.elapsed().as_secs(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn with_indexes_a_stream_waits_for_a_server_that_is_behind() {
    let ([(node, server), (behind, _behind_server)], client) = pair().await;
    assert!(node.value.set_at(7, 70) && behind.value.set_at(5, 50) && !behind.value.set_at(4, 40));
    let mut changes = LaboratoryClient::new(&client).value("a".into());
    assert_eq!(changes.changed().await.unwrap(), 70);
    drop(server);
    assert_quiet(&mut changes, MINUTE).await;
    behind.value.set_at(6, 60);
    assert!(changes.changed().await.unwrap_err().to_string().contains("only index 6"));
    behind.value.set_at(8, 80);
    assert_eq!(changes.changed().await.unwrap(), 80);
}

#[tokio::test(start_paused = true)]
async fn errors_are_items_with_growing_pauses() {
    let server = Node::new("alpha").builder().in_memory().await.unwrap();
    let changes = LaboratoryClient::new(&server.client().await.unwrap()).value("b".into());
    let errors: Vec<_> = changes.take_until(tokio::time::sleep(Duration::from_secs(20))).collect().await;
    assert!((10..40).contains(&errors.len()), "{}", errors.len());
    assert!(errors.iter().all(|error| matches!(error, Err(CallError::Failed(text)) if text == "there is no key b")));
}

#[tokio::test(start_paused = true)]
async fn a_query_waits_outside_the_layers_and_passes_them_again_before_a_change_is_sent() {
    let is_allowed = Arc::new(AtomicBool::new(true));
    let checked = Arc::clone(&is_allowed);
    let check = move |call: Incoming| if checked.load(SeqCst) { Ok(call) } else { Err(Denied::new("revoked")) };
    let node = Node::new("alpha");
    let builder = node.builder().layer(TimeoutLayer::new(Duration::from_secs(1))).layer(ConcurrencyLimitLayer::new(1));
    let server = builder.layer(FilterLayer::new(check)).in_memory().await.unwrap();
    let lab = LaboratoryClient::new(&server.client().await.unwrap());
    let mut changes = lab.value("a".into());
    changes.changed().await.unwrap();
    assert_quiet(&mut changes, MINUTE).await;
    lab.name().await.unwrap();

    is_allowed.store(false, SeqCst);
    node.value.set(1);
    assert_not_run(changes.changed().await, "revoked");
}

#[tokio::test(start_paused = true)]
async fn a_value_is_not_serialized_while_nobody_watches() {
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
    static SERIALIZATIONS: AtomicUsize = AtomicUsize::new(0);

    #[derive(serde::Deserialize)]
    struct Counted(u64);

    impl serde::Serialize for Counted {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            SERIALIZATIONS.fetch_add(1, SeqCst);
            serializer.serialize_newtype_struct("Counted", &self.0)
        }
    }

    let value = proconsul_rpc::Watched::new(Counted(0));
    let served = value.clone();
    let method = proconsul_rpc::Method::watch("Table.Rows", move |_, _: u8| std::future::ready(Ok(served.clone())));
    let client = proconsul_rpc::Client::mock(method).await.unwrap();
    let mut changes = client.watch::<_, Counted>("Table.Rows", 0_u8);
    for last in [10, 20] {
        (last - 9..=last).for_each(|index| assert!(value.set_at(index, Counted(index))));
        assert_eq!(SERIALIZATIONS.load(SeqCst), 0);
        assert_eq!(changes.changed().await.unwrap().0, last);
        assert!(SERIALIZATIONS.swap(0, SeqCst) > 0);
    }
}
