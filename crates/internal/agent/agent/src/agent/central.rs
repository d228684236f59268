//! Follows the central settings of proxies and gateways: what `proxy-defaults` and `service-defaults` say about them.

use std::{sync::Arc, time::Duration};

use proconsul_backend::{Backend, CallError, Origin};
use proconsul_structs::{
    Token,
    methods::config_entry::ResolveServiceConfig,
    service_config::{ServiceConfig, ServiceConfigRequest},
};
use proconsul_types::internal::{GoQuoted, backoff::RetryBackoff};
use tokio_util::sync::DropGuard;

use super::{Agent, commit::Limits};
use crate::{RegistrationError, definition::NewService, host::TokenKind, registrations::ServiceEntry};

/// First and longest pause after a failed query.
const RETRY_FIRST: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);

impl Agent {
    /// Reads the central settings of a service that is being registered, so that it never runs without them.
    pub(super) async fn initial_central(
        &self,
        new: &NewService,
        query: ServiceConfigRequest,
    ) -> Result<Arc<ServiceConfig>, RegistrationError> {
        let (_, central) = self.read_central(query, &new.token).await.map_err(|error| {
            let id = GoQuoted(&new.service.id.to_str_lossy()).to_string();
            let text = format!("could not retrieve initial service_defaults config for service {id}: {error}");
            RegistrationError::Rejected(text.into())
        })?;
        Ok(central)
    }

    /// Applies each change of a service's central settings, until the guard is dropped.
    pub(super) fn watch_central(&self, entry: &Arc<ServiceEntry>, query: ServiceConfigRequest) -> DropGuard {
        let stopped = self.0.stopping.child_token();
        let guard = stopped.clone().drop_guard();
        let (agent, entry) = (self.clone(), Arc::clone(entry));
        tokio::spawn(async move { stopped.run_until_cancelled(agent.follow_central(&entry, query)).await });
        guard
    }

    async fn follow_central(&self, entry: &ServiceEntry, mut query: ServiceConfigRequest) {
        let mut backoff = RetryBackoff::new(RETRY_FIRST, RETRY_MAX);
        let mut applied = entry.central.clone();
        loop {
            let result = match self.read_central(query.clone(), &entry.token).await {
                Ok((index, central)) if applied.as_ref() == Some(&central) => Ok(index),
                Ok((index, central)) => {
                    let mut current = self.lock_registrations().await;
                    let mut next = current.clone();
                    next.set_central(&entry.service, Arc::clone(&central));
                    let committed = self.commit(&mut current, next, Limits::Waived);
                    applied = committed.is_ok().then_some(central);
                    committed.map(|_| index).map_err(|error| error.to_string())
                }
                Err(error) => Err(error.to_string()),
            };
            match result {
                Ok(index) => {
                    backoff.reset();
                    query.query_options.min_query_index = index.max(1);
                }
                Err(error) => {
                    tracing::warn!(service = ?entry.service.id, ?error, "failed to update the central settings of a proxy");
                    tokio::time::sleep(backoff.next_pause()).await;
                }
            }
        }
    }

    /// Returns the settings with their index. A service without a token uses the agent token.
    async fn read_central(
        &self,
        mut query: ServiceConfigRequest,
        token: &Token,
    ) -> Result<(u64, Arc<ServiceConfig>), CallError> {
        query.datacenter = self.host().node().datacenter.clone();
        query.query_options.token =
            if token.is_anonymous() { self.host().token(TokenKind::Agent) } else { token.clone() };
        let mut central = Box::pin(self.backend().call::<ResolveServiceConfig>(Origin::local(), query)).await?.0;
        let index = std::mem::take(&mut central.query_meta).index;
        Ok((index, Arc::new(central)))
    }
}
