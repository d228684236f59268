//! Decisions of the RBAC filters, by an evaluator of the rules that they contain.
use proconsul_envoy::{
    TopLevel,
    hcm::{HttpConnectionManager, http_filter::ConfigType},
    listener::{FilterChain, Listener, filter},
    matcher::{StringMatcher, path_matcher, string_matcher::MatchPattern},
    rbac::{Permission, permission, principal::Identifier},
    route::header_matcher::HeaderMatchSpecifier,
    unpack,
};
use proconsul_structs::intention::{
    IntentionHttpPermission, IntentionJwtProvider, IntentionJwtRequirement, IntentionPermission,
};
use proptest::{collection::vec, prelude::*};

use super::*;
use crate::translate::proxying::CONNECTION_MANAGER;

const OWN: &str = "aaaaaaaa-0000-4000-8000-000000000001.consul";
const PEER: &str = "bbbbbbbb-0000-4000-8000-000000000002.consul";

/// What Envoy knows of a request.
#[derive(Default)]
struct Request {
    certificate: String,
    xfcc: String,
    path: &'static str,
    has_token: bool,
    /// The Envoy knows only `sourced_metadata`. Otherwise it knows only `metadata`.
    is_sourced: bool,
}

/// The inputs of an [`Authorization`].
#[derive(Default)]
struct Service {
    intentions: Vec<Shared<Intention>>,
    default_allow: bool,
    peers: Vec<PeeringTrustBundle>,
    removes_xfcc: bool,
    lacks_jwt_filter: bool,
    envoy_version: Option<[u32; 3]>,
}

impl Service {
    fn new(default_allow: bool, intentions: impl IntoIterator<Item = Intention>) -> Self {
        Self { default_allow, intentions: intentions.into_iter().map(Shared::from).collect(), ..Self::default() }
    }

    fn exported_to(self, domain: &str) -> Self {
        let peer = PeeringTrustBundle { peer_name: "east".into(), trust_domain: domain.into(), ..Default::default() };
        Self { peers: vec![peer], ..self }
    }

    fn with<T>(&self, work: impl FnOnce(Authorization<'_>) -> T) -> T {
        work(Authorization {
            intentions: &self.intentions,
            default_allow: self.default_allow,
            trust_domain: &OWN.into(),
            peers: &self.peers,
            jwt_providers: &[("sso".into(), JwtProvider::default().into())].into(),
            mesh: None,
            keeps_xfcc: !self.removes_xfcc,
            sources_metadata: deprecated::gets_successors(self.envoy_version),
            verifies_tokens: !self.lacks_jwt_filter,
        })
    }

    fn accepts_connection(&self, request: &Request) -> bool {
        let Some(filter::ConfigType::TypedConfig(any)) =
            self.with(|it| it.network_filter(&Warnings::default())).config_type
        else {
            panic!()
        };
        request.passes(&unpack::<network_filters::rbac::v3::Rbac>(&any).unwrap().rules.unwrap())
    }

    fn accepts(&self, request: &Request) -> bool {
        let Some(ConfigType::TypedConfig(any)) = self.with(|it| it.http_filter(&Warnings::default())).config_type
        else {
            panic!()
        };
        request.passes(&unpack::<http_filters::rbac::v3::Rbac>(&any).unwrap().rules.unwrap())
    }
}

impl Request {
    fn from(domain: &str, service: &str) -> Self {
        Self { certificate: format!("spiffe://{domain}/ns/default/dc/dc1/svc/{service}"), ..Self::default() }
    }

    fn passes(&self, rules: &Rbac) -> bool {
        let is_listed = rules.policies.values().any(|policy| {
            policy.principals.iter().any(|it| self.is(it)) && policy.permissions.iter().any(|it| self.does(it))
        });
        is_listed == (rules.action() == Action::Allow)
    }

