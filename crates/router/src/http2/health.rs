//! Client-side health checking. It calls `grpc.health.v1.Health/Watch` for the server as a whole, and for each service that the client
//! calls.
//!
//! Source: gRFC A17.
use std::{
    future::poll_fn,
    pin::Pin,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use futures_util::future::BoxFuture;
use http::{Request, Response, header};
use http_body::Body as _;
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    task::AbortHandle,
    time::{sleep, sleep_until, timeout, timeout_at},
};
use tonic::{Code, Status, body::Body};

use super::{
    Http2Settings,
    answer::{self, AnswerBody, PREFIX_BYTES},
    connection::{Connection, Shared},
    connections::{Connections, OnHealth},
    transport::GrpcRequest,
};
use crate::{
    Backoff, Cause,
    cause::origin::status_of_cause,
    liveness::{SILENCE, now},
};

/// Backoff before a failed health watch is restarted.
const RESTART: Backoff = Backoff { first: Duration::from_secs(1), most: Duration::from_secs(120) };
/// Maximum number of gRPC health `Watch` streams on a connection. Any further service counts as healthy if its server as a whole is
/// healthy.
const WATCHES_MAX: usize = 16;
/// Health watches may use at most the connection's limit of concurrent streams divided by this number.
const STREAMS_PER_WATCH: usize = 4;
/// Maximum size of a `HealthCheckResponse` message.
const REPORT_BYTES_MAX: usize = 127;
/// Protobuf tag of `status`, the only field of a `HealthCheckResponse`.
const STATUS_TAG: u8 = 0x08;
/// The status of a `HealthCheckResponse` whose `status` field is absent.
const UNKNOWN: u8 = 0;
const SERVING: u8 = 1;
const NOT_SERVING: u8 = 2;
/// The gRPC health status with which a server reports that it does not know the service whose health the client has asked for.
const SERVICE_UNKNOWN: u8 = 3;

/// The `grpc.health.v1.Health/Watch` streams that run on one connection, one for each watched service.
#[derive(Debug, Default)]
pub(crate) struct HealthWatches(Mutex<Watches>);

#[derive(Debug, Default)]
struct Watches {
    running: Vec<HealthWatch>,
    is_stopped: bool,
}

#[derive(Debug)]
struct HealthWatch {
    service: Box<str>,
    /// Whether the service is serving according to its latest health report, or `None` before the first report.
    is_serving: watch::Receiver<Option<bool>>,
    /// Until this time, calls wait for the watch's first report. After it, they go ahead without a report.
    expected: Instant,
    task: AbortHandle,
}

impl Drop for HealthWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl HealthWatches {
    pub(crate) fn stop(&self) {
        *self.0.lock() = Watches { running: Vec::new(), is_stopped: true };
    }

    pub(crate) fn count(&self) -> usize {
        self.0.lock().running.len()
    }

    /// Returns the name that is reported as unhealthy: `service`, or the empty name for the whole server. Returns `None` if neither is
    /// unhealthy.
    ///
    /// This starts any missing watches, and waits briefly for their first reports. A server without a health service counts as serving.
    pub(crate) async fn not_serving<'s>(
        &self,
        service: &'s str,
        connection: &Connection,
        server: &Arc<Connections>,
    ) -> Option<&'s str> {
        let mut unreported = Vec::new();
        for name in ["", service] {
            let mut watches = self.0.lock();
            let Some(watch) = watches.find_or_start(name, connection, server) else { continue };
            match *watch.is_serving.borrow() {
                Some(false) => return Some(name),
                None if now() < watch.expected => unreported.push((name, watch.is_serving.clone(), watch.expected)),
                Some(true) | None => {}
            }
        }
        for (name, mut reports, expected) in unreported {
            drop(Box::pin(timeout_at(expected.into(), reports.wait_for(Option::is_some))).await);
            if *reports.borrow() == Some(false) {
                return Some(name);
            }
        }
        None
    }
}

