//! Services in standard MessagePack, and their Python client.
use std::{collections::BTreeMap, process::Command};

use bytes::Bytes;
use proconsul_rpc::{Client, Result, Server, Streaming, Watched};
use serde::{Deserialize, Serialize};

use crate::{fixture::*, jobs::JobError};

/// Has what Consul's dialect cannot carry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Rare {
    wide: u128,
    keys: BTreeMap<i8, Bytes>,
    extension: Extension,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename = "_ExtStruct")]
struct Extension((i8, Bytes));

#[proconsul_rpc::service(standard_msgpack)]
trait Files {
    async fn rare(&self, rare: Rare) -> Result<Rare> {
        Ok(rare)
    }
    async fn swap(&self, name: String, content: Bytes) -> Result<(Bytes, String)> {
        Ok((content, name))
    }
    async fn numbers(&self, numbers: Vec<u8>) -> Result<Vec<u8>> {
        Ok(numbers)
    }
    #[rpc(typed_error)]
    async fn open(&self, number: usize) -> Result<(), JobError> {
        Err(JobError::Unknown(number))
    }
    async fn echo(&self, parts: Streaming<Bytes>) -> Result<Streaming<Bytes>> {
        Ok(parts)
    }
    #[rpc(watch)]
    async fn total(&self) -> Result<Watched<u128>>;
}

impl Files for Watched<u128> {
    async fn total(&self) -> Result<Watched<u128>> {
        Ok(self.clone())
    }
}

#[tokio::test(start_paused = true)]
async fn every_type_of_rmp_serde_works() {
    let total = Watched::new(u128::MAX);
    let files = FilesClient::mock(total.clone()).await.unwrap();
    let rare = Rare { wide: u128::MAX, keys: [(-1, "text".into())].into(), extension: Extension((5, "abc".into())) };
    assert_eq!(files.rare(rare.clone()).await.unwrap(), rare);
    assert_eq!(files.numbers(vec![1; 530_000]).await.unwrap().len(), 530_000);
    let mut changes = files.total();
    assert_eq!(changes.changed().await.unwrap(), u128::MAX);
    total.set(1 << 100);
    assert_eq!(changes.changed().await.unwrap(), 1 << 100);
}

#[tokio::test(start_paused = true)]
async fn depth_and_memory_are_limited() {
    use proconsul_msgpack::Value;
    let client = Client::mock(FilesServer::new(Watched::new(0))).await.unwrap();
    let deep = (0..200).fold(Value::Nil, |inner, _| Value::List(vec![inner]));
    assert_not_run(client.call::<()>("Files.Rare", &deep).await, "nested deeper");
    assert_not_run(client.call::<()>("Files.Rare", &vec![(); 530_000]).await, "too many");
    // With a Go string, a message is MessagePack, as from Python.
    let text = proconsul_msgpack::GoStr::default();
    assert_not_run(client.call::<()>("Files.Rare", &(&text, deep)).await, "decoded: it is nested deeper");
    assert_not_run(client.call::<()>("Files.Rare", &vec![text; 530_000]).await, "too many");
}

#[tokio::test]
#[ignore = "needs Python's msgpack"]
async fn a_python_client_tells_strings_from_bytes() {
    let python = std::env::var_os("PROCONSUL_PYTHON").unwrap_or_else(|| "python3".into());
    let server = Server::builder().service(FilesServer::new(Watched::new(0))).bind(ANY_PORT).await.unwrap();
    let mut command = Command::new(python);
    command.args(["examples/client.py", &server.address().to_string()]);
    let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
    let expected = "[b'text', 'a.txt']\n[0, 255]\n('there is no job 4', {'Unknown': 4})\n[b'one', b'two']\n";
    assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{output:?}");
}
