//! `/debug/pprof/`. There is no Go runtime to profile, so the profiles show what the operating system knows: CPU time by thread, and
//! resident memory by kind. They have no call stacks.
mod pprof; // the file format of `go tool pprof`
mod usage; // threads and memory of this process

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use http::{HeaderValue, StatusCode, header};
use proconsul_agent::host::Access;
use serde_json::json;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, sleep},
};

use self::usage::Threads;
use super::PLAIN_TEXT;
use crate::{
    error::{Error, Result},
    request::Request,
    response::Response,
};

/// Beginning of the paths of the profiles.
pub(super) const PATH: &str = "/debug/pprof/";

/// Longest duration of a CPU profile or a trace.
const SECONDS_MAX: u64 = 300;

/// Time between two samples of a trace.
const TRACE_INTERVAL: Duration = Duration::from_millis(250);

const INDEX: &str = "\
profile    CPU time by thread, over ?seconds (default 30)
heap       resident memory by kind
goroutine  number of threads by name, and of tasks
trace      CPU usage by thread over ?seconds (default 1), in Chrome's trace format
";

/// As in Go, a process records one CPU profile and one trace at a time.
static PROFILING: Semaphore = Semaphore::const_new(1);
static TRACING: Semaphore = Semaphore::const_new(1);

/// With ACLs, a profile needs `operator:read`. Without them, it needs `enable_debug`.
pub(super) async fn respond(request: &Request) -> Result<Response> {
    request.response_headers.lock().insert(header::VARY, HeaderValue::from_static("Accept-Encoding"));
    if !request.host().acl().enabled && !request.state.enable_debug.load(Relaxed) {
        return Ok(Response::status(StatusCode::NOT_FOUND));
    }
    if !request.rights().await.is_ok_and(|rights| rights.allows(Access::OperatorRead)) {
        request.response_headers.lock().insert(header::CONTENT_TYPE, PLAIN_TEXT);
        return Ok(Response::status(StatusCode::FORBIDDEN));
    }
    let file = match request.path.get(PATH.len()..).unwrap_or_default() {
        b"" => return Ok(Response::text(INDEX)),
        b"profile" => {
            let (duration, _only_one) = (duration(request, 30)?, exclusively(&PROFILING)?);
            let before = Threads::read().await;
            sleep(duration).await;
            pprof::encode("cpu", "nanoseconds", &Threads::read().await.nanoseconds_since(&before), duration)
        }
        b"heap" | b"allocs" => pprof::encode("inuse_space", "bytes", &usage::memory().await, Duration::ZERO),
        b"goroutine" => {
            let mut counts = Threads::read().await.counts();
            counts.insert("tasks".to_owned(), tokio::runtime::Handle::current().metrics().num_alive_tasks() as u64);
            pprof::encode("goroutine", "count", &counts, Duration::ZERO)
        }
        b"trace" => {
            let (duration, _only_one) = (duration(request, 1)?, exclusively(&TRACING)?);
            trace(duration).await
        }
        _ => return Err(Error::not_found("Unknown profile\n")),
    };
    // A recording may have outlasted its token.
    request.rights().await?.demand(Access::OperatorRead).map_err(|denied| Error::forbidden(denied.text))?;
    Ok(Response::bytes("application/octet-stream", file))
}

/// Reads `?seconds`. As in Go, a value that is no positive number stands for the default.
fn duration(request: &Request, default: u64) -> Result<Duration> {
    match request.uint_param("seconds").ok().flatten().filter(|seconds| *seconds > 0).unwrap_or(default) {
        seconds @ ..=SECONDS_MAX => Ok(Duration::from_secs(seconds)),
        _ => Err(Error::bad_request(format!("A profile lasts at most {SECONDS_MAX} seconds\n"))),
    }
}

fn exclusively(recording: &'static Semaphore) -> Result<SemaphorePermit<'static>> {
    recording.try_acquire().map_err(|_| Error::other("Another client is recording this profile; try again later\n"))
}

/// Samples the threads' CPU usage, as counter events of Chrome's trace format.
async fn trace(duration: Duration) -> Vec<u8> {
    let (began, mut before, mut events) = (Instant::now(), Threads::read().await, Vec::new());
    while began.elapsed() < duration {
        let at = began.elapsed();
        sleep(TRACE_INTERVAL).await;
        let (now, span) = (Threads::read().await, began.elapsed().saturating_sub(at).as_nanos() as f64);
        let cores = now.nanoseconds_since(&before).into_iter().map(|(name, used)| (name, used as f64 / span));
        let cores: serde_json::Value = cores.collect();
        events.push(json!({"name": "cores", "ph": "C", "pid": 1, "ts": at.as_micros() as u64, "args": cores}));
        before = now;
    }
    json!({"traceEvents": events}).to_string().into_bytes()
}
