//! `proconsul connect`, and its command `ca`: the configuration of the certificate authority, over the server port or the HTTP API.
//!
//! Source: Consul 1.21.4, flags and output of `consul connect ca`.
pub(crate) mod expose; // connect expose
pub(crate) mod redirect; // connect redirect-traffic

use std::{path::PathBuf, process::ExitCode};

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use proconsul_msgpack::{Shaped, Value as Stored, from_slice, to_vec};
use proconsul_structs::{
    connect_ca::{CaConfiguration, CaRequest},
    json::{self, Form},
    methods::connect_ca::{ConfigurationGet, ConfigurationSet},
};
use serde_json::{Value, json};

use crate::{
    api::block_on,
    daily::envoy,
    input,
    operator::{Output, Remote, boolean},
    print,
};

/// Fields that Consul prints, in its order.
const SHOWN: [&str; 6] = ["Provider", "Config", "State", "ForceWithoutCrossSigning", "CreateIndex", "ModifyIndex"];

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show and change the certificate authority.
    #[command(subcommand)]
    Ca(Box<Ca>),
    /// Start Envoy as a sidecar or a gateway, or print its bootstrap.
    #[command(after_help = envoy::HELP)]
    Envoy(Box<envoy::Arguments>),
    /// Make a service reachable through a listener of an ingress gateway.
    Expose(Box<expose::Arguments>),
    /// Redirect the TCP traffic of this host to its transparent proxy, with nftables.
    #[command(after_help = redirect::HELP)]
    RedirectTraffic(Box<redirect::Arguments>),
    #[command(hide = true, about = crate::left_out::PROXY)]
    Proxy,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Ca {
    /// Print the configuration as JSON, with the root's key if it was given there.
    GetConfig(Remote),
    /// Replace the configuration. Another key, key type or root rotates the root.
    SetConfig(SetConfig),
}

#[derive(Debug, Args)]
pub(crate) struct SetConfig {
    /// JSON as get-config prints it; `-` is the standard input.
    #[arg(long, value_name = "FILE")]
    config_file: PathBuf,
    /// Do not cross-sign the new root with the old root. Connections fail until both of their proxies know the new root.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    force_without_cross_signing: Option<bool>,
    #[command(flatten)]
    remote: Remote,
}

pub(crate) fn run(command: &Ca, json: bool) -> Result<()> {
    let output = match command {
        Ca::GetConfig(remote) => block_on(get_config(remote))?,
        Ca::SetConfig(flags) => block_on(set_config(flags))?,
    };
    output.print(json);
    Ok(())
}

/// Runs a command that fails as Consul's does: its error has no prefix, and its exit code is 1.
pub(crate) fn finish(command: impl Future<Output = Result<()>>) -> ExitCode {
    match block_on(Box::pin(command)) {
        Ok(()) if print::has_failed() => ExitCode::FAILURE,
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn get_config(remote: &Remote) -> Result<Output> {
    let mut config =
        remote.call::<ConfigurationGet>(&remote.query()).await.context("failed to read the CA configuration")?;
    for value in config.config.reveal_mut().iter_mut().flat_map(|values| values.values_mut()) {
        // Consul's HTTP API stores every number as a float, and prints whole ones without a fraction.
        if let Stored::F64(number) = value
            && let Ok(whole) = number.to_string().parse()
        {
            *value = Stored::Int(whole);
        }
    }
    let all = json::from_wire(CaConfiguration::shape(), Form::Cli, &to_vec(&config)?)?;
    let json: Value = SHOWN.into_iter().map(|field| (field, all[field].clone())).collect();
    Ok(Output { text: print::go_json(&json, "\t"), json })
}

async fn set_config(SetConfig { config_file, force_without_cross_signing, remote }: &SetConfig) -> Result<Output> {
    let text = input::file_or_stdin(config_file)?;
    let mut config =
        parse(text.as_ref()).with_context(|| format!("{} is not a CA configuration", config_file.display()))?;
    config.force_without_cross_signing = *force_without_cross_signing == Some(true);
    let request = CaRequest {
        datacenter: remote.datacenter(),
        config: Some(config),
        write_request: remote.write(),
        ..CaRequest::default()
    };
    remote.call::<ConfigurationSet>(&request).await.context("failed to set the CA configuration")?;
    Ok(Output { text: "Configuration updated!".to_owned(), json: json!({"Success": true}) })
}

fn parse(text: &[u8]) -> Result<CaConfiguration> {
    let fields = json::from_payload(CaConfiguration::shape(), serde_json::from_slice(text)?);
    Ok(from_slice(&json::to_wire(CaConfiguration::shape(), Form::Cli, &fields)?)?)
}
