//! Client of an admin listener: one short-lived connection per request, each with a time limit.
use std::{io, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{
    Method, Request, StatusCode,
    client::conn::http1::Builder,
    header::{CONNECTION, HOST},
};
use proconsul_http_client::{Connection, Stream};
use serde::de::DeserializeOwned;
use tokio::{
    net::{TcpStream, UnixStream},
    time::timeout,
};

use crate::{
    Address, EXPLAIN_TIME_MAX, GOSSIP_TIME_MAX, TOKEN_HEADER, Token,
    request::{AGENT_TOKEN, GOSSIP, PROXY},
    socket_path::SocketPath,
    view::{AgentTokenRequest, AgentTokenSet, GossipAnswer, GossipRequest, Killed, MemberView, RoutedServerView},
};

/// Largest answer that is read, in bytes.
pub const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Time limit of a request, from the connection to the last byte. Longer than a server takes to give up.
pub const QUESTION_TIME_MAX: Duration = Duration::from_secs(15);

/// Time limit of a request to `path`.
fn time_max(path: &str) -> Duration {
    match path {
        GOSSIP => GOSSIP_TIME_MAX + QUESTION_TIME_MAX,
        _ if path.starts_with(PROXY) => EXPLAIN_TIME_MAX + QUESTION_TIME_MAX,
        _ => QUESTION_TIME_MAX,
    }
}

/// A request that was not answered.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// Nobody listens there.
    #[error("no admin listener at {address}: {cause}")]
    Connect {
        /// Address of the listener.
        address: Address,
        /// Error of the operating system.
        cause: io::Error,
    },
    /// The listener refused the request.
    #[error("{address} answered {status}: {text}")]
    Refused {
        /// Address of the listener.
        address: Address,
        /// The status.
        status: u16,
        /// The reason, in its words.
        text: String,
    },
    /// The bytes that came are no valid answer.
    #[error("{address} gave no response to {path}: {cause}")]
    Broken {
        /// Address of the listener.
        address: Address,
        /// Path of the request.
        path: String,
        /// The error.
        cause: Box<dyn std::error::Error + Send + Sync>,
    },
    /// No answer came in time.
    #[error("{address} has not answered {path} for {:?}", time_max(path))]
    TimedOut {
        /// Address of the listener.
        address: Address,
        /// Path of the request.
        path: String,
    },
}

impl ClientError {
    /// Returns whether nobody listens there.
    pub fn is_absent(&self) -> bool {
        matches!(self, Self::Connect { .. })
    }
}

/// Sends requests to one admin listener. Holds no connection.
#[derive(Clone, Debug)]
pub struct Client {
    address: Address,
    token: Option<Token>,
}

impl Client {
    /// Makes a client of the listener at `address`.
    pub fn new(address: Address) -> Self {
        Self { address, token: None }
    }

    /// Sets the token of all requests that are given none of their own: an ACL token, or the admin token.
    #[must_use]
    pub fn with_token(self, token: Token) -> Self {
        Self { token: Some(token), ..self }
    }

    /// Address of the listener.
    pub fn address(&self) -> &Address {
        &self.address
    }

