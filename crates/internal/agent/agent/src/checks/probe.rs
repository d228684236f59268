//! One run of an HTTP, TCP, UDP, HTTP/2 or script check.
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::Duration,
};

use http::header::{ACCEPT, USER_AGENT};
use proconsul_msgpack::GoStr;
use proconsul_structs::{GoDuration, check::CheckType};
use tokio::{
    io::{AsyncWriteExt, Interest},
    net::UdpSocket,
    time::{Instant, timeout_at},
};

use super::{CheckKind, CheckSpec, StartError, Status, docker::DockerHost, grpc};
use crate::outbound::{
    client::{HttpRequest, without_password},
    command::RunningCommand,
    dial::{Endpoint, Stream, without_delay},
    exchange::{self, Failure, Limits, before},
    go_error_text,
    tail::Tail,
    tls::{Alpn, TlsClient, TlsOptions},
};

/// Timeout of a network check that sets none.
const NETWORK_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// Timeout of a script that sets none.
const SCRIPT_TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);

/// Timeout of a Docker check that sets none. Consul waits forever, so it is generous.
const DOCKER_TIMEOUT_DEFAULT: Duration = Duration::from_secs(5 * 60);

/// Result of one run.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Outcome {
    pub(super) status: Status,
    pub(super) output: Vec<u8>,
    /// A script that cannot start or times out is critical at once.
    pub(super) skips_thresholds: bool,
}

impl Outcome {
    pub(super) fn new(status: Status, output: impl Into<Vec<u8>>) -> Self {
        Self { status, output: output.into(), skips_thresholds: false }
    }
}

/// A periodic check, prepared once for all its runs.
pub(super) struct Probe {
    target: Target,
    timeout: Duration,
    output_bytes_max: usize,
    tls_options: TlsOptions,
}

enum Target {
    /// An invalid request is not refused at registration. It is the output of each run.
    Http {
        request: Result<Box<HttpRequest>, String>,
        follows_redirects: bool,
    },
    Tcp {
        address: String,
        uses_tls: bool,
    },
    Udp {
        address: String,
    },
    Grpc {
        target: String,
        uses_tls: bool,
    },
    H2Ping {
        address: String,
        uses_tls: bool,
    },
    Script {
        args: Vec<GoStr>,
    },
    Docker {
        host: DockerHost,
        container: String,
        args: Vec<GoStr>,
    },
}

impl Probe {
    pub(super) fn new(kind: CheckKind, spec: &CheckSpec, docker_host: &str) -> Result<Self, StartError> {
        let check = &spec.definition;
        let args = check.script_args.clone().unwrap_or_default();
        // These targets take no credentials, but their errors would quote a URL that was given by mistake.
        let address = |target: &GoStr| without_password(&target.to_str_lossy());
        let target = match kind {
            CheckKind::Http => {
                Target::Http { request: http_request(check), follows_redirects: !check.disable_redirects }
            }
            CheckKind::Tcp => Target::Tcp { address: address(&check.tcp), uses_tls: check.tcp_use_tls },
            CheckKind::Udp => Target::Udp { address: address(&check.udp) },
            CheckKind::Grpc => {
                let target = if check.proxy_grpc.is_empty() { &check.grpc } else { &check.proxy_grpc };
                Target::Grpc { target: address(target), uses_tls: check.grpc_use_tls }
            }
            CheckKind::H2Ping => Target::H2Ping { address: address(&check.h2ping), uses_tls: check.h2ping_use_tls },
            CheckKind::Script => Target::Script { args },
            CheckKind::Docker => Target::Docker {
                host: DockerHost::parse(docker_host)?,
                container: check.docker_container_id.to_string(),
                args,
            },
            CheckKind::OsService => return Err(StartError::OsService),
            CheckKind::Ttl | CheckKind::Alias => return Err(StartError::NoKind),
        };
        let timeout = check.timeout.positive().unwrap_or(match kind {
            CheckKind::Script => SCRIPT_TIMEOUT_DEFAULT,
            CheckKind::Docker => DOCKER_TIMEOUT_DEFAULT,
            _ => NETWORK_TIMEOUT_DEFAULT,
        });
        let tls_options =
            TlsOptions { skip_verify: check.tls_skip_verify, server_name: check.tls_server_name.to_string() };
        Ok(Self { target, timeout, output_bytes_max: spec.output_limit(), tls_options })
    }

