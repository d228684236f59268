//! Options of single calls, on both RPC systems.
use std::{fmt, sync::Arc, time::Duration};

use proconsul_types::Secret;
use tokio::time::Instant;

use super::{Client, TOKEN_BYTES_MAX};
use crate::{BuildError, Result, context::is_of_grpc, error::DeadlinePassed, inherited};

/// The maximum size of one call's metadata, in bytes. As in HTTP/2, an entry counts as its key, its value and 32 bytes.
pub const METADATA_BYTES_MAX: usize = 6 * 1024;

const ENTRY_BYTES: usize = 32;

/// A longer timeout could overflow the clock.
const TIMEOUT_MAX: Duration = Duration::from_secs(3 * 365 * 24 * 3600);

/// Options for individual calls: a deadline, metadata, a token and a load-balancing key. Pass them to [`Client::with_options`], or to
/// `with_options` of a service trait's client.
///
/// If the token or the metadata is invalid, the call fails with `NotRun`.
#[derive(Clone, Default)]
#[must_use = "pass the options to `with_options`"]
pub struct CallOptions {
    timeout: Option<Duration>,
    deadline: Option<Instant>,
    /// The deadline of the handler that makes the call, and what it limits. It only shortens other limits.
    inherited: Option<(Instant, DeadlineInheritance)>,
    /// End of the client's timeout, for a call that may wait in its layers.
    response_deadline: Option<Instant>,
    pub(super) token: Option<Arc<Secret>>,
    pub(super) key: Option<u64>,
    pub(super) metadata: Vec<(String, String)>,
}

/// How a handler's deadline propagates to the calls that the handler awaits. See
/// [`ClientBuilder::inherit_deadlines`](crate::ClientBuilder::inherit_deadlines).
///
/// With every variant, those calls are cancelled when the handler's future is dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeadlineInheritance {
    /// The calls do not inherit the deadline.
    Off,
    /// The deadline limits only the wait for a response, so a stream can outlive the handler that opened it. Among gRPC servers, only
    /// `proconsul-rpc` servers receive the deadline, because any other server would cancel the stream when it passes.
    #[default]
    UntilResponse,
    /// The deadline limits the whole call, including its streams, and is sent to every server. This is how grpc-go propagates deadlines.
    WholeCall,
}

/// A client's limit on the wait for a response.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClientTimeout {
    pub(super) limit: Option<Duration>,
    /// A call's own deadline replaces the limit. Otherwise the shorter of the two counts.
    pub(super) is_default: bool,
}

impl ClientTimeout {
    pub(super) fn of(self, options: &CallOptions) -> Option<Duration> {
        self.limit.filter(|_| !self.is_default || options.deadline.is_none())
    }
}

