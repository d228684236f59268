//! Replaces a check whose file is damaged by a critical check. Otherwise its service would lose the check, and count as passing.
//!
//! The name of a file is the hash of its check's ID, and most IDs follow from the ID of the service. So the IDs that the loaded services
//! could have are hashed, to find the owner of a damaged file.
use std::path::{Path, PathBuf};

use proconsul_msgpack::GoStr;

use super::{CHECKS, Storage};
use crate::{
    LoadError,
    registrations::{Registrations, maintenance_id, numbered_check_id},
};

/// Highest number `N` that is tried in the ID `service:ID:N`.
const CHECK_NUMBER_MAX: usize = 64;

impl Storage {
    /// Adds a critical check for each damaged file. The files stay, so a restart adds these checks again.
    ///
    /// # Errors
    /// The name of a file does not identify one service, nor the node's maintenance mode.
    pub(crate) fn stand_in_for(&self, damaged: &[PathBuf], loaded: &mut Registrations) -> Result<(), LoadError> {
        if damaged.is_empty() {
            return Ok(());
        }
        let is_damaged = |id: &GoStr| damaged.contains(&self.path(CHECKS, id));
        let owners = loaded.services.keys().cloned().chain([GoStr::EMPTY]);
        let mut found: Vec<_> = owners.flat_map(checks_of).filter(|(id, _)| is_damaged(id)).collect();
        // A check of a configuration file replaces a saved check with its ID, whether that is damaged or not.
        let configured = loaded.checks.iter().filter(|(id, entry)| !entry.source.is_saved() && is_damaged(id));
        let replaced: Vec<_> = configured.map(|(id, _)| self.path(CHECKS, id)).collect();
        let mut unknown = Vec::new();
        for path in damaged.iter().filter(|path| is_named_by_a_hash(path) && !replaced.contains(path)) {
            // `service:web:1` has two possible owners if there are the services `web` and `web:1`.
            match &found.extract_if(.., |(id, _)| self.path(CHECKS, id) == *path).collect::<Vec<_>>()[..] {
                [(id, service)] => loaded.add_stand_in(id, service),
                _ => unknown.push(path.display().to_string()),
            }
        }
        if unknown.is_empty() {
            return Ok(());
        }
        Err(LoadError(format!(
            "a check's file is damaged, and its service would pass without the check: {}. Restore the file, or delete it and \
             register the check again",
            unknown.join(", ")
        )))
    }
}

/// Returns false for a file that no agent has written, such as an editor's swap file. Older versions of Consul use a shorter hash.
fn is_named_by_a_hash(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_encoded_bytes().iter().all(u8::is_ascii_hexdigit))
}

/// Returns the IDs that the agent gives to the checks of a service, or of the node if `service` is empty, each with that owner.
fn checks_of(service: GoStr) -> impl Iterator<Item = (GoStr, GoStr)> {
    let numbers = [None].into_iter().chain((1..=CHECK_NUMBER_MAX).map(Some)).filter(|_| !service.is_empty());
    let ids: Vec<_> = numbers.map(|number| numbered_check_id(&service, number)).collect();
    ids.into_iter().chain([maintenance_id(&service)]).map(move |id| (id, service.clone()))
}
