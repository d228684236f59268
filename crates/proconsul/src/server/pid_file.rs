//! `pid_file`.
use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};

/// File with the ID of this process. Dropping it removes the file.
pub(super) struct PidFile(PathBuf);

impl PidFile {
    /// Writes the ID without a line end, as Consul does, over whatever an earlier process has left.
    pub(super) fn create(path: &Path) -> Result<Self> {
        fs::write(path, std::process::id().to_string())
            .with_context(|| format!("failed to write {} (pid_file)", path.display()))?;
        Ok(Self(path.to_owned()))
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        // A successor may have written its own ID meanwhile.
        let is_own = fs::read_to_string(&self.0).is_ok_and(|id| id == std::process::id().to_string());
        if is_own && let Err(error) = fs::remove_file(&self.0) {
            tracing::warn!(%error, file = %self.0.display(), "the pid file was not removed");
        }
    }
}
