//! Reports the use of each token. It joins the servers' counts with the list of tokens, and adds the reasons why a token that seems
//! unused may still be in use.
use std::{
    collections::{HashMap, HashSet},
    time::{Duration, SystemTime},
};

use proconsul_backend::token_usage::{Gap, ONGOING, TokenCounts, TokenUsage, UsageReply, UsageReport, UsageRequest};
use proconsul_budget::run_on_pool;
use proconsul_msgpack::Time;
use proconsul_structs::{
    GoDuration,
    acl::{AclTokenListRequest, AclTokenListStub},
    methods::acl::TokenList,
};
use serde_json::{Value, json};

use crate::prelude::*;

/// Time for which a gap is reported to a caller that names no period: 30 days.
const GAPS_SHOWN_FOR_MS: u64 = 30 * 86_400_000;

pub(super) async fn get(request: &Request) -> Result<Response> {
    let parse = |text: &GoStr| text.to_str()?.parse::<GoDuration>().ok()?.positive();
    let invalid = || Error::bad_request("Invalid unused-for: write a positive duration such as 720h");
    let unused_for = request.param("unused-for").map(|text| parse(text).ok_or_else(invalid)).transpose()?;
    let mut list = AclTokenListRequest { include_local: true, include_global: true, ..Default::default() };
    list.datacenter = request.datacenter();
    list.query_options.token = request.token();
    // Operators ask during incidents, in which there may be no leader.
    list.query_options.allow_stale = request.param("stale").is_some();
    let usage = UsageRequest {
        datacenter: list.datacenter.clone(),
        query_options: list.query_options.clone(),
        ..Default::default()
    };
    // The list comes first, so that every token in it is older than the counts.
    let tokens = request.call::<TokenList>(list).await?.tokens.unwrap_or_default();
    let usage = request.call::<TokenUsage>(usage).await.map_err(|error| match error.to_string().contains("rpc: can't find method") {
        true => Error::other("The server that was asked counts no tokens: use the HTTP API of a server that runs a current proconsul"),
        false => error,
    })?;
    let now = milliseconds(SystemTime::now().into());
    let report = run_on_pool(move || report(tokens.iter().map(|token| &**token), &usage, unused_for, now)).await;
    Ok(Response::plain(&report))
}

/// Returns the response. With `unused_for` it has only the tokens that are older than that, that nothing holds, and that no
/// server has seen within it.
fn report<'a>(
    tokens: impl Iterator<Item = &'a AclTokenListStub>,
    usage: &UsageReport,
    unused_for: Option<Duration>,
    now: u64,
) -> Value {
    let cutoff = unused_for.map(|time| now.saturating_sub(time.as_millis().try_into().unwrap_or(u64::MAX)));
    let never = TokenCounts::default();
    let by_accessor: HashMap<_, _> = usage.counts.tokens.iter().map(|counts| (&counts.accessor_id, counts)).collect();
    let held: HashSet<_> = usage.held.iter().collect();
    let mut rows: Vec<_> =
        tokens.map(|token| (token, *by_accessor.get(&token.accessor_id).unwrap_or(&&never))).collect();
    rows.retain(|(token, counts)| {
        cutoff.is_none_or(|cutoff| {
            counts.open == 0
                && !held.contains(&token.accessor_id)
                && counts.last_used.max(milliseconds(token.create_time)) <= cutoff
        })
    });
    rows.sort_by_key(|(token, counts)| (std::cmp::Reverse(counts.last_used), token.accessor_id.clone()));
    let mut unknown: Vec<_> = usage.counts.unknown.iter().collect();
    unknown.sort_by_key(|sender| std::cmp::Reverse(sender.calls));
    let since = usage.counts.servers.iter().map(|server| server.since).max().unwrap_or_default();
    let mut caveats = caveats(&usage.counts, cutoff);
    let matters = |gap: &&Gap| match cutoff {
        Some(cutoff) => gap.until > cutoff,
        // The counts themselves lack nothing while an agent has not reported the tokens that it holds.
        None => gap.until != ONGOING && gap.until > since.max(now.saturating_sub(GAPS_SHOWN_FOR_MS)),
    };
    caveats.extend(usage.gaps.iter().filter(matters).map(describe_gap));
    // The token that was used last comes first.
    if let Some((cutoff, (token, counts))) = cutoff.zip(rows.first())
        && counts.last_used > 0
        && counts.last_used.saturating_add(usage.cached_ms) > cutoff
    {
        caveats.push(format!(
            "An agent may have served {} from its cache for up to {} (acl.token_ttl) after its last known use.",
            token.accessor_id,
            GoDuration::from(Duration::from_millis(usage.cached_ms)),
        ));
    }
    let token = |(token, counts): (&AclTokenListStub, &TokenCounts)| {
        json!({
            "AccessorID": token.accessor_id.to_str_lossy(),
            "Description": token.description.to_str_lossy(),
            "Local": token.local,
            "CreateTime": token.create_time.to_string(),
            "LastUsed": time(counts.last_used),
            "LastAddress": counts.last_address.to_str_lossy(),
            "Reads": counts.reads,
            "Writes": counts.writes,
            "Denied": counts.denied,
            "Limited": counts.limited,
            "Open": counts.open,
            "Held": held.contains(&token.accessor_id),
            "Rate": (counts.rate * 10.0).round() / 10.0,
        })
    };
    json!({
        "CountedSince": time(since),
        "Complete": caveats.is_empty(),
        "Caveats": caveats,
        "Servers": Value::from_iter(usage.counts.servers.iter().map(|server| json!({
            "Node": server.node.to_str_lossy(),
            "Datacenter": server.datacenter.to_str_lossy(),
            "CountedSince": time(server.since),
            "Missing": server.missing.to_str_lossy(),
        }))),
        "Tokens": Value::from_iter(rows.into_iter().map(token)),
        "UnknownTokens": Value::from_iter(unknown.into_iter().map(|sender| json!({
            "Address": sender.address.to_str_lossy(),
            "Calls": sender.calls,
            "LastSeen": time(sender.last_seen),
        }))),
    })
}

