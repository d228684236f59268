//! Contexts for tests that call a handler directly.
use std::sync::{Arc, LazyLock};

use proconsul_types::Stop;
use tokio::sync::watch;

use super::{
    Caller,
    guard::{CallHead, ConnectionGuard, Guard},
};
use crate::{Context, Denied, context::RequestHead};

/// A stop signal that never fires, for test contexts.
static NO_STOP: LazyLock<watch::Sender<Stop>> = LazyLock::new(|| watch::Sender::new(Stop::No));

/// A guard that allows every call. `with_calling_service` needs it, because a context stores the calling service's name together with a
/// guard.
struct AllowAll;

impl Guard for AllowAll {
    fn identify(&self, _: &[u8]) -> Option<String> {
        None
    }

    fn check(&self, _: &str, _: Option<&dyn CallHead>) -> Result<(), Denied> {
        Ok(())
    }

    fn changes(&self) -> watch::Receiver<()> {
        watch::Sender::new(()).subscribe()
    }
}

impl Context {
    /// Creates the context of a call to `method` from `127.0.0.1:0`, so that a test can call a handler directly. For a gRPC
    /// or an HTTP handler, insert it into the request's extensions.
    ///
    /// ```
    /// let context = proconsul_rpc::Context::for_test("Billing.Charge");
    /// assert_eq!(context.token(), None);
    /// assert!(!context.is_stopping());
    /// ```
    pub fn for_test(method: &'static str) -> Self {
        let head = RequestHead::NetRpc { method, token: None, metadata: Default::default() };
        Self { head, caller: Caller(None), is_repeatable: false, deadline: None, values: Vec::new() }
    }

    /// Replaces the [token](Self::token) of a context [for a test](Self::for_test).
    ///
    /// ```
    /// let context = proconsul_rpc::Context::for_test("Billing.Charge").with_token("secret");
    /// assert_eq!(context.token(), Some("secret"));
    /// ```
    #[must_use]
    pub fn with_token(mut self, secret: &str) -> Self {
        match &mut self.head {
            RequestHead::NetRpc { token, .. } => *token = Some(Arc::new(secret.into())),
            #[cfg(feature = "grpc")]
            RequestHead::Grpc { .. } => return self.with_metadata(super::TOKEN_KEY, secret),
        }
        self
    }

    /// Sets a value of the [metadata](Self::metadata) of a context [for a test](Self::for_test).
    ///
    /// ```
    /// let context = proconsul_rpc::Context::for_test("Billing.Charge").with_metadata("tenant", "bakery");
    /// assert_eq!(context.metadata("tenant"), Some("bakery"));
    /// ```
    #[must_use]
    pub fn with_metadata(mut self, key: &str, value: &str) -> Self {
        // Put the new value first, because `Context::metadata` returns the first value of a key.
        match &mut self.head {
            RequestHead::NetRpc { metadata, .. } => {
                *metadata = [(key, value)].into_iter().chain(metadata.entries()).collect()
            }
            #[cfg(feature = "grpc")]
            RequestHead::Grpc { metadata, .. } => {
                if let (Ok(key), Ok(value)) = (key.parse(), value.parse()) {
                    metadata.insert(0, (key, value));
                }
            }
        }
        self
    }

    /// Sets the [calling service](Self::calling_service) of a context [for a test](Self::for_test). This replaces all other information
    /// about the caller.
    ///
    /// ```
    /// let context = proconsul_rpc::Context::for_test("Billing.Charge").with_calling_service("shop");
    /// assert_eq!(context.calling_service(), Some("shop"));
    /// ```
    #[must_use]
    pub fn with_calling_service(self, service: impl Into<String>) -> Self {
        let guard = Arc::new(ConnectionGuard(vec![(Arc::new(AllowAll), Some(service.into()))]));
        Self { caller: Caller::new(None, NO_STOP.subscribe(), Some(guard), None), ..self }
    }
}
