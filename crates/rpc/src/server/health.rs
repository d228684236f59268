//! The health statuses of a server without the feature `grpc`.
//!
//! With that feature, `HealthReporter` and `ServingStatus` are tonic-health's types. The types here have a subset of that API, so a program
//! still compiles when another crate of its build turns the feature on.
use std::{collections::BTreeSet, sync::Arc};

use parking_lot::RwLock;

/// The health of a server, or of one of its services.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServingStatus {
    /// The status is not known. Clients treat it as `Serving`.
    Unknown,
    /// The server or service is ready for calls.
    Serving,
    /// Clients prefer other servers.
    NotServing,
}

/// Sets the health statuses that a server reports to its clients. Clones set the same statuses.
#[derive(Clone, Debug, Default)]
pub struct HealthReporter {
    not_serving: Arc<RwLock<BTreeSet<String>>>,
}

impl HealthReporter {
    /// Creates a reporter for which the server and all its services are serving.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the status of a service, or of the whole server if the name is empty.
    pub async fn set_service_status<S: AsRef<str>>(&self, service_name: S, status: ServingStatus) {
        let (name, mut not_serving) = (service_name.as_ref(), self.not_serving.write());
        match status {
            ServingStatus::NotServing => not_serving.insert(name.to_owned()),
            ServingStatus::Serving | ServingStatus::Unknown => not_serving.remove(name),
        };
    }
}

/// Returns a function that takes a service name, and returns false while that service is `NOT_SERVING`. The empty name stands for the whole
/// server.
pub(super) fn overall_health(reporter: &HealthReporter) -> impl Fn(&str) -> bool + Send + Sync + use<> {
    let not_serving = Arc::clone(&reporter.not_serving);
    move |service| !not_serving.read().contains(service)
}
