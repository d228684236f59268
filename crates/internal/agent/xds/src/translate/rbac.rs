//! Intentions as Envoy's RBAC filters.
//!
//! Intentions are an ordered list in which the first match decides. An RBAC filter is an unordered set of policies with one action.
//! The filter therefore lists only the intentions that differ from the default policy, and each of them excludes what an earlier
//! intention has decided. With a default of `deny`, the list `web: deny, *: allow` becomes the one policy "allow `*` and not `web`".
mod connection_manager; // path normalization, the caller's identity as metadata, and custom listeners
mod permissions; // the HTTP requests that an L7 intention selects
mod principals; // the callers that an intention selects
#[cfg(test)]
mod tests;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

pub(crate) use connection_manager::{caller_metadata_filter, connection_manager_of, normalize_requests};
use proconsul_entries::guards::needs_token;
use proconsul_envoy::{
    hcm::HttpFilter,
    http_filters,
    listener::Filter,
    network_filters, pack,
    rbac::{Policy, Principal, Rbac, rbac::Action},
};
use proconsul_msgpack::GoStr;
use proconsul_proto::pbpeering::PeeringTrustBundle;
use proconsul_structs::{
    Shared,
    config_entry::{JwtProvider, Mesh},
    intention::{Intention, IntentionAction},
};

use self::principals::{Callers, Source};
use super::{
    TranslateError, Warnings, deprecated, jwt, limits::INTENTIONS_BYTES_MAX, listeners::network_filter,
    proxying::http_filter,
};
use crate::needs::Snapshot;

/// The intentions towards one service, with all else that decides whether a caller may reach the service.
#[derive(Clone, Copy)]
pub(crate) struct Authorization<'a> {
    intentions: &'a [Shared<Intention>],
    default_allow: bool,
    trust_domain: &'a GoStr,
    peers: &'a [PeeringTrustBundle],
    jwt_providers: &'a BTreeMap<GoStr, Shared<JwtProvider>>,
    mesh: Option<&'a Mesh>,
    /// The connection manager keeps the header in which a mesh gateway names the caller from a peer.
    keeps_xfcc: bool,
    /// The proxy has deprecated conditions on `metadata`.
    sources_metadata: bool,
    /// The [JWT filter](Self::jwt_filter) precedes the HTTP filter.
    verifies_tokens: bool,
}

/// An intention that can take effect.
struct Rule<'a> {
    intention: &'a Intention,
    source: Source<'a>,
    /// The named sources that an earlier intention has decided, if `source` is a wildcard. The latest comes first.
    exceptions: Vec<Source<'a>>,
}

impl<'a> Authorization<'a> {
    /// `peers` are the trust bundles of the peers to which the service is exported.
    pub(crate) fn new(
        snapshot: &'a Snapshot,
        intentions: &'a [Shared<Intention>],
        default_allow: bool,
        peers: &'a [PeeringTrustBundle],
    ) -> Self {
        let mesh = snapshot.mesh.as_deref();
        Self {
            intentions,
            default_allow,
            trust_domain: &snapshot.roots.trust_domain,
            peers,
            jwt_providers: &snapshot.jwt_providers,
            mesh,
            keeps_xfcc: !mesh.and_then(|mesh| mesh.http.as_ref()).is_some_and(|it| it.sanitize_x_forwarded_client_cert),
            sources_metadata: deprecated::gets_successors(snapshot.envoy_version),
            verifies_tokens: false,
        }
    }

    /// Says that the listener has the [JWT filter](Self::jwt_filter). Otherwise whatever depends on a token is denied.
    pub(crate) fn verifying_tokens(self) -> Self {
        Self { verifies_tokens: true, ..self }
    }

    /// Says whether the connection manager keeps `x-forwarded-client-cert`. The `mesh` entry decides unless this is called.
    pub(crate) fn keeping_xfcc(self, keeps_xfcc: bool) -> Self {
        Self { keeps_xfcc, ..self }
    }