    fn is(&self, principal: &Principal) -> bool {
        match principal.identifier.as_ref().unwrap() {
            Identifier::AndIds(set) => set.ids.iter().all(|it| self.is(it)),
            Identifier::OrIds(set) => set.ids.iter().any(|it| self.is(it)),
            Identifier::NotId(inner) => !self.is(inner),
            Identifier::Authenticated(name) => matches(name.principal_name.as_ref().unwrap(), &self.certificate),
            Identifier::Header(header) => match &header.header_match_specifier {
                Some(HeaderMatchSpecifier::StringMatch(matcher)) => matches(matcher, &self.xfcc),
                other => panic!("{other:?}"),
            },
            Identifier::Metadata(_) if !self.is_sourced => self.has_token,
            Identifier::SourcedMetadata(it) if self.is_sourced => self.has_token && it.metadata_matcher.is_some(),
            other => panic!("{other:?}"),
        }
    }

    fn does(&self, permission: &Permission) -> bool {
        match permission.rule.as_ref().unwrap() {
            permission::Rule::AndRules(set) => set.rules.iter().all(|it| self.does(it)),
            permission::Rule::OrRules(set) => set.rules.iter().any(|it| self.does(it)),
            permission::Rule::NotRule(inner) => !self.does(inner),
            permission::Rule::Any(any) => *any,
            permission::Rule::UrlPath(path) => {
                path.rule.as_ref().is_some_and(|path_matcher::Rule::Path(matcher)| matches(matcher, self.path))
            }
            permission::Rule::Metadata(_) if !self.is_sourced => self.has_token,
            permission::Rule::SourcedMetadata(it) if self.is_sourced => self.has_token && it.metadata_matcher.is_some(),
            other => panic!("{other:?}"),
        }
    }
}

fn matches(matcher: &StringMatcher, text: &str) -> bool {
    match matcher.match_pattern.as_ref().unwrap() {
        MatchPattern::Prefix(prefix) => text.starts_with(prefix),
        MatchPattern::SafeRegex(pattern) => regex::Regex::new(&pattern.regex).unwrap().is_match(text),
        other => panic!("{other:?}"),
    }
}

fn action(allows: bool) -> IntentionAction {
    if allows { IntentionAction::Allow } else { IntentionAction::Deny }
}

fn intention(source: &str, destination: &str, allows: bool) -> Intention {
    let precedence = 9 - i64::from(source == "*") - 3 * i64::from(destination == "*");
    let (source_name, destination_name) = (source.into(), destination.into());
    Intention { source_name, destination_name, precedence, action: action(allows), ..Default::default() }
}

fn by_paths(source: &str, prefixes: &[(&str, bool)]) -> Intention {
    let permission = |&(prefix, allows): &(&str, bool)| IntentionPermission {
        action: action(allows),
        http: Some(IntentionHttpPermission { path_prefix: prefix.into(), ..Default::default() }),
        jwt: None,
    };
    let permissions = Some(prefixes.iter().map(permission).collect());
    Intention { permissions, action: IntentionAction::ByPermissions, ..intention(source, "db", false) }
}

fn token_of(provider: &str) -> Option<IntentionJwtRequirement> {
    Some(IntentionJwtRequirement {
        providers: Some(vec![IntentionJwtProvider { name: provider.into(), verify_claims: None }]),
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn the_first_matching_intention_decides(
        default_allow: bool,
        to_service in vec(proptest::option::of((any::<bool>(), vec((0usize..3, any::<bool>()), 0..3))), 3),
        to_all in vec(proptest::option::of(any::<bool>()), 3),
    ) {
        const SOURCES: [&str; 3] = ["a", "b", "*"];
        const PATHS: [&str; 3] = ["/x/y", "/x", "/"];
        let mut intentions = Vec::new();
        for (source, rule) in SOURCES.into_iter().zip(to_service) {
            intentions.extend(rule.map(|(allows, paths)| match paths.is_empty() {
                true => intention(source, "db", allows),
                false => by_paths(source, &paths.iter().map(|&(at, allows)| (PATHS[at], allows)).collect::<Vec<_>>()),
            }));
        }
        intentions.extend(SOURCES.into_iter().zip(to_all).filter_map(|(source, allows)| Some(intention(source, "*", allows?))));
        let service = Service::new(default_allow, intentions.iter().rev().cloned());
        for (caller, path) in ["a", "b", "c"].into_iter().flat_map(|caller| PATHS.map(|path| (caller, path))) {
            let mut matching = intentions.iter().filter(|it| it.source_name == caller || it.source_name == "*");
            let first = matching.next();
            // With a default of `allow`, a denial still counts below a wildcard that allows, as in Consul.
            let is_outranked_denial = default_allow
                && first.is_some_and(|it| it.source_name == "*")
                && matching.any(|it| it.source_name == caller && it.action == IntentionAction::Deny);
            let for_request = first.map_or(default_allow, |it| match &it.permissions {
                None => is_allow(&it.action),
                Some(all) => all
                    .iter()
                    .find(|it| path.as_bytes().starts_with(&it.http.as_ref().unwrap().path_prefix))
                    .map_or(default_allow, |it| is_allow(&it.action)),
            });
            let for_connection = first.map_or(default_allow, |it| is_allow(&it.action));
            let request = Request { path, ..Request::from(OWN, caller) };
            prop_assert_eq!(service.accepts(&request), for_request && !is_outranked_denial);
            prop_assert_eq!(service.accepts_connection(&request), for_connection && !is_outranked_denial);
        }
    }
}

#[test]
fn a_long_list_of_permissions_keeps_its_order_and_does_not_grow_quadratically() {
    // `/1` also matches `/10` and `/100`, which come before it.
    let prefixes: Vec<_> = (0..1000).rev().map(|number| (format!("/{number}"), number % 3 == 0)).collect();
    let prefixes: Vec<_> = prefixes.iter().map(|(prefix, allows)| (prefix.as_str(), *allows)).collect();
    for default_allow in [false, true] {
        let service = Service::new(default_allow, [by_paths("web", &prefixes)]);
        let bytes = prost::Message::encoded_len(&service.with(|it| it.http_filter(&Warnings::default())));
        assert!(bytes < 1 << 20, "{bytes} bytes");
        for (path, allows) in [
            ("/999", true),
            ("/998", false),
            ("/601", false),
            ("/501", true),
            ("/31", false),
            ("/3", true),
            ("/x", default_allow),
        ] {
            assert_eq!(service.accepts(&Request { path, ..Request::from(OWN, "web") }), allows, "{path}");
        }
    }
}

#[test]
fn a_name_matches_only_itself() {
    for (name, in_certificate, other) in
        [("web.api", "web.api", "web-api"), ("a|.*", "a%7C.%2A", "a"), ("c++ é", "c++%20%C3%A9", "cc")]
    {
        let service = Service::new(false, [intention(name, "db", true)]);
        assert!(service.accepts_connection(&Request::from(OWN, in_certificate)), "{name}");
        assert!(!service.accepts_connection(&Request::from(OWN, other)), "{name}");
    }
}

#[test]
fn a_peer_with_a_similar_trust_domain_is_not_this_cluster() {
    let similar = OWN.replace('.', "-");
    let service = Service::new(false, [intention("web", "db", true)]).exported_to(&similar);
    assert!(service.accepts_connection(&Request::from(OWN, "web")));
    assert!(!service.accepts_connection(&Request::from(&similar, "web")));
}

#[test]
fn a_peer_is_known_by_the_header_of_a_local_mesh_gateway() {
    let from_peer = |allows| Intention { source_peer: "east".into(), ..intention("web", "db", allows) };
    let gateway = format!("spiffe://{OWN}/gateway/mesh/dc/dc1");
    let through = |certificate: &str, rest: &str| Request {
        certificate: certificate.into(),
        xfcc: format!("By=x;URI={}{rest},By=y", Request::from(PEER, "web").certificate),
        ..Request::default()
    };
    let allowing = Service::new(false, [from_peer(true)]).exported_to(PEER);
    assert!(allowing.accepts(&through(&gateway, "")));
    assert!(!allowing.accepts(&through(&Request::from(OWN, "other").certificate, "")));
    assert!(allowing.accepts_connection(&Request::from(PEER, "web")));
    assert!(!Service::new(false, [from_peer(true)]).accepts_connection(&Request::from(OWN, "web")));
    assert!(allowing.accepts(&through(&gateway, ";DNS=web.example")));
    let [web, other] = ["web", "other"].map(|name| Request::from(PEER, name).certificate);
    let with_header = |xfcc: String| Request { certificate: gateway.clone(), xfcc, ..Request::default() };
    assert!(allowing.accepts(&with_header(format!(r#"By=x;Hash=1;Cert="%2F";Subject="O=a\,b\"";URI={web}"#))));
    assert!(!allowing.accepts(&with_header(format!("By=x;URI={other};DNS=x;URI={web}"))));
    assert!(!allowing.accepts(&with_header(format!(r#"By=x;Subject="O=\";URI={web},";URI={other}"#))));
    let denying_all = Service::new(true, [Intention { source_name: "*".into(), ..from_peer(false) }]).exported_to(PEER);
    assert!(!denying_all.accepts(&through(&gateway, ";DNS=a/b")));
    let denying = Service::new(true, [from_peer(false)]).exported_to(PEER);
    assert!(!denying.accepts(&through(&gateway, ";DNS=web.example")));
    assert!(denying.accepts(&through(&gateway, "2")));
    let blind = Service { removes_xfcc: true, ..denying };
    assert!(!blind.accepts(&Request { certificate: gateway, ..Request::default() }));
    assert!(blind.accepts(&Request::from(OWN, "web")));
}

#[test]
fn a_permission_with_a_token_needs_the_token_under_both_defaults() {
    let mut guarded = by_paths("web", &[("/admin", true), ("/", false)]);
    guarded.permissions.as_mut().unwrap()[0].jwt = token_of("sso");
    for (default_allow, has_token) in [(false, false), (false, true), (true, false), (true, true)] {
        let request = Request { path: "/admin", has_token, ..Request::from(OWN, "web") };
        assert_eq!(Service::new(default_allow, [guarded.clone()]).accepts(&request), has_token, "{default_allow}");
    }
}

#[test]
fn an_allowed_source_needs_its_token_although_the_default_allows_and_nothing_is_denied() {
    for allowing in [intention("web", "db", true), intention("*", "db", true), by_paths("web", &[("/", true)])] {
        let service = Service::new(true, [Intention { jwt: token_of("sso"), ..allowing }]);
        for has_token in [false, true] {
            assert_eq!(service.accepts(&Request { has_token, ..Request::from(OWN, "web") }), has_token);
        }
    }
}

#[test]
fn no_caller_escapes_a_denial_by_leaving_out_its_token() {
    let intentions = [
        intention("cart", "db", true),
        by_paths("web", &[("/admin", false), ("/", true)]),
        intention("*", "db", false),
    ];
    let intentions = intentions.map(|intention| Intention { jwt: token_of("sso"), ..intention });
    for (default_allow, has_token) in [(false, false), (false, true), (true, false), (true, true)] {
        let service = Service::new(default_allow, intentions.clone());
        for (caller, path, is_allowed) in
            [("cart", "/", true), ("web", "/", true), ("web", "/admin", false), ("other", "/", false)]
        {
            let request = Request { path, has_token, ..Request::from(OWN, caller) };
            assert_eq!(
                service.accepts(&request),
                is_allowed && has_token,
                "{default_allow} {has_token} {caller} {path}"
            );
        }
    }
}

#[test]
fn each_envoy_gets_the_rules_on_claims_in_a_field_that_it_does_not_deprecate() {
    let mut by_permission = by_paths("web", &[("/admin", true), ("/", false)]);
    by_permission.permissions.as_mut().unwrap()[0].jwt = token_of("sso");
    let by_entry = Intention { jwt: token_of("sso"), ..intention("web", "db", true) };
    for (envoy_version, is_sourced) in [(None, false), (Some([1, 34, 9]), false), (Some([1, 35, 0]), true)] {
        for (default_allow, has_token) in [(false, false), (false, true), (true, false), (true, true)] {
            for guarded in [&by_permission, &by_entry] {
                let intentions = [guarded.clone(), intention("*", "db", false)];
                let service = Service { envoy_version, ..Service::new(default_allow, intentions) };
                let request = Request { path: "/admin", has_token, is_sourced, ..Request::from(OWN, "web") };
                assert_eq!(service.accepts(&request), has_token, "{envoy_version:?} {default_allow}");
            }
        }
    }
}

#[test]
fn a_listener_that_verifies_no_token_denies_the_callers_that_need_one() {
    for default_allow in [false, true] {
        for (source, destination) in [("web", "db"), ("*", "db"), ("web", "*"), ("*", "*")] {
            let guarded = Intention { jwt: token_of("sso"), ..intention(source, destination, true) };
            let intentions = [intention("cart", "db", true), guarded];
            let service = Service { lacks_jwt_filter: true, ..Service::new(default_allow, intentions) };
            for (caller, is_allowed) in [("web", false), ("cart", true)] {
                let request = Request::from(OWN, caller);
                let decisions = [service.accepts_connection(&request), service.accepts(&request)];
                assert_eq!(decisions, [is_allowed; 2], "{default_allow} {source} {destination} {caller}");
            }
        }
    }
}

#[test]
fn a_denial_for_a_token_of_a_provider_without_keys_holds_for_every_request() {
    let mut guarded = by_paths("web", &[("/admin", false), ("/", true)]);
    guarded.permissions.as_mut().unwrap()[0].jwt = token_of("sso");
    for default_allow in [false, true] {
        let service = Service::new(default_allow, [guarded.clone()]);
        let decisions = ["/admin", "/"].map(|path| service.accepts(&Request { path, ..Request::from(OWN, "web") }));
        assert_eq!(decisions, [false, true], "{default_allow}");
    }
}

#[test]
fn an_unknown_jwt_provider_denies_every_request() {
    let service = Service::new(false, [Intention { jwt: token_of("gone"), ..intention("web", "db", true) }]);
    assert!(!service.accepts(&Request { has_token: true, ..Request::from(OWN, "web") }));
}

#[test]
fn an_invalid_condition_never_opens_access() {
    for (default_allow, first_allows) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut intention = by_paths("web", &[("", first_allows), ("/", !first_allows)]);
        intention.permissions.as_mut().unwrap()[0].http.as_mut().unwrap().path_regex = "/(".into();
        let request = Request { path: "/a", ..Request::from(OWN, "web") };
        assert!(!Service::new(default_allow, [intention]).accepts(&request), "{default_allow} {first_allows}");
    }
}

#[test]
fn intentions_above_the_limit_deny_every_request() {
    let long = "/".repeat(INTENTIONS_BYTES_MAX / 1024);
    let service = Service::new(true, [by_paths("web", &[(long.as_str(), false); 64])]);
    assert!(!service.accepts(&Request::from(OWN, "other")));
}

#[test]
fn every_chain_of_a_custom_listener_is_guarded_and_normalizes_paths() {
    let manager = network_filter(CONNECTION_MANAGER, pack(&HttpConnectionManager::default()));
    let chain = FilterChain { filters: vec![manager], ..Default::default() };
    let enforced = |default_chain: &FilterChain| {
        let (filter_chains, default_filter_chain) = (vec![chain.clone()], Some(default_chain.clone()));
        let mut listener = Listener { filter_chains, default_filter_chain, ..Default::default() };
        let service = Service::new(true, [by_paths("web", &[("/admin", false)])]);
        service.with(|it| it.enforce_in_custom_listener(&mut listener, true, &Warnings::default()));
        [listener.filter_chains.remove(0), listener.default_filter_chain.unwrap()]
            .map(|mut chain| chain.filters.remove(0))
    };
    for first in enforced(&chain) {
        let Some(filter::ConfigType::TypedConfig(any)) = first.config_type else { panic!() };
        let manager = HttpConnectionManager::from_bytes(&any.value).unwrap();
        assert_eq!((manager.normalize_path, &*manager.http_filters[0].name), (Some(true), "envoy.filters.http.rbac"));
    }
    assert_eq!(enforced(&FilterChain::default()).map(|first| first.name), ["envoy.filters.network.rbac"; 2]);
}
