//! The data directory: access, the Raft data of a server, and the space for its import.
use std::{os::unix::fs::MetadataExt, path::Path};

use proconsul_server::migrate::{self, Inspected};
use proconsul_services::duties;
use proconsul_state::{Snapshot, WatchSet};
use proconsul_structs::connect_ca::CaConfiguration;
use rustix::fs::{Access, access, statvfs};

use super::Part;
use crate::{
    config::Loaded,
    doctor::finding::{Cause, Finding, problem, warning},
};

/// Bytes that the log takes for an entry besides its content.
const ENTRY_OVERHEAD_BYTES: u64 = 48;
/// Free bytes that a server needs after the import, for its next entries.
const SPARE_BYTES: u64 = 32 << 20;

pub(super) fn examine(loaded: &Loaded) -> Part {
    let part = |summary: &str, findings| Part { name: "data directory", summary: summary.to_owned(), findings };
    let Some(data_dir) = loaded.admin.data_dir.as_deref().filter(|directory| directory.exists()) else {
        let what = "data_dir does not exist, so the node would start as a new one";
        return part("none yet", vec![warning(Cause::DataDirectory, what, "give the flags that Consul runs with")]);
    };
    let mut findings = Vec::from_iter(of_access(data_dir));
    let Some(cluster) = &loaded.cluster else {
        if migrate::is_consuls(data_dir) {
            let what = "data_dir has the Raft data of a server, but these files and flags make a client agent";
            findings.push(problem(Cause::DataDirectory, what, "give all the flags that Consul runs with"));
        }
        return part("is used as it is", findings);
    };
    let Inspected { summary, state, identity_problem, .. } =
        match migrate::inspect(&cluster.config, loaded.server.node_id.as_deref()) {
            Ok(Some(inspected)) => inspected,
            Ok(None) => return part("has no Raft data of Consul, so nothing is imported", findings),
            Err(error) => {
                findings.push(problem(Cause::DataDirectory, error.to_string(), ""));
                return part("cannot be imported", findings);
            }
        };
    findings
        .extend(identity_problem.map(|what| warning(Cause::NodeIdChanged, what, "check node_id and the file node-id")));
    let entries = summary.last.index - summary.start.index;
    findings.extend(of_space(&data_dir.join("raft"), summary.log_bytes + entries * ENTRY_OVERHEAD_BYTES + SPARE_BYTES));
    // The only voter leads whatever it lacks. In a larger cluster the last Consul voter decides, which only the operator knows.
    let severity = if summary.configuration.voters().count() > 1 { warning } else { problem };
    findings.extend(duties::missing(&state.tables, false).into_iter().map(|duty| {
        let what = format!("the cluster uses {}: if proconsul leads, {}", duty.name, duty.consequence);
        severity(Cause::DutyMissing, what, "keep Consul servers as voters")
    }));
    findings.extend(of_vault(loaded, &state));
    let text = format!(
        "can be imported: {}, term {}, {entries} entries up to index {}, {} MiB{}",
        summary.store,
        summary.vote.term,
        summary.last.index,
        (summary.log_bytes + summary.snapshot_bytes).div_ceil(1 << 20),
        if summary.is_locked { "; Consul is running" } else { "" },
    );
    part(&text, findings)
}

/// Consul 1.21 reads the credentials of its login to Vault from any file, and proconsul only from certain directories.
fn of_vault(loaded: &Loaded, state: &Snapshot) -> Option<Finding> {
    let stored = state.tables.records::<CaConfiguration>(&mut WatchSet::off()).1.into_iter().next()?;
    let fault = loaded.features.connect.check_stored_credential_files(&stored).err()?;
    Some(problem(Cause::Configuration, format!("as the leader, this server could not log in to Vault: {fault}"), ""))
}

fn of_access(data_dir: &Path) -> Option<Finding> {
    let change = "run this command, and proconsul, as the user that runs Consul";
    if let Err(error) = access(data_dir, Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK) {
        return Some(problem(Cause::DataDirectory, format!("{} is not writable: {error}", data_dir.display()), change));
    }
    let owner = data_dir.join("node-id").metadata().ok()?.uid();
    let what = format!("the files of data_dir belong to the user {owner}, whose permissions were not tested");
    (owner != rustix::process::geteuid().as_raw()).then(|| warning(Cause::DataDirectory, what, change))
}

fn of_space(raft: &Path, needed_bytes: u64) -> Option<Finding> {
    let free_bytes = statvfs(raft).map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize)).ok()?;
    let what = format!("the import needs {} MiB, and the disk has {} MiB free", needed_bytes >> 20, free_bytes >> 20);
    (free_bytes < needed_bytes).then(|| problem(Cause::DiskSpace, what, "free space outside raft/"))
}
