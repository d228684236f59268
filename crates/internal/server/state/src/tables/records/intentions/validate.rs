//! Checks of a `service-intentions` entry. Source: `config_entry_intentions.go`.

use std::collections::BTreeSet;

use proconsul_msgpack::GoStr;
use proconsul_structs::Map;
use proconsul_structs::config_entry::ServiceIntentions;
use proconsul_structs::intention::{
    IntentionAction, IntentionHttpHeaderPermission, IntentionHttpPermission, IntentionJwtRequirement,
    IntentionPermission, IntentionSourceType, SourceIntention,
};

use super::WILDCARD;
use crate::tables::records::refusal::{Verdict, quoted, refuse_each, refuse_if};
use crate::tables::records::refused;

const PAIRS_MAX: usize = 64;
const KEY_BYTES_MAX: usize = 128;
/// Longest description, and longest value of metadata.
const TEXT_BYTES_MAX: usize = 512;
/// Methods that a route or a permission may match.
pub const HTTP_METHODS: [&str; 9] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "CONNECT", "OPTIONS", "TRACE"];

/// Checks a normalized entry. `legacy` is true for a change by an id of the older form.
///
/// # Errors
/// The first fault, in Consul's words.
pub fn check(entry: &ServiceIntentions, legacy: bool) -> Verdict {
    refuse_if!(entry.name.is_empty(), "Name is required");
    check_wildcard(&entry.name)?;
    check_jwt(entry.jwt.as_ref())?;
    let has_meta = entry.meta.as_ref().is_some_and(|meta| !meta.is_empty());
    refuse_if!(legacy && has_meta, "Meta must be omitted for legacy intention writes");
    refuse_each(meta_faults(&entry.meta))?;
    refuse_if!(entry.sources.as_ref().is_none_or(Vec::is_empty), "At least one source is required");
    let mut seen = BTreeSet::new();
    for (at, source) in entry.sources.iter().flatten().enumerate() {
        let checked = check_source(source, legacy).and_then(|()| check_decision(source, &entry.name, legacy));
        checked.map_err(|cause| refused(format!("Sources[{at}].{cause}")))?;
        for (number, permission) in source.permissions.iter().flatten().enumerate() {
            check_permission(&format!("Sources[{at}].Permissions[{number}]"), permission)?;
        }
        if !seen.insert((&source.peer, &source.name)) {
            let peer = if source.peer.is_empty() { String::new() } else { format!("peer({}) ", quoted(&source.peer)) };
            return Err(refused(format!("Sources[{at}] defines {peer}{} more than once", quoted(&source.name))));
        }
    }
    Ok(())
}

/// Lists the bounds that the metadata of an entry or of an intention exceeds.
pub fn meta_faults(meta: &Map<GoStr>) -> impl Iterator<Item = String> {
    let pairs = meta.iter().flatten();
    let too_many =
        (pairs.clone().count() > PAIRS_MAX).then(|| format!("Meta exceeds maximum element count {PAIRS_MAX}"));
    let too_long = pairs.flat_map(|(key, value)| {
        let parts = [("key", key.len(), KEY_BYTES_MAX), ("value for key", value.len(), TEXT_BYTES_MAX)];
        let long = parts.into_iter().filter(|(_, length, max)| length > max);
        long.map(|(part, _, max)| format!("Meta {part} {} exceeds maximum length {max}", quoted(key)))
    });
    too_many.into_iter().chain(too_long)
}

fn check_wildcard(name: &GoStr) -> Verdict {
    refuse_if!(
        name != WILDCARD && name.contains(&b'*'),
        "Name: wildcard character '*' cannot be used with partial values"
    );
    Ok(())
}

fn check_source(source: &SourceIntention, legacy: bool) -> Verdict {
    refuse_if!(source.name.is_empty(), "Name is required");
    refuse_if!(!source.sameness_group.is_empty(), "SamenessGroup: Sameness groups are a Consul Enterprise feature. ");
    check_wildcard(&source.name)?;
    refuse_if!(source.peer.contains(&b'*'), "Peer: cannot use wildcard '*' in peer");
    refuse_if!(source.description.len() > TEXT_BYTES_MAX, "Description exceeds maximum length {TEXT_BYTES_MAX}");
    if legacy {
        return check_legacy_fields(source);
    }
    refuse_if!(source.legacy_meta.is_some(), "LegacyMeta must be omitted");
    Ok(())
}