impl Watches {
    fn find_or_start(
        &mut self,
        service: &str,
        connection: &Connection,
        server: &Arc<Connections>,
    ) -> Option<&HealthWatch> {
        if let Some(at) = self.running.iter().position(|watch| *watch.service == *service) {
            return self.running.get(at);
        }
        let limit = WATCHES_MAX.min(connection.streams_max() / STREAMS_PER_WATCH);
        if self.is_stopped || self.running.len() >= limit {
            return None;
        }
        // Encode the `HealthCheckRequest` by hand: gRPC's five-byte prefix, the tag of field 1, the name's length, and the name. With both
        // lengths below 128, each is one byte and also valid ASCII, so the message can be built as a `String`.
        let length = u8::try_from(service.len()).ok().filter(|length| *length < 126)?;
        let message = [0, 0, 0, 0, length + 2, 0x0a, length].into_iter().map(char::from).chain(service.chars());
        let (reports, is_serving) = watch::channel(None);
        let watcher = Watcher {
            call: HealthCall { shared: Arc::clone(&connection.shared), server: Arc::downgrade(server) },
            settings: Arc::clone(&server.settings),
            service: service.into(),
            message: message.collect(),
            on_health: Arc::clone(&server.on_health),
            reports,
        };
        let task = proconsul_budget::standby::spawn(watcher.run()).abort_handle();
        let expected = now() + SILENCE + connection.handshake * 2;
        self.running.push(HealthWatch { service: service.into(), is_serving, expected, task });
        self.running.last()
    }
}

/// A function that sends the request of a health watch. It adds what the client's other calls carry, such as a token, and then passes the
/// request to the [`HealthCall`] in the request's extensions.
pub type HealthCaller = Arc<dyn Fn(Request<Body>) -> BoxFuture<'static, Result<Response<Body>, Status>> + Send + Sync>;

/// A handle that sends a `grpc.health.v1.Health/Watch` request on the very connection whose health is being watched. It is stored in that
/// request's `http::Extensions`.
#[derive(Clone)]
pub struct HealthCall {
    shared: Arc<Shared>,
    server: Weak<Connections>,
}

impl HealthCall {
    /// Sends the request on the watched connection, without retries.
    ///
    /// # Errors
    /// There is no response, or the response is not a gRPC response.
    pub async fn send(self, request: Request<Body>) -> Result<Response<Body>, Status> {
        let failed = |cause: Cause| status_of_cause(cause, true);
        let (parts, body) = request.into_parts();
        let request = GrpcRequest::new(parts, body);
        let block = request.encode_head(
            &self.shared,
            &*self.server.upgrade().ok_or(Cause::Closed).map_err(failed)?,
            &request.parts,
            0,
        )?;
        let (head, reader) = request.exchange(&self.shared, block, &mut None, None, || ()).await.map_err(failed)?;
        request.reject_page(&head).map_err(failed)?;
        Ok(head.map(|()| Body::new(AnswerBody::new(reader, None, request.deadline))))
    }
}

impl std::fmt::Debug for HealthCall {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HealthCall").finish_non_exhaustive()
    }
}

/// The background task that runs one gRPC health `Watch` stream, and publishes its reports.
struct Watcher {
    call: HealthCall,
    settings: Arc<Http2Settings>,
    service: Box<str>,
    /// The encoded `HealthCheckRequest`, including gRPC's length prefix.
    message: String,
    on_health: OnHealth,
    reports: watch::Sender<Option<bool>>,
}

