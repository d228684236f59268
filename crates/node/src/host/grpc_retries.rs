//! Retries of the unary gRPC calls that an agent makes for its HTTP API and its proxies, on client agents and on servers.
use futures_util::TryFutureExt;
use proconsul_agent::host::GrpcStatus;
use proconsul_router::internal::with_agent_retries;
use tonic::Status;

/// Makes attempts at the method with this path, and returns the result of the last one. `attempt` is told whether it is a retry.
pub(super) async fn with_retries<T: Send, F>(
    path: &str,
    mut attempt: impl FnMut(bool) -> F + Send,
) -> Result<T, GrpcStatus>
where
    F: Future<Output = Result<T, GrpcStatus>> + Send,
{
    let as_status = |failure: GrpcStatus| Status::new(i32::from(failure.code).into(), failure.message);
    let result = with_agent_retries(path, |is_retry| attempt(is_retry).map_err(as_status)).await;
    result.map_err(|status| GrpcStatus::new(status.code() as u8, status.message()))
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use proconsul_proto::methods::peering_service::{PeeringDelete, PeeringList, PeeringRead};
    use proconsul_types::{GrpcMethod, WireText};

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
            (2, "no peering is named leader", 1, 1),
            (9, "peering must be enabled to use this endpoint", 1, 1),
            (3, "a name is required", 1, 1),
        ] {
            let status = GrpcStatus::new(code, message);
            for (row, expected) in [(PeeringList::ROW, reads), (PeeringRead::ROW, reads), (PeeringDelete::ROW, writes)]
            {
                let mut attempts = 0;
                let attempt = |is_retry| {
                    assert_eq!(is_retry, attempts > 0);
                    attempts += 1;
                    ready(Err::<(), _>(status.clone()))
                };
                assert_eq!(with_retries(row.path, attempt).await, Err(status.clone()));
                assert_eq!(attempts, expected, "{}: {status}", row.path);
            }
        }
    }
}
