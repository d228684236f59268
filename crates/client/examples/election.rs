//! Elects a leader among all processes that run this. The leader writes a key, and steps down after ten seconds.
//!
//! `cargo run -p proconsul-client --example election -- 127.0.0.1:8300 NODE alice`
use std::time::Duration;

use anyhow::{Result, bail};
use proconsul_client::{Client, Session, SessionOptions, Transport};

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [server, node, name] = &arguments[..] else { bail!("usage: election HOST:8300 NODE NAME") };
    let client = Client::connect([server], Transport::Plain).await?;
    campaign(&client, node, name, async { tokio::time::sleep(Duration::from_secs(10)).await }).await
}

/// A session belongs to a `node` of the catalog: any name that `consul members` lists.
pub(crate) async fn campaign(client: &Client, node: &str, name: &str, work: impl Future<Output = ()>) -> Result<()> {
    let session = Session::create(client, node, SessionOptions::default()).await?;
    let mut lock = session.lock("example/leader", name.to_owned()).await?; // waits until the lock is free

    // Each leader has a higher index than the leaders before it, so the index is a fencing token.
    println!("{name} leads since index {}", lock.index());
    client.kv().put(format!("example/terms/{}", lock.index()), name).await?;

    tokio::select! {
        () = work => lock.release().await?,
        () = lock.lost() => bail!("{name} has lost the lock, and another candidate may lead soon"),
    };
    Ok(session.close().await?)
}
