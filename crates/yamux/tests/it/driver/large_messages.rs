//! Large requests that the driver continues, and large replies that it receives whole.

use super::*;
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use proconsul_yamux::{Event, INITIAL_WINDOW_BYTES, Session, Stream, internal::GrowthExt as _};

const WINDOW: usize = INITIAL_WINDOW_BYTES as usize;
const MIB: usize = 1 << 20;

/// Writes all bytes, and returns the stream.
async fn write(mut stream: Stream, bytes: Bytes) -> std::io::Result<Stream> {
    stream.write_all(&bytes).await.map(|()| stream)
}

/// Returns a message that begins with its length.
fn message(length: usize) -> Vec<u8> {
    [&(length as u32).to_be_bytes()[..], &content(length as u32, length - 4)].concat()
}

/// Makes room for a few windows at a time.
fn buffer_for(arrived: &mut BytesMut, window: usize) -> Option<u32> {
    arrived.reserve(3 * window);
    Some(u32::from_be_bytes(*arrived.first_chunk()?))
}

/// Opens a stream for replies, and returns it with its other end.
async fn unary_stream(client: &Control, incoming: &mut Incoming) -> (Stream, Stream) {
    let caller = begin(client, b"?", Bytes::new());
    (caller, soon(incoming.accept()).await.expect("a stream"))
}

/// Returns what one read of a reply gives, and the stream.
async fn read_reply(mut stream: Stream) -> (BytesMut, Stream) {
    let mut reply = BytesMut::new();
    poll_fn(|cx| stream.poll_read_reply(cx, &mut reply, u32::MAX, Some(buffer_for))).await.expect("read");
    (reply, stream)
}

