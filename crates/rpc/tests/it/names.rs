//! A DNS name with two addresses, of which the first is silent.
use std::{env, fs, net::SocketAddr, process::Command, time::Duration};

use proconsul_mux::{Dialler, Match};
use proconsul_rpc::Client;
use tokio::{
    net::{TcpSocket, TcpStream, lookup_host},
    time::timeout,
};

use crate::fixture::*;

/// Is set in the process that has its own `/etc/hosts`.
const HAS_OWN_HOSTS: &str = "PROCONSUL_TEST_HAS_OWN_HOSTS";

/// Runs this module's test again, in namespaces where `two.test` has two addresses.
fn run_with_own_hosts() {
    let hosts = tempfile::NamedTempFile::new().unwrap();
    fs::write(&hosts, "127.0.0.2 two.test\n127.0.0.3 two.test\n").unwrap();
    let mut again = Command::new("unshare");
    again.args(["-rm", "sh", "-c", r#"mount --bind "$0" /etc/hosts && exec "$@""#]).arg(hosts.path());
    again.arg(env::current_exe().unwrap()).args(["names::a_silent_address", "--ignored"]);
    let output = again.env(HAS_OWN_HOSTS, "1").env("RESOLV_MULTI", "on").output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
}

/// Returns a listener whose queue is full. Linux drops further SYNs, as if the machine were switched off.
async fn silent_host(address: SocketAddr) -> impl Sized {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(address).unwrap();
    let (listener, mut queued) = (socket.listen(1).unwrap(), Vec::new());
    while let Ok(connected) = timeout(Duration::from_millis(300), TcpStream::connect(address)).await {
        queued.push(connected.unwrap());
    }
    (listener, queued)
}

#[tokio::test]
#[ignore = "needs namespaces"]
async fn a_silent_address_does_not_hide_the_other_address_of_its_name() {
    if env::var_os(HAS_OWN_HOSTS).is_none() {
        return run_with_own_hosts();
    }
    let addresses = Vec::from_iter(lookup_host("two.test:0").await.unwrap());
    let server = Node::new("second").builder().bind(addresses[1]).await.unwrap();
    let port = server.address().port();
    let _silent = silent_host((addresses[0].ip(), port).into()).await;
    let name = format!("two.test:{port}");

    let connection = Dialler::new(Match::Byte(4)).connect(&name).await.unwrap();
    assert_eq!(connection.peer_addr(), server.address());

    let client = proconsul_router::Client::builder().servers([&name]).build().unwrap();
    assert_eq!(client.write::<String>("Lab.Name", &()).await.unwrap(), "second");

    // Here each address is a server of its own. A call that is not repeatable leaves the silent one too.
    let client = Client::builder().servers([&name]).balance(proconsul_rpc::Balance::FirstListed);
    let lab = LaboratoryClient::new(&client.build().await.unwrap());
    assert_eq!(lab.sleep(Duration::ZERO).await.unwrap(), "second");
}