impl Watcher {
    /// Runs the gRPC health `Watch` call, and restarts it whenever its stream ends, for example at a proxy's time limit.
    ///
    /// If the stream had reported a health status, that status stays in effect in between. A server that does not implement `Watch` counts
    /// as serving, and is not asked again.
    async fn run(self) {
        let mut failures = 0_u32;
        loop {
            let began = now();
            let mut decoder = HealthReports::default();
            let status = self.follow(&mut decoder).await.err();
            if status.as_ref().is_some_and(|status| status.code() == Code::Unimplemented) {
                self.publish(true);
                return;
            }
            if decoder.status.is_some() {
                failures = 0;
                sleep_until((began + RESTART.first).into()).await;
            } else {
                tracing::debug!(?status, "a health watch has ended without a report");
                // tonic-health ends the watch of a name that it does not know, where other servers report `SERVICE_UNKNOWN`.
                let is_unknown_name = status.is_some_and(|status| status.code() == Code::NotFound);
                self.publish(self.is_healthy(if is_unknown_name { SERVICE_UNKNOWN } else { UNKNOWN }));
                failures = failures.saturating_add(1);
                sleep(RESTART.pause(failures, fastrand::u64(..))).await;
            }
        }
    }

    /// Returns true if calls may go to a server with this status.
    fn is_healthy(&self, status: u8) -> bool {
        match status {
            SERVING => true,
            NOT_SERVING => false,
            // If the server does not know this service, only the server's overall health counts, which has a separate watch.
            SERVICE_UNKNOWN if !self.service.is_empty() => true,
            // gRFC A17 treats every status but `SERVING` as unhealthy. Follow it only if the user has asked for health checks of all
            // servers. The default watch must not take calls away from a server because of an unclear status.
            _ => !self.settings.watches_health_of_all_servers,
        }
    }

    /// Publishes a health report: first to the load balancer, and then to the calls that are waiting for a report on this connection.
    fn publish(&self, is_serving: bool) {
        (self.on_health)(&self.service, is_serving);
        self.reports.send_replace(Some(is_serving));
    }

    /// Makes one `Watch` call, and publishes each report until the stream ends.
    async fn follow(&self, decoder: &mut HealthReports) -> Result<(), Status> {
        let request = Request::post("/grpc.health.v1.Health/Watch")
            .header(header::CONTENT_TYPE, "application/grpc")
            .extension(self.call.clone())
            .body(Body::new(self.message.clone()))
            .map_err(|error| Status::internal(error.to_string()))?;
        let response = match &self.settings.health_caller {
            Some(caller) => caller(request),
            None => Box::pin(self.call.clone().send(request)),
        };
        let response = timeout(self.settings.connect_timeout, response).await;
        let (head, mut body) = response.map_err(|_| answer::deadline_exceeded(false))??.into_parts();
        let mut status = Status::from_header_map(&head.headers);
        while let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await.transpose()? {
            if let Some(data) = frame.data_ref() {
                decoder.feed(data).ok_or_else(|| Status::internal("a health report is compressed or too large"))?;
                if let Some(status) = decoder.status {
                    self.publish(self.is_healthy(status));
                }
            }
            status = frame.trailers_ref().and_then(Status::from_header_map).or(status);
        }
        status.map_or(Ok(()), Err)
    }
}

/// Decodes a stream of `HealthCheckResponse`, which has one field.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct HealthReports {
    partial: Vec<u8>,
    /// The gRPC health status in the latest `HealthCheckResponse`.
    status: Option<u8>,
}

impl HealthReports {
    /// Decodes the next bytes of the stream. Returns `None` if a message is compressed or too large.
    pub fn feed(&mut self, bytes: &[u8]) -> Option<()> {
        for byte in bytes {
            self.partial.push(*byte);
            match self.partial.split_first_chunk::<PREFIX_BYTES>() {
                Some((&[0, 0, 0, 0, length], message)) if usize::from(length) == message.len() => {
                    self.status = Some(if let [STATUS_TAG, status, ..] = message { *status } else { UNKNOWN });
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
            assert_eq!(reports.status, statuses.last().copied());
            assert_eq!(reports.feed(&[0, 0, 0, 1, 0]), None);
        }
    }
}
