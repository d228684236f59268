//! Retries of the gRPC calls that routes make, on client agents and on servers.
//!
//! Consul's service config (`agent/grpc-internal/client.go`) gives each call five attempts after a rate limit, and a read of peerings after
//! nearly every error. proconsul leaves out the errors that each attempt would get again, such as `ACL not found`.
use std::time::Duration;

use proconsul_agent::host::GrpcStatus;
use proconsul_backend::ErrorKind;
use proconsul_trace::Span;
use proconsul_types::{WireText, backoff::pause_after};
use tokio::time::sleep;

const ATTEMPTS_MAX: u32 = 5;

/// Each pause is random, up to a limit that doubles from the first of these times to the second.
const FIRST_PAUSE_MAX: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The reads in Consul's service config that a route calls, by the end of their path.
const RETRIED_READS: [&str; 2] = [".PeeringService/PeeringList", ".PeeringService/PeeringRead"];

/// Makes attempts at the method with this path, and returns the result of the last attempt.
pub(super) async fn with_retries<T, F>(path: &str, mut attempt: impl FnMut() -> F) -> Result<T, GrpcStatus>
where
    F: Future<Output = Result<T, GrpcStatus>>,
{
    for made in 1..ATTEMPTS_MAX {
        match attempt().await {
            Err(status) if is_retried(path, &status) => {}
            result => return result,
        }
        let pause = pause_after(made, FIRST_PAUSE_MAX, PAUSE_MAX).mul_f64(fastrand::f64());
        Span::child("pause before retry").instrument(sleep(pause)).await;
    }
    attempt().await
}

fn is_retried(path: &str, status: &GrpcStatus) -> bool {
    let GrpcStatus { message, .. } = status;
    match status.code_name() {
        // A server gives this text before any handler runs, so a write may be made again too.
        "ResourceExhausted" => message == WireText::RATE_LIMITED.as_str(),
        _ if !RETRIED_READS.iter().any(|end| path.ends_with(end)) => false,
        "Unavailable" => message != WireText::NO_SERVERS.as_str() && !WireText::is_token_limit(message.as_bytes()),
        "Canceled" | "DeadlineExceeded" | "Internal" => true,
        "Unknown" => !ErrorKind::of(message.as_bytes()).is_acl_error() && is_about_leadership(message),
        _ => false,
    }
}

/// Returns true for the errors of an election, such as `No cluster leader` and `leadership lost while committing log`.
fn is_about_leadership(message: &str) -> bool {
    message.contains("leader") || message.contains(WireText::NOT_READY_FOR_CONSISTENT_READS.as_str())
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use proconsul_proto::methods::peering_service::{PeeringDelete, PeeringList, PeeringRead};
    use proconsul_types::GrpcMethod;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn reads_of_peerings_outlast_an_outage_and_writes_only_a_rate_limit() {
        let token_limit = format!("{} (limits.token_limits)", WireText::RATE_LIMITED);
        for (code, message, reads, writes) in [
            (2, "No cluster leader", 5, 1),
            (2, "Raft leader not found in server lookup mapping", 5, 1),
            (14, "connection reset", 5, 1),
            (8, WireText::RATE_LIMITED.as_str(), 5, 5),
            (8, &token_limit, 1, 1),
            (14, "No known Consul servers", 1, 1),
            (2, "ACL not found", 1, 1),
            (3, "a name is required", 1, 1),
        ] {
            let status = GrpcStatus::new(code, message);
            for (row, expected) in [(PeeringList::ROW, reads), (PeeringRead::ROW, reads), (PeeringDelete::ROW, writes)]
            {
                let mut attempts = 0;
                let attempt = || {
                    attempts += 1;
                    ready(Err::<(), _>(status.clone()))
                };
                assert_eq!(with_retries(row.path, attempt).await, Err(status.clone()));
                assert_eq!(attempts, expected, "{}: {status}", row.path);
            }
        }
    }
}
