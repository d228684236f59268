//! A token is not sent with every request, and each call still has its own.
use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use proconsul_netrpc::{
    client::Client as BareClient,
    internal::{CallHeader, RequestParts, write_response_header},
};
use proconsul_rpc::{CallOptions, Context, Method, Server, ServerBuilder};
use proconsul_types::{RequestSeq, Secret};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{sleep, timeout},
};

use crate::{fixture::*, tap::Tapped};

/// `A.Token` returns the caller's token after so many milliseconds.
fn server() -> ServerBuilder {
    let token = Method::once("A.Token", async |context: Context, millis: u64| {
        sleep(Duration::from_millis(millis)).await;
        Ok(context.token().map(str::to_owned))
    });
    Server::builder().service(token)
}

#[tokio::test(start_paused = true)]
async fn a_token_is_sent_once_until_it_changes() {
    let tapped = Tapped::new(server()).await;
    for token in (0..40).map(|number| format!("secret-{number:02}")) {
        tapped.client.set_token(&*token).unwrap();
        for _ in 0..5 {
            assert_eq!(tapped.client.call::<String>("A.Token", &0).await.unwrap(), token);
        }
        assert_eq!(tapped.of_client.lock().iter().map(|write| write.count(&token)).sum::<usize>(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_burst_takes_the_streams_of_the_first_and_repeats_no_token() {
    let tapped = Tapped::new(server()).await;
    tapped.client.set_token("secret").unwrap();
    for copies in [500, 0] {
        let tokens = join_all((0..500).map(|_| tapped.client.call::<String>("A.Token", &10))).await;
        assert!(tokens.into_iter().all(|token| token.unwrap() == "secret"));
        assert_eq!(tapped.of_client.lock().drain(..).map(|write| write.count("secret")).sum::<usize>(), copies);
    }
}

#[tokio::test(start_paused = true)]
async fn no_call_gets_another_calls_token_among_cancellations_errors_and_more_tokens_than_are_kept() {
    for tokens in [2, 40] {
        let tapped = &Tapped::new(server()).await;
        let caller = async |seed| {
            let mut random = fastrand::Rng::with_seed(seed);
            for _ in 0..60 {
                let token = (random.u8(..5) > 0).then(|| format!("secret-{}", random.u8(..tokens)));
                let client = tapped
                    .client
                    .with_options(token.as_deref().into_iter().fold(CallOptions::new(), CallOptions::token));
                if random.u8(..10) == 0 {
                    client.call::<()>("A.Token", &"no number").await.unwrap_err();
                }
                let call = client.call::<Option<String>>("A.Token", &random.u8(..4));
                if let Ok(seen) = timeout(Duration::from_millis(random.u64(..12)), call).await {
                    assert_eq!(seen.unwrap(), token, "seed {seed}");
                }
            }
        };
        join_all((0..32).map(&caller)).await;
        assert!(tapped.of_client.lock().iter().any(|write| write.count("SameToken") > 0));
    }
}

#[tokio::test]
async fn a_server_that_does_not_confirm_gets_the_token_in_every_request() {
    let (near, mut far) = tokio::io::duplex(4096);
    let mut client = BareClient::new(near);
    let token = Arc::new(Secret::new("secret"));
    let header = CallHeader { token: Some(&token), ..CallHeader::new("A.Token") };
    for seq in 1..4 {
        let mut response = Vec::new();
        write_response_header(&mut response, b"", RequestSeq(seq), b"A.Token");
        response.push(0);
        far.write_all(&response).await.unwrap();
        RequestParts::new(&header, [0][..].into()).send_on(&mut client).await.unwrap();
        let mut request = Vec::with_capacity(4096);
        far.read_buf(&mut request).await.unwrap();
        let has = ["secret", "KeepToken", "SameToken"].map(|text| String::from_utf8_lossy(&request).contains(text));
        assert_eq!(has, [true, seq == 1, false]);
    }
}

#[tokio::test]
async fn a_request_that_names_a_token_which_is_no_longer_kept_is_refused() {
    let server = server().bind(ANY_PORT).await.unwrap();
    let mut socket = TcpStream::connect(server.address()).await.unwrap();
    socket.write_u8(0).await.unwrap();
    let same = &b"\x83\xa9SameToken\xc3"[..];
    let keys: [&[u8]; 4] = [b"\x84\xa5Token\xa6secret\xa9KeepToken\xc3", same, b"\x82", same];
    let requests = keys.map(|keys| [keys, b"\xa3Seq\x01\xadServiceMethod\xa7A.Token\x00"].concat());
    socket.write_all(&requests.concat()).await.unwrap();
    let mut responses = Vec::new();
    timeout(MINUTE, socket.read_to_end(&mut responses)).await.unwrap().unwrap();
    let responses = String::from_utf8_lossy(&responses);
    assert_eq!(
        ["TokenKept", "secret", "no kept token", "NotRun"].map(|text| responses.matches(text).count()),
        [1, 2, 1, 1]
    );
}
