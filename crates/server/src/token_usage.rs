//! `ACL.TokenUsage`: this server's counts, merged with the counts of every other server in the gossip pools.
mod file; // the counts across restarts
mod gaps; // periods in which token uses were not counted
mod held; // tokens that agents and prepared queries hold
mod merged; // the sum of the servers' replies

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use proconsul_backend::token_usage::{CountingServer, HoldTokens, SeenServer, TokenUsage, UsageReport, UsageRequest};
use proconsul_gossip::{Status, consul::ServerMeta, internal::PoolInternals};
use proconsul_msgpack::{GoStr, from_bytes, to_vec};
use proconsul_netrpc::Fault;
use proconsul_router::{Destination, ErrorChain, Outgoing, Router};
use proconsul_services::{
    Access, Context, Rights, Services,
    acl::usage::{Usage, now_ms},
    call::{Methods, future},
};
use proconsul_structs::{Method, status::Empty};

pub(crate) use self::{
    file::UsageFile,
    gaps::{RestoreGap, SeenServers},
};
use self::{held::HeldTokens, merged::Merged};
use crate::{cluster::VERSION_TAG, gossip::Pools};

/// Servers that are asked at a time. Each reply may have every token.
const SERVERS_AT_ONCE: usize = 8;

/// Time in which a server must report all its tokens, and its busiest ones for a live view.
const REPORT_TIME_MAX: Duration = Duration::from_secs(5);
const BUSIEST_TIME_MAX: Duration = Duration::from_millis(700);

/// What a server knows about tokens besides its counts.
struct Sources {
    pools: Option<Arc<Pools>>,
    held_tokens: HeldTokens,
    seen_servers: Arc<SeenServers>,
}

/// Adds the methods, and returns their list of servers, which the caller keeps current. `pools`: `None` for a server without gossip.
pub(crate) fn register(methods: &mut Methods, pools: Option<Arc<Pools>>) -> Arc<SeenServers> {
    let seen_servers = Arc::default();
    let sources =
        Arc::new(Sources { pools, held_tokens: HeldTokens::default(), seen_servers: Arc::clone(&seen_servers) });
    let shared = Arc::clone(&sources);
    let usage = future(move |services, rights, request| report(services, Arc::clone(&shared), rights, request));
    methods.add::<TokenUsage>(usage.only_with_acls());
    let hold = future::<HoldTokens, _, _>(move |services, _, request| {
        let sources = Arc::clone(&sources);
        async move { sources.held_tokens.hold(&services, sources.pools.as_deref(), request).await.map(|()| Empty {}) }
    });
    methods.add::<HoldTokens>(hold.without_token());
    seen_servers
}

/// Returns the server's counts; `None`: it counts nothing.
fn usage_of(context: &Context) -> Option<&Usage> {
    context.authorizers.callers()?.usage()
}

async fn report(
    services: Arc<Services>,
    sources: Arc<Sources>,
    rights: Rights,
    request: UsageRequest,
) -> Result<UsageReport, Fault> {
    rights.demand(Access::AclRead)?;
    let mut merged = Merged::default();
    let pools = sources.pools.as_deref();
    if request.busiest == 0 {
        pools.inspect(|pools| sources.seen_servers.observe(&services.context, pools));
        let mut known = sources.held_tokens.describe(&services, pools).await;
        let seen = sources.seen_servers.0.lock().clone();
        known.seen_servers = seen.into_iter().map(|(name, until)| SeenServer { name: name.into(), until }).collect();
        merged.add(known);
    }
    merged.add(own_counts(&services));
    if let Some(pools) = pools.filter(|_| !request.own_only) {
        let is_token_local = services.acl.is_local(&request.query_options.token).await?;
        let ask = async |(server, version): (ServerMeta, String)| {
            let reply = match () {
                () if version.is_empty() => Err("it runs Consul, which counts nothing".to_owned()),
                () if server.status != Status::Alive => Err("it has failed".to_owned()),
                // The secret of a local token does not leave its datacenter.
                () if is_token_local && services.context.datacenter != *server.datacenter => {
                    Err("your token is local: ask with a global one".to_owned())
                }
                () => counts_of(&pools.router, &server, &request).await,
            };
            reply.unwrap_or_else(|missing| {
                without_counts(server.short_name.into(), server.datacenter.into(), missing.into())
            })
        };
        let mut servers = other_servers(&services.context, pools, request.busiest == 0);
        servers.retain(|(server, _)| server.status != Status::Left);
        let calls: Vec<_> = servers.into_iter().map(ask).collect();
        let mut replies = stream::iter(calls).buffer_unordered(SERVERS_AT_ONCE);
        while let Some(reply) = replies.next().await {
            merged.add(reply);
        }
    }
    if !request.own_only {
        merged.find_gaps();
    }
    Ok(merged.finish(request.busiest))
}

fn own_counts(services: &Services) -> UsageReport {
    let context = &services.context;
    let mut reply = without_counts(context.node.clone(), context.datacenter.clone(), GoStr::EMPTY);
    match usage_of(context) {
        Some(usage) => {
            reply.counts.tokens = usage.tokens(now_ms());
            reply.gaps = usage.gaps();
            reply.counts.unknown = usage.unknown();
            reply.counts.servers[0].since = usage.since();
        }
        None => reply.counts.servers[0].missing = "acl.enable_token_usage is off".into(),
    }
    reply
}

fn without_counts(node: GoStr, datacenter: GoStr, missing: GoStr) -> UsageReport {
    let mut report = UsageReport::default();
    report.counts.servers.push(CountingServer { node, datacenter, since: 0, missing });
    report
}

/// Lists the other servers, each with its version of proconsul if it has one. Global tokens are used in other datacenters too.
fn other_servers(context: &Context, pools: &Pools, in_all_datacenters: bool) -> Vec<(ServerMeta, String)> {
    let is_here = |server: &ServerMeta| context.datacenter == *server.datacenter;
    let servers = |pool: &proconsul_gossip::Pool| {
        let members = pool.servers();
        let servers = members.iter().filter_map(|it| Some((ServerMeta::of(it)?, it.tag(VERSION_TAG).to_owned())));
        servers.collect::<Vec<_>>()
    };
    let near = servers(&pools.lan).into_iter().filter(|(server, _)| context.node != *server.name);
    let far = pools.wan.iter().filter(|_| in_all_datacenters).flat_map(servers).filter(|(server, _)| !is_here(server));
    near.chain(far).collect()
}

async fn counts_of(router: &Router, server: &ServerMeta, request: &UsageRequest) -> Result<UsageReport, String> {
    let request = UsageRequest { datacenter: server.datacenter.as_str().into(), own_only: true, ..request.clone() };
    let body = to_vec(&request).map_err(|error| error.to_string())?;
    let timeout = Some(if request.busiest == 0 { REPORT_TIME_MAX } else { BUSIEST_TIME_MAX });
    // As for a blocking query, the call's time says nothing about the server's health.
    let call =
        Outgoing { method: TokenUsage::ROW.name, body: &body, repeatable: true, waits: true, timeout, caller: None };
    let to = Destination::Server { datacenter: &server.datacenter, address: server.address };
    let reply = router.call(to, call).await.map_err(|error| ErrorChain(&error).to_string())?;
    from_bytes(&reply).map_err(|error| error.to_string())
}
