//! Measures the availability of a cluster. It watches a key, and once a second it reads that key and writes
//! `KEY-written`.
//!
//! `cargo run -p proconsul-client --example probe -- 10.0.0.1:8300,10.0.0.2:8300 KEY dc1`
//!
//! It prints `watch VALUE` for each change, and `read SECONDS OUTCOME` or `write SECONDS OUTCOME` for each call. The token is
//! `CONSUL_HTTP_TOKEN`. `CONSUL_CACERT` turns TLS on, with `CONSUL_CLIENT_CERT` and `CONSUL_CLIENT_KEY`.
//! `cargo xtask faults matrix` reads this output.
use std::{env, time::Duration};

use anyhow::Result;
use proconsul_client::{
    AskQuery, CallError, Client, Cluster, ClusterOptions, Options, SharedToken, Transport,
    structs::{
        kvs::{DirEntry, KeyRequest, KvOp, KvsRequest},
        methods::kvs,
    },
};
use proconsul_tls::{Policy, Settings, Tls};
use tokio::{
    task::JoinSet,
    time::{Instant, interval, timeout},
};

const PERIOD: Duration = Duration::from_secs(1);
const DEADLINE: Duration = Duration::from_secs(3);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut arguments = env::args().skip(1);
    let servers = arguments.next().unwrap_or_else(|| "127.0.0.1:8300".to_owned());
    let key = arguments.next().unwrap_or_else(|| "example/probe".to_owned());
    let datacenter = arguments.next().unwrap_or_else(|| "dc1".to_owned());

    let token = env::var("CONSUL_HTTP_TOKEN").ok().map(SharedToken::new);
    let options = ClusterOptions { client: Options { token, ..Options::default() }, ..ClusterOptions::default() };
    let cluster = Cluster::discover(servers.split(','), transport(&datacenter)?, options).await?;
    let request = KeyRequest { key: key.as_str().into(), ..KeyRequest::default() }.stale();

    // Each call is a task, so that a call that hangs does not delay the next call.
    let mut tasks = JoinSet::new();
    tasks.spawn(watch(cluster.client().clone(), request.clone()));
    let mut ticks = interval(PERIOD);
    loop {
        ticks.tick().await;
        tasks.spawn(read(cluster.client().clone(), request.clone()));
        tasks.spawn(write(cluster.client().clone(), format!("{key}-written")));
        while let Some(finished) = tasks.try_join_next() {
            finished?;
        }
    }
}

fn transport(datacenter: &str) -> Result<Transport> {
    let Some(ca_file) = env::var_os("CONSUL_CACERT") else { return Ok(Transport::Plain) };
    let internal_rpc = Policy {
        ca_file: Some(ca_file.into()),
        cert_file: env::var_os("CONSUL_CLIENT_CERT").map(Into::into),
        key_file: env::var_os("CONSUL_CLIENT_KEY").map(Into::into),
        verify_outgoing: true,
        verify_server_hostname: true,
        ..Policy::default()
    };
    Ok(Transport::type_byte(Tls::load(Settings { internal_rpc, ..Settings::default() })?, datacenter))
}

async fn watch(client: Client, request: KeyRequest) {
    let mut watch = client.watch::<kvs::Get>(request);
    loop {
        match watch.next().await {
            Ok(reply) => {
                for entry in reply.entries.iter().flatten() {
                    println!("watch {}", String::from_utf8_lossy(entry.value.as_deref().unwrap_or_default()));
                }
            }
            Err(error) => eprintln!("{}", error.in_full()),
        }
    }
}

async fn read(client: Client, request: KeyRequest) {
    report("read", Box::pin(client.call::<kvs::Get>(&request))).await;
}

async fn write(client: Client, key: String) {
    let dir_ent = DirEntry { key: key.into(), ..DirEntry::default() };
    let request = KvsRequest { op: KvOp::Set, dir_ent, ..KvsRequest::default() };
    report("write", Box::pin(client.call::<kvs::Apply>(&request))).await;
}

async fn report<T>(kind: &str, call: impl Future<Output = Result<T, CallError>>) {
    let began = Instant::now();
    let outcome = match timeout(DEADLINE, call).await {
        Ok(Ok(_)) => "ok".to_owned(),
        Ok(Err(error)) => error.in_full().to_string(),
        Err(_) => "timed out".to_owned(),
    };
    println!("{kind} {:.3} {outcome}", began.elapsed().as_secs_f64());
}
