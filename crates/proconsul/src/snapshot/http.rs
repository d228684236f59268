//! Snapshots over the HTTP API.
use std::{
    io::{self, Read},
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame};
use tokio::time::timeout;

use super::{READ_BYTES, stream::IDLE_MAX};
use crate::api::{Client, Request};

const PATH: &str = "/v1/snapshot";

/// Hands each piece of a snapshot to `write`, and returns the snapshot's index.
pub(super) async fn save(
    client: &Client,
    datacenter: &str,
    stale: bool,
    mut write: impl FnMut(&[u8]) -> Result<()>,
) -> Result<u64> {
    let request = Request::get(PATH).with("dc", datacenter).switch("stale", stale);
    let mut download = timeout(IDLE_MAX, client.download(request)).await.with_context(silence)??;
    while let Some(piece) = timeout(IDLE_MAX, download.next()).await.with_context(silence)?? {
        write(&piece)?;
    }
    Ok(download.index())
}

pub(super) async fn restore(client: &Client, datacenter: &str, file: impl Read + Send + 'static) -> Result<()> {
    let has_advanced = Arc::new(AtomicBool::new(false));
    let upload = Upload { file: Box::new(file), has_advanced: has_advanced.clone() };
    let mut response = pin!(client.json(Request::put(PATH).with("dc", datacenter).stream(upload.boxed_unsync())));
    loop {
        match timeout(IDLE_MAX, &mut response).await {
            Err(_) if has_advanced.swap(false, Ordering::Relaxed) => {}
            outcome => return Ok(outcome.with_context(silence)?.map(drop)?),
        }
    }
}

fn silence() -> String {
    format!("the agent has neither sent nor accepted anything for {IDLE_MAX:?}")
}

/// A file as the body of a request. Reading blocks the command's only thread, which has nothing else to do.
struct Upload {
    file: Box<dyn Read + Send>,
    has_advanced: Arc<AtomicBool>,
}

impl Body for Upload {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let mut piece = vec![0; READ_BYTES];
        let length = self.file.read(&mut piece)?;
        piece.truncate(length);
        self.has_advanced.store(true, Ordering::Relaxed);
        Poll::Ready((length > 0).then(|| Ok(Frame::data(piece.into()))))
    }
}
