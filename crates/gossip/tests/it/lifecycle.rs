//! Starting and stopping a member on real sockets.
use std::{net::SocketAddr, sync::atomic::Ordering::Relaxed, time::Duration};

use proconsul_gossip::{
    Config, Event, EventError, KeyOperation, Pool, PoolError, PoolOptions, QueryError, QueryOptions, SerfConfig, Tags,
};
use proconsul_testkit::{PATIENCE, until};
use tokio::{io::AsyncReadExt, net::TcpListener, sync::mpsc::Receiver, time::timeout};

const HOUR: Duration = Duration::from_secs(3600);

fn options(bind: SocketAddr) -> PoolOptions {
    PoolOptions { bind, advertise: None, snapshot: None, rejoin_after_leave: false, label: "test" }
}

fn any_port() -> PoolOptions {
    options(([127, 0, 0, 1], 0).into())
}

/// Starts a member whose commands do not time out during a test.
async fn start(name: &str, options: PoolOptions) -> Result<(Pool, Receiver<Event>), PoolError> {
    let memberlist = Config { stream_timeout: HOUR, gossip_interval: HOUR, ..Config::lan() };
    Pool::start(SerfConfig::new(name, Tags::new(), memberlist), options).await
}

#[tokio::test]
async fn a_member_does_not_start_with_an_unspecified_address_to_advertise() {
    for (bind, advertise) in [
        ("0.0.0.0:0", None),
        ("[::]:0", None),
        ("127.0.0.1:0", Some("0.0.0.0")),
        ("127.0.0.1:0", Some("::ffff:0.0.0.0")),
    ] {
        let options =
            PoolOptions { advertise: advertise.map(|ip| ip.parse().unwrap()), ..options(bind.parse().unwrap()) };
        let error = start("a", options).await.unwrap_err();
        assert!(
            matches!(error, PoolError::UnspecifiedAddress(_)) && error.to_string().contains("`advertise`"),
            "{error}"
        );
    }
}

/// The runtime has one thread, so none of the old member's tasks runs before the new member binds the port.
#[tokio::test]
async fn the_port_is_free_as_soon_as_a_member_is_shut_down_or_dropped() {
    let (first, _events) = start("a", any_port()).await.unwrap();
    let (other, _events) = start("b", any_port()).await.unwrap();
    other.join(&[first.address().to_string()], false).await.unwrap();
    first.shut_down();
    let (second, _events) = start("a", options(first.address())).await.unwrap();
    drop(second);
    start("a", options(first.address())).await.unwrap();
}

#[tokio::test]
async fn a_member_that_is_dropped_while_it_rejoins_frees_its_port() {
    let (silent, directory) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), tempfile::tempdir().unwrap());
    let snapshot = directory.path().join("snapshot");
    std::fs::write(&snapshot, format!("alive: b {}\n", silent.local_addr().unwrap())).unwrap();
    let (pool, _events) = start("a", PoolOptions { snapshot: Some(snapshot), ..any_port() }).await.unwrap();
    let (_unanswered, address) = (timeout(PATIENCE, silent.accept()).await.unwrap(), pool.address());
    drop(pool);
    start("a", options(address)).await.unwrap();
}

#[tokio::test]
async fn a_shutdown_ends_waiting_commands_and_fails_later_ones() {
    let (pool, mut events) = start("a", any_port()).await.unwrap();
    // A second member that never answers keeps the listing of keys open.
    let (other, _events) = start("b", any_port()).await.unwrap();
    pool.join(&[other.address().to_string()], false).await.unwrap();
    other.shut_down();
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addresses = [silent.local_addr().unwrap().to_string()];
    let query = QueryOptions { timeout: Some(HOUR), ..QueryOptions::default() };
    let commands = async || {
        let (joined, asked, listed) = tokio::join!(
            pool.join(&addresses, false),
            pool.ask("load", b"", &query),
            pool.change_keys(KeyOperation::List, b"", 0)
        );
        assert!(joined.unwrap_err().to_string().contains("shut down"));
        assert_eq!((asked.unwrap_err(), listed.unwrap_err()), (QueryError::ShutDown, QueryError::ShutDown));
    };
    let shutting_down = async {
        let (mut stream, _) = silent.accept().await.unwrap();
        tokio::join!(biased; pool.leave(), async { pool.shut_down() });
        // The stream of the join is closed too.
        stream.read_to_end(&mut Vec::new()).await.unwrap();
    };
    timeout(PATIENCE, async { tokio::join!(commands(), shutting_down) }).await.unwrap();

    timeout(PATIENCE, commands()).await.unwrap();
    assert_eq!(pool.fire_event("deploy", b"", false), Err(EventError::ShutDown));
    timeout(PATIENCE, async { while events.recv().await.is_some() {} }).await.unwrap();
}

/// The runtime has one thread, so all packets wait in the socket before the member reads the first one.
#[tokio::test]
async fn a_member_handles_every_packet_of_a_backlog() {
    const PACKETS: u64 = 100;
    let (member, _events) = start("a", any_port()).await.unwrap();
    let sender = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    for _ in 0..PACKETS {
        sender.send_to(&[0xff], member.address()).unwrap();
    }
    let received = || member.counters().udp_received_bytes.load(Relaxed);
    until("all packets", async || received() == PACKETS).await;
}
