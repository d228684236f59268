//! Two servers whose connections hold their bytes until a flush, as TLS does.
use std::{
    io,
    sync::{Arc, OnceLock},
};

use futures_util::future::BoxFuture;
use proconsul_raft::{Configuration, Connect, Options, Raft, Server, Stream, storage::FileSystem};
use proconsul_testkit::Buffering;

use crate::{
    lab::{soon, until},
    machine::Machine,
};

/// Dials the other server.
struct Network {
    seed: u64,
    peer: OnceLock<Raft>,
}

impl Connect for Network {
    fn connect<'a>(&'a self, _: &'a str, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        let ((near, far), peer, seed) = (tokio::io::duplex(4096), self.peer.get().unwrap().clone(), self.seed);
        tokio::spawn(async move { peer.serve(Buffering::new(far, seed)).await });
        Box::pin(async move { Ok(Box::new(Buffering::new(near, !seed)) as _) })
    }
}

#[tokio::test(start_paused = true)]
async fn entries_are_replicated_over_streams_that_buffer() {
    for seed in 0..4 {
        let folder = tempfile::tempdir().unwrap();
        let start = async |id: &str| {
            let (network, machine) = (Arc::new(Network { seed, peer: OnceLock::new() }), Arc::<Machine>::default());
            let options = Options::new(id, id, folder.path().join(id));
            (
                Raft::start(options, Arc::new(FileSystem), network.clone(), machine.clone()).await.unwrap(),
                network,
                machine,
            )
        };
        let ((a, of_a, _), (b, of_b, copy)) = (start("a").await, start("b").await);
        assert!(of_a.peer.set(b.clone()).is_ok() && of_b.peer.set(a.clone()).is_ok());
        let server = |id: &str, voter| Server { id: id.into(), address: id.into(), voter };
        a.bootstrap(Configuration { servers: vec![server("a", true), server("b", false)] }).await.unwrap();
        until(|| a.leads()).await;

        let commands = [1, 5000, 300_000, 1].map(|size| "x".repeat(size));
        for command in &commands {
            soon(a.propose(command.clone().into(), Default::default())).await.unwrap();
        }
        until(|| *copy.0.lock() == commands).await;
        tokio::join!(a.shutdown(), b.shutdown());
    }
}
