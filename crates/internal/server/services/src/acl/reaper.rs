//! Deletion of expired tokens. They are refused from their time of expiry on, whether they are deleted or not.
use std::sync::Arc;

use proconsul_msgpack::{GoStr, Time};
use proconsul_state::{Tables, acl::is_expired};

use super::{
    gate::{local_tokens_enabled, now},
    token_writer,
};
use crate::{Services, leader::replication::Pace};

/// Most ids in one entry that deletes records.
pub(super) const DELETIONS_MAX: usize = 4096;

/// Deletes expired tokens once a second. Global tokens leave a secondary datacenter by replication.
pub(super) async fn reap(services: Arc<Services>) {
    let mut pace = Pace::of_rounds();
    loop {
        pace.wait().await;
        if local_tokens_enabled(&services) {
            delete_expired(&services, true).await;
        }
        if services.is_primary() {
            delete_expired(&services, false).await;
        }
    }
}

async fn delete_expired(services: &Services, local: bool) {
    let accessors = expired(&services.context.store.snapshot(), local, now());
    let tokens = accessors.len();
    if tokens > 0 {
        match services.apply(token_writer::deletion(accessors)).await {
            Ok(_) => tracing::info!(tokens, local, "expired tokens are deleted"),
            Err(fault) => tracing::warn!(tokens, local, %fault, "expired tokens are not deleted"),
        }
    }
}

fn expired(at: &Tables, local: bool, now: Time) -> Vec<GoStr> {
    let tokens = at.tokens_by_expiry(local).take_while(|token| is_expired(token, now));
    tokens.take(DELETIONS_MAX).map(|token| token.accessor_id.clone()).collect()
}
