//! The HTTP requests that the permissions of an L7 intention select.
use std::collections::{BTreeMap, BTreeSet};

use proconsul_envoy::{
    matcher::{PathMatcher, path_matcher, string_matcher::MatchPattern},
    rbac::{
        Permission,
        permission::{Rule, Set},
    },
    route::{HeaderMatcher, header_matcher::HeaderMatchSpecifier},
};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Shared,
    config_entry::JwtProvider,
    intention::{Intention, IntentionHttpHeaderPermission, IntentionHttpPermission, IntentionPermission},
};

use super::is_allow;
use crate::translate::{
    TranslateError, Warnings,
    jwt::{self, RequiredToken},
    validation::syntax::{is_header_matcher, is_string_matcher},
    values::{folding_matcher, non_empty, regex, string_matcher},
};

/// Most permissions of which each repeats all earlier permissions as exclusions, as in Consul. The size of that form is quadratic.
const FLAT_PERMISSIONS_MAX: usize = 64;

/// One permission of an intention.
struct Step {
    requests: Permission,
    tokens: Vec<RequiredToken>,
    /// Its action differs from the default.
    is_listed: bool,
    /// The requests to which later permissions do not apply.
    decided: Permission,
}

/// Returns the permissions whose action differs from the default, each without the requests that earlier permissions decide.
/// `verified` has the providers whose tokens the listener can verify.
pub(super) fn listed(
    intention: &Intention,
    default_allow: bool,
    providers: &BTreeMap<GoStr, Shared<JwtProvider>>,
    verified: &BTreeSet<&GoStr>,
    warnings: &Warnings,
) -> Result<Vec<Permission>, TranslateError> {
    let mut steps = Vec::new();
    for (position, permission) in intention.permissions.iter().flatten().enumerate() {
        let mut tokens = jwt::claims(permission.jwt.as_ref(), providers)?;
        let (valid, invalid): (Vec<_>, Vec<_>) = conditions(permission).into_iter().partition(is_valid);
        let allows = is_allow(&permission.action);
        let mut named = permission.jwt.iter().flat_map(|jwt| jwt.providers.iter().flatten());
        if !allows && named.any(|provider| !verified.contains(&provider.name)) {
            // No request could meet the condition, so the denial holds without it.
            tokens.clear();
        }
        if !invalid.is_empty() {
            let effect = if allows { "allows nothing" } else { "denies without that condition" };
            warnings.add(format!(
                "Permissions[{position}] of the intention from {:?} to {:?} has an invalid regular expression or header name, and {effect}",
                intention.source_name, intention.destination_name
            ));
            if allows {
                continue;
            }
        }
        let requests = all(valid.into_iter().map(of).collect());
        // In a list of denials, an allowed request is exempt from the later permissions only if it has the token.
        let decided = with_token(requests.clone(), if allows && default_allow { &tokens[..] } else { &[] });
        steps.push(Step { requests, tokens, is_listed: allows != default_allow, decided });
    }
    Ok(first_match(&steps))
}

/// Estimates the memory of an intention's rules, in which later permissions repeat earlier permissions.
pub(super) fn estimated_bytes(intention: &Intention, providers: &BTreeMap<GoStr, Shared<JwtProvider>>) -> usize {
    let permissions = intention.permissions.as_deref().unwrap_or_default();
    let mut flat = permissions.len();
    while flat > FLAT_PERMISSIONS_MAX {
        flat = flat.div_ceil(2);
    }
    let sizes = permissions.iter().map(|permission| {
        let own: usize = conditions(permission).iter().map(|rule| size_of::<Permission>() + rule.encoded_len()).sum();
        size_of::<Permission>() + own + jwt::claims_bytes(permission.jwt.as_ref(), providers)
    });
    sizes.sum::<usize>().saturating_mul(flat / 2 + 2) + 2 * jwt::claims_bytes(intention.jwt.as_ref(), providers)
}

/// Returns alternatives that select the requests whose first matching step is listed.
///
/// A long list is halved, and its second half excludes the first half once as a whole. An intention may have thousands of permissions,
/// whose flat form would take gigabytes.
fn first_match(steps: &[Step]) -> Vec<Permission> {
    let not = |permission| of(Rule::NotRule(Box::new(permission)));
    if steps.len() <= FLAT_PERMISSIONS_MAX {
        let listed = steps.iter().enumerate().filter(|(_, step)| step.is_listed).map(|(position, step)| {
            let excluded = steps.iter().take(position).rev().map(|earlier| not(earlier.decided.clone()));
            with_token(all([step.requests.clone()].into_iter().chain(excluded).collect()), &step.tokens)
        });
        return listed.collect();
    }
    let (earlier, later) = steps.split_at(steps.len() / 2);
    let (mut listed, rules) = (first_match(earlier), first_match(later));
    if !rules.is_empty() {
        let decided = of(Rule::OrRules(Set { rules: earlier.iter().map(|step| step.decided.clone()).collect() }));
        listed.push(all(vec![of(Rule::OrRules(Set { rules })), not(decided)]));
    }
    listed
}

