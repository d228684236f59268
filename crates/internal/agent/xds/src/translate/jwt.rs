//! JSON web tokens in intentions.
//!
//! The JWT filter rejects nothing. It verifies the tokens that a request has and puts their payloads into dynamic metadata, where the
//! RBAC filter compares the issuer and the claims.
mod key_sets; // where a provider's keys come from, and the clusters of remote key sets

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use key_sets::clusters;
use proconsul_envoy::{
    hcm::HttpFilter,
    http_filters::jwt_authn::v3::{
        self as jwt_authn, JwtAuthentication, JwtHeader, JwtRequirement, JwtRequirementAndList, JwtRequirementOrList,
        RequirementRule, jwt_requirement::RequiresType, requirement_rule::RequirementType,
    },
    matcher::{
        MetadataMatcher, ValueMatcher,
        metadata_matcher::{PathSegment, path_segment::Segment},
        string_matcher::MatchPattern,
        value_matcher,
    },
    pack,
    route::{RouteMatch, route_match::PathSpecifier},
};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Shared,
    config_entry::JwtProvider,
    intention::{Intention, IntentionJwtProvider, IntentionJwtRequirement},
};

use super::{
    TranslateError, Warnings,
    proxying::http_filter,
    validation::syntax::{is_header_name, is_header_text},
    values::{string_matcher, strings},
};

const FILTER: &str = "envoy.filters.http.jwt_authn";

type Providers = BTreeMap<GoStr, Shared<JwtProvider>>;

/// Conditions on the payload of a verified token from one provider.
pub(super) struct RequiredToken {
    pub(super) issuer: MetadataMatcher,
    pub(super) claims: Vec<MetadataMatcher>,
}

/// Returns the tokens of which a request needs one.
pub(super) fn claims(
    requirement: Option<&IntentionJwtRequirement>,
    providers: &Providers,
) -> Result<Vec<RequiredToken>, TranslateError> {
    let mut tokens = Vec::new();
    for wanted in requirement.iter().flat_map(|requirement| requirement.providers.iter().flatten()) {
        let claim = |path: Vec<String>, value: &GoStr| {
            // Envoy rejects an empty key. Such a claim is looked up where no payload is, so no token has it.
            let keys = match path.iter().any(String::is_empty) {
                true => vec!["invalid_claim".to_owned()],
                false => [vec![payload_key(&wanted.name)], path].concat(),
            };
            let value = string_matcher(MatchPattern::Exact(value.to_string()));
            MetadataMatcher {
                filter: FILTER.into(),
                path: keys.into_iter().map(|key| PathSegment { segment: Some(Segment::Key(key)) }).collect(),
                value: Some(ValueMatcher { match_pattern: Some(value_matcher::MatchPattern::StringMatch(value)) }),
                invert: false,
            }
        };
        tokens.push(RequiredToken {
            issuer: claim(vec!["iss".into()], &find(providers, &wanted.name)?.issuer),
            claims: wanted.verify_claims.iter().flatten().map(|it| claim(strings(&it.path), &it.value)).collect(),
        });
    }
    Ok(tokens)
}

/// Estimates the memory of the rules for [`claims`], each of which repeats the provider's name.
pub(super) fn claims_bytes(requirement: Option<&IntentionJwtRequirement>, providers: &Providers) -> usize {
    let mut bytes = 0;
    for wanted in requirement.iter().flat_map(|requirement| requirement.providers.iter().flatten()) {
        let rule = 3 * size_of::<MetadataMatcher>() + wanted.name.len();
        bytes += rule + providers.get(&wanted.name).map_or(0, |provider| provider.issuer.len());
        for claim in wanted.verify_claims.iter().flatten() {
            let path: usize = claim.path.iter().flatten().map(|key| 2 * size_of::<PathSegment>() + key.len()).sum();
            bytes += rule + path + claim.value.len();
        }
    }
    bytes
}

/// Returns the providers that an intention's permissions and its entry name.
pub(super) fn named_by(intention: &Intention) -> impl Iterator<Item = &IntentionJwtProvider> {
    let of_permissions = intention.permissions.iter().flatten().filter_map(|permission| permission.jwt.as_ref());
    of_permissions.chain(&intention.jwt).flat_map(|requirement| requirement.providers.iter().flatten())
}

/// Returns the names of the providers that have their keys in the [`filter`].
pub(super) fn usable<'a>(intentions: &'a [Shared<Intention>], entries: &Providers) -> BTreeSet<&'a GoStr> {
    let mut names: BTreeSet<_> = intentions.iter().flat_map(|it| named_by(it)).map(|wanted| &wanted.name).collect();
    names.retain(|name| find(entries, name).and_then(provider).is_ok());
    names
}

