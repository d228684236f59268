//! Form in which a `service-intentions` entry is stored. Source: `config_entry_intentions.go`.

use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{ConfigEntryKind, ServiceIntentions};
use proconsul_structs::intention::{IntentionJwtRequirement, IntentionSourceType};

use super::precedence;

/// Fills the derived fields but the hash, and sorts the sources by precedence. `legacy` is true for a change by an id of the older form.
pub fn normalize(entry: &mut ServiceIntentions, legacy: bool) {
    entry.kind = ConfigEntryKind::ServiceIntentions;
    for source in entry.sources.iter_mut().flatten() {
        if source.source_type == IntentionSourceType::Unset {
            source.source_type = IntentionSourceType::Consul;
        }
        source.precedence = precedence(&entry.name, &source.name);
        if legacy {
            source.legacy_meta.get_or_insert_default();
        } else {
            source.legacy_id = GoStr::EMPTY;
            source.legacy_create_time = None;
            source.legacy_update_time = None;
            source.legacy_meta.take_if(|meta| meta.is_empty());
        }
        let requests = source.permissions.iter_mut().flatten().filter_map(|permission| permission.http.as_mut());
        for method in requests.flat_map(|http| http.methods.iter_mut().flatten()) {
            *method = upper_case(method);
        }
    }
    if let Some(sources) = &mut entry.sources {
        sources.sort_by_key(|source| std::cmp::Reverse(source.precedence));
    }
}

/// Copies a stored entry for a mutation. Consul's copy makes some empty lists nil and some nil lists empty, which snapshots show.
pub(super) fn working_copy(stored: &ServiceIntentions) -> ServiceIntentions {
    let mut entry = stored.clone();
    entry.jwt.iter_mut().for_each(settle_lists);
    for permission in entry.sources.iter_mut().flatten().flat_map(|source| source.permissions.iter_mut().flatten()) {
        permission.jwt.iter_mut().for_each(settle_lists);
        if let Some(http) = &mut permission.http {
            http.methods.take_if(|methods| methods.is_empty());
        }
    }
    entry
}

fn settle_lists(jwt: &mut IntentionJwtRequirement) {
    for provider in jwt.providers.get_or_insert_default() {
        for claim in provider.verify_claims.get_or_insert_default() {
            claim.path.take_if(|path| path.is_empty());
        }
    }
}

/// Converts to upper case letter by letter, as Go does: no letter becomes two.
pub fn upper_case(text: &GoStr) -> GoStr {
    let upper = |letter: char| {
        let mut upper = letter.to_uppercase();
        upper.next().filter(|_| upper.next().is_none()).unwrap_or(letter)
    };
    GoStr::from(text.to_str_lossy().chars().map(upper).collect::<String>())
}