/// Matches every request.
pub(super) fn any() -> Permission {
    of(Rule::Any(true))
}

/// The condition on the path, if there is one.
pub(super) fn path(http: &IntentionHttpPermission) -> Option<MatchPattern> {
    (non_empty(&http.path_exact).map(MatchPattern::Exact))
        .or_else(|| non_empty(&http.path_prefix).map(MatchPattern::Prefix))
        .or_else(|| non_empty(&http.path_regex).map(regex).map(MatchPattern::SafeRegex))
}

/// Matches a header by a regular expression.
pub(super) fn header_matching(name: &str, pattern: String) -> HeaderMatcher {
    let specifier = HeaderMatchSpecifier::StringMatch(string_matcher(MatchPattern::SafeRegex(regex(pattern))));
    HeaderMatcher { name: name.into(), header_match_specifier: Some(specifier), ..Default::default() }
}

fn is_valid(condition: &Rule) -> bool {
    match condition {
        Rule::UrlPath(PathMatcher { rule: Some(path_matcher::Rule::Path(path)) }) => is_string_matcher(path),
        Rule::Header(header) => is_header_matcher(header),
        Rule::NotRule(negated) => negated.rule.as_ref().is_none_or(is_valid),
        _ => true,
    }
}

fn conditions(permission: &IntentionPermission) -> Vec<Rule> {
    let Some(http) = &permission.http else { return Vec::new() };
    let path = path(http).map(|path| PathMatcher { rule: Some(path_matcher::Rule::Path(string_matcher(path))) });
    let methods: Vec<_> = http.methods.iter().flatten().map(GoStr::to_str_lossy).collect();
    let methods = (!methods.is_empty()).then(|| header_matching(":method", methods.join("|")));
    let headers = http.header.iter().flatten().filter_map(header).chain(methods);
    let headers = headers.map(|it| if is_allow(&permission.action) { Rule::Header(it) } else { denied_header(it) });
    path.map(Rule::UrlPath).into_iter().chain(headers).collect()
}

/// Returns the condition of a denial on a header.
///
/// In Envoy, a comparison with a missing header fails even if it is inverted. A caller would escape "deny unless `role` is `admin`" by
/// sending no `role`. An allowing permission keeps Envoy's rule, by which it allows less.
fn denied_header(header: HeaderMatcher) -> Rule {
    match &header.header_match_specifier {
        Some(HeaderMatchSpecifier::StringMatch(value)) if header.invert_match => match value.match_pattern {
            // Only a regular expression can match the empty text.
            Some(MatchPattern::SafeRegex(_)) => {
                Rule::NotRule(Box::new(of(Rule::Header(HeaderMatcher { invert_match: false, ..header }))))
            }
            _ => Rule::Header(HeaderMatcher { treat_missing_header_as_empty: true, ..header }),
        },
        _ => Rule::Header(header),
    }
}

fn header(header: &IntentionHttpHeaderPermission) -> Option<HeaderMatcher> {
    let pattern = (non_empty(&header.exact).map(MatchPattern::Exact))
        .or_else(|| non_empty(&header.regex).map(regex).map(MatchPattern::SafeRegex))
        .or_else(|| non_empty(&header.prefix).map(MatchPattern::Prefix))
        .or_else(|| non_empty(&header.suffix).map(MatchPattern::Suffix))
        .or_else(|| non_empty(&header.contains).map(MatchPattern::Contains));
    let specifier = match pattern {
        Some(pattern) => HeaderMatchSpecifier::StringMatch(folding_matcher(pattern, header.ignore_case)),
        None => header.present.then_some(HeaderMatchSpecifier::PresentMatch(true))?,
    };
    Some(HeaderMatcher {
        name: header.name.to_string(),
        invert_match: header.invert,
        header_match_specifier: Some(specifier),
        ..Default::default()
    })
}

/// Restricts `requests` to the requests that have one of `tokens`. Without tokens, nothing is restricted.
fn with_token(requests: Permission, tokens: &[RequiredToken]) -> Permission {
    let metadata = |matcher: &_| of(Rule::Metadata(Clone::clone(matcher)));
    let alternatives =
        tokens.iter().map(|token| all(vec![metadata(&token.issuer), all(token.claims.iter().map(metadata).collect())]));
    match <[Permission; 1]>::try_from(alternatives.collect::<Vec<_>>()) {
        Ok([token]) => all(vec![requests, token]),
        Err(rules) if rules.is_empty() => requests,
        Err(rules) => all(vec![requests, of(Rule::OrRules(Set { rules }))]),
    }
}

fn all(rules: Vec<Permission>) -> Permission {
    match <[Permission; 1]>::try_from(rules) {
        Ok([only]) => only,
        Err(rules) if rules.is_empty() => any(),
        Err(rules) => of(Rule::AndRules(Set { rules })),
    }
}

fn of(rule: Rule) -> Permission {
    Permission { rule: Some(rule) }
}