    /// Dropping the future closes the connection or kills the script.
    pub(super) async fn run(&self, tls: &TlsClient) -> Outcome {
        let deadline = Instant::now() + self.timeout;
        let limits = Limits { deadline, kept_bytes: self.output_bytes_max, follows_redirects: false };
        let secure = |uses_tls: &bool| uses_tls.then_some((tls, &self.tls_options));
        let passing = |output: String| Outcome::new(Status::Passing, output);
        let outcome = match &self.target {
            Target::Http { request: Err(invalid), .. } => Err(invalid.clone()),
            Target::Http { request: Ok(request), follows_redirects } => {
                let limits = Limits { follows_redirects: *follows_redirects, ..limits };
                request.send(tls, &self.tls_options, limits).await.map(|response| http_outcome(request, response))
            }
            Target::Tcp { address, uses_tls } => Box::pin(tcp(address, secure(uses_tls), deadline)).await.map(passing),
            Target::Udp { address } => Box::pin(udp(address, deadline)).await.map(passing),
            Target::Grpc { target, uses_tls } => {
                Box::pin(grpc::check(target, secure(uses_tls), deadline)).await.map(passing)
            }
            Target::H2Ping { address, uses_tls } => {
                Box::pin(h2_ping(address, secure(uses_tls), deadline)).await.map(passing)
            }
            Target::Script { args } => Ok(Box::pin(self.script(args, deadline)).await),
            Target::Docker { host, container, args } => Box::pin(host.exec(container, args, limits)).await,
        };
        outcome.unwrap_or_else(|error| Outcome::new(Status::Critical, error))
    }

    async fn script(&self, args: &[GoStr], deadline: Instant) -> Outcome {
        let critical_at_once = |output| Outcome { status: Status::Critical, output, skips_thresholds: true };
        let args: Vec<&[u8]> = args.iter().map(GoStr::as_bytes).collect();
        let mut command = match RunningCommand::start(&args, None, false) {
            Ok(command) => command,
            Err(error) => return critical_at_once(error.into_bytes()),
        };
        let mut tail = Tail::new(self.output_bytes_max);
        let exit = timeout_at(deadline, command.finish(&[], &mut tail)).await;
        drop(command);
        let output = tail.into_annotated();
        match exit {
            Ok(exit) => {
                Outcome::new(Status::from_exit_code(exit.ok().and_then(|exit| exit.code()).map(i64::from)), output)
            }
            Err(_) => {
                let separator = if output.is_empty() { "" } else { "\n\n" };
                let message = format!("Timed out ({}) running check{separator}", GoDuration::from(self.timeout));
                critical_at_once([message.into_bytes(), output].concat())
            }
        }
    }
}

fn http_request(check: &CheckType) -> Result<Box<HttpRequest>, String> {
    let url = if check.proxy_http.is_empty() { &check.http } else { &check.proxy_http };
    let fields = check.header.iter().flatten();
    let fields =
        fields.flat_map(|(name, values)| values.iter().flatten().map(|value| (name.as_bytes(), value.as_bytes())));
    let fields: Vec<_> = fields.collect();
    let mut request = HttpRequest::new(&check.method.to_str_lossy(), &url.to_str_lossy(), &fields)?;
    request.keep_spelling(fields.iter().map(|(name, _)| *name));
    request.set_default(USER_AGENT, "Consul Health Check");
    request.set_default(ACCEPT, "text/plain, text/*, */*");
    request.body = check.body.clone().into_bytes();
    Ok(Box::new(request))
}

