//! Names and tags of all services, without a scan of all instances.
//!
//! Each service remembers its tags from the first read after a change of its instances. So a write costs nothing extra, and the next
//! read visits only the instances of the services that have changed.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock};

use foldhash::fast::RandomState;
use proconsul_msgpack::GoStr;

use super::StoredInstance;
use crate::compact::Derived;
use crate::peer::Peer;
use crate::tables::Tables;
use crate::tables::keys::of_peer;

/// A service name in one spelling, with the tags of its instances.
type NameWithTags = (GoStr, Vec<GoStr>);

/// The [`merged_tags`] of the instances with one folded name, once they were read.
pub(in crate::tables) type Summary = Arc<OnceLock<Vec<NameWithTags>>>;

impl Derived<StoredInstance> for Summary {}

impl Tables {
    /// Returns the [`merged_tags`] of all instances of a peer, in order of folded names. Watches nothing.
    pub fn service_tags(&self, peer: Peer<'_>) -> impl Iterator<Item = &NameWithTags> {
        self.services.by_service.groups(&of_peer(peer, [])).flat_map(|(instances, summary)| {
            summary.get().unwrap_or_else(|| {
                // Readers do not wait for each other: the scan happens outside the cell.
                let merged = merged_tags(instances);
                summary.get_or_init(|| merged)
            })
        })
    }
}

/// Merges the tags of instances by the exact names of their services. Names and tags are in the order in which they first appear.
pub fn merged_tags<'a>(instances: impl IntoIterator<Item = &'a Arc<StoredInstance>>) -> Vec<NameWithTags> {
    let mut merged: Vec<NameWithTags> = Vec::with_capacity(1);
    let (mut positions, mut seen) = (HashMap::<_, _, RandomState>::default(), HashSet::<_, RandomState>::default());
    let mut last = None;
    for instance in instances {
        if last.replace(instance).is_some_and(|last| instance.has_profile_of(last)) {
            continue;
        }
        let position = *positions.entry(instance.name()).or_insert_with(|| {
            merged.push((instance.name().clone(), Vec::new()));
            merged.len() - 1
        });
        let new_tags = instance.tags().iter().flatten().filter(|tag| seen.insert((position, *tag)));
        merged[position].1.extend(new_tags.cloned());
    }
    merged
}
