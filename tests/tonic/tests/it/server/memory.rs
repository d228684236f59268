//! The bound on the requests that a whole server holds, and the windows that keep it.
use futures_util::future::{select, try_join_all};
use proconsul_rpc::Server;
use tokio::{
    io::AsyncWriteExt,
    time::{Instant, sleep, timeout},
};

use super::fixture::{frames::*, *};

const MIB: usize = 1 << 20;

#[tokio::test(start_paused = true)]
async fn a_burst_of_large_requests_beyond_the_bound_is_slowed_and_served() {
    for connections in [1, 4] {
        let piped = Piped::start(Server::builder().grpc(counting().0).request_memory_max(32 * MIB)).await;
        let mut channels = Vec::new();
        for _ in 0..connections {
            channels.push(piped.channel().await);
        }
        let request = sized(MIB).text;
        let calls = try_join_all(channels.iter().cycle().take(80).map(|channel| say(channel.clone(), &request)));
        timeout(SECOND, calls).await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_sender_that_stalls_is_refused_only_while_memory_is_tight() {
    let piped = Piped::start(Server::builder().grpc(counting().0).request_memory_max(8 * MIB)).await;
    let mut unfinished = framed(&sized(3 * MIB));
    unfinished.pop();
    let stall = async || {
        let mut client = Http2::over(piped.pipe(1 << 16)).await;
        let (response, mut upload) = client.0.send_request(post("Say"), false).unwrap();
        upload.send_data(unfinished.clone().into(), false).unwrap();
        (response, upload)
    };
    let (mut first, _upload) = stall().await;
    timeout(HOUR, &mut first).await.expect_err("the server has room");

    let (second, _upload) = stall().await;
    sleep(SECOND).await;
    let began = Instant::now();
    let channel = piped.channel().await;
    say(channel.clone(), "small").await.unwrap();
    say(channel.clone(), &sized(MIB).text).await.unwrap();
    assert!(began.elapsed().is_zero());
    // A message of the same size class waits for the stalled sender's reservation.
    timeout(10 * SECOND, say(channel, &sized(3 * MIB).text)).await.unwrap().unwrap();
    let (refused, _other) = timeout(SECOND, select(first, second)).await.unwrap().factor_first();
    let status = tonic::Status::from_header_map(refused.unwrap().headers()).unwrap();
    assert!(
        status.code() == tonic::Code::ResourceExhausted && status.message().contains("`request_memory_max`"),
        "{status}"
    );
}

/// Opens calls that never end, each with 24,000 fields that take one byte on the wire. Returns the number of admitted calls.
async fn hold_headers(pipe: &mut tokio::io::DuplexStream, calls: u32) -> u32 {
    pipe.write_all(&hello()).await.unwrap();
    for stream in (1..2 * calls).step_by(2) {
        let head = frame(HEADERS, 0, stream, &[&block("Say")[..], b"\x40\x01a\x01b", &[0xbe; 12_000]].concat());
        pipe.write_all(&[head, frame(CONTINUATION, END_HEADERS, stream, &[0xbe; 12_000])].concat()).await.unwrap();
    }
    pipe.write_all(&frame(PING, 0, 0, &[1; 8])).await.unwrap();
    let mut admitted = calls;
    loop {
        match next(pipe).await.unwrap() {
            (RESET, _, code) if code == [0, 0, 0, 7] => admitted -= 1,
            (PING, ..) => return admitted,
            _ => {}
        }
    }
}

/// The fields of each call take about 6 MB.
#[tokio::test(start_paused = true)]
async fn headers_count_at_their_real_size_for_their_connection_and_for_the_server() {
    let piped = Piped::start(builder().request_memory_max(80 * MIB)).await;
    let mut pipes = [(); 2].map(|()| piped.pipe(MIB));
    assert_eq!(hold_headers(&mut pipes[0], 14).await, 10, "64 MiB for a connection");
    assert_eq!(hold_headers(&mut pipes[1], 8).await, 4, "the rest of the server's memory");
    say(piped.channel().await, "").await.expect("a modest connection is served");
    drop(pipes);
    sleep(SECOND).await;
    assert_eq!(hold_headers(&mut piped.pipe(MIB), 6).await, 6);
}

#[tokio::test(start_paused = true)]
async fn an_unread_upload_has_tonics_window_until_many_wait() {
    let service = Handlers::join(async |_unread| std::future::pending().await);
    let (_server, mut client) = Http2::to(Server::builder().grpc(service)).await;
    let mut uploads = Vec::new();
    let mut windows = Vec::new();
    for _ in 0..20 {
        let (response, mut upload) = client.0.send_request(post("Join"), false).unwrap();
        upload.reserve_capacity(MIB);
        sleep(SECOND).await;
        // The client's library buffers less than a window, so the upload proceeds in steps.
        let mut sent = 0;
        while let capacity @ 1.. = upload.capacity() {
            upload.send_data(vec![0; capacity].into(), false).unwrap();
            sent += capacity;
            sleep(SECOND).await;
        }
        windows.push(sent);
        uploads.push((response, upload));
    }
    assert_eq!((windows[0], windows[19]), (MIB, 65 * 1024), "{windows:?}");
}

#[tokio::test(start_paused = true)]
async fn the_headers_of_calls_that_wait_in_their_handlers_do_not_count() {
    for (token_bytes, batches) in [(1800, 10), (20_000, 3)] {
        let (counter, mut waiting) = tokio::sync::watch::channel(0);
        let service = Handlers::say(move |_| {
            counter.send_modify(|count| *count += 1);
            std::future::pending()
        });
        let piped = Piped::start(Server::builder().grpc(service).request_memory_max(MIB)).await;
        let client = EchoClient::new(piped.channel().await);
        for batch in 1..=batches {
            for _ in 0..40 {
                let (mut client, mut request) = (client.clone(), tonic::Request::new(sized(token_bytes / 4)));
                request.metadata_mut().insert("authorization", "a".repeat(token_bytes).parse().unwrap());
                tokio::spawn(async move { client.say(request).await });
                sleep(SECOND / 100).await;
            }
            timeout(SECOND, waiting.wait_for(|count| *count == 40 * batch)).await.expect("none is refused").unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_over_http1_may_be_larger_than_the_bound() {
    let (service, count) = counting();
    let builder = Server::builder().grpc(service).grpc_layer(tonic_web::GrpcWebLayer::new());
    let piped = Piped::start(builder.request_memory_max(MIB)).await;
    let request = framed(&sized(3 * MIB));
    let posting = piped.http1("POST /echo.Echo/Say", "content-type: application/grpc-web\r\n", &request);
    let response = timeout(SECOND, posting).await.unwrap();
    assert!(response.contains("served") && *count.borrow() == 1, "{response}");
}
