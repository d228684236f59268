//! Requests to the admin listener, and their failures.
use anyhow::{Context, Result};
use clap::Args;
use proconsul_admin::{
    client::ClientError,
    view::{AgentTokenRequest, AgentTokenSet, GossipAnswer, GossipRequest, MemberView, RoutedServerView},
};
use tokio::runtime;

use crate::admin::listener::{AdminListener, TOKEN_HINT};
use crate::exit::{ANSWERED_WITH_ERROR, NO_ANSWER};

/// Flags for the admin listener and its token.
#[derive(Debug, Args)]
pub(crate) struct AdminAccess {
    #[command(flatten)]
    listener: AdminListener,
}

impl AdminAccess {
    /// Sends a request.
    ///
    /// # Errors
    /// A [`Failure`], or a listener that is no address.
    pub(super) fn ask(&self, request: &GossipRequest) -> Result<GossipAnswer> {
        wait(self.listener.client()?.gossip(request, None))
    }

    /// Sets one of the server's own ACL tokens.
    ///
    /// # Errors
    /// A [`Failure`], or a listener that is no address.
    pub(crate) async fn set_agent_token(&self, request: &AgentTokenRequest) -> Result<AgentTokenSet> {
        let answer = self.listener.client()?.set_agent_token(request, None).await;
        Ok(answer.map_err(|cause| Failure::Client { cause })?)
    }
}

/// Gets the members of a pool.
///
/// # Errors
/// A [`Failure`], or a listener that is no address.
pub(super) fn members(listener: &AdminListener, wan: bool) -> Result<Vec<MemberView>> {
    wait(listener.client()?.members(wan))
}

/// Gets the servers that calls are forwarded to.
///
/// # Errors
/// A [`Failure`], or a listener that is no address.
pub(super) fn servers(listener: &AdminListener) -> Result<Vec<RoutedServerView>> {
    wait(listener.client()?.servers())
}

fn wait<T>(answer: impl Future<Output = Result<T, ClientError>>) -> Result<T> {
    let runtime = runtime::Builder::new_current_thread().enable_all().build().context("failed to start the runtime")?;
    Ok(runtime.block_on(answer).map_err(|cause| Failure::Client { cause })?)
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
        ClientError::Connect { .. } => {
            "; is the server running, and is this its admin listener? The server prints the address when it starts: pass it with \
             --admin or PROCONSUL_ADMIN"
        }
        ClientError::Refused { status: 401 | 403, .. } => TOKEN_HINT,
        ClientError::TimedOut { .. } => "; the server's log may say why",
        _ => "",
    }
}
