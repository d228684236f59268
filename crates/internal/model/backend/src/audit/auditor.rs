//! Writes the two audit events of a request: one at its start, and one at its completion.
use std::{fmt, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use metrics::Counter;
use proconsul_structs::Token;
use proconsul_types::internal::metric;

use crate::audit::{Auth, CallRecord, FreeFormSecrets, Request, Secrecy};

/// Time for which a request waits for the record of its token, which a client agent may have to fetch from a server.
pub(crate) const IDENTIFY_TIME_MAX: Duration = Duration::from_secs(1);

/// The destination of events. Clones are cheap.
#[derive(Clone)]
pub struct AuditLog {
    write: Arc<dyn Fn(Vec<u8>) + Send + Sync>,
    events: Counter,
}

impl AuditLog {
    /// Passes each event to `write`, as one line with its line end. `write` runs within requests, so it must not block.
    pub fn new(write: impl Fn(Vec<u8>) + Send + Sync + 'static) -> Self {
        Self { write: Arc::new(write), events: metrics::counter!(metric::AUDIT_EVENTS.name) }
    }
}

impl fmt::Debug for AuditLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuditLog").finish_non_exhaustive()
    }
}

/// A log, and the means to name the token of a request. Clones are cheap.
#[derive(Clone)]
pub struct Auditor {
    log: AuditLog,
    identify: Arc<dyn Fn(Token) -> BoxFuture<'static, Auth> + Send + Sync>,
    pub(crate) secrecy: Arc<dyn Fn(&str) -> Secrecy + Send + Sync>,
    pub(crate) free_form: Arc<FreeFormSecrets>,
}

impl Auditor {
    /// Creates an auditor that names tokens by `identify`.
    pub fn new(log: AuditLog, identify: impl Fn(Token) -> BoxFuture<'static, Auth> + Send + Sync + 'static) -> Self {
        Self { log, identify: Arc::new(identify), secrecy: Arc::new(|_| Secrecy::Unknown), free_form: Arc::default() }
    }

    /// Also hides the secrets of other tokens than the caller's. `secrecy` must not wait.
    #[must_use]
    pub fn with_secrecy(
        self,
        free_form: Arc<FreeFormSecrets>,
        secrecy: impl Fn(&str) -> Secrecy + Send + Sync + 'static,
    ) -> Self {
        Self { secrecy: Arc::new(secrecy), free_form, ..self }
    }

    /// Writes the first event of a request. Run the handler afterwards, because it may delete its own token.
    pub async fn start(&self, token: Token, request: Request) -> Operation {
        let record = CallRecord::new(self, request);
        record.note_token(&token);
        record.start().await;
        Operation(record)
    }

    /// Names a token; `None`: no server has resolved it in time.
    pub(crate) async fn identify(&self, token: Token) -> Option<Auth> {
        let auth = tokio::time::timeout(IDENTIFY_TIME_MAX, (self.identify)(token)).await.ok()?;
        (!auth.accessor_id.is_empty() || auth != Auth::unresolved()).then_some(auth)
    }

    pub(crate) fn write(&self, line: Vec<u8>) {
        self.log.events.increment(1);
        (self.log.write)(line);
    }
}

impl fmt::Debug for Auditor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Auditor").finish_non_exhaustive()
    }
}

/// A request between its two events. If it is dropped, the second event has the status `cancelled`: the client has gone, and a write may
/// have been applied.
#[derive(Debug)]
#[must_use]
pub struct Operation(CallRecord);

impl Operation {
    /// Writes the second event. A token that was unresolved at the start gets one more lookup, so that a slow server does not hide who
    /// has made a request that it then served.
    pub async fn complete(self, status: &str) {
        self.0.complete(status).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use parking_lot::Mutex;
    use serde_json::{Value, json};

    use super::*;

    /// Returns an auditor whose first `silent` lookups never end, and its events.
    fn auditor(silent: usize) -> (Auditor, Arc<Mutex<Vec<Value>>>) {
        let events = Arc::new(Mutex::new(Vec::new()));
        let written = Arc::clone(&events);
        let log = AuditLog::new(move |line| {
            assert_eq!(line.iter().position(|byte| *byte == b'\n'), Some(line.len() - 1));
            written.lock().push(serde_json::from_slice::<Value>(&line).unwrap());
        });
        let lookups = AtomicUsize::new(0);
        let identify = move |_| -> BoxFuture<'static, Auth> {
            match lookups.fetch_add(1, Relaxed) < silent {
                true => Box::pin(std::future::pending()),
                false => Box::pin(async { Auth::without_record("a1", "deploy\n\"job\"") }),
            }
        };
        (Auditor::new(log, identify), events)
    }

    #[tokio::test]
    async fn a_request_has_two_events_in_enterprises_format() {
        let (auditor, events) = auditor(0);
        let request = Request { operation: "GET".into(), endpoint: "/v1/kv/a\n".into(), ..Request::default() };
        auditor.start(Token::new("secret"), request).await.complete("200").await;
        let [start, complete] = &events.lock().clone()[..] else { panic!("two events") };
        assert_ne!(start["payload"]["id"], complete["payload"]["id"]);
        assert_eq!(
            (&start["payload"]["stage"], &start["payload"]["response"]),
            (&json!("OperationStart"), &Value::Null)
        );
        let expected = json!({
            "created_at": complete["created_at"],
            "event_type": "audit",
            "payload": {
                "id": complete["payload"]["id"],
                "version": "1",
                "type": "HTTPEvent",
                "timestamp": complete["created_at"],
                "auth": {"accessor_id": "a1", "description": "deploy\n\"job\"", "create_time": "0001-01-01T00:00:00Z"},
                "request": {"operation": "GET", "endpoint": "/v1/kv/a\n", "remote_addr": "", "user_agent": "", "host": ""},
                "response": {"status": "200"},
                "stage": "OperationComplete",
            },
        });
        assert_eq!(*complete, expected);
    }

    #[tokio::test(start_paused = true)]
    async fn a_token_that_is_resolved_late_is_named_in_the_second_event() {
        let (auditor, events) = auditor(1);
        auditor.start(Token::new("secret"), Request::default()).await.complete("200").await;
        let names: Vec<_> = events.lock().iter().map(|event| event["payload"]["auth"]["accessor_id"].clone()).collect();
        assert_eq!(names, ["", "a1"]);
    }

    #[tokio::test]
    async fn a_request_whose_client_goes_is_completed_as_cancelled() {
        let (auditor, events) = auditor(0);
        drop(auditor.start(Token::default(), Request::default()).await);
        assert_eq!(events.lock()[1]["payload"]["response"]["status"], "cancelled");
    }
}
