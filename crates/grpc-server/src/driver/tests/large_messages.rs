//! Where an application's large messages are decoded.
use proconsul_budget::{TURN, is_on_pool};

use super::*;

/// Takes longer than a turn for each message without reporting work, as a decoder may, and says where that was.
struct SlowDecoder;

impl Handler for SlowDecoder {
    fn call(&self, request: Request<Body>) -> BoxFuture<Response<Body>, Infallible> {
        Box::pin(async move {
            request.into_body().collect().await.expect("a whole request");
            std::thread::sleep(2 * TURN);
            Ok(Response::builder().header("pool", u16::from(is_on_pool())).body(Body::empty()).expect("a response"))
        })
    }
}

#[tokio::test]
async fn a_connection_overruns_one_turn_at_most_and_none_with_a_very_large_message() {
    for (bytes, expected) in [(40_000, ["0", "1"]), (140_000, ["1", "1"])] {
        let surface =
            Surface::for_application(External, vec![("t.T", Arc::new(SlowDecoder))], None, Default::default());
        let (near, far) = tokio::io::duplex(1 << 20);
        tokio::spawn(Connection::new(([127, 0, 0, 1], 0).into(), ()).run(Arc::new(surface), far, || true));
        let (mut client, connection) = h2::client::handshake(near).await.expect("a connection");
        tokio::spawn(connection);
        for expected in expected {
            let request = Request::post("http://a/t.T/Any").header("content-type", "application/grpc");
            let (response, mut upload) = client.send_request(request.body(()).unwrap(), false).unwrap();
            upload.send_data(message(&vec![0; bytes]), true).unwrap();
            assert_eq!(response.await.unwrap().headers()["pool"], expected, "{bytes}");
        }
    }
}
