//! Intentions with ids, as Consul had them before 1.9 and as `consul intention create` still makes them.
use std::collections::{BTreeMap, HashSet};

use blake2::{Blake2b, Digest, digest::consts::U32};
use proconsul_msgpack::GoStr;
use proconsul_state::{Tables, WatchSet, entry_rules, limits::META_VALUE_BYTES_MAX};
use proconsul_structs::{
    Shared,
    config_entry::{ConfigEntry, ServiceIntentions},
    intention::{Intention, IntentionAction, IntentionSourceType},
};
use proconsul_types::{WireText, internal::fold};

use super::{DEFAULT, Listed, WILDCARD, by_precedence, source_of};
use crate::refusal::{Faults, Verdict, Within, items};

/// Lists the table that held intentions before config entries did. It is empty after the migration.
pub fn stored(at: &Tables, watches: &mut WatchSet) -> Listed {
    let (index, all) = at.records::<Intention>(watches);
    (index, by_precedence(all.into_iter().map(Shared).collect()))
}

/// Checks an intention that is written with an id. Its namespaces are the caller's to check.
///
/// # Errors
/// All faults, in Consul's words.
pub fn validate(intention: &Intention) -> Verdict {
    let mut faults = Faults::default();
    let ends = [("SourceName", &intention.source_name), ("DestinationName", &intention.destination_name)];
    for (field, name) in ends {
        faults.require(!name.is_empty(), format_args!("{field} must be set"));
    }
    for (field, name) in ends {
        let is_whole = name == WILDCARD || !name.contains(&b'*');
        faults.require(is_whole, format_args!("{field}: wildcard character '*' cannot be used with partial values"));
    }
    let is_short = intention.description.len() <= META_VALUE_BYTES_MAX;
    faults.require(is_short, format_args!("Description exceeds maximum length {META_VALUE_BYTES_MAX}"));
    faults.0.extend(entry_rules::meta_faults(&intention.meta));
    let decides = matches!(intention.action, IntentionAction::Allow | IntentionAction::Deny);
    faults.require(decides, "Action must be set to 'allow' or 'deny'");
    faults.require(items(&intention.permissions).is_empty(), "Permissions must not be set when using the legacy APIs");
    faults.require(intention.source_type == IntentionSourceType::Consul, "SourceType must be set to 'consul'");
    faults.verdict()
}

/// Converts [`stored`] intentions to entries, with their ids. The namespace `*` becomes the default one unless that has an
/// intention between the same names. Intentions of other namespaces never had an effect, and are dropped.
///
/// # Errors
/// An intention is not valid.
pub fn migrated(intentions: &[Shared<Intention>]) -> Result<Vec<ConfigEntry>, WireText> {
    let mut kept: Vec<_> =
        intentions.iter().filter(|it| applies(&it.source_ns) && applies(&it.destination_ns)).collect();
    kept.sort_by_key(|it| (it.destination_ns == WILDCARD, it.source_ns == WILDCARD));
    let (mut seen, mut entries) = (HashSet::new(), BTreeMap::new());
    for intention in kept.into_iter().filter(|it| seen.insert((&it.source_name, &it.destination_name))) {
        let name = &intention.destination_name;
        // Entries whose names differ only in letter case would replace each other.
        let entry = entries
            .entry(fold::fold(name))
            .or_insert_with(|| ServiceIntentions { name: name.clone(), ..Default::default() });
        entry.sources.get_or_insert_default().push(source_of(Intention { permissions: None, ..(**intention).clone() }));
    }
    entries.into_values().map(completed).collect()
}

/// True if a namespace or a partition is the default one.
pub fn is_default(name: &GoStr) -> bool {
    name.is_empty() || name.eq_ignore_ascii_case(DEFAULT.as_bytes())
}

/// True if the namespace of an intention includes the default one.
pub(super) fn applies(namespace: &GoStr) -> bool {
    namespace == WILDCARD || is_default(namespace)
}

fn completed(mut entry: ServiceIntentions) -> Result<ConfigEntry, WireText> {
    entry_rules::normalize_intentions(&mut entry, true);
    entry_rules::check_intentions(&entry, true).within(format_args!("intentions of {}: ", entry.name))?;
    Ok(ServiceIntentions { hash: entry_rules::hash(&entry.clone().into()), ..entry }.into())
}

/// `Hash` of an intention with an id.
pub(super) fn digest(it: &Intention) -> Vec<u8> {
    let names = [&it.id, &it.description, &it.source_ns, &it.source_name, &it.destination_ns, &it.destination_name];
    let hasher = names.into_iter().fold(Blake2b::<U32>::new(), Digest::chain_update);
    let hasher = hasher.chain_update(GoStr::from(&it.source_type)).chain_update(GoStr::from(&it.action));
    let meta = it.meta.iter().flatten().flat_map(|(key, value)| [key, value]);
    meta.fold(hasher.chain_update(it.precedence.to_le_bytes()), Digest::chain_update).finalize().to_vec()
}
