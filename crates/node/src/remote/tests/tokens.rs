use proconsul_backend::ErrorKind;
use proconsul_router::ServerMeta;
use proconsul_services::{Access, Features, acl::DownPolicy};
use proconsul_state::Entry;
use proconsul_structs::Token;

use super::{cluster::typed, *};
use crate::remote::RateLimit;

const SECRET: &str = "5ec2e700-0000-4000-8000-000000000000";
const ID: &str = "1d000000-0000-4000-8000-000000000000";
const READS_WEB: &str = r#"service "web" { policy = "read" } node_prefix "" { policy = "read" }"#;
const AFTER_TTL: Duration = Duration::from_secs(32);

fn set_policy(cluster: &Cluster, rules: &str) {
    cluster.apply(Entry::AclPolicySet(typed!({"Policies": [{"ID": ID, "Name": "p", "Rules": rules}]})));
}

fn revoke(cluster: &Cluster) {
    cluster.apply(Entry::AclTokenDelete(typed!({"TokenIDs": [ID]})));
}

fn agent_of(cluster: &Cluster, down_policy: DownPolicy) -> Remote {
    cluster.agent_with(|settings| {
        (settings.acl.enabled, settings.acl.default_allow, settings.acl.down_policy) = (true, false, down_policy);
        settings.acl.tokens.agent_recovery = Token::new("recovery");
    })
}

/// Servers that deny by default, with a token that reads `web` through a role.
fn secured(down_policy: DownPolicy) -> (Cluster, Remote) {
    let mut features = Features::default();
    (features.acl.enabled, features.acl.default_allow) = (true, false);
    let cluster = Cluster::with(features);
    cluster.add_web("a");
    set_policy(&cluster, READS_WEB);
    cluster.apply(Entry::AclRoleSet(typed!({"Roles": [{"ID": ID, "Name": "r", "Policies": [{"ID": ID}]}]})));
    cluster
        .apply(Entry::AclTokenSet(typed!({"Tokens": [{"AccessorID": ID, "SecretID": SECRET, "Roles": [{"ID": ID}]}]})));
    (cluster.clone(), agent_of(&cluster, down_policy))
}

async fn reads_web(remote: &Remote, secret: &'static str) -> Result<bool, ErrorKind> {
    let rights = remote.rights(&Token::new(secret)).await.map_err(|error| error.kind())?;
    Ok(rights.allows(Access::ServiceRead(&"web".into())))
}

async fn instances(remote: &Remote, secret: &'static str, options: QueryOptions) -> Result<usize, ErrorKind> {
    let read = web(remote, QueryOptions { token: Token::new(secret), ..options }).await;
    read.map(|web| web.instances).map_err(|error| error.kind())
}

#[tokio::test(start_paused = true)]
async fn a_token_is_resolved_once_for_concurrent_calls_and_follows_its_records() {
    let (cluster, remote) = secured(DownPolicy::ExtendCache);
    let all = futures_util::future::join_all((0..20).map(|_| reads_web(&remote, SECRET))).await;
    assert_eq!((all, cluster.take_requests("ACL.TokenRead").len()), (vec![Ok(true); 20], 1));
    assert_eq!(reads_web(&remote, "guess").await, Err(ErrorKind::UnknownToken));
    set_policy(&cluster, "");
    sleep(AFTER_TTL).await;
    assert_eq!(reads_web(&remote, SECRET).await, Ok(false));
    revoke(&cluster);
    sleep(AFTER_TTL).await;
    assert_eq!(reads_web(&remote, SECRET).await, Err(ErrorKind::UnknownToken));
}

#[tokio::test(start_paused = true)]
async fn the_down_policy_decides_without_servers_and_the_recovery_token_still_works() {
    for (policy, known, unknown) in [
        (DownPolicy::ExtendCache, true, false),
        (DownPolicy::AsyncCache, true, false),
        (DownPolicy::Allow, true, true),
        (DownPolicy::Deny, false, false),
    ] {
        let (cluster, remote) = secured(policy);
        for options in [cached(), dns()] {
            assert_eq!(instances(&remote, SECRET, options).await, Ok(1));
        }
        cluster.set_all(Condition::Down);
        sleep(AFTER_TTL).await;
        let outcomes = (reads_web(&remote, SECRET).await, reads_web(&remote, "guess").await);
        assert_eq!(outcomes, (Ok(known), Ok(unknown)), "{policy:?}");
        for options in [cached(), of_any_age()] {
            assert_eq!(instances(&remote, SECRET, options.clone()).await.is_ok(), known, "{policy:?}");
            assert!(instances(&remote, "guess", options).await.is_err(), "{policy:?}");
        }
        let recovery = remote.rights(&Token::new("recovery")).await.unwrap();
        assert!(recovery.allows(Access::AgentWrite(&"agent".into())) && !recovery.allows_all());
    }
}

