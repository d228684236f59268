//! `proconsul acl set-agent-token`.
use anyhow::Result;
use clap::Args;
use proconsul_admin::view::AgentTokenRequest;
use proconsul_structs::Token;

use crate::{gossip::AdminAccess, input::inline_or_file, operator::Output};

/// Names of the tokens on Consul's command line.
const KINDS: [&str; 6] = ["default", "agent", "recovery", "replication", "dns", "config_file_service_registration"];

/// Arguments of `proconsul acl set-agent-token`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Token to set, as in acl.tokens.
    #[arg(value_name = "TYPE", value_parser = KINDS)]
    kind: String,
    /// Its secret, @FILE, or - for the standard input. An empty secret removes the token.
    #[arg(value_name = "SECRET", value_parser = secret)]
    secret: Token,
    #[command(flatten)]
    access: AdminAccess,
    /// Has no effect, as in Consul: the token belongs to the agent that is called.
    #[arg(long = "datacenter", value_name = "NAME", hide = true)]
    _datacenter: Option<String>,
    /// Has no effect on a write.
    #[arg(long = "stale", hide = true)]
    _stale: bool,
}

pub(super) async fn run(Arguments { kind, secret, access, .. }: &Arguments) -> Result<Output> {
    let key = if kind == "recovery" { "agent_recovery" } else { kind };
    let request = AgentTokenRequest { kind: key.to_owned(), secret: secret.reveal().to_string() };
    let answer = access.set_agent_token(&request).await?;
    if answer.is_some_and(|answer| !answer.persisted) {
        eprintln!(
            "The token lasts until a restart or SIGHUP: set acl.enable_token_persistence to persist it in data_dir."
        );
    }
    let json = serde_json::json!({"persisted": answer.map(|answer| answer.persisted)});
    Ok(Output { text: format!("ACL token {kind:?} set successfully"), json })
}

fn secret(argument: &str) -> Result<Token, String> {
    inline_or_file(argument).map(|text| Token::new(text.trim())).map_err(|error| format!("{error:#}"))
}
