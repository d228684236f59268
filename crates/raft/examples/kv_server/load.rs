//! Callers in the server's own process, which each make one call after the other.
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use proconsul_raft::Error;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::{Failure, Node};

/// Number of keys that are written or read in turn.
const KEYS: u64 = 10_000;

/// Extent of a load. It ends with `count` calls or after `millis`.
#[derive(Clone, Copy, Deserialize)]
pub(crate) struct Load {
    callers: usize,
    count: u64,
    millis: u64,
    /// Length of the values that are written.
    pub(crate) bytes: usize,
}

#[derive(Clone)]
pub(crate) enum Call {
    Write(String),
    ConsistentRead,
}

impl Load {
    pub(crate) async fn run(self, node: &Node, call: Call) -> Result<Value, Failure> {
        let (begun, calls) = (Instant::now(), Arc::new(AtomicU64::new(0)));
        let end = begun + Duration::from_millis(self.millis);
        let callers: JoinSet<_> =
            (0..self.callers).map(|_| self.caller(node.clone(), call.clone(), calls.clone(), end)).collect();
        let results = callers.join_all().await;
        let seconds = begun.elapsed().as_secs_f64();
        let mut all = results.into_iter().collect::<Result<Vec<_>, _>>()?.concat();
        all.sort_unstable();
        let percentile =
            |rank: usize| all.get(all.len() * rank / 100).map(Duration::as_secs_f64).ok_or("no call was made");
        Ok(
            json!({"count": all.len(), "seconds": seconds, "p50_seconds": percentile(50)?, "p99_seconds": percentile(99)?}),
        )
    }

    async fn caller(self, node: Node, call: Call, calls: Arc<AtomicU64>, end: Instant) -> Result<Vec<Duration>, Error> {
        let mut latencies = Vec::new();
        loop {
            let (number, now) = (calls.fetch_add(1, Relaxed), Instant::now());
            if number >= self.count || now > end {
                return Ok(latencies);
            }
            let key = format!("load/{}", number % KEYS);
            match &call {
                Call::Write(value) => drop(node.raft.propose([&key, "=", value].concat().into(), Bytes::new()).await?),
                Call::ConsistentRead => drop(node.raft.confirm().await.map(|()| node.machine.get(&key))?),
            }
            latencies.push(now.elapsed());
        }
    }
}
