//! The released versions, whose records are in `tests/released`.
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::interop::servers::workspace_root;

/// A version that counts as released.
#[derive(Clone, Copy)]
pub(crate) struct Release {
    pub(crate) version: &'static str,
    pub(crate) commit: &'static str,
}

/// All releases, the oldest first. `docs/compatibility.md` has the same table.
const RELEASES: &[Release] = &[
    Release { version: "0.1.0", commit: "346c00b" },
    Release { version: "0.1.1", commit: "8473260" },
    Release { version: "0.1.2", commit: "226dc594" },
    Release { version: "0.1.3", commit: "4a75ac07" },
    Release { version: "0.1.4", commit: "1651d7a3" },
];

impl Release {
    pub(crate) const NEWEST: Self = RELEASES[RELEASES.len() - 1];

    /// Finds a release by its version.
    ///
    /// # Errors
    /// The table has no such version.
    pub(crate) fn named(version: &str) -> Result<Self> {
        let found = RELEASES.iter().find(|release| release.version == version).copied();
        found.with_context(|| format!("{version} is no release: add it, with its commit, to xtask/src/releases.rs"))
    }

    /// Returns the folder of the release's record.
    pub(crate) fn folder(self) -> PathBuf {
        workspace_root().join("tests/released").join(self.version)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn each_release_has_a_record_and_a_row_in_the_manual() {
        let manual = fs::read_to_string(workspace_root().join("docs/compatibility.md")).unwrap();
        let rows: Vec<_> = manual.lines().filter(|line| line.starts_with("| 0.")).collect();
        let expected = RELEASES.iter().map(|release| format!("| {} | `{}` |", release.version, release.commit));
        assert_eq!(rows, expected.collect::<Vec<_>>());
        for release in RELEASES {
            assert!(release.folder().join("types.in").is_file(), "{} has no record", release.version);
        }
    }
}
