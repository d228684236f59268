//! Requests to the admin listener or the HTTP API, and their failures.
use anyhow::{Result, ensure};
use clap::Args;
use proconsul_admin::{
    client::ClientError,
    view::{AgentTokenRequest, AgentTokenSet, GossipAnswer, GossipRequest, MemberView, RoutedServerView},
};
use serde_json::json;

use super::{arguments::MembersArguments, http};
use crate::admin::listener::AdminListener;
use crate::api::{Client, ConnectionFlags, NativeChoice, Request, TenancyFlags, block_on};
use crate::exit::{ANSWERED_WITH_ERROR, NO_ANSWER};

/// Flags for the admin listener or the HTTP API, and for the token.
#[derive(Debug, Args)]
pub(crate) struct AdminAccess {
    #[command(flatten)]
    listener: AdminListener,
    #[command(flatten)]
    connection: ConnectionFlags,
    #[command(flatten)]
    tenancy: TenancyFlags,
}

impl AdminAccess {
    /// Returns a client of the HTTP API, or `None` if the command uses the admin listener.
    fn http(&self, choice: NativeChoice) -> Result<Option<Client>> {
        let is_http = choice.uses_http(self.connection.http_addr.as_deref())?;
        let client = is_http.then(|| Client::new(self.connection.settings(self.listener.acl_token()?)?));
        self.tenancy.apply(client.transpose()?)
    }

    /// Sends a request.
    ///
    /// # Errors
    /// A [`Failure`], or a listener that is no address.
    pub(super) fn ask(&self, request: &GossipRequest) -> Result<GossipAnswer> {
        match self.http(self.listener.choice())? {
            Some(client) => block_on(http::ask(&client, request)),
            None => wait(self.listener.client_for_secrets()?.gossip(request, None)),
        }
    }

    /// Sets one of the server's own ACL tokens. The HTTP API does not say whether it is persisted, which gives `None`.
    ///
    /// # Errors
    /// A [`Failure`], or a listener that is no address.
    pub(crate) async fn set_agent_token(&self, request: &AgentTokenRequest) -> Result<Option<AgentTokenSet>> {
        if let Some(client) = self.http(self.listener.choice())? {
            let body = json!({"Token": request.secret});
            client.json(Request::put(format!("/v1/agent/token/{}", request.kind)).json(&body)).await?;
            return Ok(None);
        }
        let answer = self.listener.client_for_secrets()?.set_agent_token(request, None).await;
        Ok(Some(answer.map_err(|cause| Failure::Client { cause })?))
    }
}

/// Gets the members of a pool.
///
/// # Errors
/// A [`Failure`], or a listener that is no address.
pub(super) fn members(MembersArguments { access, wan, why, filter, .. }: &MembersArguments) -> Result<Vec<MemberView>> {
    if let Some(client) = access.http(if *why { NativeChoice::Flag("--why") } else { access.listener.choice() })? {
        return block_on(http::members(&client, *wan, filter.as_deref().unwrap_or_default()));
    }
    ensure!(filter.is_none(), "--filter works over the HTTP API only: give --http-addr");
    wait(access.listener.client()?.members(*wan))
}

/// Gets the servers that calls are forwarded to.
///
/// # Errors
/// A [`Failure`], or a listener that is no address.
pub(super) fn servers(listener: &AdminListener) -> Result<Vec<RoutedServerView>> {
    wait(listener.client()?.servers())
}

/// Waits for the response of an admin listener.
pub(crate) fn wait<T>(answer: impl Future<Output = Result<T, ClientError>>) -> Result<T> {
    block_on(async { Ok(answer.await.map_err(|cause| Failure::Client { cause })?) })
}

/// Error of a gossip command.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The listener did not answer, or refused.
    #[error("{cause}{}", hint(cause))]
    Client { cause: ClientError },
    /// Members answered, and what was asked for was not done.
    #[error("{0}")]
    NotDone(String),
}

impl Failure {
    /// Exit code, as `proconsul --help` has it.
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::Client { cause: ClientError::Refused { .. } } | Self::NotDone(_) => ANSWERED_WITH_ERROR,
            Self::Client { .. } => NO_ANSWER,
        }
    }

    /// Tells whether the server tried, and failed.
    pub(super) fn is_not_done(&self) -> bool {
        matches!(self, Self::Client { cause: ClientError::Refused { status: 400, .. } } | Self::NotDone(_))
    }
}

/// Advice that follows an error.
fn hint(error: &ClientError) -> &'static str {
    match error {
        ClientError::TimedOut { .. } => "; the server's log may say why",
        _ => crate::admin::hint(error),
    }
}