impl CallOptions {
    /// Returns empty options, which leave the client's behaviour unchanged.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the timeout of each call, including all its attempts and its streams. If you set several timeouts, the shortest one applies.
    /// Watches ignore it.
    ///
    /// ```
    /// let options = proconsul_rpc::CallOptions::new().timeout(std::time::Duration::from_secs(2));
    /// ```
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout.min(TIMEOUT_MAX)), ..self }
    }

    /// Like [`timeout`](Self::timeout), but sets a point in time that all calls with these options share. If you set both, the earlier one
    /// applies.
    ///
    /// ```
    /// # use std::time::{Duration, Instant};
    /// let options = proconsul_rpc::CallOptions::new().deadline(Instant::now() + Duration::from_secs(2));
    /// ```
    pub fn deadline(self, deadline: impl Into<Instant>) -> Self {
        Self { deadline: Some(deadline.into()), ..self }
    }

    /// Sends this token instead of the [client's token](crate::ClientBuilder::token).
    ///
    /// ```
    /// let options = proconsul_rpc::CallOptions::new().token("Bearer example");
    /// ```
    pub fn token(self, token: impl Into<Box<str>>) -> Self {
        Self { token: Some(Arc::new(Secret::new(token))), ..self }
    }

    /// Routes the calls by consistent hashing of `key`, so that calls with the same key reach the same server. A key moves if its server is
    /// removed or unhealthy, and may move when a server is added.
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
    /// A key is case-insensitive, and consists of ASCII letters, digits, `-`, `_` and `.`. Keys of the transport, such as `grpc-*` and
    /// `host`, are reserved. A value is printable ASCII, without leading or trailing spaces.
    ///
    /// ```
    /// let options = proconsul_rpc::CallOptions::new().metadata("request-id", "7f3a");
    /// ```
    pub fn metadata(mut self, key: impl AsRef<str>, value: impl Into<String>) -> Self {
        let key = key.as_ref().to_ascii_lowercase();
        self.metadata.retain(|(earlier, _)| *earlier != key);
        self.metadata.push((key, value.into()));
        self
    }

    /// Returns these options with those that `later` sets. A time limit can only become shorter.
    pub(super) fn and(mut self, mut later: Self) -> Self {
        self.metadata.retain(|(key, _)| later.metadata.iter().all(|(replacing, _)| replacing != key));
        later.metadata.splice(..0, self.metadata);
        Self {
            timeout: earlier(later.timeout, self.timeout),
            deadline: earlier(later.deadline, self.deadline),
            token: later.token.or(self.token),
            key: later.key.or(self.key),
            metadata: later.metadata,
            ..self
        }
    }

    /// Turns the timeout into a deadline, for a call that begins now.
    pub(super) fn begun(mut self) -> Self {
        self.deadline = earlier(self.deadline, self.timeout.take().map(|timeout| Instant::now() + timeout));
        self
    }

    /// Returns true if the call has a time limit of its own.
    pub(super) fn has_deadline(&self) -> bool {
        self.deadline.is_some()
    }

    pub(super) fn without_time_limits(self) -> Self {
        Self { timeout: None, deadline: None, inherited: None, response_deadline: None, ..self }
    }

    /// Starts the client's timeout.
    pub(super) fn limit_response(&mut self, limit: Option<Duration>) {
        self.response_deadline = limit.map(|limit| Instant::now() + limit.min(TIMEOUT_MAX));
    }

    /// Returns the deadline that also limits a stream after its opening. A stream that a handler still holds at its own deadline is dropped
    /// with that handler, and one that has outlived it goes on.
    pub(super) fn own_deadline(&self) -> Option<Instant> {
        earlier(self.deadline, self.inherited(DeadlineInheritance::WholeCall))
    }

    /// Returns the inherited deadline, if it is of this kind.
    pub(super) fn inherited(&self, kind: DeadlineInheritance) -> Option<Instant> {
        self.inherited.filter(|(_, inheritance)| *inheritance == kind).map(|(deadline, _)| deadline)
    }

    /// Returns the end of the wait for a response.
    pub(super) fn ends_at(&self) -> Option<Instant> {
        earlier(earlier(self.deadline, self.response_deadline), self.inherited.map(|(deadline, _)| deadline))
    }

    /// Checks the options, and returns the time that is left for the response, within the client's `limit`.
    pub(super) fn check(&self, limit: Option<Duration>) -> Result<Option<Duration>> {
        if self.token.as_ref().is_some_and(|token| !is_sendable(token.reveal())) {
            return Err(BuildError::Token.into());
        }
        let mut bytes = 0;
        for (key, value) in &self.metadata {
            bytes += key.len() + value.len() + ENTRY_BYTES;
            if bytes > METADATA_BYTES_MAX {
                return Err(format!(
                    "the metadata has more than {METADATA_BYTES_MAX} bytes: send large values as arguments"
                )
                .into());
            }
            check_entry(key, value).map_err(|why| format!("the metadata {key:?} cannot be sent: {why}"))?;
        }
        let left = self.ends_at().map(|end| end.saturating_duration_since(Instant::now()));
        if left == Some(Duration::ZERO) {
            return Err(DeadlinePassed.into());
        }
        Ok(earlier(left, limit))
    }
}

fn check_entry(key: &str, value: &str) -> Result<(), &'static str> {
    const OF_THE_TRANSPORT: [&str; 8] = [
        "connection",
        "content-length",
        "host",
        "keep-alive",
        "proxy-connection",
        "transfer-encoding",
        "upgrade",
        "x-consul-token",
    ];
    if key.is_empty() || !all_bytes(key, |byte| byte.is_ascii_alphanumeric() | matches!(byte, b'-' | b'_' | b'.')) {
        Err("a key consists of ASCII letters, digits, `-`, `_` and `.`")
    } else if is_of_grpc(key) || OF_THE_TRANSPORT.contains(&key) {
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

/// Has no early exit, so that the compiler tests many bytes at once.
fn all_bytes(text: &str, is_valid: impl Fn(u8) -> bool) -> bool {
    text.bytes().fold(true, |all, byte| all & is_valid(byte))
}

pub(super) fn is_sendable(token: &str) -> bool {
    (1..=TOKEN_BYTES_MAX).contains(&token.len()) && is_header_value(token)
}

pub(super) fn earlier<T: Ord>(one: Option<T>, other: Option<T>) -> Option<T> {
    one.into_iter().chain(other).min()
}

impl Client {
    /// Returns a client that adds these options to this client's options. Both share their connections, so it is cheap to do this for each
    /// call.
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
        earlier.timeout.take_if(|_| options.timeout.is_some() && self.0.servers.replaces_timeouts);
        Self(Arc::clone(&self.0), Some(Arc::new(earlier.and(options))))
    }

    /// Replaces the [token](crate::ClientBuilder::token) of this client and of all its clones, from their next call on. That includes
    /// the next query of each watch.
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

    /// Returns the options of a call that begins now.
    pub(super) fn options(&self) -> CallOptions {
        let mut options = self.1.as_deref().map_or_else(CallOptions::default, |own| own.clone().begun());
        let inheritance = self.0.servers.inheritance;
        options.inherited =
            inherited::deadline().filter(|_| inheritance != DeadlineInheritance::Off).map(|at| (at, inheritance));
        options
    }
}

/// Leaves out the token and the metadata, which may hold credentials.
impl fmt::Debug for CallOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallOptions")
            .field("timeout", &self.timeout)
            .field("deadline", &self.deadline)
            .finish_non_exhaustive()
    }
}