#[tokio::test(start_paused = true)]
async fn cached_replies_belong_to_one_token_and_end_with_its_permissions() {
    let (cluster, remote) = secured(DownPolicy::ExtendCache);
    for options in [cached(), dns()] {
        assert_eq!(instances(&remote, SECRET, options.clone()).await, Ok(1));
        assert_eq!(instances(&remote, "", options).await.unwrap_or(0), 0);
    }
    // These changes leave the service's index as it is, so the entry's blocking query does not return.
    for (rules, expected) in [("", 0), (READS_WEB, 1)] {
        set_policy(&cluster, rules);
        sleep(AFTER_TTL).await;
        assert_eq!(instances(&remote, SECRET, cached()).await, Ok(expected));
    }
    revoke(&cluster);
    sleep(AFTER_TTL).await;
    assert_eq!(instances(&remote, SECRET, cached()).await, Err(ErrorKind::UnknownToken));
    cluster.set_all(Condition::Down);
    sleep(AFTER_TTL).await;
    for options in [cached(), of_any_age()] {
        assert!(instances(&remote, SECRET, options).await.is_err(), "an outage does not bring the replies back");
    }
}

#[tokio::test(start_paused = true)]
async fn an_exhausted_rate_limit_is_no_outage() {
    let (_cluster, remote) = secured(DownPolicy::Allow);
    remote.set_rpc_rate(RateLimit::new(0.0, 0));
    assert_eq!(reads_web(&remote, "guess").await, Err(ErrorKind::RateLimited));
}

