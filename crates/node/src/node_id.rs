//! The ID of a node that has none yet.
use std::fs;

use aws_lc_rs::digest::{SHA512, digest};
use proconsul_config::Loaded;
use uuid::Uuid;

/// Files that identify a Linux machine, in the order in which Consul tries them.
const HOST_ID_FILES: [&str; 3] =
    ["/sys/class/dmi/id/product_uuid", "/etc/machine-id", "/proc/sys/kernel/random/boot_id"];

/// Returns the ID with which the node will start. A new node gets it here, at random or from the machine's ID, and its start
/// persists it. The ID is empty if the data directory has lost it, which the server reports.
pub fn settle_node_id(config: &mut Loaded) -> String {
    if let Some(id) = &config.server.node_id {
        return id.clone();
    }
    if let Some(directory) = config.state_dir() {
        let file = directory.join("node-id");
        // Unless both are known to be missing, the directory may belong to an ID that must not be overridden.
        if [&file, &directory.join("raft")].iter().any(|path| path.try_exists().unwrap_or(true)) {
            return fs::read_to_string(file).unwrap_or_default().trim().to_ascii_lowercase();
        }
    }
    let host_id = || HOST_ID_FILES.iter().find_map(|file| derive(&fs::read_to_string(file).ok()?));
    let id = if config.node.disable_host_node_id { None } else { host_id() };
    config.server.node_id.insert(id.unwrap_or_else(Uuid::new_v4).to_string()).clone()
}

/// Derives a node ID as Consul does: the first 16 bytes of the SHA-512 of the machine's ID, written as a UUID in lower case.
fn derive(host_id: &str) -> Option<Uuid> {
    let host_id = Uuid::try_parse(host_id.trim()).ok()?.to_string();
    Some(Uuid::from_bytes(*digest(&SHA512, host_id.as_bytes()).as_ref().first_chunk()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_machine_id_gives_the_id_that_consul_derives() {
        for host_id in ["1F2E3D4C-5B6A-4978-8796-A5B4C3D2E1F0\n", "1f2e3d4c5b6a49788796a5b4c3d2e1f0\n"] {
            assert_eq!(derive(host_id).unwrap().to_string(), "e1cb1ad9-c68f-cb25-7307-345f2f2f8fec");
        }
        assert_eq!(derive("uninitialized\n"), None);
    }
}
