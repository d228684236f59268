//! A connection to a server, and calls on one of its streams.
use std::{io, sync::Arc, time::Duration};

use anyhow::Result;
use bytes::{Bytes, BytesMut};
use proconsul_mux::{Route, driver::dial::dial, internal::InWords};
use proconsul_netrpc::{
    client::{CallError, Client},
    internal::{CallHeader, Form, Metadata, Payload, RequestParts, Responded},
};
use proconsul_types::Secret;
use proconsul_yamux::{Config, Connection, ConnectionError, Side};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    task::JoinHandle,
    time::timeout,
};

use super::{arguments::CallArguments, via::TlsArguments};
use crate::address;

/// Time limit for connecting if the call has none.
const CONNECT_MAX: Duration = Duration::from_secs(60);

/// Keys of a request's header that only services other than Consul's read.
#[derive(Default)]
pub(super) struct Extras {
    pub(super) token: Option<Arc<Secret>>,
    pub(super) metadata: Metadata,
    pub(super) form: Form,
}

/// After a stream fails, how long to wait for the connection's own error, which may carry a TLS alert.
const CONNECTION_END_MAX: Duration = Duration::from_secs(1);

/// Time limit for connecting.
pub(super) fn connect_limit(arguments: &CallArguments) -> Duration {
    Some(arguments.timeout()).filter(|limit| !limit.is_zero()).unwrap_or(CONNECT_MAX)
}

trait Io: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Io for T {}

/// Server and method of a session's calls.
#[derive(Clone, Copy)]
struct Callee<'a> {
    server: &'a str,
    tls: &'a TlsArguments,
    method: &'a str,
}

/// Stream for calls: a whole connection, or the first yamux stream of one.
pub(crate) struct Session<'a> {
    callee: Callee<'a>,
    client: Client<Box<dyn Io>>,
    /// Task that drives the yamux connection, if there is one.
    connection: Option<JoinHandle<Result<(), ConnectionError>>>,
}

impl<'a> Session<'a> {
    /// Connects to the server with the transport of the flags.
    ///
    /// # Errors
    /// Flags contradict each other, a file cannot be used, or the server cannot be reached.
    pub(super) async fn open(arguments: &'a CallArguments) -> Result<Self> {
        // The caller applies the call's own time limit to the whole.
        Self::connect(&arguments.server, &arguments.tls, &arguments.method, connect_limit(arguments)).await
    }

    /// Connects to `server` within `limit`, for calls of `method`.
    ///
    /// # Errors
    /// The same as of [`open`](Self::open).
    pub(crate) async fn connect(
        server: &'a str,
        tls: &'a TlsArguments,
        method: &'a str,
        limit: Duration,
    ) -> Result<Self> {
        let callee = Callee { server, tls, method };
        let via = tls.via()?;
        let dialled = dial(server, tls.route(), &via, limit).await.map_err(|error| {
            let said = format!("cannot call {server} (--server{})", tls.dial_help(&error));
            anyhow::Error::new(error).context(said)
        })?;
        let dialled = InWords(dialled);
        if tls.route() == Route::RpcInsecure {
            return Ok(Self { callee, client: Client::new(Box::new(dialled)), connection: None });
        }
        let (control, _incoming, driver) = Connection::new(dialled, Side::Client, Config::default());
        let mut connection = Some(tokio::spawn(driver));
        // A port that requires TLS closes the connection. Only a pong shows that the request, with its token, may follow in plaintext.
        let confirmed = if tls.is_plain() { control.ping().await.map(drop).map_err(io::Error::other) } else { Ok(()) };
        let opened = match confirmed {
            Ok(()) => control.open().await.map_err(io::Error::other),
            Err(error) => Err(error),
        };
        match opened {
            Ok(stream) => Ok(Self { callee, client: Client::new(Box::new(stream)), connection }),
            Err(error) => Err(no_answer(callee, &why(&mut connection, error.into()).await).into()),
        }
    }

    /// Checks that a server accepts plaintext, if the flags choose it. It precedes a connection that begins with a secret, and names
    /// that connection's `purpose` in its error.
    ///
    /// # Errors
    /// The same as of [`open`](Self::open).
    pub(crate) async fn confirm_plaintext(
        server: &str,
        tls: &TlsArguments,
        purpose: &str,
        limit: Duration,
    ) -> Result<()> {
        if tls.is_plain() {
            let session = Session::connect(server, tls, purpose, limit).await?;
            session.connection.iter().for_each(JoinHandle::abort);
        }
        Ok(())
    }

    /// Calls the method with an encoded request.
    ///
    /// # Errors
    /// [`CallError::Answered`], after which the session may be unusable, or [`NoAnswer`], after which it is.
    pub(crate) async fn call(&mut self, request: &[u8]) -> Result<Bytes> {
        let Responded { error, body, .. } = self.exchange(request, None, &Extras::default()).await?;
        if error.as_bytes().is_empty() { Ok(body) } else { Err(CallError::Answered(error).into()) }
    }

    /// As [`call`](Self::call), with a deadline and more keys in the header. An error of the server is a response here.
    pub(super) async fn exchange(
        &mut self,
        request: &[u8],
        limit: Option<Duration>,
        extras: &Extras,
    ) -> Result<Responded> {
        let header = CallHeader {
            token: extras.token.as_ref(),
            metadata: &extras.metadata,
            ..CallHeader::new(self.callee.method)
        };
        let body = Payload { form: extras.form, ..request.into() };
        let parts = RequestParts { timeout: limit, ..RequestParts::new(&header, body) };
        match parts.send_on(&mut self.client).await {
            Ok(response) => Ok(response),
            Err(error) => Err(no_answer(self.callee, &why(&mut self.connection, error).await).into()),
        }
    }

    /// Returns the stream, and the bytes that were read ahead.
    pub(super) fn into_parts(self) -> (impl AsyncRead + AsyncWrite + use<>, BytesMut) {
        self.client.into_parts()
    }
}

/// Finds the reason of a failed call. Only the connection's own error, which follows the stream's error, reveals a TLS alert or a
/// reset.
async fn why(connection: &mut Option<JoinHandle<Result<(), ConnectionError>>>, error: CallError) -> String {
    let Some(task) = connection.take() else { return error.to_string() };
    match timeout(CONNECTION_END_MAX, task).await {
        Ok(Ok(Err(cause))) => format!("{:#}", anyhow::Error::new(cause)),
        Ok(Ok(Ok(()))) => "it closed the connection".to_owned(),
        _ => error.to_string(),
    }
}

/// Error of a call without an answer.
#[derive(Debug, thiserror::Error)]
#[error("{server} gave no response to {method}: {why} ({hint})")]
pub(crate) struct NoAnswer {
    pub(super) server: String,
    pub(super) method: String,
    pub(super) why: String,
    pub(super) hint: String,
}

fn no_answer(Callee { server, tls, method }: Callee<'_>, why: &str) -> NoAnswer {
    let hint = match (tls.is_plain(), tls.shows_a_certificate()) {
        (true, _) => "is it a server port (--server)? if it requires TLS, pass --tls; `proconsul doctor` shows",
        // A server checks the certificate after our side of the handshake is complete, and its alert may be lost when it closes.
        (_, false) => {
            "if it demands a certificate, give --client-cert and --client-key; `proconsul doctor` shows what it accepts"
        }
        (_, true) => "`proconsul doctor` shows what it accepts, and with which certificates",
    };
    let hint = address::hint(server).unwrap_or_else(|| hint.to_owned());
    NoAnswer { server: server.to_owned(), method: method.to_owned(), why: why.to_owned(), hint }
}
