//! Options for individual net/rpc and gRPC calls.
use std::{
    fmt,
    sync::{Arc, LazyLock},
    time::Duration,
};

use proconsul_netrpc::internal::Metadata;
use proconsul_router::internal::FaultyServers;
use proconsul_types::Secret;
use tokio::time::Instant;

use super::{Client, TOKEN_BYTES_MAX, time_limits::CallLimits};
use crate::{BuildError, Result, context::is_of_grpc, inherited};

/// The maximum size of one call's metadata, in bytes. As in HTTP/2, an entry counts as its key, its value and 32 bytes.
pub const METADATA_BYTES_MAX: usize = 6 * 1024;

const ENTRY_BYTES: usize = 32;

/// Options for individual calls: a deadline, metadata, a token and a load-balancing key. Pass them to [`Client::with_options`], or to
/// `with_options` of a service trait's client.
///
/// The token and the metadata replace a gRPC request's own headers of the same names, such as those of a request that a gateway forwards.
/// If the token or the metadata is invalid, the call fails with `NotRun`.
#[derive(Clone, Default)]
#[must_use = "pass the options to `with_options`"]
pub struct CallOptions {
    pub(super) limits: CallLimits,
    pub(super) token: Option<Arc<Secret>>,
    pub(super) key: Option<u64>,
    pub(super) metadata: Metadata,
    /// For a watch, records the servers that have failed its queries. It is stored in the options because they accompany each query through
    /// the layers.
    pub(super) faulty_servers: Option<Arc<FaultyServers>>,
}

/// How a handler's deadline propagates to the calls that the handler awaits. See
/// [`ClientBuilder::inherit_deadlines`](crate::ClientBuilder::inherit_deadlines).
///
/// With every variant, those calls are cancelled when the handler's future is dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeadlineInheritance {
    /// Calls that a handler makes do not inherit the deadline of the call that it is serving.
    Off,
    /// A handler's deadline limits only how long the calls that it makes wait for their response to begin. A stream that such a call opens
    /// can therefore outlive the handler.
    ///
    /// Among gRPC servers, only `proconsul-rpc` servers receive the deadline, because any other server would cancel the stream when the
    /// deadline passes.
    #[default]
    UntilResponse,
    /// The deadline limits the whole call, including its streams, and is sent to every server. This is how grpc-go propagates deadlines.
    WholeCall,
}

impl CallOptions {
    /// Returns empty options, which leave the client's behaviour unchanged.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the timeout of each call, including all its attempts and its streams. If you set several timeouts, the shortest one applies.
    /// Watches ignore this timeout.
    ///
    /// ```
    /// let options = proconsul_rpc::CallOptions::new().timeout(std::time::Duration::from_secs(2));
    /// ```
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.limits.timeout = CallLimits::of_timeout(timeout).timeout;
        self
    }

    /// Like [`timeout`](Self::timeout), but sets a point in time that all calls with these options share. If you set both, the earlier one
    /// applies.
    ///
    /// ```
    /// # use std::time::{Duration, Instant};
    /// let options = proconsul_rpc::CallOptions::new().deadline(Instant::now() + Duration::from_secs(2));
    /// ```
    pub fn deadline(mut self, deadline: impl Into<Instant>) -> Self {
        self.limits.deadline = Some(deadline.into());
        self
    }

    /// Sends this token instead of the [client's token](crate::ClientBuilder::token).
    ///
    /// ```
    /// let options = proconsul_rpc::CallOptions::new().token("Bearer example");
    /// ```
    pub fn token(self, token: impl Into<Box<str>>) -> Self {
        Self { token: Some(Arc::new(Secret::new(token))), ..self }
    }

    /// Routes the calls by consistent hashing of `key`, so that calls with the same key reach the same server.
    ///
    /// A key moves to another server if its server is removed or becomes unhealthy. Some keys also move when a server is added.
    ///
    /// ```
    /// let options = proconsul_rpc::CallOptions::new().key("customer-7");
    /// ```
    pub fn key(self, key: impl AsRef<[u8]>) -> Self {
        Self { key: Some(proconsul_router::key_of(key.as_ref())), ..self }
    }

    /// Sets an entry of metadata, which the server reads with [`Context::metadata`](crate::Context::metadata). The total size is limited to
    /// [`METADATA_BYTES_MAX`].
    ///
    /// A key is case-insensitive, and consists of ASCII letters, digits, `-`, `_` and `.`. Keys that the transport uses, such as `grpc-*`
    /// and `host`, are reserved. A value is printable ASCII, without leading or trailing spaces.
    ///
    /// ```
    /// let options = proconsul_rpc::CallOptions::new().metadata("request-id", "7f3a");
    /// ```
    pub fn metadata(mut self, key: impl AsRef<str>, value: impl Into<String>) -> Self {
        self.set_metadata(key.as_ref(), &value.into());
        self
    }

    fn set_metadata(&mut self, key: &str, value: &str) {
        if !all_bytes(key, |byte| !byte.is_ascii_uppercase()) {
            return self.set_metadata(&key.to_ascii_lowercase(), value);
        }
        if self.metadata.values(key).next().is_some() {
            self.metadata = self.metadata.entries().filter(|(earlier, _)| *earlier != key).collect();
        }
        self.metadata.push(key, value);
    }

    /// Merges `later` into these options. Its token, key and metadata entries override the earlier values, but a time limit can only become
    /// shorter.
    pub(super) fn add(&mut self, later: Self) {
        self.limits.shorten(&later.limits);
        self.token = later.token.or(self.token.take());
        self.key = later.key.or(self.key);
        self.faulty_servers = later.faulty_servers.or(self.faulty_servers.take());
        for (key, value) in later.metadata.entries() {
            self.set_metadata(key, value);
        }
    }

    /// Checks that the token and the metadata can be sent.
    pub(super) fn check(&self) -> Result<()> {
        if self.token.as_ref().is_some_and(|token| !is_sendable(token.reveal())) {
            return Err(BuildError::Token.into());
        }
        let mut bytes = 0;
        for (key, value) in self.metadata.entries() {
            bytes += key.len() + value.len() + ENTRY_BYTES;
            if bytes > METADATA_BYTES_MAX {
                return Err(format!(
                    "the metadata has more than {METADATA_BYTES_MAX} bytes: send large values as arguments"
                )
                .into());
            }
            check_entry(key, value).map_err(|why| format!("the metadata {key:?} cannot be sent: {why}"))?;
        }
        Ok(())
    }
}

