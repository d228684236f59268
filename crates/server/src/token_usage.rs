//! `ACL.TokenUsage`: this server's counts, merged with the counts of every other server in the gossip pools.
mod file; // the counts across restarts

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
    time::Duration,
};

use futures_util::{StreamExt, stream};
use proconsul_backend::token_usage::{
    CountingServer, TokenCounts, TokenUsage, UnknownTokens, UsageReply, UsageRequest,
};
use proconsul_budget::spend;
use proconsul_gossip::{Status, consul::ServerMeta};
use proconsul_msgpack::{GoStr, from_bytes, to_vec};
use proconsul_netrpc::Fault;
use proconsul_router::{Destination, ErrorChain, Outgoing, Router};
use proconsul_services::{
    Access, Rights, Services,
    acl::usage::now_ms,
    call::{Methods, future},
};
use proconsul_structs::Method;
use proconsul_types::ColdSort;

pub(crate) use self::file::UsageFile;
use crate::{cluster::VERSION_TAG, gossip::Pools};

/// Servers that are asked at a time. Each reply may have every token.
const SERVERS_AT_ONCE: usize = 8;

/// Time in which a server must report all its tokens, and its busiest ones for a live view.
const REPORT_TIME_MAX: Duration = Duration::from_secs(5);
const BUSIEST_TIME_MAX: Duration = Duration::from_millis(700);

/// Adds the method. `pools`: `None` for a server without gossip.
pub(crate) fn register(methods: &mut Methods, pools: Option<Arc<Pools>>) {
    let handler = future(move |services, rights, request| report(services, pools.clone(), rights, request));
    methods.add::<TokenUsage>(handler.only_with_acls());
}

async fn report(
    services: Arc<Services>,
    pools: Option<Arc<Pools>>,
    rights: Rights,
    request: UsageRequest,
) -> Result<UsageReply, Fault> {
    rights.demand(Access::AclRead)?;
    let mut merged = Merged::default();
    merged.add(own_counts(&services));
    if let Some(pools) = pools.filter(|_| !request.own_only) {
        let is_token_local = services.acl.is_local(&request.query_options.token);
        let ask = async |(server, is_proconsul): (ServerMeta, bool)| {
            let reply = match () {
                () if !is_proconsul => Err("it runs Consul, which counts nothing".to_owned()),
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
        let calls: Vec<_> = other_servers(&services, &pools, request.busiest == 0).into_iter().map(ask).collect();
        let mut replies = stream::iter(calls).buffer_unordered(SERVERS_AT_ONCE);
        while let Some(reply) = replies.next().await {
            merged.add(reply);
        }
    }
    Ok(merged.finish(request.busiest))
}

fn own_counts(services: &Services) -> UsageReply {
    let context = &services.context;
    let mut reply = without_counts(context.node.clone(), context.datacenter.clone(), GoStr::EMPTY);
    match context.authorizers.callers().and_then(|callers| callers.usage()) {
        Some(usage) => {
            reply.tokens = usage.tokens(now_ms());
            reply.unknown = usage.unknown();
            reply.servers[0].since = usage.since();
        }
        None => reply.servers[0].missing = "acl.enable_token_usage is off".into(),
    }
    reply
}

fn without_counts(node: GoStr, datacenter: GoStr, missing: GoStr) -> UsageReply {
    UsageReply { servers: vec![CountingServer { node, datacenter, since: 0, missing }], ..UsageReply::default() }
}

/// Lists the other servers that have not left, each with whether it runs proconsul. Global tokens are used in other datacenters too.
fn other_servers(services: &Services, pools: &Pools, in_all_datacenters: bool) -> Vec<(ServerMeta, bool)> {
    let context = &services.context;
    let is_here = |server: &ServerMeta| context.datacenter == *server.datacenter;
    let servers = |pool: &proconsul_gossip::Pool| {
        let members =
            pool.members_with_tag("role", "consul").into_iter().filter(|member| member.status != Status::Left);
        members.filter_map(|member| Some((ServerMeta::of(&member)?, !member.tag(VERSION_TAG).is_empty())))
    };
    let near = servers(&pools.lan).filter(|(server, _)| context.node != *server.name);
    let far = pools.wan.iter().filter(|_| in_all_datacenters).flat_map(servers).filter(|(server, _)| !is_here(server));
    near.chain(far).collect()
}

async fn counts_of(router: &Router, server: &ServerMeta, request: &UsageRequest) -> Result<UsageReply, String> {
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

/// The sum of the replies so far.
#[derive(Default)]
struct Merged {
    servers: Vec<CountingServer>,
    tokens: BTreeMap<GoStr, TokenCounts>,
    unknown: BTreeMap<GoStr, UnknownTokens>,
}

impl Merged {
    fn add(&mut self, reply: UsageReply) {
        self.servers.extend(reply.servers);
        for counts in reply.tokens {
            spend(1);
            match self.tokens.entry(counts.accessor_id.clone()) {
                Entry::Vacant(first) => drop(first.insert(counts)),
                Entry::Occupied(sum) => add_counts(sum.into_mut(), counts),
            }
        }
        for UnknownTokens { address, calls, last_seen } in reply.unknown {
            let sum = self.unknown.entry(address.clone()).or_default();
            *sum = UnknownTokens {
                address,
                calls: sum.calls.saturating_add(calls),
                last_seen: sum.last_seen.max(last_seen),
            };
        }
    }

    /// Returns the reply, with the `busiest` tokens only unless that is zero.
    fn finish(mut self, busiest: u64) -> UsageReply {
        self.servers.cold_sort_by_key(|server| (server.datacenter.clone(), server.node.clone()));
        let mut tokens: Vec<_> = self.tokens.into_values().collect();
        if busiest > 0 {
            tokens.cold_sort_by(|one, other| other.rate.total_cmp(&one.rate).then(other.last_used.cmp(&one.last_used)));
            tokens.truncate(usize::try_from(busiest).unwrap_or(usize::MAX));
            self.unknown.clear();
        }
        UsageReply { servers: self.servers, tokens, unknown: self.unknown.into_values().collect() }
    }
}

fn add_counts(sum: &mut TokenCounts, counts: TokenCounts) {
    sum.reads = sum.reads.saturating_add(counts.reads);
    sum.writes = sum.writes.saturating_add(counts.writes);
    sum.denied = sum.denied.saturating_add(counts.denied);
    sum.limited = sum.limited.saturating_add(counts.limited);
    sum.open = sum.open.saturating_add(counts.open);
    sum.rate += counts.rate;
    if !counts.last_address.is_empty() && (counts.last_used > sum.last_used || sum.last_address.is_empty()) {
        sum.last_address = counts.last_address;
    }
    sum.last_used = sum.last_used.max(counts.last_used);
}
