//! A client of Consul's HTTP API, for the commands that talk to an agent of proconsul or Consul.
mod client; // connections, and the exchange of a request
mod flags; // Consul's flags and environment variables, and the choice of a transport
pub(crate) mod methods; // net/rpc methods as requests of the HTTP API
mod request; // requests, responses and errors
pub(crate) mod shaped; // converts between Consul's structures and the API's JSON

use std::pin::Pin;

use anyhow::{Context, Result};

pub(crate) use {
    client::Client,
    flags::{
        ClientFlags, ConnectionFlags, NativeChoice, QueryFlags, Settings, TLS_BY_ENVIRONMENT, TenancyFlags,
        environment_asks_for_tls, flag_or_variable, switch, variable,
    },
    proconsul_http_client::agent::{SettingNames, TlsSettings, without_port},
    request::{Fields, HttpError, Request},
};

/// Runs a command to its end on a new runtime.
pub(crate) fn block_on<T>(command: impl Future<Output = Result<T>>) -> Result<T> {
    let mut result = None;
    run_on_new_runtime(Box::pin(async { result = Some(command.await) }))?;
    result.context("the command has ended without a result")?
}

/// The part of [`block_on`] that is not generic, so that tokio's scheduler is compiled once for all commands.
fn run_on_new_runtime(command: Pin<Box<dyn Future<Output = ()> + '_>>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("failed to start the runtime")?.block_on(command);
    Ok(())
}