fn check_entry(key: &str, value: &str) -> Result<(), &'static str> {
    let is_of_transport = matches!(
        key,
        "connection"
            | "content-length"
            | "host"
            | "keep-alive"
            | "proxy-connection"
            | "transfer-encoding"
            | "upgrade"
            | "x-consul-token"
    );
    if key.is_empty() || !all_bytes(key, |byte| byte.is_ascii_alphanumeric() | matches!(byte, b'-' | b'_' | b'.')) {
        Err("a key consists of ASCII letters, digits, `-`, `_` and `.`")
    } else if is_of_grpc(key) || is_of_transport {
        Err("its key is reserved, so choose another")
    } else if !is_header_value(value) {
        Err("use visible ASCII characters, and spaces between them")
    } else {
        Ok(())
    }
}

fn is_header_value(text: &str) -> bool {
    text.trim_ascii() == text && all_bytes(text, |byte| (b' '..=b'~').contains(&byte))
}

/// Returns true if every byte of `text` is valid. It deliberately does not stop at the first invalid byte, so that the compiler can
/// vectorize the loop.
fn all_bytes(text: &str, is_valid: impl Fn(u8) -> bool) -> bool {
    text.bytes().fold(true, |all, byte| all & is_valid(byte))
}

pub(super) fn is_sendable(token: &str) -> bool {
    (1..=TOKEN_BYTES_MAX).contains(&token.len()) && is_header_value(token)
}

impl Client {
    /// Returns a client that adds these options to this client's options. Both clients share the same connections, so this is cheap enough
    /// to do for each call.
    ///
    /// ```
    /// # async fn example(client: proconsul_rpc::Client) -> proconsul_rpc::Result<()> {
    /// let options = proconsul_rpc::CallOptions::new().metadata("tenant", "bakery");
    /// let price: u32 = client.with_options(options).call("Shop.Price", &"bread").await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn with_options(&self, options: CallOptions) -> Self {
        let Some(mut earlier) = self.1.as_deref().cloned() else {
            return Self(Arc::clone(&self.0), Some(Arc::new(options)));
        };
        earlier.limits.timeout.take_if(|_| options.limits.timeout.is_some() && self.0.servers.replaces_timeouts);
        earlier.add(options);
        Self(Arc::clone(&self.0), Some(Arc::new(earlier)))
    }

    /// Replaces the [token](crate::ClientBuilder::token) of this client and of all its clones, starting with their next call. Running
    /// watches use the new token for their next long poll.
    ///
    /// ```
    /// # fn example(client: proconsul_rpc::Client) -> proconsul_rpc::Result<()> {
    /// client.set_token("Bearer renewed")?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns [`BuildError::Token`] if the token is empty, too long, or not printable ASCII. The client then keeps its previous token.
    pub fn set_token(&self, token: impl Into<Box<str>>) -> Result<(), BuildError> {
        let token = Some(Secret::new(token)).filter(|token| is_sendable(token.reveal())).ok_or(BuildError::Token)?;
        *self.0.servers.token.write() = Some(Arc::new(token));
        Ok(())
    }

    /// Returns the options that all calls of this client have.
    pub(super) fn options(&self) -> &CallOptions {
        static NONE: LazyLock<CallOptions> = LazyLock::new(CallOptions::default);
        self.1.as_deref().unwrap_or_else(|| &NONE)
    }

    /// Returns the time limits for a new call: the limits in this client's options, plus the deadline of the current handler if that is
    /// inherited.
    pub(super) fn limits(&self) -> CallLimits {
        let (mut limits, inheritance) = (self.options().limits, self.0.servers.inheritance);
        if inheritance != DeadlineInheritance::Off {
            limits.inherited = inherited::deadline().map(|deadline| (deadline, inheritance));
        }
        limits
    }

    /// Returns the options that the layers see for a new call. They contain `limits`, with the timeout converted to a deadline that counts
    /// from now.
    pub(super) fn options_for_layers(&self, mut limits: CallLimits) -> CallOptions {
        limits.begin();
        CallOptions { limits, ..self.options().clone() }
    }
}

/// Leaves out the token and the metadata, which may hold credentials.
impl fmt::Debug for CallOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallOptions")
            .field("timeout", &self.limits.timeout)
            .field("deadline", &self.limits.deadline)
            .finish_non_exhaustive()
    }
}
