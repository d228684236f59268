//! `proconsul watch`. It follows a query as the agent does for the `watches` of its configuration.
use std::{process::Stdio, time::Duration};

use anyhow::{Context, Result, ensure};
use clap::Args;
use proconsul_agent::watches::{
    ApiFuture, ApiRequest, ApiResponse, Change, Follower, WatchApi, WatchParams, WatchQuery,
};
use serde_json::json;
use tokio::{io::AsyncWriteExt, time::sleep};

use super::{
    QUERYING,
    child::{self, ShellFlag, StopSignals},
    output::line,
};
use crate::{
    api::{Client, QueryFlags, Request},
    operator::boolean,
    print,
};

/// Pause after the first error. It grows with the square of the number of errors in a row.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(180);

/// Time limit of a blocking query, which an agent ends after 10 minutes and a random part at the latest.
const QUERY_TIME_MAX: Duration = Duration::from_secs(11 * 60);

pub(super) const HELP: &str = "Without a program, the current result is printed once. A program is run for it and after every change, with the result
as JSON on its standard input and the index in CONSUL_INDEX. The watch exits with 1 if the program fails.

Examples:
  proconsul watch -type key -key app/colour
  proconsul watch -type service -service web -passingonly true ./update-proxy.sh";

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// What to watch: key, keyprefix, services, nodes, service, checks or event.
    #[arg(long = "type", value_name = "TYPE", default_value = "", hide_default_value = true)]
    kind: String,
    /// For the type key: the key.
    #[arg(long, value_name = "KEY", default_value = "", hide_default_value = true)]
    key: String,
    /// For the type keyprefix: the prefix.
    #[arg(long, value_name = "PREFIX", default_value = "", hide_default_value = true)]
    prefix: String,
    /// For the types service and checks: the name of the service.
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    service: String,
    /// For the type service: a tag that instances must have; may be repeated.
    #[arg(long, value_name = "TAG")]
    tag: Vec<String>,
    /// For the type service: only instances whose checks all pass.
    #[arg(long, value_name = "BOOL", value_parser = boolean)]
    passingonly: Option<bool>,
    /// For the type checks: passing, warning, critical or any.
    #[arg(long, value_name = "STATE", default_value = "", hide_default_value = true)]
    state: String,
    /// For the type event: the name of the events.
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    name: String,
    /// For the types services, nodes, service and checks: a filter expression.
    #[arg(long, value_name = "EXPRESSION", default_value = "", hide_default_value = true)]
    filter: String,
    #[command(flatten)]
    shell: ShellFlag,
    #[command(flatten)]
    http: QueryFlags,
    /// Program to run, with its arguments.
    #[arg(value_name = "PROGRAM")]
    program: Vec<String>,
}

impl Arguments {
    fn query(&self) -> Result<WatchQuery> {
        let given = [
            ("type", json!(self.kind)),
            ("filter", json!(self.filter)),
            ("key", json!(self.key)),
            ("name", json!(self.name)),
            ("passingonly", json!(self.passingonly)),
            ("prefix", json!(self.prefix)),
            ("service", json!(self.service)),
            ("stale", json!(self.http.stale.then_some(true))),
            ("state", json!(self.state)),
            ("tag", json!(Some(&self.tag).filter(|tags| !tags.is_empty()))),
        ];
        let given = given.into_iter().filter(|(_, value)| !value.is_null() && value != "");
        let query = WatchQuery::parse(given.map(|(name, value)| (name.to_owned(), value)).collect::<WatchParams>())?;
        let kind = &self.kind;
        ensure!(
            !kind.starts_with("connect_") && !kind.starts_with("agent_"),
            "Type {kind} is not supported in the CLI tool"
        );
        Ok(query)
    }
}

/// The client adds the token and the datacenter of the flags.
impl WatchApi for Client {
    fn get(&self, request: ApiRequest) -> ApiFuture<'_> {
        Box::pin(async move {
            let response = self.send(Request::get_escaped(request.target)).await.map_err(|error| error.to_string())?;
            Ok(ApiResponse::new(response.status, response.index(), response.body.into()))
        })
    }
}

pub(super) async fn run(flags: &Arguments, json: bool) -> Result<()> {
    let mut follower = Follower::new(flags.query()?);
    let client = flags.http.client()?.within(QUERY_TIME_MAX);
    client.json(Request::get("/v1/status/leader")).await.context(QUERYING)?;
    let mut stop = StopSignals::new()?;
    loop {
        let change = tokio::select! {
            change = next_change(&mut follower, &client, &flags.kind) => change,
            _ = stop.next() => return Ok(()),
        };
        if flags.program.is_empty() {
            return line(if json { change.json } else { print::go_json(&serde_json::from_str(&change.json)?, "    ") });
        }
        let mut command = flags.shell.command(&flags.program);
        command.env("CONSUL_INDEX", change.index.to_string()).stdin(Stdio::piped());
        let mut child = command.spawn().context("Error starting handler")?;
        let (stdin, input) = (child.stdin.take(), change.json + "\n");
        // A program need not read its input.
        let feeding = tokio::spawn(async move { stdin?.write_all(input.as_bytes()).await.ok() });
        let status = tokio::select! {
            status = child.wait() => status?,
            signal = stop.next() => {
                child::signal(&child, signal);
                return Ok(());
            }
        };
        feeding.abort();
        ensure!(status.success(), "Error executing handler: {}", child::failure(status));
    }
}

/// Waits for the next change. An error goes to the standard error, and the query is repeated.
async fn next_change(follower: &mut Follower, client: &Client, kind: &str) -> Change {
    let mut errors: u32 = 0;
    loop {
        let error = match follower.try_next(client).await {
            Ok(change) => return change,
            Err(error) => error,
        };
        errors = errors.saturating_add(1);
        let pause = RETRY_PAUSE.saturating_mul(errors.saturating_pow(2)).min(RETRY_PAUSE_MAX);
        eprintln!("[ERROR] watch: Watch errored: type={kind} error={error:?} retry={pause:?}");
        sleep(pause).await;
    }
}
