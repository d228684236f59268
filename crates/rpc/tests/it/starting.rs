//! What a server finds at its path, and a client whose server's name does not resolve.
use std::time::Duration;

use proconsul_rpc::Client;

use crate::fixture::*;

#[cfg(unix)]
#[tokio::test]
async fn bind_replaces_a_socket_that_refuses_connections_and_no_other_file() {
    let folder = tempfile::tempdir().unwrap();
    let bind =
        async |name: &str| Node::new("a").builder().bind(format!("unix://{}/{name}", folder.path().display())).await;
    drop(std::os::unix::net::UnixListener::bind(folder.path().join("socket")).unwrap());
    drop(std::os::unix::net::UnixListener::bind(folder.path().join("dead")).unwrap());
    std::os::unix::fs::symlink("dead", folder.path().join("link")).unwrap();
    std::fs::write(folder.path().join("file"), "data").unwrap();

    let _server = bind("socket").await.unwrap();
    for name in ["socket", "file", "link", "missing/socket"] {
        let error = bind(name).await.unwrap_err().to_string();
        assert!(error.contains("path") && !error.contains("port"), "{error}");
    }
    assert_eq!(std::fs::read_to_string(folder.path().join("file")).unwrap(), "data");
    let client = Client::connect(format!("unix://{}/socket", folder.path().display())).await.unwrap();
    assert_eq!(LaboratoryClient::new(&client).name().await.unwrap(), "a");
}

#[tokio::test]
async fn each_error_about_a_name_that_does_not_resolve_has_that_name() {
    // A label of more than 63 bytes fails in the resolver, without a query.
    let name = format!("{}.invalid:7000", "a".repeat(64));
    let builder = || Client::builder().servers([&name]).hold(Duration::ZERO);
    let error = builder().build().await.unwrap_err().to_string();
    assert!(error.contains(&name) && error.contains("start_empty"), "{error}");

    let client = builder().start_empty().build().await.unwrap();
    assert_not_run(LaboratoryClient::new(&client).name().await, &name);
    assert_not_run(query::<String>(client.channel(), "name").await, &name);
    let error = client.wait_for_connection(Duration::ZERO).await.unwrap_err().to_string();
    assert!(error.contains(&name) && error.contains("`servers`"), "{error}");
}