    /// Reports the intentions of an HTTP service that have another effect than their author expects.
    pub(crate) fn warn(&self, warnings: &Warnings) {
        for intention in self.intentions.iter().filter(|it| !self.verifies_tokens && jwt::named_by(it).next().is_some())
        {
            warnings.add(format!(
                "what the intentions for {:?} allow only with a JWT is denied, because only a sidecar's generated public \
                 listener verifies tokens",
                intention.destination_name
            ));
        }
        for intention in self.intentions.iter().filter(|_| self.default_allow) {
            let service = &intention.destination_name;
            if self.verifies_tokens && needs_token(intention) {
                warnings.add(format!(
                    "the intentions for {service:?} ask for a JWT, but the default policy allows the callers that no \
                     intention covers: set default_intention_policy to \"deny\""
                ));
            }
            if !self.keeps_xfcc && !intention.source_peer.is_empty() && !is_allow(&intention.action) {
                warnings.add(format!(
                    "what the intentions for {service:?} deny to one service of a peer is denied to all peers, because \
                     the listener removes x-forwarded-client-cert"
                ));
            }
        }
    }

    /// Returns the first filter of a TCP filter chain. An intention with HTTP permissions or a JWT denies the connection.
    pub(crate) fn network_filter(&self, warnings: &Warnings) -> Filter {
        for intention in self.intentions.iter().filter(|it| needs_token(it) || has_permissions(it)) {
            let guard = if needs_token(intention) { "a JWT" } else { "Permissions" };
            warnings.add(format!(
                "the intentions for {:?} that have {guard} deny every connection, because the listener forwards TCP and sees \
                 no requests: give the service and its proxy an HTTP protocol",
                intention.destination_name
            ));
        }
        let callers = Callers::new(self, false);
        let listed =
            self.rules(&callers).into_iter().filter(|rule| allows_everything(rule.intention) != self.default_allow);
        let principals = listed.map(|rule| callers.principal(&rule.source, &rule.exceptions)).collect();
        connection_filter(self.policies(principals, Vec::new()))
    }

    /// Returns the HTTP filter that decides each request. It follows the [JWT filter](Self::jwt_filter).
    ///
    /// If the intentions cannot be translated, the filter denies every request. An error would leave the old intentions in force.
    pub(crate) fn http_filter(&self, warnings: &Warnings) -> HttpFilter {
        let rules = Some(self.http_rules(warnings).unwrap_or_else(|cause| {
            warnings.add(format!("every request is denied, because {cause}"));
            allowing_nobody()
        }));
        http_filter("envoy.filters.http.rbac", pack(&http_filters::rbac::v3::Rbac { rules, ..Default::default() }))
    }

    fn http_rules(&self, warnings: &Warnings) -> Result<Rbac, TranslateError> {
        let mut bytes = 0_usize;
        for intention in self.intentions {
            bytes = bytes.saturating_add(permissions::estimated_bytes(intention, self.jwt_providers));
            if bytes > INTENTIONS_BYTES_MAX {
                return Err(TranslateError::new(format!(
                    "the intentions for {:?} exceed the limit of {} MiB; use fewer permissions or JWT claims",
                    intention.destination_name,
                    INTENTIONS_BYTES_MAX >> 20
                )));
            }
        }
        let callers = Callers::new(self, true);
        let (mut whole_sources, mut by_request, mut position) = (Vec::new(), Vec::new(), 0);
        let rules = self.rules(&callers);
        let verified =
            if self.verifies_tokens { jwt::usable(self.intentions, self.jwt_providers) } else { BTreeSet::new() };
        for Rule { intention, source, exceptions } in rules {
            let tokens = jwt::claims(intention.jwt.as_ref(), self.jwt_providers)?;
            let caller = || callers.principal(&source, &exceptions);
            // Under a default of `allow` the filter lists denials, and a caller must not escape one by leaving out its token. So a
            // denial holds with any token or none, and a source that an intention allows is denied without the token.
            let principal = || if self.default_allow { caller() } else { principals::with_token(caller(), &tokens) };
            if self.default_allow && (has_permissions(intention) || is_allow(&intention.action)) {
                whole_sources.extend(principals::without_token(caller(), &tokens));
            }
            if has_permissions(intention) {
                let permissions =
                    permissions::listed(intention, self.default_allow, self.jwt_providers, &verified, warnings)?;
                if permissions.is_empty() {
                    continue;
                }
                by_request
                    .push((position, Policy { permissions, principals: vec![principal()], ..Default::default() }));
            } else if is_allow(&intention.action) != self.default_allow {
                whole_sources.push(principal());
            } else {
                continue;
            }
            position += 1;
        }
        let mut rules = self.policies(whole_sources, by_request);
        if self.sources_metadata {
            deprecated::use_sourced_metadata(&mut rules);
        }
        Ok(rules)
    }

