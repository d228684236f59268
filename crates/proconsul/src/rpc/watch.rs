//! `proconsul rpc call --watch`: repeats a query whenever its result changes.
use std::{
    hash::{BuildHasher, RandomState},
    time::Instant,
};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use proconsul_client::{
    WatchOptions,
    internal::{AnswerKind, Watching},
};
use proconsul_structs::query::QueryMeta;
use serde_json::Value;
use tokio::{
    signal::unix::{SignalKind, signal},
    time::sleep,
};

use super::{
    body::{self, Form},
    call::Call,
    exchange::Session,
};

/// Repeats the query until SIGINT or SIGTERM, or until the output is closed.
///
/// # Errors
/// The first query failed. A later failure is reported on the standard error, and the query is repeated after a pause.
pub(super) async fn run(call: Call<'_>) -> Result<()> {
    until_signal(watch(call)).await
}

/// Runs `work` until SIGINT or SIGTERM, which count as success.
pub(super) async fn until_signal(work: impl Future<Output = Result<()>>) -> Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        ended = work => ended,
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}

async fn watch(mut call: Call<'_>) -> Result<()> {
    let contents = Contents::of(call.row.reply)?;
    let random = RandomState::new();
    let mut watching = Watching::new(WatchOptions::default().backoff, false).with_wait(call.wait()?);
    let mut session = None;
    let mut has_answered = false;
    for turn in 0_u64.. {
        // The first query starts from the index in the request itself.
        let index = if has_answered { watching.index() } else { call.waits_after() };
        call.wait_after(index);
        let began = Instant::now();
        match ask(&call, &mut session, index).await {
            Ok(reply) => {
                has_answered = true;
                let (meta, content) = contents.parts(&reply, &random)?;
                if watching.answered(&meta, content, began.elapsed()) == AnswerKind::News && !call.print(&reply)? {
                    return Ok(());
                }
            }
            Err(error) if !has_answered => return Err(error),
            Err(error) => {
                session = None;
                watching.failed();
                let pause = watching.pause(random.hash_one(turn));
                eprintln!("Error: {error:#}; retrying in {:.1} s", pause.as_secs_f64());
                sleep(pause).await;
                continue;
            }
        }
        sleep(watching.pause(random.hash_one(turn))).await;
    }
    Ok(())
}

/// Makes one query, on the open connection or on a new one.
async fn ask<'a>(call: &Call<'a>, session: &mut Option<Session<'a>>, index: u64) -> Result<Bytes> {
    let request = call.encoded()?;
    call.in_time(index, async {
        let open = match session.take() {
            Some(open) => open,
            None => Session::open(call.arguments).await?,
        };
        session.insert(open).call(&request).await
    })
    .await
}

/// Splitter of a method's replies into metadata and content, to compare the latter.
struct Contents {
    reply: &'static str,
    /// Keys of a query's metadata, which differ from answer to answer.
    facts: Vec<&'static str>,
}

impl Contents {
    fn of(reply: &'static str) -> Result<Self> {
        let facts = body::fields("structs.QueryMeta").context("there is nothing known about the facts of a query")?;
        let Some(fields) = body::fields_of(body::shape(reply)?).filter(|fields| fields.get("Index").is_some()) else {
            bail!("{reply} has no Index to wait for the next with");
        };
        let facts = facts.fields.iter().map(|field| field.key).filter(|key| fields.get(key).is_some()).collect();
        Ok(Self { reply, facts })
    }

    /// Metadata of a reply, and a hash of its content. A server in Go writes maps in random order, which the hash leaves out.
    fn parts(&self, reply: &[u8], hasher: &RandomState) -> Result<(QueryMeta, u64)> {
        let unread = "the response cannot be read (--raw prints it as it came)";
        let meta: QueryMeta = proconsul_msgpack::from_slice(reply).context(unread)?;
        let Value::Object(mut fields) = body::decode(self.reply, reply, Form::Wire).context(unread)? else {
            bail!("the response has no fields")
        };
        fields.retain(|key, _| !self.facts.contains(&key.as_str()));
        Ok((meta, hasher.hash_one(fields)))
    }
}

impl Call<'_> {
    /// Sets the index after which the query waits for changes.
    fn wait_after(&mut self, index: u64) {
        if let Some(request) = self.request.as_object_mut() {
            request.insert("MinQueryIndex".to_owned(), index.into());
        }
    }
}
