//! Creates the records that a new leader finds missing: the built-in policies, the initial management token, the anonymous token, and the
//! servers' token.
use std::{sync::Arc, time::Duration};

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{
    Entry, Tables, WatchSet,
    acl::{ANONYMOUS_ACCESSOR, ANONYMOUS_SECRET, BuiltinPolicy, policy_hash, token_hash},
};
use proconsul_structs::{
    Token,
    acl::{AclPolicy, AclToken, AclTokenBootstrapRequest},
    system_metadata::{SystemMetadataEntry, SystemMetadataOp, SystemMetadataRequest},
};
use tokio::sync::Mutex;

use super::{
    bootstrap::management_token,
    gate::now,
    names::new_id,
    policies,
    resolver::SERVER_TOKEN,
    stored::has_secret,
    token_reads::REDACTED,
    token_writer::{self, Origin},
};
use crate::Services;

/// Pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Term of this server's last initialisation, with the servers' token that it wrote. Locked while one runs.
#[derive(Default)]
pub(crate) struct Initialized(Mutex<Option<(u64, GoStr)>>);

/// Writes the built-in records that are missing, and a new token for the servers. Does so once a term, and again after a restore has
/// replaced that token. Does nothing while ACLs are off.
///
/// # Errors
/// The log did not take an entry. The next call writes the rest.
pub async fn initialize(services: &Services) -> Result<(), Fault> {
    if !services.features.acl.enabled {
        return Ok(());
    }
    let mut done = services.acl_initialized.0.lock().await;
    let (term, at) = (services.context.leadership.facts().last_term, services.context.store.snapshot());
    if *done == Some((term, server_token(&at, &mut WatchSet::off()))) {
        return Ok(());
    }
    let secret = new_id();
    for entry in missing(services, &at).into_iter().chain([server_token_entry(secret.clone())]) {
        services.apply(entry).await?;
    }
    *done = Some((term, secret));
    tracing::info!("ACLs are initialised");
    Ok(())
}

/// Initialises, and does so again after a failure or a restore.
pub(super) async fn keep_initialized(services: Arc<Services>) {
    loop {
        let (seen, mut watches) = (services.context.store.snapshot(), WatchSet::new());
        server_token(&seen, &mut watches);
        match initialize(&services).await {
            Ok(()) => services.changed(seen, watches).await,
            Err(fault) => {
                tracing::warn!(%fault, again_in = ?RETRY_PAUSE, "ACLs are not initialised");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
}

fn missing(services: &Services, at: &Tables) -> Vec<Entry> {
    if !services.is_primary() {
        return Vec::from_iter(redacted_token_deletion(at));
    }
    let policies = BuiltinPolicy::ALL.into_iter().filter_map(|builtin| policy_entry(at, builtin));
    let initial = initial_token_entry(at, &services.acl.tokens().initial_management);
    policies.chain(initial).chain(anonymous_token_entry(at)).collect()
}

/// Creates a built-in policy, or renews the rules of an older version. A changed name or description stays.
fn policy_entry(at: &Tables, builtin: BuiltinPolicy) -> Option<Entry> {
    let mut policy = builtin.record();
    match at.record::<AclPolicy>(&[&policy.id], &mut WatchSet::off()).1 {
        Some(old) if old.rules == policy.rules => return None,
        Some(old) => (policy.name, policy.description) = (old.name.clone(), old.description.clone()),
        None => {}
    }
    policy.hash = Some(policy_hash(&policy));
    Some(policies::upsert(vec![policy.into()]))
}

/// Creates the configured token. It counts as the bootstrap if there was none.
fn initial_token_entry(at: &Tables, secret: &Token) -> Option<Entry> {
    if secret.reveal().is_empty() || has_secret(at, secret.reveal()) {
        return None;
    }
    let token = management_token("Initial Management Token", secret.clone());
    Some(match at.acl_bootstrap_index() {
        0 => Entry::AclBootstrap(Box::new(AclTokenBootstrapRequest { token, reset_index: 0 })),
        _ => token_writer::upsert(token, Origin::Request),
    })
}

fn anonymous_token_entry(at: &Tables) -> Option<Entry> {
    let mut token = AclToken {
        accessor_id: ANONYMOUS_ACCESSOR.into(),
        secret_id: Token::new(ANONYMOUS_SECRET),
        description: "Anonymous Token".into(),
        create_time: now(),
        ..AclToken::default()
    };
    token.hash = Some(token_hash(&token));
    (!has_secret(at, token.secret_id.reveal())).then(|| token_writer::upsert(token, Origin::Request))
}

/// Deletes a token that an old version of Consul has replicated with its secret redacted: anybody could use it.
fn redacted_token_deletion(at: &Tables) -> Option<Entry> {
    let token = at.token_by_secret(REDACTED.as_bytes(), &mut WatchSet::off()).1?;
    Some(token_writer::deletion(vec![token.accessor_id.clone()]))
}

fn server_token(at: &Tables, watches: &mut WatchSet) -> GoStr {
    let (_, entry) = at.record::<SystemMetadataEntry>(&[SERVER_TOKEN.as_bytes()], watches);
    entry.map(|entry| entry.value.clone()).unwrap_or_default()
}

fn server_token_entry(value: GoStr) -> Entry {
    let entry = Some(SystemMetadataEntry { key: SERVER_TOKEN.into(), value, ..Default::default() });
    Entry::SystemMetadata(Box::new(SystemMetadataRequest { op: SystemMetadataOp::Upsert, entry, ..Default::default() }))
}
