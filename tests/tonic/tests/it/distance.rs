//! Receive windows on a link with a delay. The clock is paused, so times count only round trips and the link's rate.
mod rig;

use std::sync::{Arc, atomic::Ordering::SeqCst};

use futures_util::{StreamExt, future::join_all, stream};
use proconsul_rpc::{Client, GrpcClientSettings, GrpcServerSettings, Limits, Server, YamuxConfig};
use tokio::time::sleep;

use self::rig::{
    ITEM_BYTES, KIB, MIB, ROUND_TRIP, Rig, System,
    Transfer::{self, Download, Reply, Request, Upload},
    items, read, settle,
};
use crate::programs::{
    plan::Kind,
    stacks::{Handlers, Stack},
};

const SYSTEMS: [System; 2] = [System::Grpc, System::NetRpc];
const ENDLESS: usize = usize::MAX;

/// The most round trips of each transfer on a connection in use.
const GOALS: [(Transfer, f64); 4] =
    [(Reply(3 * MIB), 1.5), (Request(3 * MIB), 2.5), (Download(16 * MIB), 4.0), (Upload(16 * MIB), 4.0)];

/// Returns a rig whose connection has carried large transfers in both directions.
async fn used(system: System) -> Rig {
    let rig = Rig::new(system).await;
    rig.round_trips(Download(16 * MIB)).await;
    rig.round_trips(Upload(16 * MIB)).await;
    rig
}

async fn assert_goals(rig: &Rig, system: System) {
    for (transfer, goal) in GOALS {
        let taken = rig.round_trips(transfer).await;
        assert!(taken <= goal, "{system:?}, {transfer:?}: {taken}");
    }
}

#[tokio::test(start_paused = true)]
async fn large_transfers_take_few_round_trips_on_new_and_used_connections() {
    let mut misses = 0;
    for system in [System::Grpc, System::Bridge, System::NetRpc] {
        for (transfer, goal) in GOALS {
            let rig = Rig::new(system).await;
            let (first, again) = (rig.round_trips(transfer).await, rig.round_trips(transfer).await);
            // Neither small calls nor a pause make the connection forget.
            for _ in 0..20 {
                rig.round_trips(Reply(50 * KIB)).await;
            }
            settle().await;
            let later = rig.round_trips(transfer).await;
            println!("{system:?}, {transfer:?}: {first:.1}, {again:.1}, {later:.1}");
            misses += usize::from(first > 12.0 || again.max(later) > goal);
        }
    }
    assert_eq!(misses, 0);
}

