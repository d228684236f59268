//! Writes, reads and lists keys, and updates a key with check-and-set.
//!
//! `cargo run -p proconsul-client --example keys -- 127.0.0.1:8300`
use anyhow::{Context, Result, ensure};
use proconsul_client::{Client, Transport};

#[tokio::main]
async fn main() -> Result<()> {
    let server = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:8300".to_owned());
    run(&Client::connect([server], Transport::Plain).await?).await
}

/// Runs the example, and deletes the keys that it has written.
pub(crate) async fn run(client: &Client) -> Result<()> {
    let kv = client.kv();
    kv.put("example/color", "green").await?;
    kv.put("example/size", "7").await?;

    // Check-and-set writes the key only if it has not changed since it was read.
    let index = kv.entry("example/color").await?.context("the key is gone")?.modify_index;
    ensure!(kv.cas("example/color", "blue", index).await?, "somebody else was faster");
    ensure!(!kv.cas("example/color", "red", index).await?, "a second change with the old index took place");

    for entry in kv.list("example/").await? {
        println!("{} = {:?}, changed at {}", entry.key, entry.value, entry.modify_index);
    }
    kv.delete("example/color").await?;
    kv.delete("example/size").await?;
    ensure!(kv.get("example/color").await?.is_none(), "the key is still there");
    Ok(())
}
