//! Authorization that covers all of a server's traffic, and closes open streams when their permission is revoked.
//!
//! A layer cannot do this. Public paths, health checks and custom protocols bypass the layers, and a layer sees a stream only when the
//! stream opens. A guard checks everything except `Status.Ping` and the transport's own pings. `proconsul-mesh` uses a guard to enforce
//! intentions, Consul's rules for which services may call each other.
//!
//! Install a [`Guard`] with `ServerBuilder::guard`, which requires the features `grpc` and `tls`. A server with a guard also does the
//! following:
//!
//! - It denies every caller that has no client certificate.
//! - It does not upgrade HTTP/1 connections, so WebSocket does not work.
//! - It removes the header `x-forwarded-client-cert`, in which a caller could claim another identity.
//!
//! ```
//! use proconsul_rpc::{Denied, guard::{CallHead, Guard}};
//! use tokio::sync::watch;
//!
//! /// Admits one pinned certificate, until it is revoked.
//! struct Pinned {
//!     certificate: Vec<u8>,
//!     is_revoked: std::sync::atomic::AtomicBool,
//!     changes: watch::Sender<()>,
//! }
//!
//! impl Pinned {
//!     fn revoke(&self) {
//!         self.is_revoked.store(true, std::sync::atomic::Ordering::SeqCst);
//!         self.changes.send_replace(()); // Open streams are checked again, and end.
//!     }
//! }
//!
//! impl Guard for Pinned {
//!     fn identify(&self, certificate: &[u8]) -> Option<String> {
//!         (certificate == self.certificate).then(|| "shop".to_owned())
//!     }
//!
//!     fn check(&self, _service: &str, _call: Option<&dyn CallHead>) -> Result<(), Denied> {
//!         if self.is_revoked.load(std::sync::atomic::Ordering::SeqCst) { Err(Denied::new("revoked")) } else { Ok(()) }
//!     }
//!
//!     fn changes(&self) -> watch::Receiver<()> {
//!         self.changes.subscribe()
//!     }
//! }
//! ```
#[cfg(feature = "grpc")]
mod http; // gRPC and plain HTTP

use std::{borrow::Cow, future::pending, sync::Arc};

use futures_util::{FutureExt, future::select_all};
use proconsul_mux::driver::Stream;
use tokio::sync::watch;

#[cfg(feature = "grpc")]
pub(super) use self::http::{RequestKind, guarded_if};
use crate::{Context, Denied};

/// Decides which calling service may make which call. Its methods run in the connections' tasks, so they must not block.
pub trait Guard: Send + Sync {
    /// Returns the name of the calling service, given its verified client certificate in DER format. It is called once for each connection.
    /// `None` denies all calls on that connection.
    fn identify(&self, certificate: &[u8]) -> Option<String>;

    /// Authorizes a call from `service`, the name that [`identify`](Self::identify) has returned. For a custom protocol, `call` is `None`,
    /// and the decision covers the whole connection.
    ///
    /// The server calls this method before the layers. It calls the method again for open streams and watches whenever
    /// [`changes`](Self::changes) signals a change.
    ///
    /// # Errors
    /// Return [`Denied`] to deny the call. The caller gets its text, with `NotRun`, `PERMISSION_DENIED` or the HTTP status 403.
    fn check(&self, service: &str, call: Option<&dyn CallHead>) -> Result<(), Denied>;

    /// Returns a receiver that is notified whenever the results of [`check`](Self::check) may have changed.
    fn changes(&self) -> watch::Receiver<()>;
}

/// The method, path and headers of a call, as a [`Guard`] sees them. A net/rpc call to `Service.Method` appears as a `POST` to
/// `/Service/Method`, with its metadata as headers.
pub trait CallHead: Sync {
    /// Returns the HTTP method.
    fn verb(&self) -> &str;

    /// Returns the path as it was sent, without the query.
    fn path(&self) -> Cow<'_, str>;

    /// Returns all values of a header or a pseudo-header. `name` must be in lower case.
    fn header(&self, name: &str) -> Vec<Cow<'_, [u8]>>;
}

/// The server's guards as they apply to one connection.
///
/// Each guard is paired with the service name that it has derived from the client's certificate. If any guard has not recognized the
/// client, every call is denied.
pub(super) struct ConnectionGuard(pub(super) Vec<(Arc<dyn Guard>, Option<String>)>);