#[tokio::test(start_paused = true)]
async fn a_transfer_fills_a_link_of_a_limited_rate() {
    for system in SYSTEMS {
        let rig = Rig::new(system).await;
        // The link carries 16 MiB in four round trips.
        rig.up.bytes_per_second.store(40 * MIB, SeqCst);
        rig.down.bytes_per_second.store(40 * MIB, SeqCst);
        for transfer in [Download(16 * MIB), Upload(16 * MIB)] {
            rig.round_trips(transfer).await;
            let taken = rig.round_trips(transfer).await;
            assert!(taken < 7.5, "{system:?}, {transfer:?}: {taken}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_window_that_is_set_stays_fixed_even_at_the_default_size() {
    for (system, transfer) in
        [(System::Grpc, Download(16 * MIB)), (System::Grpc, Upload(8 * MIB)), (System::NetRpc, Upload(2 * MIB))]
    {
        let yamux = Arc::new(YamuxConfig { window_bytes: 256 << 10, ..YamuxConfig::default() });
        let server = Server::builder().limits(Limits { yamux, ..Limits::default() });
        let server = server.grpc_settings(GrpcServerSettings::default().stream_window(1 << 20));
        let client = Client::builder().grpc_settings(GrpcClientSettings::default().stream_window(2 << 20));
        let rig = Rig::with(system, server, client).await;
        for _ in 0..2 {
            assert!(rig.round_trips(transfer).await >= 8.0, "{system:?}, {transfer:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn slow_consumers_share_one_budget_and_all_go_on() {
    for system in SYSTEMS {
        let rig = used(system).await;
        rig.down.carried.store(0, SeqCst);
        let consume = async |_| {
            let mut download = rig.ask(Kind::Download, "send", ENDLESS).await.unwrap();
            for _ in 0..6 {
                read(&mut download, ITEM_BYTES).await;
                sleep(ROUND_TRIP * 8).await;
            }
            download
        };
        let downloads = join_all((0..150).map(consume)).await;
        let unread = (rig.down.carried.load(SeqCst) - 150 * 6 * ITEM_BYTES) / MIB;
        println!("{system:?}: {unread} MiB are unread");
        assert!(unread < 135, "{system:?}");
        assert!(rig.round_trips(Reply(200 * KIB)).await < 1.5, "{system:?}: each stream has a minimum");
        rig.round_trips(Download(4 * MIB)).await;
        drop(downloads);
        assert_goals(&rig, system).await;
    }
}

#[tokio::test(start_paused = true)]
async fn streams_whose_readers_stop_stay_within_the_budget_and_block_no_other() {
    for system in SYSTEMS {
        let rig = used(system).await;
        rig.down.carried.store(0, SeqCst);
        let mut stopped = Vec::new();
        for count in 0..12 {
            stopped.push(rig.ask(Kind::Download, "send", ENDLESS).await.unwrap());
            read(&mut stopped[count], 3 * MIB).await;
            settle().await;
            assert!(rig.round_trips(Reply(1)).await < 1.5, "{system:?}");
        }
        let unread = rig.down.carried.load(SeqCst) / MIB - 12 * 3;
        assert!((32..75).contains(&unread), "{system:?}: {unread} MiB");
        stopped.truncate(1);
        assert_goals(&rig, system).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_grpc_stream_begins_with_2_mib_beside_many_idle_streams() {
    let rig = Rig::new(System::Grpc).await;
    let _idle = join_all((0..200).map(|_| rig.ask(Kind::Download, "send and wait", 0))).await;
    let _unread = rig.ask(Kind::Download, "send", ENDLESS).await;
    settle().await;
    assert_eq!(rig.down.carried.load(SeqCst) / MIB, 2);
}

#[tokio::test(start_paused = true)]
async fn parked_calls_and_idle_streams_leave_the_budget_to_others() {
    for system in SYSTEMS {
        let rig = used(system).await;
        let mut waiting = Vec::from_iter((0..100).map(|_| rig.ask(Kind::Unary, "read and wait", 0)));
        let mut idle = Vec::new();
        // The first streams have grown before they become idle.
        for bytes in [3 * MIB; 6].into_iter().chain([0; 50]) {
            waiting.push(rig.call(Kind::Upload, "read and wait", bytes, items(bytes).chain(stream::pending()).boxed()));
            let mut download = rig.ask(Kind::Download, "send and wait", bytes).await.unwrap();
            read(&mut download, bytes).await;
            idle.push(download);
        }
        settle().await;
        assert_goals(&rig, system).await;
        assert!(waiting.iter().all(|call| !call.is_finished()), "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn growth_takes_at_most_half_of_the_servers_memory_and_is_returned() {
    for (system, initial) in [(System::Grpc, MIB), (System::NetRpc, 256 * KIB)] {
        let rig = Rig::with(system, Server::builder().request_memory_max(32 * MIB), Client::builder()).await;
        rig.round_trips(Upload(16 * MIB)).await;
        let before = rig.round_trips(Upload(16 * MIB)).await;
        rig.up.carried.store(0, SeqCst);
        // Each upload grows, is idle until all have grown, and then fills its window.
        let mut uploads = Vec::new();
        for _ in 0..6 {
            let rest = stream::once(sleep(ROUND_TRIP * 400)).flat_map(|()| items(ENDLESS));
            uploads.push(rig.call(Kind::Upload, "read and wait", 2 * MIB, items(2 * MIB).chain(rest).boxed()));
            settle().await;
        }
        sleep(ROUND_TRIP * 500).await;
        let grown = rig.up.carried.load(SeqCst).saturating_sub(6 * (2 * MIB + initial));
        assert!((4 * MIB..=16 * MIB).contains(&grown), "{system:?}: {grown}");
        assert!(rig.round_trips(Request(KIB)).await < 1.5, "{system:?}");
        uploads.iter().for_each(tokio::task::JoinHandle::abort);
        settle().await;
        assert!(rig.round_trips(Upload(16 * MIB)).await <= before + 1.5, "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn on_a_narrow_link_a_small_call_waits_for_no_more_than_an_initial_window() {
    const RATE: usize = 500 * KIB;
    for (system, transfer, queued) in [
        (System::Grpc, Download(8 * MIB), 2 * MIB),
        (System::Grpc, Upload(4 * MIB), MIB),
        (System::NetRpc, Reply(3 * MIB), 256 * KIB),
        (System::NetRpc, Download(3 * MIB), 256 * KIB),
        (System::NetRpc, Upload(3 * MIB), 256 * KIB),
    ] {
        let rig = Rig::new(system).await;
        rig.up.bytes_per_second.store(RATE, SeqCst);
        rig.down.bytes_per_second.store(RATE, SeqCst);
        rig.round_trips(transfer).await;
        let small_calls = async {
            for _ in 0..10 {
                let taken = rig.round_trips(Reply(1)).await;
                assert!(taken < 1.5 + (queued * 10) as f64 / RATE as f64, "{system:?}, {transfer:?}: {taken}");
            }
        };
        tokio::join!(rig.round_trips(transfer), small_calls);
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_call_overtakes_a_large_reply_after_the_link_has_narrowed() {
    for system in SYSTEMS {
        let rig = used(system).await;
        rig.down.bytes_per_second.store(500 * KIB, SeqCst);
        rig.down.pushes_back.store(true, SeqCst);
        rig.down.carried.store(0, SeqCst);
        let small_call = async {
            sleep(ROUND_TRIP).await;
            rig.round_trips(Reply(1)).await;
            rig.down.carried.load(SeqCst)
        };
        let (_, ahead) = tokio::join!(rig.round_trips(Reply(3 * MIB)), small_call);
        assert!(ahead < MIB, "{system:?}: {ahead} bytes came first");
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_call_finishes_beside_a_stream_that_fills_the_link() {
    for system in SYSTEMS {
        let rig = used(system).await;
        for (direction, stream, call) in
            [(&rig.down, Download(16 * MIB), Reply(MIB)), (&rig.up, Upload(16 * MIB), Request(MIB))]
        {
            direction.bytes_per_second.store(4 * MIB, SeqCst);
            direction.pushes_back.store(true, SeqCst);
            let calling = async {
                sleep(ROUND_TRIP * 3).await;
                3.0 + rig.round_trips(call).await
            };
            let (stream_end, call_end) = tokio::join!(rig.round_trips(stream), calling);
            assert!(call_end < stream_end * 0.75, "{system:?}, {call:?}: {call_end} of {stream_end}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_remembered_window_adds_no_frames_to_small_calls() {
    for system in SYSTEMS {
        let mut sent = Vec::new();
        for rig in [Rig::new(system).await, used(system).await] {
            rig.round_trips(Reply(1)).await;
            rig.up.carried.store(0, SeqCst);
            for _ in 0..20 {
                rig.round_trips(Reply(100)).await;
            }
            sent.push(rig.up.carried.load(SeqCst));
        }
        assert_eq!(sent[0], sent[1], "{system:?}");
    }
}

#[tokio::test]
async fn tonics_server_goes_on_after_the_client_has_narrowed_its_windows() {
    let (produced, mut progress) = tokio::sync::watch::channel(0);
    let handlers = Handlers::new(move |_| {
        let produced = produced.clone();
        async { Ok(items(3 * MIB).inspect(move |item| produced.send_modify(|sum| *sum += item.len())).map(Ok).boxed()) }
    });
    let (_server, address) = Stack::OurClient.serve(handlers, None).await;
    let stub = Stack::OurClient.connect(&address).await;
    let downloads = join_all((0..60).map(|_| stub.clone().call(Kind::Download, vec![String::new()]))).await;
    progress.wait_for(|sum| *sum >= 64 * MIB).await.unwrap();
    for download in downloads {
        read(&mut download.unwrap(), 3 * MIB).await;
    }
}
