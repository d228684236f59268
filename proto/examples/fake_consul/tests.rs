use hyper_util::rt::TokioIo;
use proconsul_mux::Dialler;
use proconsul_netrpc::MultiplexedClient;
use proconsul_proto::pboperator::operator_service_client::OperatorServiceClient;
use proconsul_structs::kvs::KeyRequest;
use tonic::transport::Endpoint;

use super::*;

#[tokio::test]
async fn both_rpc_systems_answer_on_one_port() -> Result<(), BoxError> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let (address, (stop, stopped)) = (listener.local_addr()?, tokio::sync::oneshot::channel::<()>());
    let server = tokio::spawn(serve(listener, stopped));

    let client = MultiplexedClient::new(Dialler::new(Match::Byte(SESSION_BYTE)).connect(address).await?);
    assert_eq!(client.call::<String>("Status.Leader", &()).await?, address.to_string());
    let reply = client.call_typed::<kvs::Get>(&KeyRequest { key: "a/b".into(), ..Default::default() }).await?;
    let entry = &reply.entries.unwrap()[0];
    assert_eq!((entry.key.as_bytes(), entry.value.as_deref()), (&b"a/b"[..], Some(&b"fake"[..])));

    for way in [Match::Byte(8), Match::Http2] {
        let dial =
            tower::service_fn(move |_| async move { Dialler::new(way).connect(address).await.map(TokioIo::new) });
        let channel = Endpoint::from_static("http://consul").connect_with_connector(dial).await?;
        let reply =
            OperatorServiceClient::new(channel).transfer_leader(TransferLeaderRequest { id: "s2".into() }).await?;
        assert!(reply.get_ref().success);
    }
    drop(stop);
    client.closed().await;
    server.await?
}

#[test]
fn the_readme_shows_this_program() {
    let program = include_str!("main.rs").split_once('\n').unwrap().1.split_once("\n#[cfg(test)]").unwrap().0;
    assert!(include_str!("../../README.md").contains(program));
}
