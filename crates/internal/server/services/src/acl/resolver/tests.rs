//! The resolver between its own store and a scripted other server.
use std::sync::atomic::AtomicUsize;

use proconsul_msgpack::Time;
use proconsul_netrpc::{Answer, Call, HandlerFuture, Reply, decode};
use proconsul_proto::pbsubscribe::{SubscribeRequest, Topic};
use proconsul_state::{Entry, Outcome};
use proconsul_structs::{Shared, acl::*};
use tokio::time::sleep;

use super::*;
use crate::{Access, Entrance, LeadershipFacts, stub};

const SECRET: &str = "5ec2e700-0000-4000-8000-000000000000";
const ID: &str = "1d000000-0000-4000-8000-000000000000";
const READ: &str = r#"key_prefix "" { policy = "read" }"#;
const DENY: &str = r#"key "k" { policy = "deny" }"#;
const AFTER_TTL: Duration = Duration::from_secs(32);

/// The leader or the primary datacenter.
#[derive(Default)]
struct Other {
    store: Store,
    is_down: AtomicBool,
    token_reads: AtomicUsize,
}

impl Other {
    fn answer(&self, call: Call<'_>) -> Result<Reply, Fault> {
        if self.is_down.load(Relaxed) {
            return Err(WireText::DATACENTER_NOT_AVAILABLE.into());
        }
        let (at, off) = (self.store.snapshot(), &mut WatchSet::off());
        if call.info.method.name == "ACL.PolicyResolve" {
            let policies = Some(at.records(off).1.into_iter().map(Shared).collect());
            return Ok(Reply::value(AclPolicyBatchResponse { policies, ..Default::default() }));
        }
        if call.info.method.name == "ACL.RoleResolve" {
            let roles = Some(at.records(off).1.into_iter().map(Shared).collect());
            return Ok(Reply::value(AclRoleBatchResponse { roles, ..Default::default() }));
        }
        self.token_reads.fetch_add(1, Relaxed);
        let request: AclTokenGetRequest = decode(call.body)?;
        let token = at.token_by_secret(request.token_id.reveal(), off).1.map(Shared);
        Ok(Reply::value(AclTokenResponse { token, source_datacenter: request.datacenter, ..Default::default() }))
    }
}

struct Following;

impl Leadership for Following {
    fn facts(&self) -> LeadershipFacts {
        LeadershipFacts::default()
    }

    fn leads(&self) -> bool {
        false
    }
}

#[derive(PartialEq)]
enum Role {
    Leader,
    Follower,
    Secondary,
}

struct World {
    context: Arc<Context>,
    resolver: Arc<Resolver>,
    other: Arc<Other>,
    _entrance: Arc<Entrance>,
}

impl World {
    fn new(role: Role, change: impl FnOnce(&mut AclSettings)) -> Self {
        let mut settings = AclSettings { enabled: true, default_allow: false, ..AclSettings::default() };
        change(&mut settings);
        let (mut context, calls, other) = (stub::context(), OwnCalls::default(), Arc::new(Other::default()));
        if role == Role::Follower {
            context.leadership = Arc::new(Following);
        }
        let asked = Arc::clone(&other);
        let entrance: Arc<Entrance> = Arc::new(move |call| {
            let answer = asked.answer(call).map(Answer::Now);
            HandlerFuture::pending(async {
                sleep(Duration::from_millis(10)).await;
                answer
            })
        });
        calls.connect(&entrance);
        let resolver =
            Resolver::new(&context, &settings, if role == Role::Secondary { "dc0" } else { "dc1" }.into(), calls);
        let context = Arc::new(context.with_authorizers(Arc::clone(&resolver) as _));
        tokio::spawn(Arc::clone(&resolver).run(Arc::clone(&context)));
        Self { context, resolver, other, _entrance: entrance }
    }

    /// `allowed`, `denied`, or the last part of the error.
    async fn read_by(&self, secret: &str) -> String {
        match self.context.rights(Some(&Token::new(secret))).await {
            Ok(rights) => if rights.allows(Access::KeyRead(&"k".into())) { "allowed" } else { "denied" }.into(),
            Err(fault) => fault.to_string().rsplit(": ").next().unwrap().into(),
        }
    }

    async fn read(&self) -> String {
        self.read_by(SECRET).await
    }
}

fn apply(store: &Store, entry: &Entry) {
    assert_eq!(store.apply(store.snapshot().index + 1, entry).outcome, Outcome::Nothing);
}

fn link() -> Option<Vec<AclLink>> {
    Some(vec![AclLink { id: ID.into(), ..AclLink::default() }])
}

