//! The gRPC health service, which Consul's servers lack. It reports whether the server is serving, whether it is the leader, and whether
//! it is ready.
use tonic_health::{
    ServingStatus,
    pb::health_server::{Health as HealthService, HealthServer},
    server::{HealthReporter, health_reporter},
};

/// Health service name that serves while this server is the leader.
pub const LEADER: &str = "leader";
/// Health service name that serves while the cluster has a leader and this server answers every call.
pub const READY: &str = "ready";

/// Sets the health that every surface reports.
#[derive(Clone, Debug)]
pub struct Health {
    reporter: HealthReporter,
}

impl Health {
    /// Health of a serving server, and the service that reports it. [`LEADER`] and [`READY`] are unknown until the first [`Self::tell`].
    pub(crate) fn new() -> (Self, HealthServer<impl HealthService>) {
        let (reporter, service) = health_reporter();
        (Self { reporter }, service)
    }

    /// Sets [`LEADER`] and [`READY`]. Clients that watch get the changes.
    pub async fn tell(&self, leads: bool, is_ready: bool) {
        self.reporter.set_service_status(LEADER, status(leads)).await;
        self.reporter.set_service_status(READY, status(is_ready)).await;
    }

    /// Sets everything to `NOT_SERVING`, as the server stops.
    pub async fn stop(&self) {
        for service in ["", LEADER, READY] {
            self.reporter.set_service_status(service, ServingStatus::NotServing).await;
        }
    }
}

fn status(serves: bool) -> ServingStatus {
    if serves { ServingStatus::Serving } else { ServingStatus::NotServing }
}
