//! `proconsul acl`: Consul's commands for access control, over the server port or the HTTP API.
//!
//! Source: Consul 1.21.4, flags and output of `consul acl`.
mod agent_token; // acl set-agent-token
mod auth_method; // acl auth-method
mod binding_rule; // acl binding-rule
mod expanded; // prints an expanded token
mod explain; // acl explain
mod flags; // flags that many subcommands have
mod grants; // flags for links, identities and templated policies
mod ids; // expands a prefix to a full ID
mod json; // records as Consul's commands print them in JSON
mod policy; // acl policy
mod role; // acl role
mod templated_policy; // acl templated-policy
mod text_output; // records as text
mod token; // acl token and acl bootstrap

use anyhow::Result;
use clap::Subcommand;

use crate::api::block_on;

pub(crate) use text_output::go_time;

/// Subcommands of `proconsul acl`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create the first management token of a cluster.
    Bootstrap(Box<token::Bootstrap>),
    /// Show which rule of which policy allows or denies an access.
    Explain(Box<explain::Arguments>),
    /// Manage policies: named sets of rules.
    #[command(subcommand)]
    Policy(Box<policy::Command>),
    /// Manage roles: named sets of policies and identities.
    #[command(subcommand)]
    Role(Box<role::Command>),
    /// Manage ACL tokens, which identify callers.
    #[command(subcommand)]
    Token(Box<token::Command>),
    /// Manage auth methods, which exchange a proof of identity for a token.
    #[command(subcommand)]
    AuthMethod(Box<auth_method::Command>),
    /// Manage binding rules, which determine the permissions of a login.
    #[command(subcommand)]
    BindingRule(Box<binding_rule::Command>),
    /// Set one of a server's agent tokens, through its admin listener or its HTTP API.
    SetAgentToken(Box<agent_token::Arguments>),
    /// Show the built-in templated policies. No server is called.
    #[command(subcommand)]
    TemplatedPolicy(Box<templated_policy::Command>),
}

pub(crate) fn run(command: &Command, json: bool) -> Result<()> {
    block_on(async {
        let output = match command {
            Command::Bootstrap(arguments) => Box::pin(token::bootstrap(arguments)).await,
            Command::Explain(arguments) => Box::pin(explain::run(arguments)).await,
            Command::Policy(command) => Box::pin(policy::run(command)).await,
            Command::Role(command) => Box::pin(role::run(command)).await,
            Command::Token(command) => Box::pin(token::run(command)).await,
            Command::AuthMethod(command) => Box::pin(auth_method::run(command)).await,
            Command::BindingRule(command) => Box::pin(binding_rule::run(command)).await,
            Command::SetAgentToken(arguments) => Box::pin(agent_token::run(arguments)).await,
            Command::TemplatedPolicy(command) => templated_policy::run(command),
        }?;
        // An empty list prints no line.
        if json || !output.text.is_empty() {
            output.print(json);
        }
        Ok(())
    })
}