/// Lists the reasons why a token that seems unused since `cutoff` may be in use.
fn caveats(usage: &UsageReply, cutoff: Option<u64>) -> Vec<String> {
    let caveats = usage.servers.iter().filter_map(|server| {
        let name = format!("{}.{}", server.node, server.datacenter);
        if !server.missing.is_empty() {
            return Some(format!("The calls that {name} has handled are missing: {}.", server.missing));
        }
        let since = time(server.since).filter(|_| cutoff.is_some_and(|cutoff| server.since > cutoff))?;
        Some(format!("{name} counts only since {since}, and knows nothing of earlier calls."))
    });
    caveats.collect()
}

fn describe_gap(gap: &Gap) -> String {
    match gap.until {
        ONGOING => format!("{}.", gap.reason),
        until => format!("{}: uses up to {} may be missing.", gap.reason, time(until).unwrap_or_default()),
    }
}

/// Returns a time of the counts in RFC 3339, in whole seconds; `None` for never.
fn time(milliseconds: u64) -> Option<String> {
    (milliseconds > 0).then(|| Time::from_unix((milliseconds / 1000) as i64, 0).to_string())
}

fn milliseconds(time: Time) -> u64 {
    let (seconds, nanos) = time.unix();
    u64::try_from(seconds).unwrap_or(0).saturating_mul(1000) + u64::from(nanos / 1_000_000)
}

#[cfg(test)]
mod tests {
    use proconsul_backend::token_usage::CountingServer;

    use super::*;

    #[test]
    fn a_gap_or_the_cache_of_an_agent_matters_only_if_it_reaches_into_the_period() {
        let tokens = [AclTokenListStub { accessor_id: "a".into(), ..Default::default() }];
        for (until, cached_ms, is_complete) in
            [(90_000, 30_000, true), (90_001, 0, false), (ONGOING, 0, false), (1, 30_001, false)]
        {
            let mut usage = UsageReport::default();
            usage.counts.tokens.push(TokenCounts { accessor_id: "a".into(), last_used: 60_000, ..Default::default() });
            usage.gaps.push(Gap { reason: "A reason".into(), until });
            usage.cached_ms = cached_ms;
            let report = report(tokens.iter(), &usage, Some(Duration::from_secs(10)), 100_000);
            assert_eq!(report["Complete"], is_complete, "{report}");
        }
    }

    #[test]
    fn a_token_is_unused_only_if_it_is_old_and_idle_and_every_gap_in_the_counts_is_named() {
        let token = |id: &str, created| AclTokenListStub {
            accessor_id: id.into(),
            create_time: Time::from_unix(created, 0),
            ..Default::default()
        };
        let tokens = [token("never", 1), token("young", 95), token("idle", 1), token("busy", 1), token("streams", 1)];
        let counts =
            |id: &str, last_used, open| TokenCounts { accessor_id: id.into(), last_used, open, ..Default::default() };
        let server = |since, missing: &str| CountingServer {
            node: "s".into(),
            datacenter: "dc1".into(),
            since,
            missing: missing.into(),
        };
        for (servers, caveat) in [
            (vec![server(90_000, "")], None),
            (vec![server(1000, ""), server(91_000, "")], Some("s.dc1 counts only since 1970-01-01T00:01:31Z")),
            (vec![server(1000, ""), server(0, "it has failed")], Some("s.dc1 has handled are missing: it has failed")),
        ] {
            let seen = vec![counts("idle", 90_000, 0), counts("busy", 90_001, 0), counts("streams", 2000, 1)];
            let mut usage = UsageReport::default();
            usage.counts = UsageReply { servers, tokens: seen, ..Default::default() };
            let report = report(tokens.iter(), &usage, Some(Duration::from_secs(10)), 100_000);
            let listed: Vec<_> = report["Tokens"].as_array().unwrap().iter().map(|row| &row["AccessorID"]).collect();
            assert_eq!(listed, ["idle", "never"]);
            assert_eq!(report["Complete"], caveat.is_none());
            assert!(report["Caveats"].to_string().contains(caveat.unwrap_or("[]")), "{report}");
        }
    }
}
