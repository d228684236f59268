//! Finds the fields of config entries that proconsul stores but does not apply to any proxy.
use proconsul_state::{Tables, WatchSet};
use proconsul_structs::{
    __private::entry_fields::{Effect, used_by},
    config_entry::ConfigEntry,
};

use super::versions::listed;
use crate::doctor::finding::{Cause, Finding, warning};

/// Lists each such field with its entry. Of an entry with a guard, only the guard is listed.
pub(super) fn fields(tables: &Tables) -> Vec<String> {
    let (_, entries) = tables.records::<ConfigEntry>(&mut WatchSet::off());
    let mut found = Vec::new();
    for entry in entries {
        if let Some(guard) = proconsul_entries::guards::of_entry(&entry) {
            // It comes first, because a long list is cut.
            found.insert(0, format!("{guard} of {}/{} (its requests are denied)", entry.kind(), entry.name()));
            continue;
        }
        let idle = used_by(&entry).into_iter().filter(|field| field.effect == Effect::StoredOnly);
        found.extend(idle.map(|field| format!("{} of {}/{}", field.path, entry.kind(), entry.name())));
    }
    found
}

pub(super) fn diagnose(fields: &[String]) -> Option<Finding> {
    let names = listed(fields.iter().map(|field| crate::print::printable(field)))?;
    let what = format!("config entries have fields that proconsul stores but does not apply: {names}");
    Some(warning(Cause::NewerFeature, what, "remove these fields, or let Consul configure the proxies that need them"))
}
