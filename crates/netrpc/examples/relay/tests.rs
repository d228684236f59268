use super::*;

#[tokio::test]
async fn replies_and_errors_are_relayed_until_the_server_is_gone() -> Result<(), BoxError> {
    let (front, back) = (TcpListener::bind("127.0.0.1:0").await?, TcpListener::bind("127.0.0.1:0").await?);
    let client = MultiplexedClient::handshake(TcpStream::connect(front.local_addr()?).await?).await?;
    let relay = tokio::spawn(relay(front, TcpStream::connect(back.local_addr()?).await?));
    let (tcp, peer) = back.accept().await?;
    let consul = Server::builder().method("Status.Leader", async |_, (): ()| Ok("10.0.0.1:8300")).build();
    let consul = tokio::spawn(consul.serve(tcp, peer));

    assert_eq!(client.call::<String>("Relay.Hello", "you").await?, "hello you");
    let error = client.call::<()>("Status.Nope", &()).await.unwrap_err();
    assert_eq!(error.to_string(), "rpc: can't find method Status.Nope");
    assert_eq!(client.call::<String>("Status.Leader", &()).await?, "10.0.0.1:8300");
    consul.abort();
    assert!(relay.await?.is_err());
    Ok(())
}

#[test]
fn the_readme_shows_this_program() {
    let program = include_str!("main.rs").split_once('\n').unwrap().1.split_once("\n#[cfg(test)]").unwrap().0;
    assert!(include_str!("../../README.md").contains(program));
}
