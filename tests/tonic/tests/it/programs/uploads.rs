//! The end of an upload that outlives its replies.
//!
//! A seeded program cannot judge that end, because it races with the trailers on tonic's client. Here the trailers come first.
use futures_util::{StreamExt, stream};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};

use super::{
    PATIENCE,
    handlers::{FLUSH, Received},
    plan::{Kind, message},
    stacks::{Handlers, Stack, one},
};

/// The sizes of the requests. The second is larger than any server's window, so the last is still queued when the caller's stream ends.
const SIZES: [usize; 3] = [100, 1_500_000, 100];

/// Runs on one thread, so a server has queued its trailers before this test learns that the replies have ended.
#[tokio::test]
async fn an_upload_ends_cleanly_after_its_dropped_replies_have_ended() {
    for stack in [Stack::Tonic, Stack::OurServer, Stack::OurClient, Stack::OurGrpc, Stack::ServiceTrait] {
        let received = timeout(PATIENCE, upload_after_trailers(stack)).await;
        assert_eq!(received, Ok(Received { intact: SIZES.len(), wrong: 0, error: None }), "{stack:?}");
    }
}

/// Drops the replies of a chat unread, sends the rest of its requests once the trailers have arrived, and returns what the server reads.
async fn upload_after_trailers(stack: Stack) -> Received {
    let (hand_over, mut chats) = mpsc::channel(1);
    let handlers = Handlers::new(move |mut requests| {
        let hand_over = hand_over.clone();
        async move {
            let first = requests.next().await.unwrap()?;
            if first == FLUSH {
                return Ok(one(first));
            }
            let end = stream::once(async move { hand_over.try_send(one(first).chain(requests)).unwrap() });
            Ok(one(String::new()).chain(end.filter_map(async |()| None)).boxed())
        }
    });
    let (_server, address) = stack.serve(handlers, None).await;
    let stub = stack.connect(&address).await;

    let (resume, resumed) = oneshot::channel();
    let mut texts = SIZES.into_iter().enumerate().map(|(place, bytes)| message(0, place, bytes));
    let first = stream::iter(texts.next());
    let rest = stream::once(async move { resumed.await.map(|()| stream::iter(texts)).unwrap() });
    drop(stub.clone().call_with(Kind::Chat, first.chain(rest.flatten())).await.unwrap());
    let mut requests = chats.recv().await.unwrap();
    // This call's reply follows the trailers on the same connection.
    drop(stub.clone().call(Kind::Unary, vec![FLUSH.to_owned()]).await.unwrap());
    resume.send(()).unwrap();

    let mut received = Received::default();
    while received.error.is_none()
        && let Some(item) = requests.next().await
    {
        received.note(item, 0, &SIZES);
    }
    received
}
