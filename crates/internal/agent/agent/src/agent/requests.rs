//! The changes that clients request.
//!
//! Each change is authorised under the lock that orders all changes. When it returns successfully, it is saved in `data_dir`, and the
//! agent has tried to write it to the catalog. As in Consul, a failure to reach the catalog is no error: anti-entropy repeats the write.
//!
//! A change that cannot be saved returns an error, but is in effect, and is saved when the disk recovers: a failing disk must not keep a
//! node in service. The exception is the registration of a service, which then changes nothing.

use std::time::Duration;

use proconsul_msgpack::GoStr;
use proconsul_os::{NotSaved, SAVE_WAIT_MAX};
use proconsul_structs::{Token, service::ServiceDefinition};
use proconsul_types::internal::GoQuoted;

use super::{Agent, commit::Limits, now, unix_time};
use crate::{
    CheckDefinition,
    RegistrationError::{self, Failed, Invalid, Rejected},
    checks::Status,
    definition::{NewService, has_valid_status, new_services, validate_name_and_address},
    host::Rights,
    local::CheckUpdate,
    registrations::{Registrations, Source},
    storage::{Receipt, TtlState},
};

/// Longest time for which a heartbeat that repeats the status waits for the disk. A longer wait could make the client miss its TTL.
const HEARTBEAT_WAIT_MAX: Duration = Duration::from_millis(500);

type Result<T = ()> = std::result::Result<T, RegistrationError>;

impl Agent {
    /// Registers a service with its checks and its sidecar proxy, all or nothing. `definition.token` is the caller's token, and is kept
    /// for the writes to the catalog. With `replaces_checks`, the service's other checks are removed.
    ///
    /// # Errors
    /// The definition is invalid, or has a script that is not enabled. The token lacks `service:write` on the service, on the
    /// destination of a proxy, or on a service or check that is replaced, or `mesh:write` for code in a proxy. The
    /// central settings of a proxy cannot be read.
    pub async fn register_service(&self, definition: &ServiceDefinition, replaces_checks: bool) -> Result {
        validate_name_and_address(definition)?;
        let own_rights = self.rights(&definition.token).await?;
        let mut services: Vec<(Rights, NewService)> = Vec::new();
        for mut new in new_services(definition)? {
            new.limit_expansion()?;
            let rights =
                if new.token == definition.token { own_rights.clone() } else { self.rights(&new.token).await? };
            // The lock is not held while the servers are asked, so the permissions are checked again below.
            Box::pin(self.precheck(&rights, &new)).await?;
            let query = self.lock_registrations().await.central_query(&new.service);
            if let Some(query) = query {
                new.central = Some(self.initial_central(&new, query).await?);
            }
            services.push((rights, new));
        }
        self.ensure_backlog_has_room()?;
        let ids: Vec<_> = services.iter().map(|(_, new)| new.service.id.clone()).collect();
        let add = move |next: &mut Registrations| {
            services.iter().try_for_each(|(rights, new)| {
                next.authorize_service(rights, new)?;
                next.add_service(new.clone(), Source::Api, replaces_checks)
            })
        };
        let receipt = self.commit_if_saved(add).await?;
        Self::await_save_and(receipt, self.await_sync_of(&ids)).await
    }

    /// Deregisters a service with its checks, and the sidecar proxy that was registered with it.
    ///
    /// # Errors
    /// There is no such service, or the token lacks `service:write` on it.
    pub async fn deregister_service(&self, id: &GoStr, token: &Token) -> Result {
        let rights = self.rights(token).await?;
        self.change(|next| next.authorize_service_update(&rights, id).map(|()| next.remove_service(id))).await
    }

    /// Registers a check. `definition.token` is the caller's token, and is kept for the writes to the catalog.
    ///
    /// # Errors
    /// The definition is invalid, has a script that is not enabled, or names an unknown service. The token lacks write access to the
    /// service or node of the check, or of a check that it replaces.
    pub async fn register_check(&self, definition: CheckDefinition) -> Result {
        if definition.check.name.is_empty() {
            return Err(Invalid("Missing check name".into()));
        }
        if !has_valid_status(&definition.check) {
            return Err(Invalid("Bad check status".into()));
        }
        let rights = self.rights(&definition.token).await?;
        self.change(move |next| {
            next.validate_check(&definition)?;
            next.authorize_check(&rights, &definition)?;
            self.ensure_backlog_has_room()?;
            next.add_check(definition, Source::Api)
        })
        .await
    }

    /// Deregisters a check.
    ///
    /// # Errors
    /// There is no such check, or the token lacks write access to its service or node.
    pub async fn deregister_check(&self, id: &GoStr, token: &Token) -> Result {
        let rights = self.rights(token).await?;
        self.change(|next| {
            next.authorize_check_update(&rights, id)?;
            next.remove_check(id);
            Ok(())
        })
        .await
    }

