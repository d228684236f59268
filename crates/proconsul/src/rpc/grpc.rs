//! `proconsul rpc call` of a gRPC method. Messages are converted from and to JSON by their descriptors, built in or fetched from
//! the server.
mod codec; // codec for messages without generated types
mod reflect; // descriptors from the server
mod requests; // messages to send
mod view; // rpc call --view

use std::time::Duration;

use anyhow::{Context, Result, bail};
use hyper::{
    HeaderMap,
    header::{HeaderName, HeaderValue},
};
use proconsul_agent::host::GrpcStatus;
use proconsul_client::{
    Transport,
    grpc::{GrpcChannel, GrpcOptions, GrpcPort, TOKEN_KEY, is_answer},
};
use proconsul_mux::{Route, driver::dial::Via};
use prost_reflect::MethodDescriptor;
use tokio::signal::unix::{SignalKind, signal};
use tonic::{Extensions, Request, Status, Streaming, client::Grpc, metadata::MetadataMap};

use self::codec::Dynamic;
use super::{
    arguments::CallArguments,
    exchange::{NoAnswer, connect_limit},
};
use crate::{
    address,
    decode::protobuf::{self, pool},
    print,
};

/// Largest reply, which is Consul's limit for its gRPC ports.
const REPLY_BYTES_MAX: usize = 50 * 1024 * 1024;

/// Error status that the server answered with.
#[derive(Debug, thiserror::Error)]
#[error("{code}: {message}")]
pub(crate) struct Refused {
    code: &'static str,
    message: String,
}

/// Calls the method, and prints the replies until they end, or until SIGINT or SIGTERM.
///
/// # Errors
/// Those that `rpc call --help` lists with their exit codes.
pub(super) async fn run(arguments: &CallArguments, json: bool) -> Result<()> {
    refuse_netrpc_flags(arguments)?;
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let answer = async { if arguments.view { view::run(arguments, json).await } else { call(arguments, json).await } };
    tokio::select! {
        ended = answer => ended,
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}

/// Refuses flags that only apply to net/rpc.
fn refuse_netrpc_flags(arguments: &CallArguments) -> Result<()> {
    let given = [
        (arguments.stale, "--stale"),
        (arguments.consistent, "--consistent"),
        (arguments.index.is_some(), "--index"),
        (arguments.wait.is_some(), "--wait"),
        (arguments.watch, "--watch"),
        (arguments.raw, "--raw"),
        (arguments.wire_json, "--wire-json"),
        (arguments.tls.route() == Route::RpcInsecure, "--insecure-rpc"),
        (arguments.tls.dc().is_some() && arguments.tls.is_plain(), "--dc"),
    ];
    match given.iter().find(|(given, _)| *given) {
        Some((_, flag)) => bail!("{flag} is for net/rpc methods, and {} is a gRPC method", arguments.method),
        None => Ok(()),
    }
}

async fn call(arguments: &CallArguments, json: bool) -> Result<()> {
    let channel = channel(arguments)?;
    let headers = headers(arguments)?;
    let request = |limit: Duration| {
        let mut request = Request::from_parts(MetadataMap::from_headers(headers.clone()), Extensions::default(), ());
        if !limit.is_zero() {
            request.set_timeout(limit);
        }
        request
    };
    let (service, name) = parts(&arguments.method)?;
    let reflected = match arguments.reflect {
        true => Some(
            reflect::pool(&channel, request(arguments.timeout()), service)
                .await
                .map_err(|status| failed(arguments, &status))?,
        ),
        false => None,
    };
    let method = method(reflected.as_ref().unwrap_or(pool()), service, name)?;
    if arguments.trace && method.is_server_streaming() {
        bail!("--trace is for calls with one response, and {} returns a stream", arguments.method);
    }
    let limit = match arguments.timeout {
        None if method.is_server_streaming() => Duration::ZERO,
        _ => arguments.timeout(),
    };
    let (messages, unreadable) = requests::of(arguments, &method)?;
    let path = format!("/{service}/{name}").parse().context("the method has no path")?;
    let request = request(limit).map(|()| messages);
    let mut client = Grpc::new(channel).max_decoding_message_size(REPLY_BYTES_MAX);
    let replies = client.streaming(request, path, Dynamic::new(method.output())).await;
    let ended = match replies {
        Ok(replies) => show(replies.into_inner(), &method, arguments, json).await,
        Err(status) => Err(failed(arguments, &status)),
    };
    // An unreadable request is the cause of any later error, so it is reported instead.
    match unreadable.try_recv() {
        Ok(error) => Err(error),
        Err(_) => ended,
    }
}

/// Prints each message of the answer.
async fn show(
    mut replies: Streaming<prost_reflect::DynamicMessage>,
    method: &MethodDescriptor,
    arguments: &CallArguments,
    json: bool,
) -> Result<()> {
    let one_line = json || method.is_server_streaming();
    let mut shown = 0;
    while arguments.count.is_none_or(|count| shown < count) {
        let Some(reply) = replies.message().await.map_err(|status| failed(arguments, &status))? else {
            if shown == 0 && !method.is_server_streaming() {
                bail!("{} closed its response stream without a message", server(arguments));
            }
            return Ok(());
        };
        shown += 1;
        let value = protobuf::json(&reply).context("the response cannot be shown as JSON")?;
        if !print::try_line(&print::json(&value, one_line)) {
            return Ok(());
        }
        if !method.is_server_streaming() {
            // The status follows the only message.
            replies.message().await.map_err(|status| failed(arguments, &status))?;
            return Ok(());
        }
    }
    Ok(())
}

/// Splits a name into service and method.
fn parts(name: &str) -> Result<(&str, &str)> {
    let parts = match name.strip_prefix('/') {
        Some(path) => path.rsplit_once('/'),
        None => name.rsplit_once('/').or_else(|| name.rsplit_once('.')),
    };
    parts.with_context(|| format!("{name} is not a gRPC method: package.Service.Method, or package.Service/Method"))
}

fn method(pool: &prost_reflect::DescriptorPool, service: &str, name: &str) -> Result<MethodDescriptor> {
    let service = pool.get_service_by_name(service).with_context(|| format!("there is no service {service}"))?;
    let found = service.methods().find(|method| method.name() == name);
    found.with_context(|| {
        let names: Vec<String> = service.methods().map(|method| method.name().to_owned()).collect();
        format!("{} has no method {name}; it has {}", service.full_name(), names.join(", "))
    })
}

/// Address of the server to call.
fn server(arguments: &CallArguments) -> String {
    let port = if arguments.tls.is_plain() { address::GRPC_PORT } else { address::GRPC_TLS_PORT };
    // The text was checked when the command line was parsed.
    let grpc = arguments.grpc.as_ref().map(|grpc| address::read(grpc, port).unwrap_or_else(|_| grpc.clone()));
    grpc.unwrap_or_else(|| arguments.server.clone())
}

fn channel(arguments: &CallArguments) -> Result<GrpcChannel> {
    let options = GrpcOptions { dial_timeout: connect_limit(arguments), retries: false, ..GrpcOptions::default() };
    let via = arguments.tls.via_to(Route::InternalGrpc)?;
    let server = server(arguments);
    if arguments.grpc.is_some() && arguments.tls.is_plain() && crate::api::switch("CONSUL_GRPC_TLS")? == Some(true) {
        bail!("CONSUL_GRPC_TLS asks for TLS: pass --tls and --ca-file");
    }
    // A channel sends no call before the server's SETTINGS, so no token goes to a port that refuses plaintext.
    Ok(match (arguments.grpc.is_some(), via) {
        (false, via) => GrpcChannel::new(server, Transport::Via(via), options),
        (true, Via::Plain) => GrpcChannel::new(server, GrpcPort::Plain, options),
        (true, Via::TypeByte(dial) | Via::Native(dial)) => GrpcChannel::new(server, GrpcPort::tls(dial), options),
    })
}

/// Metadata from the flags, and the token.
fn headers(arguments: &CallArguments) -> Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for given in &arguments.metadata {
        let (name, value) = given.split_once('=').context("--metadata is NAME=VALUE")?;
        let name: HeaderName =
            name.trim().to_lowercase().parse().with_context(|| format!("--metadata: no name: {name}"))?;
        let value =
            HeaderValue::from_bytes(value.as_bytes()).with_context(|| format!("--metadata: no value for {name}"))?;
        headers.append(name, value);
    }
    let token = match &arguments.token {
        Some(token) => Some(token.reveal().as_bytes().to_vec()),
        None => crate::input::token_from_environment()?.map(String::into_bytes),
    };
    if let Some(token) =
        token.filter(|token| !token.is_empty() && (arguments.token.is_some() || !headers.contains_key(TOKEN_KEY)))
    {
        let mut value = HeaderValue::from_bytes(&token).context("the token cannot be sent in metadata")?;
        value.set_sensitive(true);
        headers.insert(TOKEN_KEY, value);
    }
    Ok(headers)
}