fn set_policy(store: &Store, rules: &str, datacenter: Option<&str>) {
    let datacenters = datacenter.map(|name| vec![name.into()]);
    let policy = AclPolicy { id: ID.into(), name: "p".into(), rules: rules.into(), datacenters, ..Default::default() };
    apply(store, &Entry::AclPolicySet(Box::new(AclPolicyBatchSetRequest { policies: Some(vec![policy.into()]) })));
}

fn set_token(store: &Store, token: AclToken) {
    let tokens = Some(vec![AclToken { accessor_id: ID.into(), secret_id: Token::new(SECRET), ..token }.into()]);
    apply(store, &Entry::AclTokenSet(Box::new(AclTokenBatchSetRequest { tokens, ..Default::default() })));
}

fn grant(store: &Store) {
    set_policy(store, READ, None);
    set_token(store, AclToken { policies: link(), ..AclToken::default() });
}

fn revoke(store: &Store) {
    apply(store, &Entry::AclTokenDelete(Box::new(AclTokenBatchDeleteRequest { token_ids: Some(vec![ID.into()]) })));
}

#[tokio::test]
async fn each_change_of_a_record_holds_for_the_next_call() {
    let world = World::new(Role::Leader, |_| ());
    let store = &*world.context.store;
    let empty = (*store.snapshot()).clone();
    let set_role = |policies| {
        let roles = Some(vec![AclRole { id: ID.into(), name: "r".into(), policies, ..AclRole::default() }.into()]);
        apply(store, &Entry::AclRoleSet(Box::new(AclRoleBatchSetRequest { roles, allow_missing_links: false })));
    };
    let expired = AclToken { policies: link(), expiration_time: Some(Time::from_unix(1, 0)), ..AclToken::default() };
    let steps: [(&dyn Fn(), &str); _] = [
        (&|| grant(store), "allowed"),
        (&|| set_policy(store, "", None), "denied"),
        (&|| set_policy(store, READ, Some("dc2")), "denied"),
        (&|| set_policy(store, "key {", None), "EOF"),
        (&|| set_policy(store, READ, Some("dc1")), "allowed"),
        (&|| set_role(None), "allowed"),
        (&|| set_token(store, AclToken { roles: link(), ..AclToken::default() }), "denied"),
        (&|| set_role(link()), "allowed"),
        (&|| revoke(store), "ACL not found"),
        (&|| set_token(store, expired.clone()), "ACL not found"),
        (&|| grant(store), "allowed"),
        (&|| store.replace(empty.clone()), "ACL not found"),
    ];
    for (number, (change, expected)) in steps.into_iter().enumerate() {
        change();
        assert_eq!([world.read().await, world.read().await], [expected; 2], "step {number}");
    }
}

#[test]
fn kept_rights_end_with_their_token() {
    let kept = KeptRights::default();
    for (seconds, holds) in [(1, false), (1 << 40, true)] {
        let expires = Some(Time::from_unix(seconds, 0));
        kept.keep(SecretRef(b"t"), Kept { rights: Rights::none(), epoch: 0, is_reusable: true, expires });
        assert_eq!(kept.find(SecretRef(b"t")).is_some(), holds);
    }
}

#[tokio::test]
async fn a_secret_that_is_nearly_right_opens_nothing() {
    let world = World::new(Role::Leader, |settings| settings.tokens.agent_recovery = Token::new("recover"));
    grant(&world.context.store);
    assert_eq!(world.read().await, "allowed");
    for guess in
        [&SECRET[..35], &format!("{SECRET}\0"), &SECRET.to_uppercase(), &SECRET.repeat(1000), ID, "recove", "recovery"]
    {
        assert_eq!(world.read_by(guess).await, "ACL not found");
    }
    assert_eq!(world.read_by("manage").await, "Cannot resolve root ACL");
    assert_eq!([world.read_by("").await, world.read_by("recover").await], ["denied"; 2]);
    world.resolver.set_tokens(AclTokens::default());
    assert_eq!(world.read_by("recover").await, "ACL not found");
}

