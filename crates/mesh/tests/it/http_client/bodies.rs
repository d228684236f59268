//! The framing of a request's body.
use futures_util::stream;
use http_body_util::BodyExt;

use super::{PROTOCOLS, World, application, get, pieces};

#[tokio::test]
async fn a_get_keeps_a_body_of_unknown_length() {
    for protocol in PROTOCOLS {
        let world = World::start(protocol).await;
        let _billing = world.serve("billing", application()).await;
        let request = get("/upload").map(|_| pieces(stream::iter([200, 400])));
        let response = world.shop.http_client().request(request).await.unwrap();
        assert_eq!(response.collect().await.unwrap().to_bytes(), "600", "{protocol}");
    }
}