fn check_legacy_fields(source: &SourceIntention) -> Verdict {
    refuse_if!(!source.peer.is_empty(), "Peer cannot be set by legacy intentions");
    meta_faults(&source.legacy_meta).next().map_or(Ok(()), |fault| Err(refused(fault)))?;
    refuse_if!(source.legacy_create_time.is_none(), "LegacyCreateTime must be set");
    refuse_if!(source.legacy_update_time.is_none(), "LegacyUpdateTime must be set");
    refuse_if!(source.legacy_id.is_empty(), "LegacyID must be set");
    Ok(())
}

/// Checks that a source has either an action or permissions.
fn check_decision(source: &SourceIntention, destination: &GoStr, legacy: bool) -> Verdict {
    let by_permissions = source.permissions.as_ref().is_some_and(|all| !all.is_empty());
    refuse_if!((legacy || !by_permissions) && !decides(&source.action), "Action must be set to 'allow' or 'deny'");
    if by_permissions {
        refuse_if!(
            source.action != IntentionAction::ByPermissions,
            "Action must be omitted if Permissions are specified"
        );
        refuse_if!(
            destination == WILDCARD,
            "Permissions cannot be specified on intentions with wildcarded destinations"
        );
    }
    refuse_if!(source.source_type != IntentionSourceType::Consul, "Type must be set to 'consul'");
    Ok(())
}

fn decides(action: &IntentionAction) -> bool {
    matches!(action, IntentionAction::Allow | IntentionAction::Deny)
}

fn check_permission(place: &str, permission: &IntentionPermission) -> Verdict {
    refuse_if!(!decides(&permission.action), "{place}.Action must be set to 'allow' or 'deny'");
    let http = permission.http.as_ref().ok_or_else(|| refused(format!("{place}.HTTP is required")))?;
    check_http(&format!("{place}.HTTP"), http)?;
    check_jwt(permission.jwt.as_ref())
}

fn check_jwt(jwt: Option<&IntentionJwtRequirement>) -> Verdict {
    let providers = jwt.into_iter().flat_map(|jwt| jwt.providers.iter().flatten());
    refuse_each(providers.filter(|provider| provider.name.is_empty()).map(|_| "JWT provider name is required".into()))
}

fn check_http(place: &str, http: &IntentionHttpPermission) -> Verdict {
    for (field, path) in [("PathExact", &http.path_exact), ("PathPrefix", &http.path_prefix)] {
        let is_relative = path.first().is_some_and(|first| *first != b'/');
        refuse_if!(is_relative, "{place}.{field} doesn't start with '/': {}", quoted(path));
    }
    let paths = count_set(&[&http.path_exact, &http.path_prefix, &http.path_regex]);
    refuse_if!(paths > 1, "{place} should only contain at most one of PathExact, PathPrefix, or PathRegex");
    let headers = http.header.as_deref().unwrap_or_default();
    for (at, header) in headers.iter().enumerate() {
        check_header(header).map_err(|cause| refused(format!("{place}.Header[{at}] {cause}")))?;
    }
    let mut methods = BTreeSet::new();
    for method in http.methods.iter().flatten() {
        let is_known = method.to_str().is_some_and(|method| HTTP_METHODS.contains(&method));
        refuse_if!(!is_known, "{place}.Methods contains an invalid method {}", quoted(method));
        refuse_if!(!methods.insert(method), "{place}.Methods contains {} more than once", quoted(method));
    }
    refuse_if!(paths + headers.len() + methods.len() == 0, "{place} should not be empty");
    Ok(())
}

fn check_header(header: &IntentionHttpHeaderPermission) -> Verdict {
    refuse_if!(header.name.is_empty(), "missing required Name field");
    let literals = count_set(&[&header.exact, &header.prefix, &header.suffix, &header.contains]);
    let conditions = literals + count_set(&[&header.regex]) + usize::from(header.present);
    refuse_if!(conditions != 1, "should only contain one of Present, Exact, Prefix, Suffix, Contains, or Regex");
    refuse_if!(
        header.ignore_case && literals == 0,
        "should set one of Exact, Prefix, Suffix, or Contains when using IgnoreCase"
    );
    Ok(())
}

fn count_set(fields: &[&GoStr]) -> usize {
    fields.iter().filter(|field| !field.is_empty()).count()
}
