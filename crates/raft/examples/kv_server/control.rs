//! Requests of the driver and their replies, each a line of JSON.
use std::{collections::BTreeMap, io, sync::Arc};

use bytes::Bytes;
use proconsul_raft::{Change, Configuration, Entry, Server};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

use crate::{Failure, Node, machine::State};

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "lowercase")]
enum Request {
    Status,
    Bootstrap { servers: Vec<Member> },
    Set { key: String, value: String, extensions: String },
    Get { key: String },
    Add { server: Member },
    Demote { server: Member },
    Remove { server: Member },
    Transfer { server: Member },
    Snapshot,
    Restore { index: u64, count: u64, bytes: usize },
    State,
    Entries { index: u64, count: u64 },
}

#[derive(Deserialize, Serialize)]
struct Member {
    id: String,
    address: String,
    voter: bool,
}

impl From<Member> for Server {
    fn from(Member { id, address, voter }: Member) -> Self {
        Self { id, address, voter }
    }
}

pub(crate) async fn serve(mut stream: TcpStream, node: &Node) -> io::Result<()> {
    let (from, mut to) = stream.split();
    let mut lines = BufReader::new(from).lines();
    while let Some(line) = lines.next_line().await? {
        let reply = answer(&line, node).await.unwrap_or_else(|error| json!({"error": error.to_string()}));
        to.write_all(format!("{reply}\n").as_bytes()).await?;
    }
    Ok(())
}

async fn answer(line: &str, node: &Node) -> Result<Value, Failure> {
    let Node { raft, machine } = node;
    let done = |()| json!({});
    Ok(match serde_json::from_str(line)? {
        Request::Status => status(node),
        Request::Bootstrap { servers } => raft
            .bootstrap(Configuration { servers: servers.into_iter().map(Server::from).collect() })
            .await
            .map(done)?,
        Request::Set { key, value, extensions } => {
            let (position, _) = raft.propose(format!("{key}={value}").into(), extensions.into()).await?;
            json!({"index": position.index})
        }
        Request::Get { key } => {
            raft.confirm().await?;
            json!({"value": String::from_utf8_lossy(&machine.get(&key))})
        }
        Request::Add { server } => raft.change(Change::Add(server.into())).await.map(done)?,
        Request::Demote { server } => raft.change(Change::Demote(server.id)).await.map(done)?,
        Request::Remove { server } => raft.change(Change::Remove(server.id)).await.map(done)?,
        Request::Transfer { server } => raft.transfer(Some(&server.id)).await.map(done)?,
        Request::Snapshot => raft.snapshot().await.map(drop).map(done)?,
        Request::Restore { index, count, bytes } => {
            let value = Bytes::from(vec![b'r'; bytes]);
            let values = (0..count).map(|number| (format!("restored/{number}").into(), value.clone())).collect();
            raft.restore(index, Arc::new(State { values, ..State::default() })).await.map(done)?
        }
        Request::State => {
            let (state, text) = (machine.state.lock().clone(), String::from_utf8_lossy);
            let values: BTreeMap<_, _> = state.values.iter().map(|(key, value)| (text(key), text(value))).collect();
            json!({"index": state.index, "chain": state.chain, "values": values})
        }
        Request::Entries { index, count } => {
            let entries = raft.entries(index.saturating_sub(count) + 1..index + 1).await?;
            json!({"entries": entries.iter().map(fields).collect::<Value>()})
        }
    })
}

fn status(Node { raft, machine }: &Node) -> Value {
    let view = raft.view();
    let member = |Server { id, address, voter }| Member { id, address, voter };
    let servers: Vec<_> = view.configuration.servers.iter().cloned().map(member).collect();
    let index = machine.state.lock().index;
    let replaced = *machine.replaced.lock();
    json!({"leads": raft.serves(), "term": view.term, "index": index, "replaced": replaced, "servers": servers})
}

fn fields(entry: &Entry) -> Value {
    let (seconds, nanos) = entry.appended_at.unix();
    json!({
        "index": entry.index, "term": entry.term, "kind": entry.kind, "seconds": seconds, "nanos": nanos,
        "data": format!("{:x}", entry.data), "extensions": format!("{:x}", entry.extensions),
    })
}
