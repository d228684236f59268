//! Defines what an application passes to this crate to build its gRPC server: services, settings and limits.
//!
//! In this crate, an application is a program that serves its own gRPC services through `proconsul-rpc`, as opposed to
//! a Consul server.
use std::sync::Arc;

use proconsul_layers::internal::RequestMemory;
use tokio::sync::watch;

use crate::{GrpcServerSettings, Handler};

/// A predicate on a service name and a method name. If it returns true, calls of that method run in their connection's
/// task, and no task is spawned for them.
pub type IsInline = Arc<dyn Fn(&str, &str) -> bool + Send + Sync>;

/// The services and settings of a gRPC server that is not Consul's. It is the argument of
/// [`for_application`](crate::surface::SurfaceExt::for_application).
#[derive(Default)]
#[allow(missing_debug_implementations, reason = "handlers have nothing to show")]
pub struct Application {
    /// The gRPC services, each with its full name. Their methods need not be declared in advance.
    pub services: Vec<(&'static str, Arc<dyn Handler>)>,
    /// The fallback handler for calls to a service that is not in `services`.
    pub unknown: Option<Arc<dyn Handler>>,
    /// The handler for HTTP requests that are not gRPC.
    pub plain_http: Option<Arc<dyn Handler>>,
    /// Settings of the connections.
    pub settings: GrpcServerSettings,
    /// The server-wide limit on the memory that buffered requests may use.
    pub memory: Arc<RequestMemory>,
    /// Selects the methods that run in their connection's task. With `None`, every call gets its own task.
    pub is_inline: Option<IsInline>,
    /// Each call's task holds a receiver of this channel, so a shutdown can wait until all of the tasks have ended.
    pub tasks: watch::Sender<()>,
}
