//! gRPC's interoperability service, and the client's side of its cases.
use std::{convert::Infallible, pin::Pin, time::Duration};

use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use http_body_util::BodyExt;
use proconsul_rpc::Channel;
use proconsul_tonic_tests::interop::{
    test_service_client::TestServiceClient, test_service_server::TestServiceServer, *,
};
use tokio::{sync::mpsc, time::sleep};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Code, Request, Response, Status, Streaming,
    body::Body,
    codec::CompressionEncoding::Gzip,
    metadata::MetadataValue,
    service::{LayerExt, Layered},
};
use tower::{ServiceExt, layer::layer_fn, service_fn, util::BoxCloneSyncService};

/// The cases of the suite that need no credentials.
pub(crate) const CASES: [&str; 14] = [
    "empty_unary",
    "large_unary",
    "client_streaming",
    "server_streaming",
    "ping_pong",
    "empty_stream",
    "timeout_on_sleeping_server",
    "cancel_after_begin",
    "cancel_after_first_response",
    "status_code_and_message",
    "special_status_message",
    "custom_metadata",
    "unimplemented_method",
    "unimplemented_service",
];

const FIRST: &str = "x-grpc-test-echo-initial";
const LAST: &str = "x-grpc-test-echo-trailing-bin";

pub(crate) struct Interop;

type Boxed = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Infallible>;
type Replies = Pin<Box<dyn Stream<Item = Result<Filled, Status>> + Send>>;

/// Returns the service behind a wrapper that echoes two keys of the metadata, which a tonic handler cannot do for trailers.
pub(crate) fn service() -> Layered<Boxed, TestServiceServer<Interop>> {
    let echoing = |inner: TestServiceServer<Interop>| {
        Boxed::new(service_fn(move |request: http::Request<Body>| {
            let [first, last] = [FIRST, LAST].map(|key| request.headers().get(key).cloned());
            let answering = inner.clone().oneshot(request);
            async move {
                let mut response = answering.await?;
                response.headers_mut().extend(first.map(|value| (http::HeaderName::from_static(FIRST), value)));
                let Some(last) = last else { return Ok(response) };
                Ok(response.map(|body| {
                    Body::new(body.map_frame(move |mut frame| {
                        frame.trailers_mut().map(|trailers| trailers.insert(LAST, last.clone()));
                        frame
                    }))
                }))
            }
        }))
    };
    layer_fn(echoing).named_layer(TestServiceServer::new(Interop).accept_compressed(Gzip).send_compressed(Gzip))
}

fn blob(size: i32) -> Option<Blob> {
    Some(Blob { body: vec![0; size as usize] })
}

fn size(filled: Filled) -> i32 {
    filled.blob.unwrap_or_default().body.len() as i32
}

fn end(ending: Option<Ending>) -> Result<(), Status> {
    ending.filter(|ending| ending.code != 0).map_or(Ok(()), |ending| Err(Status::new(ending.code.into(), ending.text)))
}

fn replies(several: Several) -> Result<Replies, Status> {
    end(several.ending)?;
    Ok(Box::pin(stream::iter(several.wanted).then(|wanted| async move {
        if wanted.pause_micros > 0 {
            sleep(Duration::from_micros(wanted.pause_micros as u64)).await;
        }
        Ok(Filled { blob: blob(wanted.size) })
    })))
}

#[tonic::async_trait]
impl test_service_server::TestService for Interop {
    type StreamingOutputCallStream = Replies;
    type FullDuplexCallStream = Replies;

    async fn empty_call(&self, _: Request<Nothing>) -> Result<Response<Nothing>, Status> {
        Ok(Response::new(Nothing {}))
    }

    async fn unary_call(&self, request: Request<Single>) -> Result<Response<Filled>, Status> {
        let single = request.into_inner();
        end(single.ending).map(|()| Response::new(Filled { blob: blob(single.size) }))
    }

    async fn streaming_input_call(&self, request: Request<Streaming<Filled>>) -> Result<Response<Total>, Status> {
        let bytes = request.into_inner().try_fold(0, |sum, filled| async move { Ok(sum + size(filled)) }).await?;
        Ok(Response::new(Total { bytes }))
    }

    async fn streaming_output_call(&self, request: Request<Several>) -> Result<Response<Replies>, Status> {
        replies(request.into_inner()).map(Response::new)
    }

    async fn full_duplex_call(&self, request: Request<Streaming<Several>>) -> Result<Response<Replies>, Status> {
        Ok(Response::new(Box::pin(request.into_inner().map(|several| replies(several?)).try_flatten())))
    }
}

/// Sends an empty message to any path.
pub(crate) async fn call_path(channel: Channel, path: &str) -> Result<(), Status> {
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready().await?;
    let codec = tonic_prost::ProstCodec::<Nothing, Nothing>::default();
    grpc.unary(Request::new(Nothing {}), path.parse().unwrap(), codec).await.map(drop)
}

/// Makes a call whose only message comes after `pause`.
pub(crate) async fn wait_for_a_message(channel: Channel, pause: Duration) -> Result<(), Status> {
    let request =
        Several { wanted: vec![Wanted { size: 1, pause_micros: pause.as_micros() as i32 }], ..Several::default() };
    same(
        TestServiceClient::new(channel).streaming_output_call(request).await?.get_mut().message().await?.map(size),
        Some(1),
    )
}

