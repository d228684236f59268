//! Both RPC systems at their limit on memory: calls wait, and are not lost.
mod benchmark; // open uploads into storage that pauses, beside tonic
mod rig; // a server in memory, and links to it

use std::{
    future::pending,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::{StreamExt, TryStreamExt, future::join_all, stream};
use tokio::{
    sync::{mpsc, watch},
    time::{interval, sleep, timeout},
};

use self::rig::{Link, Rig};
use crate::{
    fixture::{HOUR, SECOND},
    programs::{
        handlers::{Error, Messages},
        meter::MemoryMeter,
        plan::Kind,
        stacks::{Handlers, Stack, Stub, one},
    },
};

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;
const OUR_SERVERS: [Stack; 3] = [Stack::OurServer, Stack::OurGrpc, Stack::ServiceTrait];

fn text(bytes: usize) -> String {
    "x".repeat(bytes)
}

/// Returns the handler's one reply.
async fn reply(call: impl Future<Output = Result<Messages, Error>>) -> Result<String, Error> {
    call.await?.next().await.unwrap()
}

/// Returns handlers that count their requests. After a first request `pause`, they count in `paused`, and wait for `storage` to be true.
fn storing(paused: &watch::Sender<usize>, storage: &watch::Sender<bool>) -> Handlers {
    let (paused, storage) = (paused.clone(), storage.clone());
    Handlers::new(move |mut requests| {
        let (paused, mut storage) = (paused.clone(), storage.subscribe());
        async move {
            if requests.try_next().await?.is_some_and(|first| first == "pause") {
                paused.send_modify(|count| *count += 1);
                drop(storage.wait_for(|is_up| *is_up).await);
            }
            Ok(one(requests.try_fold(1, async |count, _| Ok(count + 1)).await?.to_string()))
        }
    })
}

/// Uploads `pause`, and once `is_due` so many messages of 64 KiB. Returns the number of messages that the handler has counted.
async fn upload_batch(stub: Stub, messages: usize, mut is_due: watch::Receiver<bool>) -> Result<String, Error> {
    let due = stream::once(async move { drop(is_due.wait_for(|is_due| *is_due).await) });
    let batch = due.flat_map(move |()| stream::repeat_with(|| text(64 * KIB)).take(messages));
    reply(stub.call_with(Kind::Upload, stream::iter(["pause".to_owned()]).chain(batch))).await
}

/// Returns the most that a server may hold of uploads whose handlers have begun to read, by the formula of `docs/develop/reference.md`.
fn bound(stack: Stack, limit: usize, connections: usize, uploads_each: usize) -> usize {
    let of_connection = match stack {
        Stack::ServiceTrait => uploads_each * 256 * KIB,
        _ => (uploads_each * MIB).min(2 * (limit / 8).min(16 * MIB) + uploads_each * 65 * KIB),
    };
    limit + connections * of_connection
}

/// A handler that has asked for a large message is not polled while it flushes, and its flush needs memory too.
#[tokio::test(start_paused = true)]
async fn handlers_that_flush_to_their_own_server_on_a_timer_finish() {
    // The limit, the number of uploads, the size of a flush, and whether the flushes share a connection.
    let cases = [(32 * MIB, 12, 32 * KIB, true), (4 * MIB, 4, 400 * KIB, false)];
    for (stack, (limit, count, flush_bytes, is_shared)) in
        OUR_SERVERS.into_iter().flat_map(|stack| cases.map(|case| (stack, case)))
    {
        let own = Arc::new(OnceLock::<(Arc<Rig>, Stub)>::new());
        let known = Arc::clone(&own);
        let handlers = Handlers::new(move |mut requests| {
            let (rig, shared) = known.get().unwrap().clone();
            async move {
                if requests.try_next().await?.unwrap() != "ingest" {
                    return Ok(one(String::new()));
                }
                let storage = if is_shared { shared } else { rig.connect(Link::Fast).await };
                let (mut flushes, mut bytes) = (interval(SECOND / 2), 0);
                loop {
                    tokio::select! {
                        next = requests.try_next() => match next? {
                            Some(message) => bytes += message.len(),
                            None => return Ok(one(bytes.to_string())),
                        },
                        _ = flushes.tick() => drop(storage.clone().call(Kind::Unary, vec![text(flush_bytes)]).await?),
                    }
                }
            }
        });
        let rig = Arc::new(Rig::start(stack, limit, handlers).await);
        let shared = rig.connect(Link::Fast).await;
        own.get_or_init(|| (Arc::clone(&rig), shared));
        let uploads = (0..count).map(async |_| {
            reply(rig.connect(Link::Narrow).await.call(Kind::Upload, vec!["ingest".to_owned(), text(3 * MIB)])).await
        });
        let replies = timeout(60 * SECOND, join_all(uploads)).await.unwrap_or_else(|_| panic!("{stack:?} is stuck"));
        assert_eq!(replies, vec![Ok((3 * MIB).to_string()); count], "{stack:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn open_uploads_wait_within_the_bound_while_storage_pauses() {
    const LIMIT: usize = 2 * MIB;
    for stack in OUR_SERVERS {
        for (connections, uploads_each) in [(8, 1), (1, 16)] {
            let (paused, storage, is_due) =
                (watch::Sender::new(0), watch::Sender::new(false), watch::Sender::new(false));
            let rig = Rig::start(stack, LIMIT, storing(&paused, &storage)).await;
            let mut uploads = Vec::new();
            for _ in 0..connections {
                let stub = rig.connect(Link::Fast).await;
                uploads.extend(
                    (0..uploads_each).map(|_| tokio::spawn(upload_batch(stub.clone(), 20, is_due.subscribe()))),
                );
            }
            timeout(SECOND, paused.subscribe().wait_for(|count| *count == uploads.len())).await.unwrap().unwrap();
            is_due.send_replace(true);
            // Longer than every limit for a stall, a ping or a request.
            sleep(200 * SECOND).await;
            let (held, bound) = (rig.bytes_sent(), bound(stack, LIMIT, connections, uploads_each));
            assert!((LIMIT / 2..=bound).contains(&held), "{stack:?} holds {held} bytes, and may hold {bound}");
            let bystander = reply(rig.connect(Link::Fast).await.call(Kind::Unary, vec![text(MIB)]));
            assert_eq!(timeout(SECOND, bystander).await.unwrap().unwrap(), "1");
            storage.send_replace(true);
            for counted in timeout(10 * SECOND, join_all(uploads)).await.unwrap() {
                assert_eq!(counted.unwrap().as_deref(), Ok("21"), "{stack:?}");
            }
        }
    }
}

/// The streams' own windows would allow 300 times 65 KiB.
#[tokio::test(start_paused = true)]
async fn a_flood_of_grpc_calls_that_nobody_reads_is_bounded_by_the_connections_window() {
    const LIMIT: usize = 2 * MIB;
    for stack in [Stack::OurServer, Stack::OurGrpc] {
        let (storage, is_due) = (watch::Sender::new(false), watch::Sender::new(false));
        let gate = storage.clone();
        let handlers = Handlers::new(move |requests| {
            let mut storage = gate.subscribe();
            async move {
                drop(storage.wait_for(|is_up| *is_up).await);
                Ok(one(requests.count().await.to_string()))
            }
        });
        let rig = Rig::start(stack, LIMIT, handlers).await;
        let stub = rig.connect(Link::Fast).await;
        let uploads: Vec<_> =
            (0..300).map(|_| tokio::spawn(upload_batch(stub.clone(), 1, is_due.subscribe()))).collect();
        sleep(SECOND).await;
        is_due.send_replace(true);
        sleep(60 * SECOND).await;
        assert!(rig.bytes_sent() <= LIMIT + 2 * (LIMIT / 8), "{stack:?}: {}", rig.bytes_sent());
        storage.send_replace(true);
        for counted in timeout(10 * SECOND, join_all(uploads)).await.unwrap() {
            assert_eq!(counted.unwrap().as_deref(), Ok("2"), "{stack:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_connection_is_refused_calls_until_its_cancellations_have_freed_memory() {
    for stack in OUR_SERVERS {
        let (paused, storage, is_due) = (watch::Sender::new(0), watch::Sender::new(false), watch::Sender::new(false));
        let rig = Rig::start(stack, MIB, storing(&paused, &storage)).await;
        let greedy = rig.connect(Link::Fast).await;
        let uploads: Vec<_> =
            (0..30).map(|_| tokio::spawn(upload_batch(greedy.clone(), 8, is_due.subscribe()))).collect();
        sleep(SECOND).await;
        is_due.send_replace(true);
        sleep(SECOND).await;
        let call = || reply(greedy.clone().call(Kind::Unary, vec![text(10)]));
        assert_eq!(timeout(HOUR, call()).await.unwrap(), Err(Error::NotRun), "{stack:?}");
        // tonic's client does not cancel a call whose upload waits for window.
        if stack != Stack::OurServer {
            uploads.iter().for_each(tokio::task::JoinHandle::abort);
            sleep(SECOND).await;
            assert_eq!(timeout(10 * SECOND, call()).await.unwrap().as_deref(), Ok("1"), "{stack:?}");
        }
    }
}

/// The frozen sender has the whole reserve, and its handler is not polled.
#[tokio::test(start_paused = true)]
async fn a_sender_that_freezes_within_a_message_fails_alone() {
    for stack in OUR_SERVERS {
        let meter = MemoryMeter::new(2 * MIB);
        let _recording = metrics::set_default_local_recorder(&meter);
        let (keep, mut kept) = mpsc::channel(1);
        let handlers = Handlers::new(move |mut requests| {
            let keep = keep.clone();
            async move {
                if requests.try_next().await?.unwrap() == "frozen" {
                    timeout(SECOND, requests.next()).await.expect_err("the message stays unfinished");
                    keep.try_send(requests).unwrap();
                    return pending().await;
                }
                Ok(one(requests.count().await.to_string()))
            }
        });
        let rig = Rig::start(stack, 2 * MIB, handlers).await;
        let upload = |stub: Stub, first: &str| reply(stub.call(Kind::Upload, vec![first.to_owned(), text(3 * MIB)]));
        let _frozen = tokio::spawn(upload(rig.connect(Link::FreezesAfter(5 * MIB / 2)).await, "frozen"));
        let mut requests = kept.recv().await.unwrap();
        let honest = timeout(Duration::from_secs(7), upload(rig.connect(Link::Fast).await, "honest"));
        assert_eq!(honest.await.unwrap_or_else(|_| panic!("{stack:?} is stuck")).as_deref(), Ok("1"));
        let error = timeout(SECOND, requests.next()).await.unwrap().unwrap().unwrap_err();
        assert!(matches!(&error, Error::Broken(text) if text.contains("has stalled")), "{stack:?}: {error:?}");
        assert_eq!(meter.stalls(), 1, "{stack:?}");
    }
}

/// Fills a server with 30 uploads on one connection, and makes `count` further calls of so many bytes on it. The
/// storage resumes after `pause`. Asserts that all uploads succeed, and returns the number of calls that have failed as
/// not run.
async fn refusals_beside_uploads(stack: Stack, count: usize, bytes: usize, pause: Duration) -> usize {
    let (paused, storage, is_due) = (watch::Sender::new(0), watch::Sender::new(false), watch::Sender::new(false));
    let rig = Rig::start(stack, MIB, storing(&paused, &storage)).await;
    let stub = rig.connect(Link::Fast).await;
    let uploads: Vec<_> = (0..30).map(|_| tokio::spawn(upload_batch(stub.clone(), 4, is_due.subscribe()))).collect();
    sleep(SECOND).await;
    is_due.send_replace(true);
    sleep(SECOND).await;
    let call = |_| tokio::spawn(reply(stub.clone().call(Kind::Unary, vec![text(bytes)])));
    let calls: Vec<_> = (0..count).map(call).collect();
    sleep(pause).await;
    storage.send_replace(true);
    for counted in timeout(HOUR, join_all(uploads)).await.unwrap() {
        assert_eq!(counted.unwrap().as_deref(), Ok("5"), "{stack:?}");
    }
    let results = timeout(HOUR, join_all(calls)).await.unwrap();
    let errors: Vec<_> = results.into_iter().filter_map(|result| result.unwrap().err()).collect();
    assert_eq!(errors.iter().find(|error| **error != Error::NotRun), None, "{stack:?}");
    errors.len()
}

#[tokio::test(start_paused = true)]
async fn refused_calls_do_not_cost_the_admitted_uploads() {
    for stack in OUR_SERVERS {
        let failed = refusals_beside_uploads(stack, 1800, 10, 3 * SECOND).await;
        // Only proconsul's gRPC client sends a refused call again until the storage has resumed.
        assert_eq!(failed, if stack == Stack::OurGrpc { 0 } else { 1800 }, "{stack:?}");
    }
}

/// On net/rpc, the small request is refused when it is whole, and the large one within its first window.
#[tokio::test(start_paused = true)]
async fn a_counter_shows_each_refusal_for_memory() {
    for stack in [Stack::OurServer, Stack::ServiceTrait] {
        for bytes in [10, 400 * KIB] {
            let meter = MemoryMeter::new(MIB);
            let _recording = metrics::set_default_local_recorder(&meter);
            let failed = refusals_beside_uploads(stack, 5, bytes, 20 * SECOND).await;
            assert_eq!((failed, meter.refusals()), (5, 5), "{stack:?}, {bytes} bytes");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn slow_senders_do_not_hold_up_a_fast_client() {
    let mut held_up = Vec::new();
    for (stack, kind) in OUR_SERVERS.into_iter().flat_map(|stack| [(stack, Kind::Unary), (stack, Kind::Upload)]) {
        let rig = Rig::start(stack, 8 * MIB, storing(&watch::Sender::new(0), &watch::Sender::new(true))).await;
        let mut slow = Vec::new();
        for _ in 0..6 {
            slow.push(tokio::spawn(reply(rig.connect(Link::Slow).await.call(kind, vec![text(3 * MIB)]))));
        }
        let fast = rig.connect(Link::Fast).await;
        for bytes in [100 * KIB, 300 * KIB, MIB].repeat(3) {
            sleep(2 * SECOND).await;
            match timeout(SECOND / 10, reply(fast.clone().call(kind, vec![text(bytes)]))).await {
                Ok(counted) => assert_eq!(counted.as_deref(), Ok("1"), "{stack:?}"),
                Err(_) => held_up.push((stack, kind, bytes)),
            }
        }
        for counted in timeout(HOUR, join_all(slow)).await.unwrap() {
            assert_eq!(counted.unwrap().as_deref(), Ok("1"), "{stack:?}");
        }
    }
    assert_eq!(held_up, []);
}
