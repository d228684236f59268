//! Follows a server's `grpc.health.v1.Health/Watch`, for the server as a whole and for each service that is called.
use std::{future::poll_fn, sync::Arc, time::Instant};

use bytes::Bytes;
use http::{HeaderValue, Method, Uri, header};
use parking_lot::Mutex;
use proconsul_http2::{client::Piece, hpack};
use tokio::{sync::watch, time::timeout_at};

use super::{
    answer::PREFIX_BYTES,
    connection::{Connection, OwnedTask, Shared},
    connections::Connections,
};
use crate::liveness::{SILENCE, now};

/// Most watches on a connection. Further services have the health of their server.
const WATCHES_MAX: usize = 16;
/// A connection spends at most one in so many of its streams on watches.
const STREAMS_PER_WATCH: usize = 4;
/// Size of the largest report.
const REPORT_BYTES_MAX: usize = 127;
/// Field 1 with the value `NOT_SERVING`.
const NOT_SERVING: [u8; 2] = [0x08, 2];

/// The watches of one connection.
#[derive(Debug, Default)]
pub(super) struct HealthWatches(Mutex<Watches>);

#[derive(Debug, Default)]
struct Watches {
    running: Vec<HealthWatch>,
    is_stopped: bool,
}

#[derive(Debug)]
struct HealthWatch {
    service: Box<str>,
    /// `None`: there is no report yet.
    is_serving: watch::Receiver<Option<bool>>,
    /// Calls wait until then for the first report.
    expected: Instant,
    _task: OwnedTask,
}

impl HealthWatches {
    pub(super) fn stop(&self) {
        *self.0.lock() = Watches { running: Vec::new(), is_stopped: true };
    }

    pub(super) fn count(&self) -> usize {
        self.0.lock().running.len()
    }

    /// Returns false if the server or this service reports `NOT_SERVING`. A server without a health service is serving.
    pub(super) async fn is_serving(&self, service: &str, connection: &Connection, server: &Connections) -> bool {
        let mut is_serving = true;
        let mut unreported = Vec::new();
        for name in ["", service] {
            let mut watches = self.0.lock();
            let Some(watch) = watches.find_or_start(name, connection, server) else { continue };
            match *watch.is_serving.borrow() {
                Some(reported) => is_serving &= reported,
                None if now() < watch.expected => unreported.push((watch.is_serving.clone(), watch.expected)),
                None => {}
            }
        }
        for (mut reports, expected) in unreported {
            drop(Box::pin(timeout_at(expected.into(), reports.wait_for(Option::is_some))).await);
            is_serving &= reports.borrow().unwrap_or(true);
        }
        is_serving
    }
}

impl Watches {
    fn find_or_start(&mut self, service: &str, connection: &Connection, server: &Connections) -> Option<&HealthWatch> {
        if let Some(at) = self.running.iter().position(|watch| *watch.service == *service) {
            return self.running.get(at);
        }
        let limit = WATCHES_MAX.min(connection.streams_max() / STREAMS_PER_WATCH);
        if self.is_stopped || self.running.len() >= limit {
            return None;
        }
        // A length below 128 is one byte in protobuf.
        let length = u8::try_from(service.len()).ok().filter(|length| *length < 128)?;
        let message = [&[0, 0, 0, 0, length + 2, 0x0a, length], service.as_bytes()].concat();
        let mut block = Vec::new();
        server.put_target(&mut block, &Method::POST, &Uri::from_static("/grpc.health.v1.Health/Watch"));
        hpack::put_field(&mut block, &header::CONTENT_TYPE, &HeaderValue::from_static("application/grpc"));
        let (reports, is_serving) = watch::channel(None);
        let shared = Arc::clone(&connection.shared);
        let task = OwnedTask::spawn(async move {
            follow(shared, block, message.into(), &reports).await;
            reports.send_replace(Some(true));
        });
        let expected = now() + SILENCE + connection.handshake * 2;
        self.running.push(HealthWatch { service: service.into(), is_serving, expected, _task: task });
        self.running.last()
    }
}

/// Publishes each report until the stream ends or fails.
async fn follow(
    shared: Arc<Shared>,
    block: Vec<u8>,
    mut message: Bytes,
    reports: &watch::Sender<Option<bool>>,
) -> Option<()> {
    let (mut writer, mut reader) = shared.open(|frames| frames.extend(block)).ok()?;
    writer.is_complete = poll_fn(|cx| writer.poll_send(&mut message, cx)).await;
    drop(writer);
    reader.head().await.ok()?;
    let mut decoder = HealthReports::default();
    loop {
        let Ok(Piece::Data(data)) = poll_fn(|cx| reader.poll_body(cx)).await else { return None };
        decoder.feed(&data)?;
        reports.send_replace(decoder.is_serving);
    }
}

/// Decodes a stream of `HealthCheckResponse`, which has one field.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct HealthReports {
    partial: Vec<u8>,
    is_serving: Option<bool>,
}

impl HealthReports {
    /// Takes the next bytes of the stream. `None`: a message is compressed or too large.
    pub fn feed(&mut self, bytes: &[u8]) -> Option<()> {
        for byte in bytes {
            self.partial.push(*byte);
            match self.partial.split_first_chunk::<PREFIX_BYTES>() {
                Some((&[0, 0, 0, 0, length], message)) if usize::from(length) == message.len() => {
                    self.is_serving = Some(!message.starts_with(&NOT_SERVING));
                    self.partial.clear();
                }
                Some((&[0, 0, 0, 0, length], _)) if usize::from(length) <= REPORT_BYTES_MAX => {}
                Some(_) => return None,
                None => {}
            }
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_report_counts_wherever_reads_end() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let statuses: Vec<_> = (0..random.usize(..6)).map(|_| random.u8(..4)).collect();
            let encode = |status: &u8| if *status == 0 { vec![0; 5] } else { vec![0, 0, 0, 0, 2, 0x08, *status] };
            let bytes: Vec<_> = statuses.iter().flat_map(encode).collect();
            let mut reports = HealthReports::default();
            bytes.chunks(random.usize(1..9)).for_each(|chunk| reports.feed(chunk).unwrap());
            assert_eq!(reports.is_serving, statuses.last().map(|status| *status != 2));
            assert_eq!(reports.feed(&[0, 0, 0, 1, 0]), None);
        }
    }
}
