//! Choice of a server: first the server that responded last, then the others in order.
use std::{
    fmt,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use anyhow::{Result, anyhow};
use proconsul_mux::{
    Route,
    driver::dial::{DialError, Dialled, Via, dial},
};
use proconsul_tls::internal::io_in_words;
use tokio::{io::AsyncReadExt, time::timeout};

/// Wait for the server's first bytes before the client's bytes are forwarded. A gRPC server speaks first; a server that refuses
/// the route closes, and the next one can still be tried.
pub(super) const REFUSAL_WAIT: Duration = Duration::from_millis(250);

/// Most bytes of the server's first message that are read in that wait.
const FIRST_BYTES: usize = 1024;

/// Servers, and the transport to them.
pub(super) struct Targets {
    servers: Vec<String>,
    via: Via,
    limit: Duration,
    /// Index of the server that answered last.
    current: AtomicUsize,
}

/// Connection to a server that accepted the route, or has not refused it yet.
pub(super) struct Server {
    /// The connection is in plaintext, and the server has sent nothing yet.
    pub(super) may_require_tls: bool,
    pub(super) io: Dialled,
    /// Bytes that it has sent already.
    pub(super) first: Vec<u8>,
    /// Failures of the servers that were tried before it.
    pub(super) failures: Vec<String>,
    /// Error to report if it closes without sending anything.
    pub(super) refusal: Refusal,
}

/// Error of a server that closed before it sent anything.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{server} refused the route ({how}){}; {advice}", told.as_ref().map(|told| format!(": {told}")).unwrap_or_default())]
pub(super) struct Refusal {
    server: String,
    how: &'static str,
    /// Error of the connection, if it did not simply end.
    pub(super) told: Option<String>,
    advice: &'static str,
}

impl Targets {
    pub(super) fn new(servers: Vec<String>, via: Via, limit: Duration) -> Self {
        Self { servers, via, limit, current: AtomicUsize::new(0) }
    }

    /// Connects to the first server that accepts the route.
    ///
    /// # Errors
    /// No server does. The error lists the failure of each.
    pub(super) async fn connect(&self) -> Result<Server> {
        let count = self.servers.len();
        let begin = self.current.load(Ordering::Relaxed);
        let mut failures = Vec::new();
        for at in (0..count).map(|step| (begin + step) % count) {
            match self.connect_to(&self.servers[at]).await {
                Ok(server) => {
                    self.current.store(at, Ordering::Relaxed);
                    return Ok(Server { failures, ..server });
                }
                Err(error) => failures.push(format!("{error:#}")),
            }
        }
        Err(anyhow!("{}", failures.join("; then ")))
    }

    async fn connect_to(&self, server: &str) -> Result<Server> {
        let mut io =
            dial(server, Route::InternalGrpc, &self.via, self.limit).await.map_err(|error| self.explained(error))?;
        let mut refusal = Refusal { server: server.to_owned(), how: self.how(), told: None, advice: self.advice() };
        let mut first = vec![0; FIRST_BYTES];
        match timeout(REFUSAL_WAIT, io.read(&mut first)).await {
            Err(_) => first.clear(),
            Ok(Ok(0)) => return Err(refusal.into()),
            Ok(Ok(count)) => first.truncate(count),
            Ok(Err(error)) => {
                refusal.told = Some(io_in_words(&error));
                return Err(refusal.into());
            }
        }
        let may_require_tls = first.is_empty() && matches!(self.via, Via::Plain);
        Ok(Server { io, first, may_require_tls, failures: Vec::new(), refusal })
    }

    /// Adds advice to the error if the TLS handshake failed.
    fn explained(&self, error: DialError) -> anyhow::Error {
        let advice = error.tls().is_some().then(|| format!("{error} ({})", self.advice()));
        match advice {
            Some(said) => anyhow::Error::new(error.cause).context(said),
            None => error.into(),
        }
    }

    fn how(&self) -> &'static str {
        match self.via {
            Via::Plain => "byte 8, in clear",
            Via::TypeByte(_) => "byte 3, TLS, byte 8",
            Via::Native(_) => "TLS consul/rpc-grpc",
        }
    }

    fn advice(&self) -> &'static str {
        match self.via {
            Via::Plain => "it may demand TLS: try --tls with certificates; `proconsul doctor` shows details",
            Via::TypeByte(_) | Via::Native(_) => {
                "check --ca-file, --dc, --domain and --client-cert; `proconsul doctor` shows details"
            }
        }
    }
}

impl fmt::Display for Targets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.servers.join(", "), self.how())
    }
}