    /// Sets the status of a TTL check, and restarts its timer.
    ///
    /// # Errors
    /// There is no such check, it has no TTL, or the token lacks write access to its service or node. If the status cannot be saved, it
    /// is in effect nevertheless: a full disk must not make healthy services critical.
    pub async fn update_ttl_check(&self, id: &GoStr, status: Status, output: &[u8], token: &Token) -> Result {
        let rights = self.rights(token).await?;
        let current = self.lock_registrations().await;
        let ttl = current.authorize_check_update(&rights, id)?.definition.as_ref().and_then(|it| it.ttl.positive());
        // Only the ID of a known check is noted, because a caller may have put a secret in its place.
        proconsul_backend::audit::CallRecord::note_target("update-check", id);
        self.ensure_running()?;
        let quoted_id = || GoQuoted(&id.to_str_lossy()).to_string();
        let status = GoStr::from_static(status.as_str());
        let (output, update) = {
            let mut state = self.0.state.lock();
            let output = state.runners.get(id).and_then(|runner| runner.refresh_ttl(output));
            let output =
                output.ok_or_else(|| Failed(format!("CheckID {} does not have associated TTL", quoted_id())))?;
            (output.clone(), state.local.update_check(id, &status, output, now()))
        };
        self.announce(update);
        let state =
            TtlState { check_id: id.clone(), status, output, expires: unix_time() + ttl.unwrap_or_default().as_secs() };
        let is_new_status = update == CheckUpdate::Status;
        let receipt = self.0.storage.as_ref().map(|storage| storage.save_ttl_state(&state, is_new_status));
        drop(current);
        let saved =
            receipt.unwrap_or_default().wait(if is_new_status { SAVE_WAIT_MAX } else { HEARTBEAT_WAIT_MAX }).await;
        if update != CheckUpdate::Nothing {
            self.await_sync().await;
        }
        match saved {
            Ok(()) => Ok(()),
            Err(NotSaved::Slow(_)) if !is_new_status => Ok(()),
            Err(error) => {
                Err(Failed(format!("failed persisting state for check {}: {}", quoted_id(), error.in_effect_text())))
            }
        }
    }

    /// Enables the maintenance mode of a service with a reason, which may be empty, or disables it with `None`.
    ///
    /// # Errors
    /// There is no such service, or the token lacks `service:write` on it.
    pub async fn set_service_maintenance(&self, id: &GoStr, reason: Option<&GoStr>, token: &Token) -> Result {
        let rights = self.rights(token).await?;
        let receipt = self
            .begin_change(|next| {
                next.authorize_service_update(&rights, id)?;
                next.set_maintenance(id, reason, token)
            })
            .await?;
        tracing::info!(service = ?id, enabled = reason.is_some(), "set the maintenance mode of a service");
        self.await_save_and_sync(receipt).await
    }

    /// Enables the maintenance mode of the node with a reason, which may be empty, or disables it with `None`.
    ///
    /// # Errors
    /// The token lacks `node:write`.
    pub async fn set_node_maintenance(&self, reason: Option<&GoStr>, token: &Token) -> Result {
        let rights = self.rights(token).await?;
        let receipt = self
            .begin_change(|next| {
                next.authorize_node(&rights)?;
                next.set_maintenance(&GoStr::EMPTY, reason, token)
            })
            .await?;
        tracing::info!(enabled = reason.is_some(), "set the maintenance mode of the node");
        self.await_save_and_sync(receipt).await
    }

    async fn rights(&self, token: &Token) -> Result<Rights> {
        self.host().rights(token).await.map_err(|error| Rejected(error.to_string().into()))
    }

    async fn change(&self, edit: impl FnOnce(&mut Registrations) -> Result) -> Result {
        let receipt = self.begin_change(edit).await?;
        self.await_save_and_sync(receipt).await
    }

    /// The change is in effect when this returns.
    async fn begin_change(&self, edit: impl FnOnce(&mut Registrations) -> Result) -> Result<Receipt> {
        let mut current = self.lock_registrations().await;
        let mut next = current.clone();
        edit(&mut next)?;
        self.commit(&mut current, next, Limits::Enforced)
    }

    async fn await_save_and_sync(&self, receipt: Receipt) -> Result {
        Self::await_save_and(receipt, self.await_sync()).await
    }

    async fn await_save_and(receipt: Receipt, sync: impl Future<Output = ()>) -> Result {
        let (saved, ()) = tokio::join!(receipt.wait(SAVE_WAIT_MAX), sync);
        saved.map_err(|error| Failed(error.in_effect_text()))
    }
}