impl ConnectionGuard {
    /// Asks each guard to identify the client by its certificate. `io` is `None` for a connection that did not come from a listener, which
    /// has no certificate.
    #[cfg_attr(not(feature = "tls"), expect(unused_variables, reason = "only TLS has certificates"))]
    pub(super) fn new(guards: &[Arc<dyn Guard>], io: Option<&Stream>) -> Arc<Self> {
        #[cfg(feature = "tls")]
        let identify = |guard: &dyn Guard| guard.identify(io?.peer_certificates().first()?);
        #[cfg(not(feature = "tls"))]
        let identify = |_: &dyn Guard| None;
        Arc::new(Self(guards.iter().map(|guard| (Arc::clone(guard), identify(&**guard))).collect()))
    }

    pub(super) fn service(&self) -> Option<&str> {
        self.0.first()?.1.as_deref()
    }

    pub(super) fn check(&self, call: Option<&dyn CallHead>) -> Result<(), Denied> {
        self.0.iter().try_for_each(|(guard, service)| guard.check(service.as_deref().ok_or_else(unidentified)?, call))
    }

    /// Returns one receiver for each of the server's authorization policies (`Guard`s), which is notified when that policy's rules change.
    fn changes(&self) -> Vec<watch::Receiver<()>> {
        self.0.iter().map(|(guard, _)| guard.changes()).collect()
    }

    /// Waits until one of the server's authorization policies denies `call`, and returns the denial. It checks at once, and again whenever
    /// a policy's rules change.
    pub(super) async fn revoked(&self, call: Option<&dyn CallHead>) -> Denied {
        // Subscribe before the first check, so that a change between the check and the subscription cannot be missed.
        let mut changes = self.changes();
        loop {
            if let Err(denied) = self.check(call) {
                return denied;
            }
            if changes.is_empty() {
                return pending().await;
            }
            let (changed, position, _) = select_all(changes.iter_mut().map(|changes| changes.changed().boxed())).await;
            if changed.is_err() {
                changes.swap_remove(position);
            }
        }
    }
}

fn unidentified() -> Denied {
    Denied::new("the connection has no certificate of a known service")
}

impl Context {
    /// Returns the name of the calling service, as [`Guard::identify`] has derived it from the client certificate.
    ///
    /// It is always `Some` on a server that has joined the mesh with `proconsul-mesh`, and `None` on a server without a [`Guard`].
    ///
    /// ```
    /// fn greeting(context: &proconsul_rpc::Context) -> String {
    ///     format!("Hello, {}!", context.calling_service().unwrap_or("stranger"))
    /// }
    /// ```
    pub fn calling_service(&self) -> Option<&str> {
        self.caller.guard()?.service()
    }

    /// Checks this net/rpc call against the server's authorization policies (`Guard`s). It succeeds if the server has none.
    pub(super) fn authorize(&self) -> Result<(), Denied> {
        self.caller.guard().map_or(Ok(()), |guard| guard.check(Some(&NetRpcHead(self))))
    }

    /// Returns a future that completes when the caller loses its permission for this call, because the rules of an authorization policy
    /// (`Guard`) have changed.
    ///
    /// It never completes on a server without such a policy.
    pub(super) fn revoked(&self) -> impl Future<Output = Denied> + Send + Unpin + use<> {
        let Some(guard) = self.caller.guard().cloned() else { return pending().left_future() };
        let context = self.clone();
        async move { guard.revoked(Some(&NetRpcHead(&context))).await }.boxed().right_future()
    }
}

struct NetRpcHead<'c>(&'c Context);

impl CallHead for NetRpcHead<'_> {
    fn verb(&self) -> &str {
        "POST"
    }

    fn path(&self) -> Cow<'_, str> {
        let (service, method) = self.0.method().rsplit_once('.').unwrap_or_default();
        format!("/{service}/{method}").into()
    }

    fn header(&self, name: &str) -> Vec<Cow<'_, [u8]>> {
        let implied = match name {
            ":method" => return vec![self.verb().as_bytes().into()],
            ":path" => return vec![self.path().into_owned().into_bytes().into()],
            "x-consul-token" => self.0.token(),
            _ => None,
        };
        self.0.head.netrpc_metadata().values(name).chain(implied).map(|value| value.as_bytes().into()).collect()
    }
}
