//! The services of a program other than Consul, and what its whole server shares.
use std::sync::Arc;

use proconsul_layers::internal::RequestMemory;
use tokio::sync::watch;

use crate::{GrpcServerSettings, Handler};

/// Takes a service and a method, and returns true if its calls stay in their connection's task.
pub type IsInline = Arc<dyn Fn(&str, &str) -> bool + Send + Sync>;

/// The argument of [`for_application`](crate::surface::SurfaceExt::for_application).
#[derive(Default)]
#[allow(missing_debug_implementations, reason = "handlers have nothing to show")]
pub struct Application {
    /// Services by their names. They need no method table.
    pub services: Vec<(&'static str, Arc<dyn Handler>)>,
    /// Gets the calls of all other services.
    pub unknown: Option<Arc<dyn Handler>>,
    /// Gets the requests that are not gRPC.
    pub plain_http: Option<Arc<dyn Handler>>,
    /// Settings of the connections.
    pub settings: GrpcServerSettings,
    /// The server's bound on request bytes.
    pub memory: Arc<RequestMemory>,
    /// `None`: every call has its own task.
    pub is_inline: Option<IsInline>,
    /// The task of each call holds a receiver.
    pub tasks: watch::Sender<()>,
}