#[tokio::test]
async fn a_dry_run_lifts_only_the_default() {
    let world = World::new(Role::Leader, |settings| settings.dry_run = true);
    grant(&world.context.store);
    set_policy(&world.context.store, r#"key "k" { policy = "deny" }"#, None);
    assert_eq!([world.read_by("").await, world.read().await], ["allowed", "denied"]);
    assert!(!world.resolver.of(None).unwrap().allows(Access::AclRead));
}

#[tokio::test(start_paused = true)]
async fn a_follower_says_not_found_only_after_its_leader() {
    let world = World::new(Role::Follower, |_| ());
    assert_eq!(world.read().await, "ACL not found");
    grant(&world.other.store);
    assert_eq!(world.read().await, "No cluster leader", "the call goes to the leader");
    world.other.is_down.store(true, Relaxed);
    assert_eq!(world.read().await, WireText::DATACENTER_NOT_AVAILABLE.as_str());
    world.other.is_down.store(false, Relaxed);
    let catch_up = async {
        sleep(Duration::from_millis(300)).await;
        grant(&world.context.store);
    };
    assert_eq!(tokio::join!(world.read(), catch_up).0, "allowed");
}

#[tokio::test(start_paused = true)]
async fn a_token_of_the_primary_is_asked_for_once_in_its_time() {
    let world = World::new(Role::Secondary, |_| ());
    assert_eq!(world.read().await, "ACL not found");
    grant(&world.other.store);
    assert_eq!(tokio::join!(world.read(), world.read()), ("allowed".into(), "allowed".into()));
    revoke(&world.other.store);
    assert_eq!(world.read().await, "allowed");
    assert_eq!(world.other.token_reads.load(Relaxed), 2);
    sleep(AFTER_TTL).await;
    assert_eq!(world.read().await, "ACL not found");
}

#[tokio::test(start_paused = true)]
async fn the_down_policy_decides_while_the_primary_is_down() {
    for (policy, known, unknown) in [
        (DownPolicy::Allow, "allowed", "allowed"),
        (DownPolicy::Deny, "denied", "denied"),
        (DownPolicy::ExtendCache, "allowed", "denied"),
        (DownPolicy::AsyncCache, "allowed", "denied"),
    ] {
        let world = World::new(Role::Secondary, |settings| settings.down_policy = policy);
        grant(&world.other.store);
        assert_eq!(world.read().await, "allowed");
        world.other.is_down.store(true, Relaxed);
        sleep(AFTER_TTL).await;
        assert_eq!(world.resolver.of(Some(&Token::new(SECRET))).is_ok(), policy == DownPolicy::AsyncCache);
        assert_eq!([world.read().await, world.read_by("other").await], [known, unknown], "{policy:?}");
        revoke(&world.other.store);
        world.other.is_down.store(false, Relaxed);
        sleep(AFTER_TTL).await;
        assert_eq!(world.read().await, "ACL not found", "{policy:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_token_works_before_its_replication_and_not_after_its_deletion() {
    let world = World::new(Role::Secondary, |settings| {
        (settings.enable_token_replication, settings.down_policy) = (true, DownPolicy::Allow);
    });
    grant(&world.other.store);
    assert_eq!(world.read().await, "allowed");
    world.other.is_down.store(true, Relaxed);
    grant(&world.context.store);
    revoke(&world.context.store);
    assert_eq!(world.read().await, "ACL not found");
}

#[tokio::test(start_paused = true)]
async fn a_subscription_ends_when_the_primary_deletes_its_token() {
    let world = World::new(Role::Secondary, |_| ());
    grant(&world.other.store);
    assert_eq!(world.read().await, "allowed");
    let request = SubscribeRequest {
        topic: Topic::ServiceHealth.into(),
        key: "web".into(),
        token: SECRET.into(),
        ..Default::default()
    };
    let subscription = world.context.feed.serve(&request, &*world.resolver).unwrap();
    sleep(2 * world.resolver.wait_max).await;
    assert!(subscription.cancel_handle().is_open());
    revoke(&world.other.store);
    sleep(AFTER_TTL).await;
    assert!(!subscription.cancel_handle().is_open());
}

#[tokio::test(start_paused = true)]
async fn a_policy_denies_before_its_replication() {
    for with_tokens in [false, true] {
        let world =
            World::new(Role::Secondary, |it| (it.enable_token_replication, it.default_allow) = (with_tokens, true));
        let older = AclPolicy { id: SECRET.into(), name: "older".into(), ..AclPolicy::default() };
        let replicated = AclPolicyBatchSetRequest { policies: Some(vec![older.into()]) };
        apply(&world.context.store, &Entry::AclPolicySet(Box::new(replicated)));
        grant(&world.other.store);
        set_policy(&world.other.store, r#"key "k" { policy = "deny" }"#, None);
        assert_eq!(world.read().await, "denied");
    }
}

/// Stores a token as replication does, whether or not its links exist.
fn replicate_token(store: &Store, token: AclToken) {
    let tokens = Some(vec![AclToken { accessor_id: ID.into(), secret_id: Token::new(SECRET), ..token }.into()]);
    let request = AclTokenBatchSetRequest { tokens, allow_missing_links: true, ..Default::default() };
    apply(store, &Entry::AclTokenSet(Box::new(request)));
}

fn delete_policy(store: &Store) {
    apply(store, &Entry::AclPolicyDelete(Box::new(AclPolicyBatchDeleteRequest { policy_ids: Some(vec![ID.into()]) })));
}

#[tokio::test(start_paused = true)]
async fn a_token_that_is_replicated_ahead_of_its_policy_or_role_has_their_rules() {
    const ROLE: &str = "701e0000-0000-4000-8000-000000000000";
    let by_role = AclToken { roles: Some(vec![AclLink { id: ROLE.into(), ..AclLink::default() }]), ..<_>::default() };
    for token in [AclToken { policies: link(), ..AclToken::default() }, by_role] {
        for (default_allow, rules, expected) in [(false, READ, "allowed"), (true, DENY, "denied")] {
            let world = World::new(Role::Secondary, |it| {
                (it.enable_token_replication, it.default_allow) = (true, default_allow);
            });
            set_policy(&world.other.store, rules, None);
            let role = AclRole { id: ROLE.into(), name: "r".into(), policies: link(), ..AclRole::default() };
            let roles = AclRoleBatchSetRequest { roles: Some(vec![role.into()]), allow_missing_links: true };
            let roles = Entry::AclRoleSet(Box::new(roles));
            apply(&world.other.store, &roles);
            set_token(&world.other.store, token.clone());
            replicate_token(&world.context.store, token.clone());
            assert_eq!(world.read().await, expected);
            apply(&world.context.store, &roles);
            world.other.is_down.store(true, Relaxed);
            sleep(2 * asking::PASSING_TTL).await;
            assert_eq!(world.read().await, expected, "the fetched policy outlasts the primary datacenter");
            set_policy(&world.context.store, rules, None);
            delete_policy(&world.context.store);
            assert_ne!(world.read().await, expected, "the fetched policy does not come back");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_link_to_a_deleted_policy_is_asked_for_once() {
    let world = World::new(Role::Secondary, |it| it.enable_token_replication = true);
    for store in [&world.other.store, &*world.context.store] {
        grant(store);
        delete_policy(store);
    }
    for _ in 0..3 {
        assert_eq!(tokio::join!(world.read(), world.read()), ("denied".into(), "denied".into()));
        world.resolver.kept.outdate();
    }
    assert_eq!(world.other.token_reads.load(Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn a_call_finds_a_token_that_moves_from_the_cache_into_the_store_meanwhile() {
    let world = World::new(Role::Secondary, |it| it.enable_token_replication = true);
    grant(&world.other.store);
    assert_eq!(world.read().await, "allowed");
    let before = world.context.store.snapshot();
    grant(&world.context.store);
    let rights = world.resolver.watching(Some(&Token::new(SECRET)), &before, &mut WatchSet::off()).unwrap();
    assert!(rights.allows(Access::KeyRead(&"k".into())));
}

#[tokio::test]
async fn waiting_calls_compile_a_changed_policy_once() {
    let World { context, resolver, .. } = World::new(Role::Leader, |_| ());
    grant(&context.store);
    let (token, at) = (Token::new(SECRET), context.store.snapshot());
    drop(resolver.watching(Some(&token), &at, &mut WatchSet::off()).unwrap());
    let sources = resolver.identity(Some(&token)).await.unwrap().sources(&context.datacenter);
    assert_eq!(Arc::strong_count(&resolver.compiler.rules(sources).unwrap()), 2, "the resolver holds the rules too");
}

#[tokio::test(start_paused = true)]
async fn a_stored_or_fetched_secret_that_is_no_uuid_is_listed_and_a_guess_is_not() {
    for role in [Role::Leader, Role::Secondary] {
        let is_stored = role == Role::Leader;
        let world = World::new(role, |_| ());
        let token = AclToken { accessor_id: ID.into(), secret_id: Token::new("open sesame"), ..AclToken::default() };
        let request = AclTokenBatchSetRequest { tokens: Some(vec![token.into()]), ..Default::default() };
        apply(
            if is_stored { &world.context.store } else { &world.other.store },
            &Entry::AclTokenSet(Box::new(request)),
        );
        world.read_by("open sesame").await;
        world.read_by("open barley").await;
        let shown = world.resolver.free_form_secrets().hide(b"open barley, open sesame");
        assert_eq!(String::from_utf8_lossy(&shown), format!("open barley, <secret of {ID}>"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_asks_its_leader_before_an_unknown_token_leaves_the_datacenter() {
    let world = World::new(Role::Follower, |_| ());
    let leaves = async |secret| {
        let mut token = Token::new(secret);
        world.resolver.prepare_for_other_datacenter(&mut token).await.map(|_| !token.is_anonymous()).ok()
    };
    set_token(&world.other.store, AclToken { local: true, ..AclToken::default() });
    assert_eq!([leaves(SECRET).await, leaves(ID).await], [Some(false), Some(true)]);

    world.other.is_down.store(true, Relaxed);
    assert_eq!(leaves(SECRET).await, None);
    set_token(&world.context.store, AclToken::default());
    assert_eq!(leaves(SECRET).await, Some(true), "a stored token needs no leader");
}
