//! `proconsul rpc call` of a net/rpc method.
use std::{fmt::Write, fs, io::Read, time::Duration};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use proconsul_config::internal::decode_text;
use proconsul_types::MethodRow;
use serde_json::Value;
use tokio::time::timeout;

use super::{
    arguments::{CallArguments, DEFAULT_SERVER},
    body::{self, Form},
    exchange::Session,
    meaning,
    method::{MethodInfo, find, is_grpc},
    options, own, watch,
};
use crate::{address, config::internal::parse_duration, print};

/// Addition to a query's wait in the time limit: a server adds up to one sixteenth of the wait, and the round trip takes time.
const WAIT_MARGIN: Duration = Duration::from_secs(45);

/// Wait of a query that sets none, on the server.
const DEFAULT_WAIT: Duration = Duration::from_secs(300);

/// Call to make, once or, with `--watch`, repeatedly.
pub(super) struct Call<'a> {
    pub(super) arguments: &'a CallArguments,
    pub(super) row: &'static MethodRow,
    /// Request as JSON.
    pub(super) request: Value,
    form: Form,
    json: bool,
}

pub(super) async fn run(arguments: &CallArguments, json: bool) -> Result<()> {
    let call = Box::pin(call(arguments, json));
    if arguments.trace { super::hops::traced(json, call).await } else { call.await }
}

async fn call(arguments: &CallArguments, json: bool) -> Result<()> {
    let may_be_own = arguments.grpc.is_none() && !is_grpc(&arguments.method);
    // With --reflect, the server may have methods that are unknown here.
    let found = match (!arguments.reflect).then(|| find(&arguments.method)) {
        None if may_be_own => return own::call(arguments, json, None).await,
        Some(Err(unknown)) if may_be_own && arguments.server != DEFAULT_SERVER => {
            return own::call(arguments, json, Some(unknown)).await;
        }
        found => found.transpose()?,
    };
    let Some(MethodInfo { row, grpc: None, .. }) = found else {
        return super::grpc::run(arguments, json).await;
    };
    refuse_grpc_flags(arguments)?;
    let form = body::form(arguments.wire_json);
    let text = data(&arguments.data)?;
    if text.trim().is_empty() {
        bail!(
            "the request is empty: without -d it is {{}}, and `proconsul rpc describe {} --example` prints one to edit",
            row.name
        );
    }
    let request: Value = serde_json::from_str(&text).context("the request is not JSON")?;
    let mut request = body::accepted(row.arg, request, form)?;
    options::fill(&mut request, row, arguments)?;
    let call = Call { arguments, row, request, form, json };
    if arguments.watch {
        return watch::run(call).await;
    }
    let encoded = call.encoded()?;
    let asked = async { Session::open(arguments).await?.call(&encoded).await };
    let reply = call.in_time(call.waits_after(), asked).await?;
    call.print(&reply)?;
    if !arguments.raw
        && let Some(meaning) = meaning::of(row.name, &call.request, &call.decoded(&reply)?)
    {
        eprintln!("{meaning}");
    }
    Ok(())
}

impl Call<'_> {
    /// Encodes the request for the wire.
    pub(super) fn encoded(&self) -> Result<Vec<u8>> {
        body::encode(self.row.arg, &self.request, self.form)
            .with_context(|| format!("the request is not valid for {} (`proconsul rpc describe {0}`)", self.row.name))
    }

    /// Index after which the query waits for changes; zero if it does not wait.
    pub(super) fn waits_after(&self) -> u64 {
        self.request.as_object().map_or(0, options::waits_after)
    }

    /// Runs `work` within the time limit of the flags. A query that waits for changes after `index` gets more time.
    pub(super) async fn in_time<T>(&self, index: u64, work: impl Future<Output = Result<T>>) -> Result<T> {
        let CallArguments { server, method, .. } = self.arguments;
        let limit = self.arguments.timeout();
        if limit.is_zero() {
            return work.await;
        }
        let limit = limit + if index == 0 { Duration::ZERO } else { self.wait()? + WAIT_MARGIN };
        timeout(limit, work).await.with_context(|| {
            let hint = address::hint(server).map(|hint| format!("; {hint}")).unwrap_or_default();
            format!("{server} did not answer {method} within {limit:?} (--timeout){hint}")
        })?
    }

    /// Longest wait of the query on the server.
    pub(super) fn wait(&self) -> Result<Duration> {
        Ok(match self.request.get("MaxQueryTime") {
            Some(Value::String(text)) => parse_duration(text).context("MaxQueryTime")?,
            Some(Value::Number(nanos)) if nanos.as_i64() != Some(0) => {
                Duration::from_nanos(nanos.as_u64().context("MaxQueryTime is negative")?)
            }
            _ => DEFAULT_WAIT,
        })
    }

    /// Decodes a reply to JSON.
    fn decoded(&self, reply: &Bytes) -> Result<Value> {
        body::decode(self.row.reply, reply, self.form).with_context(|| {
            format!("the response of {} cannot be read (--raw prints it as it came)", self.arguments.server)
        })
    }

    /// Prints a reply in the form that the flags choose; `false` if it could not be written.
    pub(super) fn print(&self, reply: &Bytes) -> Result<bool> {
        let text = if self.arguments.raw { hex(reply) } else { print::json(&self.decoded(reply)?, self.json) };
        Ok(print::try_line(&text))
    }
}

/// Refuses flags that only apply to gRPC.
fn refuse_grpc_flags(arguments: &CallArguments) -> Result<()> {
    let given = [
        (arguments.grpc.is_some(), "--grpc"),
        (!arguments.metadata.is_empty(), "--metadata"),
        (arguments.count.is_some(), "--count"),
        (arguments.view, "--view"),
    ];
    match given.iter().find(|(given, _)| *given) {
        Some((_, flag)) => bail!("{flag} is for gRPC methods, and {} is a net/rpc method", arguments.method),
        None => Ok(()),
    }
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::with_capacity(bytes.len() * 2), |mut text, byte| {
        let _never_fails = write!(text, "{byte:02x}");
        text
    })
}

/// Reads the request from the argument itself, from a file (`@`), or from the standard input (`-`), in UTF-8 or UTF-16.
pub(super) fn data(argument: &str) -> Result<String> {
    let (bytes, name) = if argument == "-" {
        let mut bytes = Vec::new();
        std::io::stdin().read_to_end(&mut bytes).context("failed to read the standard input")?;
        (bytes, "the standard input")
    } else if let Some(file) = argument.strip_prefix('@') {
        (fs::read(file).with_context(|| format!("failed to read {file}"))?, file)
    } else {
        return Ok(argument.to_owned());
    };
    decode_text(&bytes).with_context(|| format!("failed to read {name}"))
}