/// The status code decides, even if the body is incomplete.
fn http_outcome(request: &HttpRequest, response: exchange::Response) -> Outcome {
    let status = match response.head.status.as_u16() {
        200..=299 => Status::Passing,
        429 => Status::Warning,
        _ => Status::Critical,
    };
    let mut output =
        format!("HTTP {} {}: {} Output: ", request.method, request.shown_url, response.status_text()).into_bytes();
    output.extend(response.body.into_bytes());
    Outcome::new(status, output)
}

/// TLS client and options of a check that uses TLS.
pub(super) type Secure<'a> = Option<(&'a TlsClient, &'a TlsOptions)>;

async fn connect(address: &str, secure: Secure<'_>, alpn: Alpn, deadline: Instant) -> Result<Box<dyn Stream>, String> {
    let endpoint = Endpoint::parse("tcp", address)?;
    let stream =
        timeout_at(deadline, endpoint.connect()).await.map_err(|_| format!("dial tcp {address}: i/o timeout"))??;
    let Some((tls, options)) = secure else { return Ok(Box::new(stream)) };
    let handshake = timeout_at(deadline, tls.handshake(Box::new(without_delay(stream)), endpoint.host, options, alpn));
    Ok(Box::new(handshake.await.map_err(|_| "context deadline exceeded")??))
}

async fn tcp(address: &str, secure: Secure<'_>, deadline: Instant) -> Result<String, String> {
    let mut stream = connect(address, secure, Alpn::None, deadline).await?;
    if secure.is_none() {
        return Ok(format!("TCP connect {address}: Success"));
    }
    // Without a close_notify, many servers log an error for each run.
    let _ = timeout_at(deadline, stream.shutdown()).await;
    Ok(format!("TCP+TLS connect {address}: Success"))
}

/// Sends an empty datagram. A response passes, and so does silence; only an ICMP error fails.
async fn udp(address: &str, deadline: Instant) -> Result<String, String> {
    let resolved = timeout_at(deadline, Endpoint::parse("udp", address)?.resolve("udp")).await;
    let addresses = resolved.map_err(|_| format!("dial udp {address}: i/o timeout"))??;
    let Some(&peer) = addresses.first() else { return Err(format!("dial udp {address}: no such host")) };
    let dial_error = |error| format!("dial udp {peer}: connect: {}", go_error_text(&error));
    let any: IpAddr = if peer.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await.map_err(dial_error)?;
    socket.connect(peer).await.map_err(dial_error)?;
    let local = socket.local_addr().map_err(dial_error)?;
    let failed = |operation, error| format!("{operation} udp {local}->{peer}: {operation}: {}", go_error_text(&error));
    socket.send(&[]).await.map_err(|error| failed("write", error))?;
    let _ = timeout_at(deadline, socket.ready(Interest::READABLE | Interest::ERROR)).await;
    match socket.take_error() {
        Ok(None) => Ok(format!("UDP connect {address}: Success")),
        Ok(Some(error)) | Err(error) => Err(failed("read", error)),
    }
}

async fn h2_ping(address: &str, secure: Secure<'_>, deadline: Instant) -> Result<String, String> {
    let stream = connect(address, secure, Alpn::H2, deadline).await;
    let stream = stream.map_err(|error| format!("Failed to dial to {address}: {error}"))?;
    let pong = before(deadline, async {
        let (sender, mut connection) = exchange::h2_handshake(stream).await?;
        let mut pings = connection.ping_pong().ok_or("the connection has no pings")?;
        let mut connection = Box::pin(connection);
        tokio::select! {
            biased;
            pong = pings.ping(h2::Ping::opaque()) => pong.map_err(exchange::h2_error_text)?,
            closed = &mut connection => return Err(closed.map_or_else(exchange::h2_error_text, |()| "unexpected EOF".into())),
        };
        // Without a sender, the connection says GOAWAY and closes.
        drop(sender);
        Ok(connection)
    });
    match pong.await {
        Ok(connection) => {
            let _ = timeout_at(deadline, connection).await;
            Ok("HTTP2 ping was successful".into())
        }
        Err(Failure::TimedOut) => Err("HTTP2 ping failed: context deadline exceeded".into()),
        Err(Failure::Other(error)) => Err(format!("HTTP2 ping failed: {error}")),
    }
}
