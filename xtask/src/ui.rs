//! The step `ui` of `cargo xtask ci`: checks the types of the web UI's scripts, and lints them.
use anyhow::{Result, ensure};

use crate::{
    interop::servers::workspace_root,
    run::{command, succeed},
};

/// The folder of the UI, whose `package.json` pins the linters and has their command line.
const FOLDER: &str = "crates/internal/agent/http/ui";

/// Runs `tsc --checkJs` and eslint.
///
/// # Errors
/// The linters are not installed, or one of them fails.
pub(crate) fn check() -> Result<()> {
    ensure!(
        workspace_root().join(FOLDER).join("node_modules").is_dir(),
        "the linters of the web UI are not installed. With Node.js 26 or newer, run in the workspace's folder:\n  \
         npm ci --prefix {FOLDER}"
    );
    succeed(&mut command("npm", &["run", "--silent", "--prefix", FOLDER, "check"]))
}