    /// Returns the first HTTP filter of a sidecar's public listener, which verifies tokens; `None`: no intention asks for a token.
    pub(crate) fn jwt_filter(&self, warnings: &Warnings) -> Option<HttpFilter> {
        jwt::filter(self.intentions, self.jwt_providers, warnings)
    }

    /// Returns the intentions that can take effect, highest precedence first.
    fn rules(&self, callers: &Callers<'a>) -> Vec<Rule<'a>> {
        let mut ordered: Vec<&'a Intention> = self.intentions.iter().map(|intention| &**intention).collect();
        ordered.sort_by_key(|it| (Reverse(it.precedence), &it.source_peer, &it.source_name, &it.destination_name));
        let mut seen = BTreeSet::new();
        let mut wildcards: BTreeMap<&GoStr, &Intention> = BTreeMap::new();
        let mut rules: Vec<Rule<'a>> = Vec::new();
        for intention in ordered {
            let peer = &intention.source_peer;
            if !seen.insert((peer, &intention.source_name)) {
                continue;
            }
            // The service is not exported to a peer whose trust bundle is missing.
            let Some(source) = callers.source(intention) else { continue };
            // `* -> db` outranks `web -> *`, so the latter must not let `web` past what the former restricts.
            if !self.default_allow && wildcards.get(peer).is_some_and(|wildcard| !allows_everything(wildcard)) {
                continue;
            }
            let mut exceptions = Vec::new();
            if source.is_wildcard() {
                wildcards.insert(peer, intention);
                let earlier = rules.iter().rev().filter(|rule| rule.intention.source_peer == *peer);
                exceptions.extend(earlier.map(|rule| rule.source));
            }
            rules.push(Rule { intention, source, exceptions });
        }
        rules
    }

    /// Collects the policies: one for the sources that are decided as a whole, and one for each L7 intention with its position.
    fn policies(&self, whole_sources: Vec<Principal>, by_request: Vec<(usize, Policy)>) -> Rbac {
        let mut policies: BTreeMap<_, _> =
            by_request.into_iter().map(|(at, policy)| (format!("consul-intentions-layer7-{at}"), policy)).collect();
        if !whole_sources.is_empty() {
            let policy =
                Policy { permissions: vec![permissions::any()], principals: whole_sources, ..Default::default() };
            policies.insert("consul-intentions-layer4".into(), policy);
        }
        let action = if self.default_allow { Action::Deny } else { Action::Allow };
        Rbac { action: action.into(), policies, ..Default::default() }
    }
}

/// Returns a network filter that closes every connection.
pub(crate) fn denying_filter() -> Filter {
    connection_filter(allowing_nobody())
}

fn allowing_nobody() -> Rbac {
    Rbac { action: Action::Allow.into(), ..Default::default() }
}

fn connection_filter(rules: Rbac) -> Filter {
    let config = network_filters::rbac::v3::Rbac {
        stat_prefix: "connect_authz".into(),
        rules: Some(rules),
        ..Default::default()
    };
    network_filter("envoy.filters.network.rbac", pack(&config))
}

fn has_permissions(intention: &Intention) -> bool {
    intention.permissions.as_ref().is_some_and(|permissions| !permissions.is_empty())
}

fn is_allow(action: &IntentionAction) -> bool {
    *action == IntentionAction::Allow
}

fn allows_everything(intention: &Intention) -> bool {
    is_allow(&intention.action) && !has_permissions(intention) && !needs_token(intention)
}
