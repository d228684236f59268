//! Hands a change to a command or an HTTP endpoint.
use std::sync::LazyLock;

use http::header::USER_AGENT;
use tokio::time::Instant;

use super::{Change, Handler, HttpHandler};
use crate::outbound::{
    client::HttpRequest,
    command::RunningCommand,
    exchange::Limits,
    go_error_text,
    tail::Tail,
    tls::{TlsClient, TlsOptions},
};

/// Bytes at the end of a handler's output that are logged.
const OUTPUT_BYTES_MAX: usize = 4096;

/// Handlers trust the CAs of the operating system, and have no client certificate.
static TLS: LazyLock<TlsClient> = LazyLock::new(|| TlsClient::new(|| None));

impl Handler {
    /// Hands over a change, waits for the handler, and returns the end of its output. A command has no time limit; dropping the future
    /// kills it with its children.
    ///
    /// # Errors
    /// The command cannot start or exits with a failure, or the endpoint does not respond with a 2xx status.
    pub(crate) async fn invoke(&self, change: Change) -> Result<String, String> {
        let (index, input) = (change.index.to_string(), change.json + "\n");
        match self {
            Self::Command(args) => run(&args.iter().map(String::as_bytes).collect::<Vec<_>>(), &index, &input).await,
            Self::Shell(line) => {
                let shell = std::env::var("SHELL").ok().filter(|shell| !shell.is_empty());
                run(&[shell.as_deref().unwrap_or("/bin/sh").as_bytes(), b"-c", line.as_bytes()], &index, &input).await
            }
            Self::Http(endpoint) => Box::pin(endpoint.send(&index, input)).await,
        }
    }
}

async fn run(args: &[&[u8]], index: &str, input: &str) -> Result<String, String> {
    let mut output = Tail::new(OUTPUT_BYTES_MAX);
    let mut command = RunningCommand::start(args, Some(("CONSUL_INDEX", index)), true)?;
    let exit = command.finish(input.as_bytes(), &mut output).await.map_err(|error| go_error_text(&error))?;
    if exit.success() {
        return Ok(text(output));
    }
    // The output may repeat the watched data, which may be secret.
    tracing::debug!(output = ?text(output), "output of a failed watch handler");
    Err(exit.to_string())
}

impl HttpHandler {
    async fn send(&self, index: &str, body: String) -> Result<String, String> {
        let mut headers: Vec<(&[u8], &[u8])> =
            vec![(b"Content-Type", b"application/json"), (b"X-Consul-Index", index.as_bytes())];
        headers.extend(self.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes())));
        let mut request = HttpRequest::new(&self.method, &self.url, &headers)?;
        request.set_default(USER_AGENT, "Go-http-client/1.1");
        request.body = body.into();
        let options = TlsOptions { skip_verify: self.tls_skip_verify, server_name: String::new() };
        let limits =
            Limits { deadline: Instant::now() + self.timeout, kept_bytes: OUTPUT_BYTES_MAX, follows_redirects: true };
        // The path and the query of a webhook are often its secret.
        request.hide_path();
        let response = request.send(&TLS, &options, limits).await?;
        let (is_success, status) = (response.head.status.is_success(), response.status_text());
        if is_success { Ok(text(response.body)) } else { Err(format!("{status}: {}", text(response.body))) }
    }
}

fn text(output: Tail) -> String {
    String::from_utf8_lossy(&output.into_annotated()).into_owned()
}
