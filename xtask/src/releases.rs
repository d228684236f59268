//! The released versions, whose records are in `tests/released`.
use std::{collections::HashSet, fs, path::PathBuf};

use anyhow::{Context, Result};

use crate::interop::servers::workspace_root;

/// A version that counts as released.
#[derive(Clone, Copy)]
pub(crate) struct Release {
    pub(crate) version: &'static str,
    pub(crate) commit: &'static str,
}

/// All releases, the oldest first. `docs/compatibility.md` has the same table.
pub(crate) const RELEASES: &[Release] = &[
    Release { version: "0.1.0", commit: "346c00b" },
    Release { version: "0.1.1", commit: "8473260" },
    Release { version: "0.1.2", commit: "226dc594" },
    Release { version: "0.1.3", commit: "4a75ac07" },
    Release { version: "0.1.4", commit: "1651d7a3" },
    Release { version: "0.1.5", commit: "da2cfb2f" },
    Release { version: "0.1.6", commit: "095eb4e2" },
    Release { version: "0.1.7", commit: "f7922011" },
    Release { version: "0.1.8", commit: "637df8dc" },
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

    /// Returns the releases before this one, the oldest first.
    pub(crate) fn predecessors(self) -> &'static [Self] {
        &RELEASES[..RELEASES.iter().take_while(|release| release.version != self.version).count()]
    }

    /// Returns those of `lines` that no earlier release has in its `file`, sorted and each with its line break.
    ///
    /// # Errors
    /// An earlier file cannot be read.
    pub(crate) fn new_lines(self, file: &str, mut lines: Vec<String>) -> Result<String> {
        let mut known = HashSet::new();
        for path in self.predecessors().iter().map(|release| release.folder().join(file)).filter(|path| path.exists()) {
            known.extend(fs::read_to_string(path)?.lines().map(str::to_owned));
        }
        lines.sort();
        Ok(lines.into_iter().filter(|line| !known.contains(line)).map(|line| line + "\n").collect())
    }
}

#[cfg(test)]
mod tests {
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

    #[test]
    fn no_list_repeats_a_line_of_an_earlier_release() {
        for release in RELEASES {
            for file in ["commands.txt", "configuration.txt", "routes.txt", "types.in", "names.in"] {
                let text = fs::read_to_string(release.folder().join(file)).unwrap_or_default();
                let is_entry = |line: &&str| file.ends_with("txt") || line.ends_with(';');
                let entries: Vec<_> = text.lines().filter(is_entry).map(str::to_owned).collect();
                let new = release.new_lines(file, entries.clone()).unwrap();
                assert_eq!(new.lines().count(), entries.len(), "{}/{file}", release.version);
            }
        }
    }
}
