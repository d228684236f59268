//! Runs a command in a container, through the exec API of the Docker daemon.
use bytes::Bytes;
use http::{
    Method, Request,
    header::{CONNECTION, CONTENT_TYPE, HOST},
};
use proconsul_msgpack::GoStr;
use serde_json::{Value, json};
use tokio::net::UnixStream;
use url::form_urlencoded::byte_serialize;

use super::{StartError, Status, probe::Outcome};
use crate::outbound::{
    dial::{Endpoint, Stream},
    exchange::{self, Failure, Limits, Response, before},
    go_error_text,
};

/// Address of the daemon without `DOCKER_HOST`.
const HOST_DEFAULT: &str = "unix:///var/run/docker.sock";

/// Size of a JSON response of the daemon.
const JSON_BYTES_MAX: usize = 1 << 20;

/// Address of the daemon.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DockerHost {
    Unix(String),
    Tcp(String),
}

impl DockerHost {
    /// Parses the value of `DOCKER_HOST`, which may be empty.
    pub(super) fn parse(host: &str) -> Result<Self, StartError> {
        match if host.is_empty() { HOST_DEFAULT } else { host }.split_once("://") {
            Some(("unix", path)) => Ok(Self::Unix(path.into())),
            Some((_, rest)) => Ok(Self::Tcp(rest.split_once('/').map_or(rest, |(address, _)| address).into())),
            None => Err(StartError::DockerHost(host.into())),
        }
    }

    /// The daemon cannot kill the command, so it continues after a timeout.
    pub(super) async fn exec(&self, container: &str, args: &[GoStr], limits: Limits) -> Result<Outcome, String> {
        let json_limits = Limits { kept_bytes: JSON_BYTES_MAX, ..limits };
        let call = async |step: &str, path: String, body: Option<Value>, limits| {
            let response = self.request(&path, body, limits).await.map_err(|failure| match failure {
                Failure::TimedOut => format!("{step} exec failed for container {container}: context deadline exceeded"),
                Failure::Other(error) => format!("{step} exec failed for container {container}: {error}"),
            })?;
            Ok::<_, String>((response.head.status.as_u16(), response.body))
        };
        let unexpected = |step: &str, status: u16, body: Vec<u8>| {
            let body = String::from_utf8_lossy(body.get(..limits.kept_bytes).unwrap_or(&body)).into_owned();
            format!("{step} exec failed for container {container} with status {status}: {body}")
        };
        let is_stopped = |step| format!("{step} exec failed since container {container} is paused or stopped");
        let unparsable = |step| format!("{step} exec response for container {container} cannot be parsed");

        let command: Vec<_> = args.iter().map(GoStr::to_str_lossy).collect();
        let create =
            json!({"AttachStdin": false, "AttachStdout": true, "AttachStderr": true, "Tty": false, "Cmd": command});
        let id = match call("create", format!("/containers/{}/exec", escape(container)), Some(create), json_limits)
            .await?
        {
            (201, body) => field(&body.into_bytes(), "Id").as_str().map(escape).ok_or_else(|| unparsable("create"))?,
            (404, _) => return Err(format!("create exec failed for unknown container {container}")),
            (409, _) => return Err(is_stopped("create")),
            (status, body) => return Err(unexpected("create", status, body.into_bytes())),
        };
        let invalid_id = |step| format!("{step} exec failed for container {container}: invalid exec id {id:.128}");

        // With `Tty`, the daemon sends the output without frames.
        let start = json!({"Detach": false, "Tty": true});
        let output = match call("start", format!("/exec/{id}/start"), Some(start), limits).await? {
            (200, body) => body.into_annotated(),
            (404, _) => return Err(invalid_id("start")),
            (409, _) => return Err(is_stopped("start")),
            (status, body) => return Err(unexpected("start", status, body.into_bytes())),
        };

        // The exit code is null while the command runs, as it may when its output was too long to be read to the end.
        match call("inspect", format!("/exec/{id}/json"), None, json_limits).await? {
            (200, body) => {
                Ok(Outcome::new(Status::from_exit_code(field(&body.into_bytes(), "ExitCode").as_i64()), output))
            }
            (404, _) => Err(invalid_id("inspect")),
            (status, body) => Err(unexpected("inspect", status, body.into_bytes())),
        }
    }

    /// Sends a POST with `body`, or a GET without one. The daemon may reset the connection at the end of an output, which is no error.
    async fn request(&self, path: &str, body: Option<Value>, limits: Limits) -> Result<Response, Failure> {
        let stream = before(limits.deadline, self.connect()).await?;
        let host = if let Self::Tcp(address) = self { address } else { "docker" };
        let request = Request::builder().uri(path).header(HOST, host).header(CONNECTION, "close");
        let request = match body {
            Some(body) => {
                request.method(Method::POST).header(CONTENT_TYPE, "application/json").body(body.to_string().into())
            }
            None => request.body(Bytes::new()),
        };
        let request = request.map_err(|error| Failure::Other(error.to_string()))?;
        let response = Box::pin(exchange::http1(stream, request, limits)).await?;
        if response.body_failure == Some(Failure::TimedOut) { Err(Failure::TimedOut) } else { Ok(response) }
    }

    async fn connect(&self) -> Result<Box<dyn Stream>, String> {
        match self {
            Self::Tcp(address) => Ok(Box::new(Endpoint::parse("tcp", address)?.connect().await?)),
            Self::Unix(path) => match UnixStream::connect(path).await {
                Ok(stream) => Ok(Box::new(stream)),
                Err(error) => Err(format!("dial unix {path}: connect: {}", go_error_text(&error))),
            },
        }
    }
}

/// Makes a name one segment of a path.
fn escape(name: &str) -> String {
    byte_serialize(name.as_bytes()).collect()
}

/// Returns a field of a JSON object, or null.
fn field(json: &[u8], name: &str) -> Value {
    serde_json::from_slice::<Value>(json).ok().and_then(|object| object.get(name).cloned()).unwrap_or_default()
}