    /// Gets the JSON at `path`, such as `/v1/conns`, whose type is in [`view`](crate::view).
    ///
    /// # Errors
    /// It was not answered, or not with a `T`.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        self.json(path, self.ask(Method::GET, path, None, Bytes::new()).await?)
    }

    /// Gets the text at `path`, such as `/metrics`.
    ///
    /// # Errors
    /// It was not answered.
    pub async fn text(&self, path: &str) -> Result<String, ClientError> {
        let body = self.ask(Method::GET, path, None, Bytes::new()).await?;
        String::from_utf8(body.into()).map_err(|error| self.broken(path, error))
    }

    /// Ends connection `id`; `false`: there was none. Over TCP this requires the `token`.
    ///
    /// # Errors
    /// It was not answered, or refused.
    pub async fn kill(&self, id: u64, token: Option<&Token>) -> Result<bool, ClientError> {
        let path = format!("/v1/conns/{id}/kill");
        match self.ask(Method::POST, &path, token, Bytes::new()).await {
            Ok(body) => Ok(self.json::<Killed>(&path, body)?.killed == id),
            Err(ClientError::Refused { status, .. }) if status == StatusCode::NOT_FOUND => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Gets the members of the datacenter's gossip pool, or with `wan` of the WAN pool.
    ///
    /// # Errors
    /// It was not answered, or there is no such pool.
    pub async fn members(&self, wan: bool) -> Result<Vec<MemberView>, ClientError> {
        self.get(if wan { "/v1/members/wan" } else { "/v1/members" }).await
    }

    /// Gets the servers that calls are forwarded to.
    ///
    /// # Errors
    /// It was not answered, or the server passes no calls on.
    pub async fn servers(&self) -> Result<Vec<RoutedServerView>, ClientError> {
        self.get("/v1/servers").await
    }

    /// Sends a request about the gossip pools. Over TCP this requires the `token`. A join or a leave may take more than
    /// [`QUESTION_TIME_MAX`], and has [`GOSSIP_TIME_MAX`] in addition.
    ///
    /// # Errors
    /// It was not answered, refused, or not done.
    pub async fn gossip(&self, request: &GossipRequest, token: Option<&Token>) -> Result<GossipAnswer, ClientError> {
        let body = serde_json::to_vec(request).map_err(|error| self.broken(GOSSIP, error))?;
        self.json(GOSSIP, self.ask(Method::POST, GOSSIP, token, body.into()).await?)
    }

    /// Sets one of the server's own ACL tokens. Over TCP this requires the admin `token`.
    ///
    /// # Errors
    /// It was not answered, refused, or not done.
    pub async fn set_agent_token(
        &self,
        request: &AgentTokenRequest,
        token: Option<&Token>,
    ) -> Result<AgentTokenSet, ClientError> {
        let body = serde_json::to_vec(request).map_err(|error| self.broken(AGENT_TOKEN, error))?;
        self.json(AGENT_TOKEN, self.ask(Method::POST, AGENT_TOKEN, token, body.into()).await?)
    }

    fn json<T: DeserializeOwned>(&self, path: &str, body: Bytes) -> Result<T, ClientError> {
        serde_json::from_slice(&body).map_err(|error| self.broken(path, error))
    }

    fn broken(&self, path: &str, cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> ClientError {
        ClientError::Broken { address: self.address.clone(), path: path.to_owned(), cause: cause.into() }
    }

    /// Sends a request within its time limit, and returns the body of a successful answer.
    async fn ask(&self, method: Method, path: &str, token: Option<&Token>, body: Bytes) -> Result<Bytes, ClientError> {
        let late = || ClientError::TimedOut { address: self.address.clone(), path: path.to_owned() };
        let token = token.or(self.token.as_ref());
        let asking = async {
            if matches!(self.address, Address::Tcp(_)) && (token.is_some() || !body.is_empty()) {
                self.confirm_plaintext().await?;
            }
            self.ask_without_limit(method, path, token, body).await
        };
        timeout(time_max(path), asking).await.map_err(|_| late())?
    }

    /// Sends a request without secrets, in case the address is a TLS port. Such a port closes the connection, or responds with 400.
    async fn confirm_plaintext(&self) -> Result<(), ClientError> {
        match self.ask_without_limit(Method::HEAD, "/", None, Bytes::new()).await {
            Err(ClientError::Refused { status, .. }) if status != StatusCode::BAD_REQUEST => Ok(()),
            asked => asked.map(drop),
        }
    }

    async fn ask_without_limit(
        &self,
        method: Method,
        path: &str,
        token: Option<&Token>,
        body: Bytes,
    ) -> Result<Bytes, ClientError> {
        let host = match &self.address {
            Address::Unix(_) => "localhost".to_owned(),
            Address::Tcp(address) => address.to_string(),
        };
        let mut request = Request::builder().method(method).uri(path).header(HOST, host).header(CONNECTION, "close");
        if let Some(token) = token {
            request = request.header(TOKEN_HEADER, token.reveal().as_bytes());
        }
        let request = request.body(Full::new(body)).map_err(|error| self.broken(path, error))?;

        let absent = |cause| ClientError::Connect { address: self.address.clone(), cause };
        let stream: Box<dyn Stream> = match &self.address {
            Address::Unix(path) => {
                let short = SocketPath::of(path).map_err(absent)?;
                Box::new(UnixStream::connect(&short.path).await.map_err(absent)?)
            }
            Address::Tcp(address) => Box::new(TcpStream::connect(address).await.map_err(absent)?),
        };
        let broken = |error| self.broken(path, error);
        let mut connection = Connection::open(stream, &Builder::new()).await.map_err(broken)?;
        let response = connection.send(request).await.map_err(broken)?;
        let status = response.status();
        let body = connection.during(Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect()).await;
        let body = body.map_err(|error| self.broken(path, error))?.to_bytes();

        if status.is_success() {
            return Ok(body);
        }
        let text = String::from_utf8_lossy(&body).trim().to_owned();
        Err(ClientError::Refused { address: self.address.clone(), status: status.as_u16(), text })
    }
}
