//! The default ACL and intention policies that a client agent inherits from its servers. The ACL default is saved in the file
//! `acl-default-policy`.
use std::{
    fs, io,
    path::{Path, PathBuf},
};

use proconsul_config::Loaded;
use proconsul_os::{Saver, set_aside};
use proconsul_server::internal::write_durably;
use proconsul_services::acl::ServersDefault;
use tokio::sync::watch;

const FILE: &str = "acl-default-policy";

/// Returns true for a client agent with ACLs and without an `acl.default_policy` of its own.
pub fn follows_acl_default(config: &Loaded) -> bool {
    config.client.is_some() && config.features.acl.enabled && !config.node.sets_default_policy
}

/// Returns true for a client agent at which the servers' default decides on a caller without an intention. Such an agent has no
/// `default_intention_policy`, and no `acl.default_policy` of its own that denies.
pub fn follows_intention_default(config: &Loaded) -> bool {
    let denies = config.node.sets_default_policy && !config.features.acl.default_allow;
    config.client.is_some() && config.features.default_intention_allow.is_none() && !denies
}

/// The file, which has the word `allow` or `deny`.
pub(super) struct SavedDefault {
    path: PathBuf,
    changes: watch::Receiver<Option<bool>>,
}

impl SavedDefault {
    /// Reads the file, and returns the default that it follows from then on. A damaged file is set aside.
    pub(super) fn load(data_dir: &Path) -> (Self, ServersDefault) {
        let path = data_dir.join(FILE);
        let read = fs::read_to_string(&path).and_then(|text| match text.trim() {
            "allow" => Ok(true),
            "deny" => Ok(false),
            _ => Err(io::Error::other("it has neither allow nor deny")),
        });
        if let Err(error) = &read
            && error.kind() != io::ErrorKind::NotFound
        {
            set_aside(&path, error);
        }
        let default = ServersDefault::new(read.ok());
        (Self { path, changes: default.changes() }, default)
    }

    /// Writes the file after each change of the default, until the future is dropped.
    pub(super) async fn keep_current(mut self) {
        let saver = Saver::new(FILE);
        while self.changes.changed().await.is_ok() {
            let text = if *self.changes.borrow_and_update() == Some(true) { "allow\n" } else { "deny\n" };
            let path = self.path.clone();
            let _retried = saver.save(move || write_durably(&path, text.as_bytes()));
        }
    }
}
