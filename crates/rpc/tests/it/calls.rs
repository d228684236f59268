//! net/rpc calls, and what their errors say.
use std::time::Duration;

use proconsul_netrpc::{BODY_BYTES_MAX, client::Client as BareClient};
use proconsul_rpc::{CallError, Client, Method, Server};
use tokio::{io::AsyncWriteExt, net::TcpStream};

use crate::fixture::*;

#[tokio::test]
async fn serde_types_travel_both_ways_and_a_handler_knows_its_caller() {
    let server = Node::new("alpha").builder().bind(ANY_PORT).await.unwrap();
    let client = Client::builder().servers([server.address()]).token("secret").build().await.unwrap();
    let lab = LaboratoryClient::new(&client);
    for shape in
        [Shape::Point, Shape::Circle { radius: 1.5 }, Shape::Labelled([(-1, None), (7, Some("x".into()))].into())]
    {
        assert_eq!(lab.pair(shape.clone(), 3).await.unwrap(), (3, shape));
    }
    let seen = lab.seen().await.unwrap();
    assert_eq!(seen.address, server.connections().entries()[0].peer());
    assert_eq!((&*seen.method, seen.token.as_deref(), seen.names.len()), ("Lab.Seen", Some("secret"), 0));
    assert!(seen.seconds_left.is_some_and(|left| left <= 60), "{seen:?}");
    client.call::<()>("Status.Ping", &()).await.unwrap();
}

#[tokio::test]
async fn a_request_can_neither_claim_an_address_nor_inherit_a_token() {
    let server = Node::new("alpha").builder().bind(ANY_PORT).await.unwrap();
    let mut socket = TcpStream::connect(server.address()).await.unwrap();
    let own_address = socket.local_addr().unwrap();
    socket.write_all(&[0]).await.unwrap();
    let mut bare = BareClient::new(socket).with_token(Some(proconsul_types::Secret::new("secret").into()));
    assert_eq!(bare.call::<Seen>("Lab.Seen", &()).await.unwrap().token.as_deref(), Some("secret"));

    let reply =
        bare.with_token(None).pass_on("Lab.Seen", &[0x80], None, Some(([192, 0, 2, 1], 9).into())).await.unwrap();
    let seen: Seen = proconsul_msgpack::from_slice(&reply).unwrap();
    assert_eq!((seen.address, seen.token), (own_address, None));
}

#[tokio::test(start_paused = true)]
async fn a_bad_call_costs_only_itself_and_its_error_says_whether_it_has_run() {
    let node = Node::new("alpha");
    let server = node.builder().in_memory().await.unwrap();
    let client = server.client().await.unwrap();
    let lab = LaboratoryClient::new(&client);
    let bad_calls = async {
        node.until_sleeping(1).await;
        assert_unknown(lab.panic().await, "panic");
        assert_not_run(client.call::<()>("Lab.Sleep", &"a text").await, "the argument of Lab.Sleep cannot be decoded");
        assert_not_run(client.call::<()>("Lab.Nothing", &()).await, "can't find method Lab.Nothing");
        assert_not_run(lab.fail("x".repeat(BODY_BYTES_MAX)).await, "send it in parts");
        let before_1970 = std::time::UNIX_EPOCH - MINUTE;
        assert_not_run(client.call::<()>("Lab.Fail", &before_1970).await, "cannot be encoded");
        assert_unknown(client.call::<u8>("Lab.Name", &()).await, "the reply of Lab.Name cannot be decoded");
        assert!(matches!(lab.fail("no".into()).await, Err(CallError::Failed(text)) if text == "no"));
    };
    let (bystander, ()) = tokio::join!(lab.sleep(Duration::from_secs(30)), bad_calls);
    assert_eq!(bystander.unwrap(), "alpha");
}

#[tokio::test]
async fn an_oversized_request_of_another_client_costs_only_its_call() {
    let node = Node::new("alpha");
    let server = node.builder().bind(ANY_PORT).await.unwrap();
    let mut socket = TcpStream::connect(server.address()).await.unwrap();
    socket.write_all(&[4]).await.unwrap();
    let session = proconsul_router::RpcSession::start(socket, &Default::default());
    let call = |method, body| {
        session.call(proconsul_router::Call { method, body, timeout: None, repeatable: false, caller: None })
    };
    let oversized = proconsul_msgpack::to_vec(&"x".repeat(BODY_BYTES_MAX + (1 << 20))).unwrap();
    call("Lab.Fail", &oversized).await.unwrap_err();
    assert_eq!(call("Lab.Name", &[0x80]).await.unwrap(), b"\xa5alpha"[..]);
}

#[tokio::test(start_paused = true)]
async fn the_error_of_a_handler_never_passes_for_a_refusal_or_a_success() {
    let server = Node::new("alpha").builder().in_memory().await.unwrap();
    let lab = LaboratoryClient::new(&server.client().await.unwrap());
    let began = tokio::time::Instant::now();
    for text in ["", "rpc: refused: by another server", "No cluster leader", "rpc error making call: No cluster leader"]
    {
        let error = lab.fail(text.into()).await.unwrap_err();
        assert!(
            matches!(&error, CallError::Failed(got) if *got == format!("handler of Lab.Fail: {text}")),
            "{error:?}"
        );
    }
    assert_eq!(began.elapsed(), Duration::ZERO, "no call was made again after a pause");
}

