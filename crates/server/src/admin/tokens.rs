//! Admin view of the busiest tokens of the datacenter.
use std::sync::Arc;

use proconsul_admin::view::{TokenView, TokensView};
use proconsul_backend::{
    Backend, Origin,
    token_usage::{TokenCounts, TokenUsage, UsageRequest},
};
use proconsul_services::{ServerBackend, Services};
use proconsul_state::WatchSet;
use proconsul_structs::acl::AclToken;

/// Tokens in the view.
const TOKENS_SHOWN_MAX: u64 = 50;

/// Merges the counts of the datacenter's servers. The listener has checked the caller, so this uses the servers' own token.
pub(super) async fn view(services: &Arc<Services>) -> Result<TokensView, String> {
    let mut request = UsageRequest { busiest: TOKENS_SHOWN_MAX, ..UsageRequest::default() };
    request.query_options.token = services.acl.server_token();
    let reply = ServerBackend::of(services).call::<TokenUsage>(Origin::local(), request).await;
    let reply = reply.map_err(|error| error.to_string())?.counts;
    let at = services.context.store.snapshot();
    let describe = |counts: TokenCounts| {
        let record = at.record::<AclToken>(&[&counts.accessor_id], &mut WatchSet::off()).1;
        let mut token = TokenView::default();
        token.accessor_id = counts.accessor_id.to_string();
        token.description = record.map(|record| record.description.to_string()).unwrap_or_default();
        token.rate = counts.rate;
        token.reads = counts.reads;
        token.writes = counts.writes;
        token.denied = counts.denied;
        token.limited = counts.limited;
        token.open = counts.open;
        token.last_address = counts.last_address.to_string();
        token
    };
    let mut view = TokensView::default();
    view.tokens = reply.tokens.into_iter().map(describe).collect();
    let missing = reply.servers.iter().filter(|server| !server.missing.is_empty());
    view.missing = missing.map(|server| format!("{}: {}", server.node, server.missing)).collect();
    Ok(view)
}