/// Returns the filter for the providers that the intentions name; `None`: they name no provider.
pub(super) fn filter(intentions: &[Shared<Intention>], entries: &Providers, warnings: &Warnings) -> Option<HttpFilter> {
    let (mut providers, mut attempts) = (BTreeMap::new(), Vec::new());
    for wanted in intentions.iter().flat_map(|intention| named_by(intention)) {
        let name = wanted.name.to_string();
        if providers.contains_key(&name) {
            continue;
        }
        // Without the entry, the RBAC filter denies every request.
        let entry = find(entries, &wanted.name).ok()?;
        let usable =
            provider(entry).inspect_err(|cause| warnings.add(format!("{cause}; none of its tokens is accepted")));
        providers.insert(name.clone(), usable.unwrap_or_else(|_| without_keys(entry)));
        let requirements =
            [RequiresType::ProviderName(name), RequiresType::AllowMissingOrFailed(())].map(requires).into();
        attempts.push(requires(RequiresType::RequiresAny(JwtRequirementOrList { requirements })));
    }
    let attempt_all = match <[JwtRequirement; 1]>::try_from(attempts) {
        Ok([only]) => only,
        Err(requirements) if requirements.is_empty() => return None,
        Err(requirements) => requires(RequiresType::RequiresAll(JwtRequirementAndList { requirements })),
    };
    let rule = RequirementRule {
        r#match: Some(RouteMatch { path_specifier: Some(PathSpecifier::Prefix("/".into())), ..Default::default() }),
        requirement_type: Some(RequirementType::Requires(attempt_all)),
    };
    Some(http_filter(FILTER, pack(&JwtAuthentication { providers, rules: vec![rule], ..Default::default() })))
}

fn provider(entry: &JwtProvider) -> Result<jwt_authn::JwtProvider, TranslateError> {
    let mut provider = jwt_authn::JwtProvider {
        issuer: entry.issuer.to_string(),
        audiences: strings(&entry.audiences),
        payload_in_metadata: payload_key(&entry.name),
        jwks_source_specifier: Some(key_sets::source(entry)?),
        ..Default::default()
    };
    if let Some(forwarding) = &entry.forwarding {
        provider.forward_payload_header = forwarding.header_name.to_string();
        provider.pad_forward_payload_header = forwarding.pad_forward_payload_header;
    }
    for location in entry.locations.iter().flatten() {
        if let Some(header) = &location.header {
            // Envoy has one switch for all headers, so the last header decides.
            provider.forward = header.forward;
            let (name, value_prefix) = (header.name.to_string(), header.value_prefix.to_string());
            provider.from_headers.push(JwtHeader { name, value_prefix });
        } else if let Some(parameter) = &location.query_param {
            provider.from_params.push(parameter.name.to_string());
        } else if let Some(cookie) = &location.cookie {
            provider.from_cookies.push(cookie.name.to_string());
        }
    }
    let is_valid = |header: &JwtHeader| is_header_name(&header.name) && is_header_text(&header.value_prefix);
    if !provider.from_headers.iter().all(is_valid) || !is_header_text(&provider.forward_payload_header) {
        return Err(TranslateError::new(format!("the JWT provider {:?} has an invalid header", entry.name)));
    }
    Ok(provider)
}

/// A provider that verifies no token. It still removes a caller's own value of the header in which the service expects the payload.
fn without_keys(entry: &JwtProvider) -> jwt_authn::JwtProvider {
    let header = entry.forwarding.as_ref().map(|forwarding| forwarding.header_name.to_string());
    jwt_authn::JwtProvider {
        issuer: entry.issuer.to_string(),
        forward_payload_header: header.filter(|name| is_header_text(name)).unwrap_or_default(),
        jwks_source_specifier: Some(key_sets::unavailable()),
        ..Default::default()
    }
}

fn find<'a>(providers: &'a Providers, name: &GoStr) -> Result<&'a JwtProvider, TranslateError> {
    providers.get(name).map(|provider| &**provider).ok_or_else(|| {
        TranslateError::new(format!("an intention names the JWT provider {name:?}, which has no jwt-provider entry"))
    })
}

/// The key of a provider's verified payload in the filter's dynamic metadata.
fn payload_key(provider: &GoStr) -> String {
    format!("jwt_payload_{provider}")
}

fn requires(requirement: RequiresType) -> JwtRequirement {
    JwtRequirement { requires_type: Some(requirement) }
}