/// Drops calls at each of their first polls, beside a stream that has to go on.
pub(crate) async fn drop_calls_beside_a_stream(channel: Channel) -> Result<(), Status> {
    let mut test = TestServiceClient::new(channel);
    let (send, sent) = mpsc::channel(1);
    let ping = || Several { wanted: vec![Wanted { size: 1, pause_micros: 0 }], ..Several::default() };
    drop(send.send(ping()).await);
    let mut replies = test.full_duplex_call(ReceiverStream::new(sent)).await?.into_inner();
    for round in 0..40 {
        let calls = (0..50).map(|number| {
            let mut test = test.clone();
            async move {
                let request = Single { size: 1, blob: blob((round * 50 + number) * 97 % 30_000), ending: None };
                let yields = stream::iter(0..number % 6).for_each(|_| tokio::task::yield_now());
                tokio::select! {
                    biased;
                    reply = test.unary_call(request) => reply.map(drop),
                    () = yields => Ok(()),
                }
            }
        });
        futures_util::future::try_join_all(calls).await?;
        same(replies.message().await?.map(size), Some(1))?;
        drop(send.send(ping()).await);
    }
    Ok(())
}

fn same<T: PartialEq + std::fmt::Debug>(got: T, right: T) -> Result<(), Status> {
    if got == right { Ok(()) } else { Err(Status::data_loss(format!("got {got:?}, not {right:?}"))) }
}

fn ending<T>(result: Result<T, Status>) -> (Code, String) {
    result.map_or_else(|status| (status.code(), status.message().to_owned()), |_| (Code::Ok, String::new()))
}

fn echoed<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(FIRST, "there".parse().unwrap());
    request.metadata_mut().insert_bin(LAST, MetadataValue::from_bytes(&[0xab; 3]));
    request
}

/// Runs the client's side of one case.
pub(crate) async fn case(channel: Channel, name: &str) -> Result<(), Status> {
    const UP: [i32; 4] = [27182, 8, 1828, 45904];
    const DOWN: [i32; 4] = [31415, 9, 2653, 58979];
    let mut test = TestServiceClient::new(channel.clone());
    let large = || Single { size: 314_159, blob: blob(271_828), ending: None };
    let several = |up, down: &[i32]| Several {
        wanted: down.iter().map(|&size| Wanted { size, pause_micros: 0 }).collect(),
        blob: blob(up),
        ending: None,
    };
    let (send, sent) = mpsc::channel(4);
    let sent = ReceiverStream::new(sent);
    match name {
        "empty_unary" => test.empty_call(Nothing {}).await.map(drop),
        "large_unary" => same(size(test.unary_call(large()).await?.into_inner()), 314_159),
        "client_streaming" => {
            let total = test.streaming_input_call(stream::iter(UP.map(|size| Filled { blob: blob(size) }))).await?;
            same(total.get_ref().bytes, 74922)
        }
        "server_streaming" => {
            let replies = test.streaming_output_call(several(0, &DOWN)).await?.into_inner();
            same(replies.map_ok(size).try_collect().await?, DOWN.to_vec())
        }
        "ping_pong" | "cancel_after_first_response" => {
            drop(send.send(several(UP[0], &DOWN[..1])).await);
            let mut replies = test.full_duplex_call(sent).await?.into_inner();
            same(replies.message().await?.map(size), Some(DOWN[0]))?;
            if name != "ping_pong" {
                drop(replies);
                return test.empty_call(Nothing {}).await.map(drop);
            }
            for turn in 1..4 {
                drop(send.send(several(UP[turn], &DOWN[turn..=turn])).await);
                same(replies.message().await?.map(size), Some(DOWN[turn]))?;
            }
            drop(send);
            same(replies.message().await?, None)
        }
        "empty_stream" => same(test.full_duplex_call(stream::empty()).await?.into_inner().message().await?, None),
        "timeout_on_sleeping_server" => {
            drop(send.send(several(UP[0], &[])).await);
            let mut request = Request::new(sent);
            request.set_timeout(Duration::from_millis(1));
            let result = async { test.full_duplex_call(request).await?.into_inner().message().await }.await;
            same(ending(result).0, Code::DeadlineExceeded)
        }
        "cancel_after_begin" => {
            drop(tokio::time::timeout(Duration::from_millis(100), test.streaming_input_call(stream::pending())).await);
            test.empty_call(Nothing {}).await.map(drop)
        }
        "status_code_and_message" | "special_status_message" => {
            let text = if name.starts_with("special") {
                "\t\nwhite space\r\n, \u{263a} and \u{1f608} 100%\t\n"
            } else {
                "a text"
            };
            let asked = Some(Ending { code: 2, text: text.into() });
            let right = (Code::Unknown, text.to_owned());
            same(ending(test.unary_call(Single { ending: asked.clone(), ..Single::default() }).await), right.clone())?;
            let once = stream::iter([Several { ending: asked, ..Several::default() }]);
            same(ending(async { test.full_duplex_call(once).await?.into_inner().message().await }.await), right)
        }
        "custom_metadata" => {
            let single = test.unary_call(echoed(large())).await?;
            same((single.metadata().contains_key(FIRST), single.metadata().contains_key(LAST)), (true, true))?;
            let (head, mut replies, _) =
                test.full_duplex_call(echoed(stream::iter([several(9, &[9])]))).await?.into_parts();
            let last = replies.trailers().await?.and_then(|trailers| trailers.get_bin(LAST)?.to_bytes().ok());
            same((head.contains_key(FIRST), last.as_deref()), (true, Some(&[0xab; 3][..])))
        }
        "unimplemented_method" => {
            same(ending(call_path(channel, "/grpc.testing.TestService/UnimplementedCall").await).0, Code::Unimplemented)
        }
        "unimplemented_service" => same(
            ending(call_path(channel, "/grpc.testing.UnimplementedService/UnimplementedCall").await).0,
            Code::Unimplemented,
        ),
        _ => Err(Status::not_found("there is no such case")),
    }
}