#[tokio::test(start_paused = true)]
async fn an_exhausted_rate_limit_does_not_keep_a_revoked_token_alive() {
    for policy in [DownPolicy::ExtendCache, DownPolicy::AsyncCache] {
        let (cluster, remote) = secured(policy);
        assert_eq!(reads_web(&remote, SECRET).await, Ok(true));
        remote.set_rpc_rate(RateLimit::new(0.0, 0));
        revoke(&cluster);
        sleep(AFTER_TTL).await;
        // `async-cache` serves an outdated token to the call that starts its renewal.
        assert_eq!(reads_web(&remote, SECRET).await.is_ok(), policy == DownPolicy::AsyncCache);
        sleep(AFTER_TTL).await;
        assert_eq!(reads_web(&remote, SECRET).await, Err(ErrorKind::RateLimited), "{policy:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_rate_limit_of_a_server_is_no_outage() {
    for (text, kind) in [
        ("rate limit exceeded, try again later or against a different server", ErrorKind::RateLimited),
        (
            "rate limit exceeded for operation that can only be performed by the leader, try again later",
            ErrorKind::RateLimitedAtLeader,
        ),
    ] {
        let (cluster, remote) = secured(DownPolicy::Allow);
        cluster.set_all(Condition::Refuses(text));
        assert_eq!(reads_web(&remote, "guess").await, Err(kind), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_enforced_in_front_of_servers_without_acls() {
    assert_eq!(reads_web(&agent_of(&Cluster::new(), DownPolicy::Deny), "any").await, Ok(true));
}

#[tokio::test(start_paused = true)]
async fn silent_servers_cost_a_cached_token_one_short_wait_and_its_revocation_still_arrives() {
    let (cluster, remote) = secured(DownPolicy::ExtendCache);
    assert_eq!(reads_web(&remote, SECRET).await, Ok(true));
    cluster.set_all(Condition::Frozen);
    let mut total = Duration::ZERO;
    for _ in 0..100 {
        let (allowed, took) = timed(reads_web(&remote, SECRET)).await;
        assert_eq!(allowed, Ok(true));
        total += took;
        sleep(SECOND).await;
    }
    assert!(total < SECOND, "{total:?}");
    revoke(&cluster);
    cluster.set_all(Condition::Up);
    sleep(2 * AFTER_TTL).await;
    assert_eq!(reads_web(&remote, SECRET).await, Err(ErrorKind::UnknownToken));
}

#[tokio::test(start_paused = true)]
async fn a_token_that_has_lost_all_its_policies_gets_no_held_reply() {
    let (cluster, remote) = secured(DownPolicy::ExtendCache);
    for options in [cached(), dns()] {
        assert_eq!(instances(&remote, SECRET, options).await, Ok(1));
    }
    cluster.apply(Entry::AclTokenSet(typed!({"Tokens": [{"AccessorID": ID, "SecretID": SECRET}]})));
    sleep(AFTER_TTL).await;
    assert_eq!(reads_web(&remote, SECRET).await, Ok(false));
    cluster.set_all(Condition::Down);
    for options in [cached(), dns()] {
        assert!(instances(&remote, SECRET, options).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn the_cache_forgets_a_policy_that_was_linked_for_less_than_a_ttl() {
    const WIDER: &str = "2d000000-0000-4000-8000-000000000000";
    let to_token: fn(&str) -> Entry = |policy| {
        Entry::AclTokenSet(typed!({"Tokens": [{"AccessorID": ID, "SecretID": SECRET, "Policies": [{"ID": policy}]}]}))
    };
    let to_role: fn(&str) -> Entry =
        |policy| Entry::AclRoleSet(typed!({"Roles": [{"ID": ID, "Name": "r", "Policies": [{"ID": policy}]}]}));
    for link in [to_token, to_role] {
        let (cluster, remote) = secured(DownPolicy::ExtendCache);
        set_policy(&cluster, "");
        cluster.apply(Entry::AclPolicySet(typed!({"Policies": [{"ID": WIDER, "Name": "wider", "Rules": READS_WEB}]})));
        assert_eq!(instances(&remote, SECRET, cached()).await, Ok(0));
        cluster.apply(link(WIDER));
        cluster.add_web("b");
        sleep(SECOND).await;
        for options in [cached(), dns()] {
            assert_eq!(instances(&remote, SECRET, options).await, Ok(2));
        }
        cluster.apply(link(ID));
        sleep(AFTER_TTL).await;
        assert_eq!(instances(&remote, SECRET, cached()).await, Ok(0));
        cluster.set_all(Condition::Down);
        assert!(instances(&remote, SECRET, of_any_age()).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn a_cached_query_that_outwaits_its_permissions_gets_nothing() {
    let (cluster, remote) = secured(DownPolicy::ExtendCache);
    let index = web(&remote, QueryOptions { token: Token::new(SECRET), ..cached() }).await.unwrap().index;
    set_policy(&cluster, "");
    assert_eq!(instances(&remote, SECRET, blocking(index, 60, cached())).await, Ok(0));
}

#[tokio::test(start_paused = true)]
async fn neither_a_rate_limit_nor_an_outage_opens_the_cache_to_a_deleted_token() {
    for is_outage in [false, true] {
        let (cluster, remote) = secured(DownPolicy::ExtendCache);
        assert_eq!(instances(&remote, SECRET, dns()).await, Ok(1));
        revoke(&cluster);
        sleep(AFTER_TTL).await;
        if is_outage {
            assert_eq!(reads_web(&remote, SECRET).await, Err(ErrorKind::UnknownToken));
            cluster.set_all(Condition::Down);
            sleep(AFTER_TTL).await;
        } else {
            remote.set_rpc_rate(RateLimit::new(0.0, 0));
        }
        assert!(instances(&remote, SECRET, of_any_age()).await.is_err(), "outage: {is_outage}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_policy_that_applied_here_between_two_lookups_leaves_nothing_in_the_cache() {
    let (cluster, remote) = secured(DownPolicy::ExtendCache);
    let limit_to_dc2 = || {
        let policy = serde_json::json!({"ID": ID, "Name": "p", "Rules": READS_WEB, "Datacenters": ["dc2"]});
        cluster.apply(Entry::AclPolicySet(typed!({"Policies": [policy]})));
    };
    limit_to_dc2();
    assert_eq!(instances(&remote, SECRET, cached()).await, Ok(0));
    set_policy(&cluster, READS_WEB);
    cluster.add_web("b");
    sleep(SECOND).await;
    assert_eq!(instances(&remote, SECRET, cached()).await, Ok(2));
    limit_to_dc2();
    sleep(AFTER_TTL).await;
    assert_eq!(instances(&remote, SECRET, cached()).await, Ok(0));
}

#[tokio::test(start_paused = true)]
async fn a_token_works_as_soon_as_the_agent_knows_a_server() {
    let (_cluster, remote) = secured(DownPolicy::ExtendCache);
    remote.router().set_servers("dc1", Vec::new());
    remote.set_rpc_rate(RateLimit::new(0.0, 3));
    for _ in 0..5 {
        assert_eq!(reads_web(&remote, SECRET).await, Ok(false), "a lookup without a server is not rate-limited");
    }
    remote.router().set_servers("dc1", vec![ServerMeta::at("dc1", "s1", ([127, 0, 0, 1], 1).into())]);
    assert_eq!(reads_web(&remote, SECRET).await, Ok(true));
}