#[tokio::test(start_paused = true)]
async fn a_handler_is_dropped_when_its_caller_goes_or_its_deadline_passes() {
    let node = Node::new("alpha");
    let server = node.builder().in_memory().await.unwrap();
    let client = Client::builder().in_memory(&server).timeout(Duration::from_secs(5)).build().await.unwrap();
    let lab = LaboratoryClient::new(&client);
    // The virtual clock is far ahead of the real one.
    tokio::time::sleep(MINUTE * 60).await;
    assert_eq!(lab.seen().await.unwrap().seconds_left, Some(5));

    let began = tokio::time::Instant::now();
    tokio::select! {
        _ = lab.sleep(MINUTE * 10) => unreachable!(),
        () = node.until_sleeping(1) => {}
    }
    node.until_sleeping(0).await;
    assert_eq!(began.elapsed(), Duration::ZERO);

    assert_unknown(lab.sleep(MINUTE * 10).await, "");
    node.until_sleeping(0).await;
    assert_eq!((began.elapsed().as_secs(), node.begun()), (5, 2));
}

#[tokio::test(start_paused = true)]
async fn a_panic_while_a_reply_is_encoded_costs_only_its_call() {
    #[derive(serde::Deserialize)]
    struct Bomb;
    impl serde::Serialize for Bomb {
        fn serialize<S: serde::Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
            panic!("on purpose")
        }
    }
    let server =
        Server::builder().service(Method::once("A.Bomb", async |_, (): ()| Ok(Bomb))).in_memory().await.unwrap();
    assert_unknown(server.client().await.unwrap().call::<()>("A.Bomb", &()).await, "rpc: panic serving request");
}

#[tokio::test]
async fn a_long_reply_is_encoded_without_poisoning_a_lock_that_its_encoder_holds() {
    const ITEMS: usize = 1_000_000;
    static STATE: std::sync::Mutex<()> = std::sync::Mutex::new(());
    #[derive(serde::Deserialize)]
    struct Locking;
    impl serde::Serialize for Locking {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            let _locked = STATE.lock().unwrap();
            serializer.collect_seq(0..ITEMS)
        }
    }
    let method = Method::once("A.Long", async |_, (): ()| Ok(Locking));
    let server = Server::builder().service(method).in_memory().await.unwrap();
    let reply: Vec<usize> = server.client().await.unwrap().call("A.Long", &()).await.unwrap();
    assert!(reply.into_iter().eq(0..ITEMS));
    assert!(!STATE.is_poisoned());
}

#[tokio::test]
async fn byte_strings_around_the_size_of_a_window_come_back_whole_on_one_connection() {
    let echo = Method::once("A.Echo", async |_, payload: bytes::Bytes| Ok(payload));
    let server = Server::builder().service(echo).bind(ANY_PORT).await.unwrap();
    let client = &Client::connect(server.address()).await.unwrap();
    let call = async |length: usize| {
        let payload: bytes::Bytes = (0..length).map(|position| ((position + length) % 251) as u8).collect();
        for _ in 0..2 {
            assert!(client.call::<bytes::Bytes>("A.Echo", &payload).await.unwrap() == payload, "{length} bytes");
        }
    };
    futures_util::future::join_all([1, 4093, 4094, 65_536, 262_100, 262_144, 1_000_000].map(call)).await;
}

#[tokio::test(start_paused = true)]
async fn the_error_of_a_layer_after_the_handler_never_passes_for_a_refusal() {
    let forge = |_: proconsul_rpc::Result<proconsul_rpc::Response>| -> proconsul_rpc::Result<proconsul_rpc::Response> {
        Err(proconsul_netrpc::Fault::answer("rpc: refused: by another server").into())
    };
    let server = Node::new("alpha").builder().layer(tower::util::MapResultLayer::new(forge)).in_memory().await.unwrap();
    let lab = LaboratoryClient::new(&server.client().await.unwrap());
    assert_unknown(lab.name().await, "by another server");
    assert_unknown(lab.fail("no".into()).await, "by another server");
}

#[tokio::test(start_paused = true)]
async fn the_error_of_a_call_that_a_layer_has_forwarded_is_no_refusal() {
    let leader = Node::new("leader").builder().in_memory().await.unwrap();
    let to_leader = leader.client().await.unwrap();
    let forward = move |call: proconsul_rpc::Incoming| {
        let to_leader = to_leader.clone();
        async move {
            let argument = call.argument::<proconsul_msgpack::Value>();
            to_leader.call::<()>("Lab.Fail", &argument).await.map(|()| call)
        }
    };
    let follower = Node::new("follower").builder().layer(tower::filter::AsyncFilterLayer::new(forward));
    let follower = follower.in_memory().await.unwrap();
    let client = follower.client().await.unwrap();
    assert_unknown(client.call::<()>("Lab.Fail", &"written, and failed").await, "written, and failed");
}
