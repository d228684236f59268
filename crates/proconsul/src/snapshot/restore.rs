//! `proconsul snapshot restore`.

use std::io::Read;

use anyhow::{Context, Result};
use proconsul_structs::snapshot::SnapshotOp;
use serde_json::json;

use super::{READ_BYTES, RestoreArguments, http, open, stream::Stream, verify};
use crate::print;

pub(super) async fn run(arguments: &RestoreArguments, json: bool) -> Result<()> {
    let meta = verify(&arguments.file, "Verifying")?;
    if let Some(client) = arguments.server.http()? {
        let (file, bar) = open(&arguments.file, "Restoring")?;
        let restored = http::restore(&client, arguments.server.tls.dc().unwrap_or_default(), file).await;
        bar.done();
        restored?;
    } else {
        restore(arguments).await?;
    }
    if json {
        print::value(&json!({"File": arguments.file, "Index": meta.index, "ID": meta.id}), true);
    } else {
        print::line("Restored snapshot");
    }
    Ok(())
}

async fn restore(arguments: &RestoreArguments) -> Result<()> {
    let mut stream = Stream::open(&arguments.server, SnapshotOp::RESTORE, false).await?;
    let sent = send(&mut stream, arguments).await;
    // A server that refuses may close while we still send. Its answer, if there is one, has the reason.
    match (sent, stream.answer().await) {
        (_, Ok(_)) => Ok(()),
        (Err(not_sent), Err(error)) if error.is::<super::NoAnswer>() => Err(not_sent),
        (_, Err(error)) => Err(error),
    }
}

async fn send(stream: &mut Stream, arguments: &RestoreArguments) -> Result<()> {
    let (mut file, bar) = open(&arguments.file, "Restoring")?;
    let mut piece = vec![0; READ_BYTES];
    loop {
        let read = file.read(&mut piece).context("failed to read the file")?;
        if read == 0 {
            break;
        }
        stream.send(&piece[..read]).await?;
    }
    bar.done();
    stream.finish().await
}
