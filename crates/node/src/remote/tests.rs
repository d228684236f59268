//! Tests with paused time, against simulated servers that run the real handlers on a real state store.
mod cache; // cached reads and last replies
mod calls; // plain calls and blocking queries
mod cluster; // the simulated servers
mod retries; // every method beside Consul's agent
mod simulation; // agents under random faults
mod stalls; // subscriptions at a server that does not respond
mod tokens; // ACLs

use std::time::Duration;

use proconsul_backend::{Backend, CacheReport, CacheStatus, CallError, Callable, EncodedBackend, EncodedCall, Origin};
use proconsul_msgpack::from_bytes;
use proconsul_structs::{
    catalog::ServiceSpecificRequest,
    kvs::{DirEntry, KeyRequest, KvOp, KvsRequest},
    methods::{health, kvs},
    query::QueryOptions,
};
use tokio::time::{Instant, sleep};

use self::cluster::{Cluster, Condition};
use crate::remote::Remote;

const SECOND: Duration = Duration::from_secs(1);

fn cached() -> QueryOptions {
    QueryOptions { use_cache: true, allow_stale: true, ..QueryOptions::default() }
}

/// The options of a DNS lookup.
fn dns() -> QueryOptions {
    let (max_age, stale_if_error) = ((2 * SECOND).into(), (3600 * SECOND).into());
    QueryOptions { allow_stale: true, max_age, stale_if_error, ..QueryOptions::default() }
}

/// As [`dns`], but a last reply may have any age, so that only the token can keep it from being served.
fn of_any_age() -> QueryOptions {
    QueryOptions { max_age: Duration::ZERO.into(), ..dns() }
}

fn blocking(index: u64, seconds: u32, options: QueryOptions) -> QueryOptions {
    QueryOptions { min_query_index: index, max_query_time: (seconds * SECOND).into(), ..options }
}

async fn call<M: Callable>(remote: &Remote, request: M::Request) -> Result<(M::Reply, Option<CacheStatus>), CallError> {
    let (mut call, report) = (EncodedCall::new::<M>(Origin::local(), &request)?, CacheReport::default());
    call.cache_report = Some(report.clone());
    Ok((from_bytes(&remote.backend().call_encoded(call).await?).unwrap(), report.get()))
}

/// What a read of the service `web` returns.
#[derive(Debug, PartialEq)]
struct Web {
    instances: usize,
    index: u64,
    last_contact: Duration,
    status: Option<CacheStatus>,
}

async fn web(remote: &Remote, query_options: QueryOptions) -> Result<Web, CallError> {
    let request = ServiceSpecificRequest { service_name: "web".into(), query_options, ..Default::default() };
    let (reply, status) = call::<health::ServiceNodes>(remote, request).await?;
    let (index, last_contact) = (reply.query_meta.index, reply.query_meta.last_contact.positive().unwrap_or_default());
    Ok(Web { instances: reply.nodes.unwrap_or_default().len(), index, last_contact, status })
}

async fn put(remote: &Remote, key: &str) -> Result<bool, CallError> {
    let dir_ent = DirEntry { key: key.to_owned().into(), ..DirEntry::default() };
    remote
        .backend()
        .call::<kvs::Apply>(Origin::local(), KvsRequest { op: KvOp::Set, dir_ent, ..Default::default() })
        .await
}

/// Reads all keys, and returns the index.
async fn list(remote: &Remote, query_options: QueryOptions) -> Result<u64, CallError> {
    Ok(call::<kvs::List>(remote, KeyRequest { query_options, ..Default::default() }).await?.0.query_meta.index)
}

/// Returns a future's output with the simulated time that it took.
async fn timed<T>(future: impl Future<Output = T>) -> (T, Duration) {
    let began = Instant::now();
    (Box::pin(future).await, began.elapsed())
}
