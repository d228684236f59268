//! A `send` that is not polled blocks no other, and a cancelled one sends nothing.
use std::{pin::pin, time::Duration};

use futures_util::{FutureExt, TryStreamExt, future::join_all, poll};
use proconsul_rpc::{ItemSender, Streaming};
use tokio::time::{interval, sleep, timeout};

const ROWS: u32 = 200;
const HOUR: Duration = Duration::from_secs(3600);

/// Sends the rows, and `None` as a heartbeat. While a heartbeat is being sent, the send of a row is not polled.
async fn export(sender: &ItemSender<Option<u32>>, row_time: Duration) {
    let mut rows = pin!(async {
        for row in 0..ROWS {
            sleep(row_time).await;
            sender.send(Some(row)).await;
        }
    });
    let mut heartbeats = interval(Duration::from_secs(1));
    loop {
        tokio::select! {
            () = &mut rows => return,
            _ = heartbeats.tick() => sender.send(None).await,
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_heartbeat_beside_the_rows_does_not_stop_the_stream() {
    for (row_time, reading_time) in [(100, 0), (0, 300), (100, 300)] {
        let [row_time, reading_time] = [row_time, reading_time].map(Duration::from_millis);
        let produced = Streaming::produce(async move |sender| {
            export(sender, row_time).await;
            Ok(())
        });
        let (sender, channel) = Streaming::channel();
        tokio::spawn(async move {
            export(&sender, row_time).await;
            sender.finish();
        });
        for mut stream in [channel, produced] {
            let mut rows = Vec::new();
            while let Some(item) = timeout(HOUR, stream.message()).await.unwrap().unwrap() {
                rows.extend(item);
                sleep(reading_time).await;
            }
            assert_eq!(rows, Vec::from_iter(0..ROWS));
        }
    }
}

#[tokio::test]
async fn a_channel_takes_one_item_unread_and_nothing_from_a_cancelled_send() {
    let (sender, mut items) = Streaming::<u8>::channel();
    sender.send(1).now_or_never().expect("the first send needs no reader");
    {
        let (mut unpolled, mut polled) = (pin!(sender.send(2)), pin!(sender.send(3)));
        assert!(poll!(&mut unpolled).is_pending() && poll!(&mut polled).is_pending());
        assert_eq!(items.message().await.unwrap(), Some(1));
        assert!(poll!(&mut polled).is_ready());
        assert_eq!(items.message().await.unwrap(), Some(3));
    }
    sender.finish();
    assert_eq!(items.message().await.unwrap(), None);
}

#[tokio::test]
async fn each_of_many_concurrent_sends_is_woken_a_few_times_only() {
    let polls = std::sync::atomic::AtomicUsize::new(0);
    let (sender, items) = Streaming::<usize>::channel();
    let sending = async {
        let sends = (0..1000).map(|item| {
            let (mut send, polls) = (Box::pin(sender.send(item)), &polls);
            std::future::poll_fn(move |cx| {
                polls.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                send.as_mut().poll(cx)
            })
        });
        // tokio's budget would add polls of its own.
        tokio::task::coop::unconstrained(join_all(sends)).await;
        sender.finish();
    };
    let ((), items) = tokio::join!(sending, items.try_collect::<Vec<_>>());
    assert_eq!(items.unwrap(), Vec::from_iter(0..1000));
    assert!(polls.into_inner() <= 2000);
}
