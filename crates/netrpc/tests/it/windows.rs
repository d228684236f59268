//! Windows beyond yamux's initial one, on a server like Consul's, which has no limit on memory.
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use proconsul_netrpc::{MultiplexedClient, internal::write_request_header, server::Limits};
use proconsul_types::RequestSeq;
use proconsul_yamux::{Config, Connection, Event, Session, Side};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, copy, duplex, sink, split},
    sync::{mpsc, watch},
    time::{Instant, sleep, timeout},
};

use crate::common::{connection, server, until};

const MIB: usize = 1 << 20;
const ROUND_TRIP: Duration = Duration::from_millis(80);

/// Returns the ends of a link that delivers all that has been written after each half of a round trip.
fn long_link() -> (DuplexStream, DuplexStream) {
    let ((client, near), (far, server)) = (duplex(MIB), duplex(MIB));
    let (near, far) = (split(near), split(far));
    for (mut from, mut to) in [(near.0, far.1), (far.0, near.1)] {
        tokio::spawn(async move {
            while let Ok(first) = from.read_u8().await {
                let mut bytes = vec![first];
                _ = timeout(ROUND_TRIP / 4, from.read_to_end(&mut bytes)).await;
                sleep(ROUND_TRIP / 4).await;
                _ = to.write_all(&bytes).await;
            }
        });
    }
    (client, server)
}

#[tokio::test(start_paused = true)]
async fn a_later_large_reply_takes_one_round_trip_also_beside_parked_queries() {
    let ((server, _bench), (here, there)) = (server(Limits::default()), long_link());
    tokio::spawn(server.session(there, connection()));
    let client = MultiplexedClient::new(here);
    for (parked, round_trips) in [(0, 6), (0, 1), (200, 1)] {
        for client in vec![client.clone(); parked] {
            tokio::spawn(async move { client.call::<String>("Test.Park", &()).await });
        }
        sleep(ROUND_TRIP * 5).await;
        let began = Instant::now();
        assert_eq!(client.call::<String>("Test.Big", &(3 * MIB)).await.unwrap().len(), 3 * MIB);
        assert!(began.elapsed() <= ROUND_TRIP * round_trips, "{:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_later_large_reply_begins_with_little_more_than_the_link_carries_in_a_round_trip() {
    const PACKETS_PER_ROUND_TRIP: u32 = 80;
    const PACKET_BYTES: usize = MIB / PACKETS_PER_ROUND_TRIP as usize;
    let ((server, _bench), (here, near), (far, there)) = (server(Limits::default()), duplex(MIB), duplex(MIB));
    tokio::spawn(server.session(there, connection()));
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) = (split(near), split(far));
    let (written, (packets, mut queue)) = (Arc::new(AtomicUsize::new(0)), mpsc::channel(1000));
    let (is_down, mut link) = watch::channel(false);
    let counted = Arc::clone(&written);
    tokio::spawn(async move { copy(&mut from_client, &mut to_server).await });
    // The link takes all that the server writes, as TCP does with a large congestion window.
    tokio::spawn(async move {
        let mut packet = vec![0; PACKET_BYTES];
        while let Ok(length @ 1..) = from_server.read(&mut packet).await {
            counted.fetch_add(length, Relaxed);
            _ = packets.send((Instant::now() + ROUND_TRIP, packet[..length].to_vec())).await;
        }
    });
    tokio::spawn(async move {
        while let Some((due, packet)) = queue.recv().await {
            tokio::time::sleep_until(due.max(Instant::now() + ROUND_TRIP / PACKETS_PER_ROUND_TRIP)).await;
            _ = link.wait_for(|is_down| !is_down).await.map(drop);
            _ = to_client.write_all(&packet).await;
        }
    });
    let client = MultiplexedClient::new(here);
    for _ in 0..2 {
        assert_eq!(client.call::<String>("Test.Big", &(3 * MIB)).await.unwrap().len(), 3 * MIB);
    }

    is_down.send_replace(true);
    written.store(0, Relaxed);
    timeout(ROUND_TRIP * 10, client.call::<String>("Test.Big", &(3 * MIB))).await.unwrap_err();
    assert!((MIB..MIB * 3 / 2).contains(&written.load(Relaxed)), "{written:?}");
}

#[tokio::test(start_paused = true)]
async fn the_window_of_an_accepted_stream_grows_unless_it_is_set() {
    let fixed = Config { window_bytes: 256 << 10, ..Config::default() };
    for (config, round_trips) in [(Config::default(), 1.0..8.0), (fixed, 31.0..65.0)] {
        let (here, there) = long_link();
        let (control, _, client) = Connection::new(here, Side::Client, Config::default());
        let (_, mut incoming, server) = Connection::new(there, Side::Server, config);
        let _drivers = (tokio::spawn(client), tokio::spawn(server));
        let began = Instant::now();
        tokio::spawn(async move { control.open().await.unwrap().write_all(&vec![0; 8 * MIB]).await });
        assert_eq!(copy(&mut incoming.accept().await.unwrap(), &mut sink()).await.unwrap(), 8 << 20);
        assert!(round_trips.contains(&began.elapsed().div_duration_f64(ROUND_TRIP)), "{:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn queries_with_large_windows_that_return_together_do_not_all_fill_the_output() {
    const QUERIES: usize = 12;
    let ((server, bench), (mut socket, there)) = (server(Limits::default()), duplex(MIB));
    tokio::spawn(server.session(there, connection()));
    let now = Instant::now().into_std();
    // Each stream counts the bytes of its response. Nothing is consumed, so no window update resumes a response.
    let mut session = Session::<usize>::new(Side::Client, Config { window_bytes: 4 << 20, ..Config::default() }, now);
    let mut request = Vec::new();
    write_request_header(&mut request, "Test.Park", RequestSeq(1), None);
    request.push(0xc0);
    for _ in 0..QUERIES {
        let stream = session.open(now, 0).unwrap();
        session.write(stream, &request);
    }
    socket.write_all(session.output_mut()).await.unwrap();
    until("the queries are parked", || bench.parked.lock().len() == QUERIES).await;
    let reply = bytes::Bytes::from(proconsul_msgpack::to_vec(&"x".repeat(3 * MIB)).unwrap());
    let parked = std::mem::take(&mut *bench.parked.lock());
    parked.into_values().for_each(|call| call.send(Ok(reply.clone())));

    let (mut buffer, mut total) = (vec![0; MIB], 0);
    while session.iter().any(|(_, bytes)| *bytes < reply.len()) {
        let count = timeout(ROUND_TRIP, socket.read(&mut buffer)).await.unwrap().unwrap();
        assert!(count > 0);
        let mut input = &buffer[..count];
        while let Some(event) = session.receive(&mut input, now).unwrap() {
            if let Event::Data { stream, bytes, .. } = event {
                let received = session.get_mut(stream).unwrap();
                assert!(*received > 0 || total < 8 * MIB, "a response begins behind {total} bytes");
                *received += bytes.len();
                total += bytes.len();
            }
        }
    }
}
