//! Clients that were given their servers by name leave a server that has no leader, if another server has one.
use std::time::Duration;

use futures_util::future::BoxFuture;
use proconsul_client::{
    AskQuery, Client, Dialler, Io, Options,
    structs::{
        kvs::{KeyRequest, KvsRequest},
        methods::kvs,
    },
};
use proconsul_mux::{Route, driver::dial::DialError};
use tokio::time::timeout;

use crate::fake_cluster::{FakeCluster, Fault, World};

const SEC: Duration = Duration::from_secs(1);
const NAMES: [&str; 3] = ["0", "1", "2"];

/// Servers with a state each. The index and the content of each are its position plus 5.
#[derive(Clone)]
struct Servers([FakeCluster; 3]);

impl Servers {
    fn new() -> Self {
        Self([5, 6, 7].map(|index| FakeCluster::new(World { index, content: index })))
    }

    fn client(&self) -> Client {
        Client::lazy(NAMES, self.clone(), Options { random: || 0, ..Options::default() })
    }
}

impl Dialler for Servers {
    fn dial<'a>(&'a self, server: &'a str, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        self.0[server.parse::<usize>().unwrap()].dial(server, route)
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_moves_only_to_a_server_that_has_a_leader() {
    for (cut_off, expected) in [(0, None), (1, Some(6)), (2, Some(7)), (3, None)] {
        let servers = Servers::new();
        let mut watch = servers.client().watch::<kvs::Get>(KeyRequest::default().wait(600 * SEC));
        assert_eq!(watch.next().await.unwrap().query_meta.index, 5);
        assert!(timeout(30 * SEC, watch.next()).await.is_err());
        servers.0[..cut_off].iter().for_each(FakeCluster::cut_off);
        let next = timeout(7 * SEC, watch.next()).await.ok().map(|reply| reply.unwrap().query_meta.index);
        assert_eq!(next, expected, "{cut_off} servers are cut off");
        assert_eq!(servers.0[1].dialled().is_empty(), cut_off == 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_found_no_leader_goes_to_a_server_that_has_one() {
    let servers = Servers::new();
    servers.0[0].cut_off();
    servers.0[0].always(Some(Fault::Answers("No cluster leader")));
    servers.client().call::<kvs::Apply>(&KvsRequest::default()).await.unwrap();
    assert_eq!(servers.0[1].written() + servers.0[2].written(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_datacenter_that_is_down_is_reported_without_a_retry() {
    let servers = Servers::new();
    servers.0[0].always(Some(Fault::Answers("Remote DC has no server currently reachable")));
    assert_eq!(servers.client().call::<kvs::Get>(&KeyRequest::default()).await.unwrap_err().attempts, 1);
}
