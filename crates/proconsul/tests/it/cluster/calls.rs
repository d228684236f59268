//! Reads and writes of keys at one server, without retries, and a load of writes.
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::Result;
use parking_lot::Mutex;
use proconsul_netrpc::client::Client;
use proconsul_structs::{
    kvs::{DirEntry, IndexedDirEntries, KeyRequest, KvOp, KvsRequest},
    query::QueryOptions,
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{io::AsyncWriteExt, net::TcpStream, runtime, time::timeout};

use super::servers::{Node, eventually, until};

/// Time limit of a call. It frees writers that wait for a paused server.
const CALL_TIME_MAX: Duration = Duration::from_secs(3);
/// Number of writers at each server.
const WRITERS: usize = 3;
/// Pause between two writes of a writer, which leaves the servers most of the machine.
const PACE: Duration = Duration::from_millis(15);

/// Consistency of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Read {
    Stale,
    Default,
    Consistent,
}

pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(future)
}

fn call<Reply: DeserializeOwned>(at: SocketAddr, method: &str, request: &impl Serialize) -> Result<Reply> {
    let exchange = async {
        let mut tcp = TcpStream::connect(at).await?;
        tcp.set_nodelay(true)?;
        tcp.write_all(&[0]).await?;
        Ok(Client::new(tcp).call(method, request).await?)
    };
    block_on(async { timeout(CALL_TIME_MAX, exchange).await? })
}

pub(crate) fn put(at: SocketAddr, key: &str, value: &str) -> Result<()> {
    let dir_ent = DirEntry { key: key.into(), value: Some(value.to_owned().into()), ..DirEntry::default() };
    call::<bool>(at, "KVS.Apply", &KvsRequest { op: KvOp::Set, dir_ent, ..KvsRequest::default() }).map(drop)
}

/// Repeats a write until it is acknowledged. The value is the key.
#[track_caller]
pub(crate) fn write(node: &Node, key: &str) {
    eventually("a write is acknowledged", || put(node.address, key, key));
}

/// All keys with their values.
pub(crate) fn list(node: &Node, read: Read) -> Result<BTreeMap<String, String>> {
    let query_options = QueryOptions {
        allow_stale: read == Read::Stale,
        require_consistent: read == Read::Consistent,
        ..QueryOptions::default()
    };
    let reply: IndexedDirEntries =
        call(node.address, "KVS.List", &KeyRequest { query_options, ..KeyRequest::default() })?;
    let value = |entry: &DirEntry| String::from_utf8_lossy(entry.value.as_deref().unwrap_or_default()).into_owned();
    Ok(reply.entries.iter().flatten().map(|entry| (entry.key.to_string(), value(entry))).collect())
}

/// Asserts that the first answer that is no error has the key.
#[track_caller]
pub(crate) fn assert_has(node: &Node, read: Read, key: &str) {
    assert!(eventually("a read is answered", || list(node, read)).contains_key(key), "a {read:?} read lacks {key}");
}

/// Writers at every server, each write with a new key. They end when this is dropped.
pub(crate) struct Load {
    acknowledged: Arc<Mutex<Vec<String>>>,
    ended: Arc<AtomicBool>,
    writers: Vec<JoinHandle<()>>,
}

impl Load {
    pub(crate) fn on(nodes: &[Node]) -> Self {
        let mut load = Self { acknowledged: Arc::default(), ended: Arc::default(), writers: Vec::new() };
        for (writer, at) in nodes.iter().flat_map(|node| [node.address; WRITERS]).enumerate() {
            let (acknowledged, ended) = (Arc::clone(&load.acknowledged), Arc::clone(&load.ended));
            load.writers.push(thread::spawn(move || {
                for number in (0_u64..).take_while(|_| !ended.load(Ordering::Relaxed)) {
                    let key = format!("{writer}/{number}");
                    if put(at, &key, &key).is_ok() {
                        acknowledged.lock().push(key);
                    }
                    thread::sleep(PACE);
                }
            }));
        }
        load
    }

    /// Waits for more acknowledgements than there are writes in flight, and returns the last key.
    #[track_caller]
    pub(crate) fn progress(&self) -> String {
        let count = || self.acknowledged.lock().len();
        let wanted = count() + 8 * self.writers.len();
        until("writes are acknowledged", count, |count| *count >= wanted);
        self.acknowledged.lock().last().expect("there are some").clone()
    }

    /// Ends the load, and asserts that every server has every acknowledged write.
    pub(crate) fn verify(mut self, nodes: &[Node]) {
        self.ended.store(true, Ordering::Relaxed);
        self.writers.drain(..).for_each(|writer| writer.join().expect("no panic"));
        write(&nodes[0], "end");
        let acknowledged = self.acknowledged.lock();
        for node in nodes {
            let stored = eventually("the last write arrives", || {
                let stored = list(node, Read::Stale)?;
                anyhow::ensure!(stored.contains_key("end"));
                Ok(stored)
            });
            let lost: Vec<_> = acknowledged.iter().filter(|key| stored.get(*key) != Some(key)).collect();
            assert!(lost.is_empty(), "{} lacks {lost:?}", node.address);
        }
        println!("{} acknowledged writes, none lost", acknowledged.len());
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.ended.store(true, Ordering::Relaxed);
    }
}