/// Converts the final status of a call to an error that has an exit code.
fn failed(arguments: &CallArguments, status: &Status) -> anyhow::Error {
    let hint = match (arguments.grpc.is_some(), arguments.tls.is_plain()) {
        (true, true) => "is it a gRPC port (--grpc)? if it requires TLS, pass --tls",
        (false, true) => "is it a server port (--server)? if it requires TLS, pass --tls; `proconsul doctor` shows",
        (_, false) => "`proconsul doctor` shows what it accepts, and with which certificates",
    };
    let server = server(arguments);
    let other = if arguments.grpc.is_none() { address::hint(&server) } else { None };
    let hint = other.unwrap_or_else(|| hint.to_owned());
    status_error(status, server, &arguments.method, hint)
}

/// Converts a status to [`Refused`] if the server sent it, and else to [`NoAnswer`] with the hint.
pub(crate) fn status_error(status: &Status, server: String, method: &str, hint: String) -> anyhow::Error {
    let code = GrpcStatus::new(status.code() as u8, "").code_name();
    if is_answer(status) {
        return Refused { code, message: status.message().to_owned() }.into();
    }
    NoAnswer { server, method: method.to_owned(), why: format!("{code}: {}", status.message()), hint }.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_method_is_named_by_its_path_or_by_dots() {
        for name in ["/grpc.health.v1.Health/Check", "grpc.health.v1.Health/Check", "grpc.health.v1.Health.Check"] {
            assert_eq!(parts(name).ok(), Some(("grpc.health.v1.Health", "Check")), "{name}");
        }
        assert!(parts("Check").is_err());
    }
}
