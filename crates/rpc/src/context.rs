//! What a handler or a layer knows about its call.
use std::{any::Any, fmt, net::SocketAddr, sync::Arc};

use proconsul_netrpc::internal::Metadata;
use proconsul_types::Secret;
use tokio::time::Instant;

pub(crate) use crate::server::Caller;

/// Information about the call that is being served: its method, caller, deadline, token and metadata.
///
/// A net/rpc handler gets it through a parameter `&Context`, a gRPC handler from `request.extensions().get::<Context>()`, and a layer from
/// [`Incoming`](crate::Incoming).
#[derive(Clone)]
pub struct Context {
    pub(crate) head: RequestHead,
    pub(crate) caller: Caller,
    pub(crate) is_repeatable: bool,
    pub(crate) deadline: Option<Instant>,
    pub(crate) values: Vec<Arc<dyn Any + Send + Sync>>,
}

/// The method, token and metadata of a request. A token can be several kilobytes long, so it is shared with the connection instead of being
/// copied.
#[derive(Clone)]
pub(crate) enum RequestHead {
    NetRpc {
        method: &'static str,
        token: Option<Arc<Secret>>,
        metadata: Metadata,
    },
    /// For gRPC, the token is one of the metadata entries. A value is validated as ASCII only when it is read.
    #[cfg(feature = "grpc")]
    Grpc {
        target: Option<http::uri::PathAndQuery>,
        metadata: Vec<(http::HeaderName, http::HeaderValue)>,
    },
}

impl RequestHead {
    /// Copies the path and the custom metadata of a gRPC request. Most calls have no custom metadata, and then this does not allocate.
    #[cfg(feature = "grpc")]
    pub(crate) fn of_grpc<B>(request: &http::Request<B>) -> Self {
        let own = request.headers().iter().filter(|(key, _)| !is_of_grpc(key.as_str()));
        let metadata = own.map(|(key, value)| (key.clone(), value.clone())).collect();
        Self::Grpc { target: request.uri().path_and_query().cloned(), metadata }
    }

    /// Returns the metadata of a net/rpc call, or empty metadata for a gRPC call.
    pub(crate) fn netrpc_metadata(&self) -> &Metadata {
        match self {
            Self::NetRpc { metadata, .. } => metadata,
            #[cfg(feature = "grpc")]
            Self::Grpc { .. } => Metadata::NONE,
        }
    }
}

impl Context {
    /// Returns the called method: `Service.Method` for net/rpc, `/package.Service/Method` for gRPC, and the path for plain HTTP.
    pub fn method(&self) -> &str {
        match &self.head {
            RequestHead::NetRpc { method, .. } => method,
            #[cfg(feature = "grpc")]
            RequestHead::Grpc { target, .. } => target.as_ref().map_or("", |target| target.path()),
        }
    }

    /// Returns true if the called net/rpc method is declared safe to run twice: it is `repeatable`, or it is a `watch` (a long poll for a
    /// value). Returns false for every gRPC method.
    pub fn is_repeatable(&self) -> bool {
        self.is_repeatable
    }

    /// Returns the peer address of the connection. Behind a proxy, that is the proxy's address. It is `127.0.0.1:0` for an in-memory
    /// client, and `0.0.0.0:0` on a Unix socket.
    pub fn address(&self) -> SocketAddr {
        self.caller.address()
    }

    /// Returns the client certificate that the TLS handshake has verified, or `None` if the caller has presented no certificate.
    #[cfg(feature = "tls")]
    pub fn certificate(&self) -> Option<&proconsul_tls::PeerCertificate> {
        self.caller.certificate()
    }

    /// Returns the call's deadline, if the caller has sent one. The server drops the handler's future when the deadline passes.
    pub fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Returns the caller's [token](crate::ClientBuilder::token), which on gRPC is the metadata `x-consul-token`. The library does not
    /// validate it.
    pub fn token(&self) -> Option<&str> {
        match &self.head {
            RequestHead::NetRpc { token, .. } => token.as_deref().map(Secret::reveal),
            #[cfg(feature = "grpc")]
            RequestHead::Grpc { metadata, .. } => {
                text_of(&metadata.iter().find(|(key, _)| key.as_str() == crate::server::TOKEN_KEY)?.1)
            }
        }
    }

    /// Returns a value of the call's metadata, as the caller has sent it. The key is case-insensitive.
    ///
    /// On gRPC, this excludes `grpc-*`, `content-type`, `te`, `user-agent`, and values that are not ASCII.
    pub fn metadata(&self, key: &str) -> Option<&str> {
        match &self.head {
            RequestHead::NetRpc { metadata, .. } => metadata.values(key).next(),
            #[cfg(feature = "grpc")]
            RequestHead::Grpc { metadata, .. } => {
                // Keys are nearly always in lower case, and the exact comparison is much cheaper.
                let is_key = |own: &str| own == key || own.eq_ignore_ascii_case(key);
                metadata.iter().filter(|(own, _)| is_key(own.as_str())).find_map(|(_, value)| text_of(value))
            }
        }
    }

    /// Stores a value for later layers and the handler, like a request extension. For example, a layer can store the authenticated user.
    pub fn insert<T: Any + Send + Sync>(&mut self, value: T) {
        self.values.push(Arc::new(value));
    }

    /// Returns the most recently [inserted](Self::insert) value of type `T`.
    pub fn get<T: Any>(&self) -> Option<&T> {
        self.values.iter().rev().find_map(|value| value.downcast_ref())
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context")
            .field("method", &self.method())
            .field("address", &self.address())
            .finish_non_exhaustive()
    }
}

/// Returns true for a header that belongs to the gRPC protocol itself, rather than to the user's metadata.
pub(crate) fn is_of_grpc(key: &str) -> bool {
    key.starts_with("grpc-") || matches!(key, "content-type" | "te" | "user-agent")
}

/// A faster equivalent of `HeaderValue::to_str`, which spends several instructions on each byte of a long token.
///
/// Checking for ASCII is enough, because a `HeaderValue` cannot contain any control character other than a tab.
#[cfg(feature = "grpc")]
fn text_of(value: &http::HeaderValue) -> Option<&str> {
    str::from_utf8(value.as_bytes()).ok().filter(|text| text.is_ascii())
}