#[tokio::test(start_paused = true)]
async fn requests_arrive_whole_without_a_poll_of_their_streams() {
    for capacity in [4093, 100_000, 4 * MIB] {
        let ((client, _in, _a), (_server, mut incoming, _b)) = pair(capacity);
        let mut transfers = Vec::new();
        for length in [3 * MIB + 5, MIB, WINDOW + 1] {
            let bytes = Bytes::from(message(length));
            let writer = begin(&client, b"", bytes.clone());
            let mut reader = soon(incoming.accept()).await.expect("a stream");
            let reader = tokio::spawn(async move {
                let mut read = vec![0; length];
                reader.read_exact(&mut read).await.map(|_| read)
            });
            transfers.push((bytes, writer, reader));
        }
        for (bytes, _writer, reader) in transfers {
            assert!(soon(reader).await.unwrap().expect("read") == bytes, "by {capacity}");
            assert!(bytes.is_unique(), "the stream keeps nothing");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_request_leaves_room_for_a_small_one_and_ends_with_its_stream() {
    let (mut peer, (server, _in, _task)) = by_hand(1024);
    let (mut large, mut small) = (server.open().await.expect("open"), server.open().await.expect("open"));
    let [large_id, small_id] = [&large, &small].map(|stream| stream.id().expect("open").0);
    send(&mut peer, Kind::WindowUpdate, Flags::ACK, large_id, 8 * MIB as u32).await;
    let bytes = Bytes::from(vec![1; 8 * MIB]);
    let request = Request::new(Vec::new(), vec![bytes.clone()]);
    large.begin(request);

    // The peer stops reading within a frame that the driver has added.
    let mut read = 0;
    while read < MIB {
        let frame = next(&mut peer).await;
        read += if frame.kind == Kind::Data { frame.length as usize } else { 0 };
    }
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert_eq!(small.write(b"small").now_or_never().expect("it does not wait").expect("written"), 5);
    large.cancel();
    assert_eq!(next(&mut peer).await.stream, large_id);
    assert_eq!(next(&mut peer).await, header(Kind::Data, Flags::NONE, small_id, 5));
    assert_ne!(next(&mut peer).await.kind, Kind::Data);
    drop(large);
    assert!(bytes.is_unique());
}

#[tokio::test(start_paused = true)]
async fn interleaved_replies_arrive_whole_in_one_read_each() {
    // These pipes end their reads at a frame's last bytes, within the next header, and anywhere else.
    for capacity in [4093, 100_000, WINDOW + 11, WINDOW + 12, WINDOW + 13, WINDOW + 18, 4 * MIB] {
        let ((client, _in, _a), (_server, mut incoming, _b)) = pair(capacity);
        let mut calls = Vec::new();
        for length in [2 * MIB + 1, 3 * WINDOW, 40_000] {
            let (caller, callee) = unary_stream(&client, &mut incoming).await;
            calls.push((Bytes::from(message(length)), counting_polls(read_reply(caller)), callee));
        }
        tokio::task::yield_now().await;
        let send = |(sent, reader, callee): (Bytes, _, _)| (tokio::spawn(write(callee, sent.clone())), sent, reader);
        for (_writer, sent, reader) in calls.into_iter().map(send).collect::<Vec<_>>() {
            let ((reply, stream), polls) = soon(reader).await.unwrap();
            assert!(
                reply == sent && polls == 2,
                "{} of {} bytes by {capacity}, {polls} polls",
                reply.len(),
                sent.len()
            );
            assert!(stream.is_reusable(), "{} bytes by {capacity}", sent.len());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_is_cut_off_wakes_its_reader_with_what_has_arrived() {
    for resets in [false, true] {
        let ((client, _in, _a), (_server, mut incoming, _b)) = pair(100_000);
        let (caller, mut callee) = unary_stream(&client, &mut incoming).await;
        let reader = tokio::spawn(read_reply(caller));
        let sent = &message(2 * MIB)[..MIB];
        soon(callee.write_all(sent)).await.expect("written");
        if resets {
            callee.reset()
        } else {
            callee.shutdown().await.expect("finished")
        }
        let (reply, mut stream) = soon(reader).await.unwrap();
        assert!(reply == sent);
        assert_eq!(soon(stream.read(&mut [0])).await.ok(), (!resets).then_some(0));
    }
}

#[tokio::test(start_paused = true)]
async fn bytes_behind_a_reply_get_no_more_than_a_window() {
    let ((client, _in, _a), (_server, mut incoming, _b)) = pair(4 * MIB);
    let (mut caller, mut callee) = unary_stream(&client, &mut incoming).await;
    let mut reply = BytesMut::new();
    assert!(poll_fn(|cx| caller.poll_read_reply(cx, &mut reply, u32::MAX, Some(buffer_for))).now_or_never().is_none());
    let endless = [message(MIB), vec![0; 8 * MIB]].concat();
    assert!(tokio::time::timeout(Duration::from_secs(1), callee.write_all(&endless)).await.is_err());
    let (reply, _) = read_reply(caller).await;
    assert!((MIB..=MIB + WINDOW).contains(&reply.len()), "{}", reply.len());
}

#[tokio::test(start_paused = true)]
async fn a_reply_of_unknown_length_arrives_unread_up_to_its_limit() {
    let (here, there) = tokio::io::duplex(4 * MIB);
    let (client, _in, _a) =
        start(here, Side::Client, Config { window_bytes: INITIAL_WINDOW_BYTES, ..Config::default() });
    let (_server, mut incoming, _b) = start(there, Side::Server, Config::default());
    let (mut caller, mut callee) = unary_stream(&client, &mut incoming).await;
    let mut reply = BytesMut::new();
    assert!(poll_fn(|cx| caller.poll_read_reply(cx, &mut reply, MIB as u32, None)).now_or_never().is_none());
    assert!(tokio::time::timeout(Duration::from_secs(1), callee.write_all(&vec![0; 8 * MIB])).await.is_err());
    let (reply, _) = read_reply(caller).await;
    assert!((MIB..=MIB + WINDOW).contains(&reply.len()), "{}", reply.len());
}

#[test]
fn extra_window_within_a_frame_also_restores_what_has_been_read_of_that_frame() {
    let now = std::time::Instant::now();
    let mut session = Session::<()>::new(Side::Server, Arc::new(Config::default()), now);
    let arrived = [&frame(Kind::Data, Flags::SYN, 1, INITIAL_WINDOW_BYTES)[..], &[0; 200_000]].concat();
    let mut input = &arrived[..];
    let Ok(Some(Event::Opened(stream))) = session.receive(&mut input, now) else { panic!("no stream") };
    while session.receive(&mut input, now).expect("a frame").is_some() {}
    session.output_mut().clear();
    session.consumed(stream, 200_000);
    session.reopen_and_grant_ahead(stream, 1_000_000);
    assert_eq!(session.output_mut()[..], frame(Kind::WindowUpdate, Flags::NONE, 1, 1_200_000));
}
